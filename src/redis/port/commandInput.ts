/**
 * The input of one connection. The core's `serve` runs it in slices, if possible where the socket
 * has put it. Only what is left over of a chunk is kept. An incomplete command is checked from
 * its last whole argument on, so the time is linear however the input is split.
 */
import { FrameWriter } from '../../protocol/frameWriter.js';
import { ARRAY, writeCommand } from '../../protocol/resp/command.js';
import { splitInlineCommand } from '../../protocol/resp/inlineCommand.js';
import type { CallLimits } from '../../security/callLimits.js';
import { copyShared } from '../../store/sharedMemoryCopy.js';
import { ROWS } from '../engine/commandTable.js';
import type { Engine, ServeHost } from '../engine/engine.js';
import {
  BATCH_AT,
  INPUT_BYTES,
  MODE,
  OUTCOME,
  READ_AT,
  REFUSALS,
  W,
  type Workspace,
} from '../engine/workspace.js';
import { ParsedCommand } from './parsedCommand.js';

/** The client gets the message as an error reply, and is then disconnected. */
export class RespProtocolError extends Error {
  constructor(problem: string) {
    super(`ERR Protocol error: ${problem}`);
  }
}

/** How the next commands are to run. */
export interface ServeOptions extends ServeHost {
  /** The database and `MODE` bits. */
  readonly mode: number;
  readonly limits: CallLimits | undefined;
  /** In the core's units. */
  readonly work: number;
  readonly nowMs: number;
}

/** Is shown each command once, whether the core or the host runs it. */
export interface CommandObserver {
  /** `bytes[at, end)` are whole commands in RESP, all for the database that is selected now. */
  onCommands(bytes: Uint8Array, at: number, end: number): void;
}

/** Redis' limit. */
export const MAX_LINE_BYTES = 64 * 1024;
/** More than a line, so that every slice gets further than the last. */
const SLICE_BYTES = 2 * MAX_LINE_BYTES;
const LF = 0x0a;
const EMPTY = new Uint8Array(0);

const RUNS = MODE.READS | MODE.WRITES;

/** Not zeroed, and not part of a pool that it would keep alive. */
const allocate = (bytes: number): Uint8Array =>
  new Uint8Array(Buffer.allocUnsafeSlow(bytes).buffer);

let lastSliceId = 0;

export class CommandInput {
  /** After an outcome that describes a command: that command, until the next `serve`. */
  readonly current = new ParsedCommand();
  /** The bytes of replies that the latest `serve` has put in the current outbox. */
  replyBytes = 0;
  readonly #engine: Engine;
  readonly #workspace: Workspace;
  readonly #observer: CommandObserver | undefined;
  #bytes: Uint8Array = EMPTY;
  #isBorrowed = false;
  /** Offsets in `#bytes`: the next command, the one after `current`, and the end. */
  #start = 0;
  #next = 0;
  #end = 0;
  /** The part that is in the first workspace's input while that has this `inputId`; 0 if none. */
  #sliceId = 0;
  #sliceAt = 0;
  #sliceEnd = 0;
  /** The size so far of a command that was incomplete, and how many arguments follow. */
  #knownBytes = 0;
  #argumentsLeft = 0;

  constructor(engine: Engine, observer?: CommandObserver) {
    this.#observer = observer;
    this.#engine = engine;
    this.#workspace = engine.workspaces[0] as Workspace;
  }

  get unreadBytes(): number {
    return this.#end - this.#start;
  }

  get memoryBytes(): number {
    return this.#isBorrowed ? this.unreadBytes : this.#bytes.length;
  }

  /** Adds `length` bytes from `at` on, which must stay unchanged until `release`. */
  push(bytes: Uint8Array, at = 0, length = bytes.length): void {
    if (this.#start === this.#end) this.#use(bytes, at, at + length, true);
    else this.#append(bytes.subarray(at, at + length), bytes === this.#workspace.input);
  }

  #append(chunk: Uint8Array, isAtReadPosition: boolean): void {
    const { unreadBytes } = this;
    const { input } = this.#workspace;
    const endsCommand = unreadBytes + chunk.length >= this.#knownBytes && this.#knownBytes > 0;
    // What is left may be copied there and back, which only a chunk of a like size pays for.
    const isLarge = unreadBytes <= 4 * chunk.length;
    const fits = READ_AT - unreadBytes >= INPUT_BYTES && READ_AT + chunk.length <= BATCH_AT;
    if (endsCommand && isLarge && fits) {
      this.#moveTo(input, READ_AT - unreadBytes);
      this.#knownBytes = 0;
    } else if (this.#isBorrowed || this.#end + chunk.length > this.#bytes.length) {
      // Room for a whole argument saves moving it several times.
      const expected = Math.min(this.#knownBytes, 8 * (unreadBytes + chunk.length));
      this.#moveTo(allocate(Math.max(2 * unreadBytes, expected) + chunk.length));
    }
    if (!isAtReadPosition || this.#bytes !== input) copyShared(this.#bytes, this.#end, chunk);
    this.#end += chunk.length;
  }

  /** Copies what is left of the last chunk, and frees the memory that is no longer needed. */
  release(): void {
    this.current.release();
    const { unreadBytes } = this;
    if (unreadBytes === 0) this.clear();
    else if (this.#isBorrowed || this.#bytes.length > 10 * unreadBytes + MAX_LINE_BYTES)
      this.#moveTo(allocate(unreadBytes));
  }

  /** Discards all input. */
  clear(): void {
    this.#use(EMPTY, 0, 0, false);
    this.#knownBytes = 0;
  }

  #use(bytes: Uint8Array, at: number, end: number, isBorrowed: boolean): void {
    this.#bytes = bytes;
    this.#isBorrowed = isBorrowed;
    this.#start = at;
    this.#end = end;
    this.#sliceId = 0;
  }

  #moveTo(bytes: Uint8Array, at = 0): void {
    copyShared(bytes, at, this.#bytes, this.#start, this.#end);
    this.#use(bytes, at, at + this.unreadBytes, bytes === this.#workspace.input);
  }

  /** Consumes `current`. */
  skip(): void {
    const { bytes, at, end } = this.current;
    this.#consume(bytes, at, end);
  }

  #consume(bytes: Uint8Array, at: number, end: number): void {
    this.#observer?.onCommands(bytes, at, end);
    this.#start = this.#next;
    this.#knownBytes = 0;
  }

  /**
   * Lets the core run the next commands of the unread input, and returns an `OUTCOME`. It is MORE
   * in place of those that only need another call. Throws `RespProtocolError`.
   */
  serve(options: ServeOptions): number {
    const engine = this.#engine;
    const workspace = this.#workspace;
    engine.current = workspace;
    this.replyBytes = 0;
    if (options.limits !== undefined) engine.loadLimits(options.limits);
    if (this.#bytes[this.#start] !== ARRAY) return this.#serveInline(options);
    if (this.#bytes !== workspace.input) return this.#serveSlice(workspace, options);
    return this.#run(this.#bytes, this.#start, this.#nextSliceEnd(), workspace.inputAt, options);
  }

  /** A command that a slice cuts is parsed again, so large ones get larger slices. */
  #nextSliceEnd(): number {
    const sliceBytes = Math.min(SLICE_BYTES + 8 * this.#knownBytes, INPUT_BYTES);
    return Math.min(this.#end, this.#start + sliceBytes);
  }

  #serveSlice(workspace: Workspace, options: ServeOptions): number {
    const outcome = this.#knownBytes === 0 ? OUTCOME.DONE : this.#findEnd(workspace, options.mode);
    if (outcome !== OUTCOME.DONE) return outcome;
    const bytes = this.#bytes;
    const start = this.#start;
    const knownEnd = start + this.#knownBytes;
    if (this.#knownBytes > INPUT_BYTES) {
      // A command this large is only parsed, so the outbox is free to hold it.
      copyShared(workspace.outbox, 0, bytes, start, knownEnd);
      return this.#run(bytes, start, knownEnd, (workspace.outboxAt - start) | 0, options, RUNS);
    }
    if (this.#sliceId === 0 || this.#sliceEnd < Math.max(knownEnd, start + 1)) {
      this.#sliceId = ++lastSliceId;
      this.#sliceAt = start;
      this.#sliceEnd = this.#nextSliceEnd();
    }
    if (workspace.inputId !== this.#sliceId)
      copyShared(workspace.input, 0, bytes, this.#sliceAt, this.#sliceEnd);
    workspace.inputId = this.#sliceId;
    const shift = (workspace.inputAt - this.#sliceAt) | 0;
    return this.#run(bytes, start, this.#sliceEnd, shift, options);
  }

  /** `bytes[at, end)` are in the arena, at positions that are higher by `shift`. */
  #run(
    bytes: Uint8Array,
    at: number,
    end: number,
    shift: number,
    options: ServeOptions,
    offModes = 0,
  ): number {
    const from = (at + shift) | 0;
    const to = (end + shift) | 0;
    const mode = options.mode & ~offModes;
    const outcome = this.#engine.serve(from, to, mode, options.work, options.nowMs, options);
    const workspace = this.#engine.current;
    const stopAt = (workspace.word(W.AT) - shift) | 0;
    const isInline = bytes !== this.#bytes;
    this.replyBytes = workspace.word(W.REPLY_BYTES);
    if (stopAt !== at) {
      if (!isInline) this.#next = stopAt;
      this.#consume(bytes, at, stopAt);
    }
    if (outcome === OUTCOME.DONE || outcome === OUTCOME.MORE || outcome === OUTCOME.INLINE)
      return OUTCOME.MORE;
    if (
      outcome === OUTCOME.FAILED ||
      outcome === OUTCOME.MALFORMED ||
      outcome === OUTCOME.NEEDS_LOGIN
    )
      return outcome;
    const commandEnd = (workspace.word(W.END) - shift) | 0;
    if (outcome === OUTCOME.INCOMPLETE) {
      this.#knownBytes = commandEnd - stopAt;
      this.#argumentsLeft = workspace.word(W.COUNT);
      this.#sliceId = 0;
      return end < this.#end ? OUTCOME.MORE : OUTCOME.INCOMPLETE;
    }
    if (!isInline) this.#next = commandEnd;
    const { current } = this;
    current.reset(bytes, stopAt, commandEnd);
    if (bytes === workspace.input) current.view = workspace.inputView;
    current.count = workspace.word(W.COUNT);
    current.command = outcome === OUTCOME.FOR_HOST ? undefined : ROWS[workspace.word(W.ROW)];
    current.keyAt = (workspace.word(W.KEY_AT) - shift) | 0;
    current.keyEnd = current.keyAt + workspace.word(W.KEY_LENGTH);
    current.slot = workspace.word(W.SLOT);
    current.isBlocked = outcome === OUTCOME.BLOCKED;
    current.refusal = outcome === OUTCOME.REFUSED ? REFUSALS[workspace.word(W.REFUSAL)] : undefined;
    return outcome;
  }

  /** Checks the new arguments of a command that was incomplete. Returns DONE once it is whole. */
  #findEnd(workspace: Workspace, mode: number): number {
    const { core, inputAt } = workspace;
    while (this.#argumentsLeft > 0 && this.#knownBytes < this.unreadBytes) {
      const at = this.#start + this.#knownBytes;
      const length = Math.min(this.#end - at, SLICE_BYTES);
      workspace.inputId = 0;
      copyShared(workspace.input, 0, this.#bytes, at, at + length);
      const left = this.#argumentsLeft;
      const known = this.#knownBytes;
      const outcome = core.skipArguments(inputAt, (inputAt + length) | 0, left, known, mode);
      this.replyBytes = workspace.word(W.REPLY_BYTES);
      if (outcome !== OUTCOME.INCOMPLETE) return outcome;
      this.#argumentsLeft = workspace.word(W.COUNT);
      this.#knownBytes += (workspace.word(W.END) - inputAt) | 0;
      if (this.#knownBytes === known) break;
    }
    return this.#argumentsLeft > 0 || this.#knownBytes > this.unreadBytes
      ? OUTCOME.INCOMPLETE
      : OUTCOME.DONE;
  }

  /** The core gets an inline command in RESP. */
  #serveInline(options: ServeOptions): number {
    const start = this.#start;
    const line = this.#bytes.subarray(start, Math.min(this.#end, start + MAX_LINE_BYTES + 1));
    const length = line.indexOf(LF);
    if (length < 0 && line.length > MAX_LINE_BYTES)
      throw new RespProtocolError('too big inline request');
    if (length < 0) return OUTCOME.INCOMPLETE;
    const words = splitInlineCommand(Buffer.from(line.subarray(0, length)).toString('latin1'));
    if (words === undefined) throw new RespProtocolError('unbalanced quotes in request');
    const command = new FrameWriter(64);
    writeCommand(
      command,
      words.map((word) => Buffer.from(word, 'latin1')),
    );
    const workspace = this.#engine.current;
    this.#next = start + length + 1;
    workspace.inputId = 0;
    copyShared(workspace.input, 0, command.bytes, 0, command.at);
    // As in Redis, the length of a line is the only limit before a login.
    return this.#run(command.bytes, 0, command.at, workspace.inputAt, options, MODE.ANONYMOUS);
  }
}
