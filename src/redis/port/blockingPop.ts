/** The form of the commands that pop from a list or a sorted set. */
import { asBuffer } from '../../base/asBuffer.js';
import { TYPE_LIST, TYPE_SORTED_SET } from '../../protocol/wire.js';
import { type BlockingForm, isNull, withArguments } from './blockingForm.js';
import type { ConnectionState } from './connectionState.js';
import { spansSlots } from './keyedCommands.js';
import type { KeyedCommand } from './parsedCommand.js';

/** Redis refuses a longer number. */
const MAX_NUMBER_BYTES = 5119;
const HEXADECIMAL = /^\+?0x([\da-f]*)(?:\.([\da-f]*))?(?:p(.+))?$/i;
const ONE = Buffer.from('1');

/** Infinity for no timeout. Only meaningful for a text that the core accepts. */
function timeoutMsOf(text: string): number {
  // `Number` lacks the fraction and the exponent of C's hexadecimal syntax.
  const [, whole, fraction = '', exponent = 0] = HEXADECIMAL.exec(text) ?? [];
  const seconds =
    whole === undefined
      ? Number(text)
      : Number(`0x${whole}${fraction}`) * 2 ** (Number(exponent) - 4 * fraction.length);
  return seconds > 0 ? Math.ceil(1000 * seconds) : Number.POSITIVE_INFINITY;
}

/** The keys that a command pops from, and its timeout. Only meaningful if the core accepts it. */
function operandsOf(parsed: KeyedCommand, isMove: boolean): { keys: Buffer[]; timeout: string } {
  const bytes = asBuffer(parsed.bytes);
  const reader = parsed.read();
  const nextText = (): string => {
    reader.next();
    return bytes.toString('latin1', reader.at, Math.min(reader.end, reader.at + MAX_NUMBER_BYTES));
  };
  const leading = 'countAt' in parsed.command.keys ? nextText() : undefined;
  const count = leading === undefined ? parsed.count - 2 : Number(nextText());
  const keys: Buffer[] = [];
  for (let n = 0; n < count && reader.next(); n++)
    if (n === 0 || !isMove) keys.push(bytes.subarray(reader.at, reader.end));
  return { keys, timeout: leading ?? nextText() };
}

export class BlockingPop implements BlockingForm {
  readonly type: number;
  readonly keys: readonly Buffer[];
  readonly timeoutMs: number;
  readonly isSplit: boolean;
  readonly isTried: boolean;
  readonly mayBlock = true;
  readonly #client: ConnectionState;
  readonly #parsed: KeyedCommand;

  /** `parsed` is a copy. */
  constructor(client: ConnectionState, parsed: KeyedCommand, isTried: boolean) {
    const { command } = parsed;
    const isMove = 'last' in command.keys && command.keys.last > 0;
    const { keys, timeout } = operandsOf(parsed, isMove);
    this.#client = client;
    this.#parsed = parsed;
    this.type = command.group === 'list' ? TYPE_LIST : TYPE_SORTED_SET;
    this.keys = keys;
    this.timeoutMs = timeoutMsOf(timeout);
    // A move has to be atomic, and a cluster client expects CROSSSLOT.
    this.isSplit = !isMove && client.redirect === undefined && spansSlots(client, [parsed]);
    this.isTried = isTried;
  }

  commandFor(n: number, isTurn: boolean): KeyedCommand {
    if (this.keys.length === 1 || !(isTurn || this.isSplit)) return this.#parsed;
    const { command, args } = this.#parsed;
    const before = 'countAt' in command.keys ? [...args.slice(0, 2), ONE] : args.slice(0, 1);
    const after = args.slice(before.length + this.keys.length);
    const single = [...before, this.keys[n] as Buffer, ...after];
    return withArguments(this.#client, this.#parsed, single, before.length);
  }

  accept(reply: Uint8Array): Uint8Array | undefined {
    return isNull(reply) ? undefined : reply;
  }
}
