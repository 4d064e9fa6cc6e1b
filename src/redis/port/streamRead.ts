/**
 * The form of XREAD and XREADGROUP. The first try tells which id `$` stands for
 * (`assembly/redis/commands/streamReads.ts`), and all later ones use that, also on a new master.
 * With keys in several slots, the tries read each key, and their replies are joined.
 */
import { asBuffer } from '../../base/asBuffer.js';
import { idBytesOf, memberOf } from '../../protocol/streams.js';
import { TYPE_STREAM } from '../../protocol/wire.js';
import { streamOperandsOf } from '../engine/redisCommand.js';
import { type BlockingForm, isNull, withArguments } from './blockingForm.js';
import type { ConnectionState } from './connectionState.js';
import { spansSlots } from './keyedCommands.js';
import type { KeyedCommand } from './parsedCommand.js';

const PLUS = '+'.charCodeAt(0);
const MINUS = '-'.charCodeAt(0);
const LAST_ID = Buffer.from('$');
/** `*1` or `%1`, and CRLF. */
const HEADER_BYTES = 4;
/** The core refuses a longer timeout. */
const MAX_TIMEOUT_BYTES = 20;

export class StreamRead implements BlockingForm {
  readonly type = TYPE_STREAM;
  readonly keys: readonly Buffer[];
  readonly timeoutMs: number;
  readonly isSplit: boolean;
  /** The core drops the reply of a command that it leaves to the host. */
  readonly isTried = false;
  /** A consumer that finds nothing must still be created. */
  readonly mayBlock: boolean;
  readonly #client: ConnectionState;
  readonly #parsed: KeyedCommand;
  /** The arguments before the keys. */
  readonly #options: readonly Buffer[];
  readonly #group: Buffer | undefined;
  readonly #ids: Buffer[];
  /** By key: the id to wait beyond. */
  readonly #awaitedIds: string[] = [];
  #isChanged = false;
  /** The replies of the keys that have had entries. */
  readonly #parts: Buffer[] = [];

  /** `parsed` is a copy. */
  constructor(client: ConnectionState, parsed: KeyedCommand) {
    const { args } = parsed;
    const { keysAt, count, group, timeout } = streamOperandsOf(args);
    const timeoutMs = Number(timeout?.toString('latin1', 0, MAX_TIMEOUT_BYTES));
    this.#client = client;
    this.#parsed = parsed;
    this.#options = args.slice(0, keysAt);
    this.#group = group;
    this.#ids = args.slice(keysAt + count);
    this.keys = args.slice(keysAt, keysAt + count);
    this.timeoutMs = timeout === undefined ? 0 : timeoutMs || Number.POSITIVE_INFINITY;
    this.isSplit = count > 1 && client.redirect === undefined && spansSlots(client, [parsed]);
    this.mayBlock = group === undefined;
  }

  commandFor(n: number): KeyedCommand {
    if (!this.isSplit && !this.#isChanged) return this.#parsed;
    const operands = this.isSplit
      ? [this.keys[n] as Buffer, this.#ids[n] as Buffer]
      : [...this.keys, ...this.#ids];
    const args = [...this.#options, ...operands];
    return withArguments(this.#client, this.#parsed, args, this.#options.length);
  }

  accept(reply: Uint8Array, n: number, isTurn: boolean): Uint8Array | undefined {
    const hasNothing = reply[0] === PLUS || isNull(reply);
    if (reply[0] === PLUS) this.#resolveIds(reply, n);
    if (isTurn || !this.isSplit) return hasNothing ? undefined : reply;
    if (reply[0] === MINUS) return this.partialReply() ?? reply;
    if (!hasNothing) this.#parts.push(Buffer.from(reply));
    return n === this.keys.length - 1 ? this.#joinParts() : undefined;
  }

  /** Entries that a group has delivered would otherwise stay pending without having been seen. */
  partialReply(): Uint8Array | undefined {
    return this.#group === undefined ? undefined : this.#joinParts();
  }

  awaited(n: number): Uint8Array {
    if (this.#group !== undefined) return memberOf('group', this.#group);
    return memberOf('entry', idBytesOf(this.#awaitedIds[n] as string));
  }

  #resolveIds(reply: Uint8Array, first: number): void {
    const line = asBuffer(reply).toString('latin1', 1, reply.length - 2);
    for (const [at, id] of line.split(' ').entries()) {
      this.#awaitedIds[first + at] = id;
      if (!this.#ids[first + at]?.equals(LAST_ID)) continue;
      this.#ids[first + at] = Buffer.from(id);
      this.#isChanged = true;
    }
  }

  #joinParts(): Buffer | undefined {
    const parts = this.#parts;
    if (parts.length === 0) return undefined;
    const header = Buffer.from(`${this.#client.version === 3 ? '%' : '*'}${parts.length}\r\n`);
    return Buffer.concat([header, ...parts.map((part) => part.subarray(HEADER_BYTES))]);
  }
}
