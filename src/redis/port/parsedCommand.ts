/** A command that the core has parsed and not run. It stays in the bytes that it arrived in. */
import { asBuffer } from '../../base/asBuffer.js';
import { LOOP_BYTES } from '../../protocol/bytes.js';
import type { FrameWriter } from '../../protocol/frameWriter.js';
import { ArgumentReader, decodeCommand } from '../../protocol/resp/command.js';
import { copyRange } from '../../protocol/resp/replyWriter.js';
import { copyOfShared, copyShared } from '../../store/sharedMemoryCopy.js';
import type { Arguments, KeyspaceCommand } from '../engine/redisCommand.js';
import { constant } from '../engine/tableCore.js';
import type { REFUSALS } from '../engine/workspace.js';

/** In place of a slot. */
export const NO_SLOT = constant('NO_KEY');
export const SEVERAL_SLOTS = constant('SEVERAL_SLOTS');

const NO_BYTES = new Uint8Array(0);
const LENGTH_BYTES = 4;

/** Something that has to run where its first key, `bytes[keyAt, keyEnd)`, is. */
export interface Routed {
  readonly bytes: Uint8Array;
  readonly keyAt: number;
  readonly keyEnd: number;
  /** The routing slot of all its keys. Known only on a node with peers, and in a transaction. */
  readonly slot: number;
  /** The number of its arguments. */
  readonly count: number;
}

export const hasKey = ({ slot }: Routed): boolean => slot !== NO_SLOT;

export class ParsedCommand implements Routed {
  /** The command is `bytes[at, end)`. */
  bytes: Uint8Array = NO_BYTES;
  /** On `bytes`, if one exists already. */
  view: DataView | undefined;
  at = 0;
  end = 0;
  count = 0;
  /** Undefined if the core does not have it. */
  command: KeyspaceCommand | undefined;
  /** Without a key, these are the bounds of its name. */
  keyAt = 0;
  keyEnd = 0;
  slot = NO_SLOT;
  /** Why the limits of its user refuse it, if they do. */
  refusal: (typeof REFUSALS)[number];
  /** The core has run this blocking command, and it has found nothing. */
  isBlocked = false;
  #isCopy = false;
  #args: Arguments | undefined;

  /** Makes it the command in `bytes[at, end)`. */
  reset(bytes: Uint8Array, at: number, end: number): void {
    this.bytes = bytes;
    this.view = undefined;
    this.at = at;
    this.end = end;
    this.#args = undefined;
  }

  release(): void {
    this.reset(NO_BYTES, 0, 0);
  }

  /** One that may be kept. */
  copy(): this {
    const copy = new ParsedCommand() as this;
    copy.reset(copyOfShared(this.bytes, this.at, this.end), 0, this.end - this.at);
    copy.count = this.count;
    copy.command = this.command;
    copy.keyAt = this.keyAt - this.at;
    copy.keyEnd = this.keyEnd - this.at;
    copy.slot = this.slot;
    copy.refusal = this.refusal;
    copy.#isCopy = true;
    return copy;
  }

  /** Views on its arguments, which may be kept if it is a copy. Charges the running budget. */
  get args(): Arguments {
    this.#args ??= decodeCommand(asBuffer(this.bytes), this.at, this.end) as Buffer[];
    return this.#args;
  }

  /** Like `args`, and they may be kept in any case. */
  keepArguments(): Arguments {
    return this.#isCopy ? this.args : this.copy().args;
  }

  /** A reader that is on its name. */
  read(): ArgumentReader {
    const reader = new ArgumentReader().reset(this.bytes, this.at, this.end);
    reader.next();
    return reader;
  }

  /** The bytes that `writeTo` appends. */
  get size(): number {
    return LENGTH_BYTES + this.end - this.at;
  }

  /** Appends it to the value of a CALL. */
  writeTo(frame: FrameWriter): void {
    frame.u32(this.end - this.at);
    this.appendTo(frame, this.at, this.end);
  }

  /** Appends `bytes[at, end)`. */
  appendTo(frame: FrameWriter, at: number, end: number): void {
    if (this.view !== undefined && end - at <= LOOP_BYTES) copyRange(this.view, at, end, frame);
    else {
      const to = frame.extend(end - at);
      copyShared(frame.bytes, to, this.bytes, at, end);
    }
  }
}

/** A data command or a script, with a valid arity. */
export type KeyedCommand = ParsedCommand & { readonly command: KeyspaceCommand };
