/**
 * An incremental parser of RESP commands, with Redis' protocol errors. It parses a chunk in place
 * and allocates nothing; only input that is left over is copied. A partial command is resumed at
 * its last whole argument, so the time is linear however the input is split.
 */
import { pooledCopy } from '../../base/byteRanges.js';
import { splitInlineCommand } from '../../protocol/resp/inlineCommand.js';

/** The client gets the message as an error reply, and is then disconnected. */
export class RespProtocolError extends Error {
  constructor(problem: string) {
    super(`ERR Protocol error: ${problem}`);
  }
}

export interface ParserLimits {
  readonly maxCommandBytes: number;
  /** Asked only about a command that exceeds the limits before authentication. */
  isAuthenticated(): boolean;
}

export const MAX_ARGUMENTS = 1024 * 1024;
/** The next three are Redis' limits. */
export const MAX_LINE_BYTES = 64 * 1024;
const MAX_UNAUTHENTICATED_ARGUMENTS = 10;
const MAX_UNAUTHENTICATED_BULK_BYTES = 16 * 1024;

const CR = 0x0d;
const LF = 0x0a;
const ZERO = 0x30;
const ARRAY = 0x2a;
const BULK = 0x24;
/** `*`, a digit that is masked out, and CRLF, as a little-endian word. */
const SHORT_ARRAY = ARRAY | (CR << 16) | (LF << 24);
/** Results of `#readLength` that are not lengths. */
const INCOMPLETE = -1;
const NEGATIVE = -2;
const INVALID = -3;
const INITIAL_BOUNDS = 32;
const KEPT_BOUNDS = 1024;
const EMPTY = new Uint8Array(0);
const EMPTY_VIEW = new DataView(EMPTY.buffer);

export interface DeferredArguments {
  /** The first one. */
  readonly name: Buffer;
  readonly count: number;
  /** The memory that they take until they are split. */
  readonly bytes: number;
  split(): Buffer[];
}

/** `copy` starts with the first argument. */
function splitArguments(copy: Buffer, bounds: Int32Array, count: number): Buffer[] {
  const first = bounds[0] as number;
  const args = new Array<Buffer>(count);
  for (let n = 0; n < count; n++)
    args[n] = copy.subarray(
      (bounds[2 * n] as number) - first,
      (bounds[2 * n + 1] as number) - first,
    );
  return args;
}

export class CommandParser {
  /** The current command: argument `n` is `bytes[bounds[2n], bounds[2n + 1])`. */
  bytes: Uint8Array = EMPTY;
  /** A view of `bytes`. */
  view: DataView = EMPTY_VIEW;
  bounds = new Int32Array(INITIAL_BOUNDS);
  count = 0;

  readonly #limits: ParserLimits;
  #input: Uint8Array = EMPTY;
  #isBorrowed = false;
  /** Offsets in `#input`: the next command, the first byte that is not parsed, and the end. */
  #start = 0;
  #at = 0;
  #end = 0;
  /** The offset of the current command. */
  #currentAt = 0;
  /** The number of arguments of a partial command, of which `count` are parsed; otherwise 0. */
  #expected = 0;
  /** Set by `#readLength`. */
  #afterLine = 0;
  /** How much of an unfinished line is known to have no line end. */
  #searchedBytes = 0;

  constructor(limits: ParserLimits) {
    this.#limits = limits;
  }

  /** The input after the current command. */
  get unreadBytes(): number {
    return this.#end - this.#start;
  }

  get memoryBytes(): number {
    return this.#input.length + (this.bounds.length > KEPT_BOUNDS ? this.bounds.byteLength : 0);
  }

  /** Adds input. The chunk must stay unchanged until `release`. `view` starts with it. */
  push(chunk: Uint8Array, view?: DataView): void {
    if (this.#start === this.#end) {
      if (view !== undefined) this.#show(chunk, view);
      this.#input = chunk;
      this.#isBorrowed = true;
      this.#start = 0;
      this.#at = 0;
      this.#end = chunk.length;
      return;
    }
    if (this.#isBorrowed || this.#end + chunk.length > this.#input.length)
      this.#moveInput(2 * this.unreadBytes + chunk.length);
    this.#input.set(chunk, this.#end);
    this.#end += chunk.length;
  }

  /** Copies what is left of the last chunk, and frees the memory that is no longer needed. */
  release(): void {
    this.bytes = EMPTY;
    this.view = EMPTY_VIEW;
    if (this.#start === this.#end) this.clear();
    else if (this.#isBorrowed || this.#input.length > 4 * this.unreadBytes + MAX_LINE_BYTES)
      this.#moveInput(this.unreadBytes);
  }

  /** Discards all input. */
  clear(): void {
    this.#input = EMPTY;
    this.#start = 0;
    this.#at = 0;
    this.#end = 0;
    this.#expected = 0;
    this.#searchedBytes = 0;
    if (this.bounds.length > KEPT_BOUNDS) this.bounds = new Int32Array(INITIAL_BOUNDS);
  }

  #moveInput(capacity: number): void {
    const shift = this.#start;
    const input = new Uint8Array(capacity);
    input.set(this.#input.subarray(shift, this.#end));
    this.#input = input;
    this.#isBorrowed = false;
    this.#start = 0;
    this.#at -= shift;
    this.#end -= shift;
    if (this.#expected === 0) return;
    for (let n = 0; n < 2 * this.count; n++) this.bounds[n] = (this.bounds[n] as number) - shift;
  }

  /** Advances to the next command; false if it is incomplete. Throws `RespProtocolError`. */
  next(): boolean {
    this.#currentAt = this.#start;
    while (this.#at < this.#end) {
      if (this.#expected === 0) {
        if (this.#readShortCommand()) return true;
        const isInline = this.#input[this.#at] !== ARRAY;
        if (!(isInline ? this.#readInline() : this.#readCount())) return false;
        if (isInline && this.count > 0) return true;
        // An empty line or array gets no reply.
        if (this.#expected === 0) continue;
      }
      return this.#readArguments();
    }
    return false;
  }

  /** Undoes the `next` that has just returned true. */
  unread(): void {
    this.#start = this.#currentAt;
    this.#at = this.#currentAt;
  }

  /** Copies of the current command's arguments. */
  arguments(): Buffer[] {
    const copy = this.#copyCommand();
    return this.count === 1 ? [copy] : splitArguments(copy, this.bounds, this.count);
  }

  /** Copies the current command, and leaves creating an object for each argument until later. */
  deferArguments(): DeferredArguments {
    const { count } = this;
    const [copy, bounds] = [this.#copyCommand(), this.bounds.slice(0, 2 * count)];
    const bytes = copy.length + bounds.byteLength;
    const name = splitArguments(copy, bounds, 1)[0] as Buffer;
    return { name, count, bytes, split: () => splitArguments(copy, bounds, count) };
  }

  #copyCommand(): Buffer {
    return pooledCopy(
      this.bytes,
      this.bounds[0] as number,
      this.bounds[2 * this.count - 1] as number,
    );
  }

  /**
   * The fast path, for a complete command of up to nine arguments, each of 1 to 999 bytes. Such a
   * command is within every limit but that on its size. Anything else is left unread.
   */
  #readShortCommand(): boolean {
    this.#show(this.#input);
    const { view, bounds } = this;
    const end = Math.min(this.#end, this.#start + this.#limits.maxCommandBytes);
    let at = this.#at;
    if (at + 4 > end) return false;
    const header = view.getInt32(at, true);
    const count = ((header >> 8) & 0xff) - ZERO;
    if ((header & ~0xff00) !== SHORT_ARRAY || count < 1 || count > 9) return false;
    at += 4;
    for (let n = 0; n < count; n++) {
      if (at + 6 > end) return false;
      const line = view.getInt32(at, true);
      let length = ((line >> 8) & 0xff) - ZERO;
      if ((line & 0xff) !== BULK || length < 1 || length > 9) return false;
      at += 2;
      for (let rest = line >>> 16; rest !== 0; rest >>>= 8, at++) {
        const digit = (rest & 0xff) - ZERO;
        if (digit < 0 || digit > 9) break;
        length = length * 10 + digit;
      }
      if (view.getUint8(at) !== CR) return false;
      bounds[2 * n] = at + 2;
      bounds[2 * n + 1] = at + 2 + length;
      at += length + 4;
    }
    if (at > end) return false;
    this.count = count;
    this.#at = at;
    this.#start = at;
    this.#searchedBytes = 0;
    return true;
  }

  #readCount(): boolean {
    const count = this.#readLength(this.#at, 'mbulk');
    if (count === INCOMPLETE) return false;
    if (count === INVALID || count > MAX_ARGUMENTS)
      throw new RespProtocolError('invalid multibulk length');
    if (count > MAX_UNAUTHENTICATED_ARGUMENTS && !this.#limits.isAuthenticated())
      throw new RespProtocolError('unauthenticated multibulk length');
    this.#at = this.#afterLine;
    this.count = 0;
    if (count > 0) this.#expected = count;
    else this.#start = this.#at;
    return true;
  }

  #readArguments(): boolean {
    const input = this.#input;
    while (this.count < this.#expected) {
      const length = this.#readLength(this.#at, 'bulk');
      if (length === INCOMPLETE) return false;
      const at = this.#afterLine;
      const type = input[this.#at] as number;
      if (type !== BULK || length < 0 || length > MAX_UNAUTHENTICATED_BULK_BYTES)
        this.#checkBulk(type, length);
      // Like Redis, skip the two bytes after an argument without looking at them.
      const next = at + length + 2;
      if (next - this.#start > this.#limits.maxCommandBytes)
        throw new RespProtocolError('too big request');
      if (next > this.#end) return false;
      this.#addArgument(at, at + length);
      this.#at = next;
    }
    this.#expected = 0;
    this.#start = this.#at;
    this.#show(input);
    return true;
  }

  #show(bytes: Uint8Array, view?: DataView): void {
    if (bytes === this.bytes) return;
    this.bytes = bytes;
    this.view = view ?? new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  #checkBulk(type: number, length: number): void {
    if (type !== BULK)
      throw new RespProtocolError(`expected '$', got '${String.fromCharCode(type)}'`);
    if (length < 0 || length > this.#limits.maxCommandBytes)
      throw new RespProtocolError('invalid bulk length');
    if (!this.#limits.isAuthenticated()) throw new RespProtocolError('unauthenticated bulk length');
  }

  #addArgument(at: number, end: number): void {
    const index = 2 * this.count++;
    if (index === this.bounds.length) {
      const bounds = new Int32Array(2 * index);
      bounds.set(this.bounds);
      this.bounds = bounds;
    }
    this.bounds[index] = at;
    this.bounds[index + 1] = end;
  }

  /** Reads the line at `lineAt`: a type byte, a number and CRLF. */
  #readLength(lineAt: number, name: string): number {
    const input = this.#input;
    // Nine digits are enough for every valid length, and keep the value a small integer.
    const limit = Math.min(this.#end - 1, lineAt + 11);
    let value = 0;
    for (let at = lineAt + 1; at < limit; at++) {
      const byte = input[at] as number;
      const digits = at - lineAt - 1;
      if (byte === CR && digits > 0 && input[lineAt] !== CR) {
        this.#afterLine = at + 2;
        this.#searchedBytes = 0;
        return value;
      }
      if (byte < ZERO || byte > ZERO + 9 || digits === 9 || (digits > 0 && value === 0)) break;
      value = value * 10 + byte - ZERO;
    }
    return this.#readUnusualLength(lineAt, name);
  }

  #readUnusualLength(lineAt: number, name: string): number {
    const end = this.#findLineEnd(CR, lineAt, `too big ${name} count string`);
    if (end < 0 || end + 1 === this.#end) return INCOMPLETE;
    this.#afterLine = end + 2;
    return /^-[1-9]\d{0,17}$/.test(this.#text(lineAt + 1, end)) ? NEGATIVE : INVALID;
  }

  #findLineEnd(byte: number, lineAt: number, problem: string): number {
    const line = this.#input.subarray(lineAt, Math.min(this.#end, lineAt + MAX_LINE_BYTES + 1));
    const length = line.indexOf(byte, this.#searchedBytes);
    this.#searchedBytes = length < 0 ? line.length : 0;
    if (this.#searchedBytes > MAX_LINE_BYTES) throw new RespProtocolError(problem);
    return length < 0 ? -1 : lineAt + length;
  }

  #text(at: number, end: number): string {
    return Buffer.from(this.#input.subarray(at, end)).toString('latin1');
  }

  #readInline(): boolean {
    const end = this.#findLineEnd(LF, this.#at, 'too big inline request');
    if (end < 0) return false;
    const args = splitInlineCommand(this.#text(this.#at, end));
    if (args === undefined) throw new RespProtocolError('unbalanced quotes in request');
    this.#at = end + 1;
    this.#start = this.#at;
    this.#show(new Uint8Array(Buffer.from(args.join(''), 'latin1')));
    this.count = 0;
    let at = 0;
    for (const { length } of args) {
      this.#addArgument(at, at + length);
      at += length;
    }
    return true;
  }
}
