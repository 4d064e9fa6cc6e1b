/**
 * Sequential little-endian encoding for datagrams and persisted cluster metadata. The reader throws
 * `FormatError` on truncated input or out-of-range values, so a decoder of untrusted bytes catches
 * it once at its entry point. Browser clients decode topologies with this module, so it must not
 * use `Buffer`.
 */

/** Malformed binary input. */
export class FormatError extends Error {
  override readonly name = 'FormatError';
}

/** Runs a decoder; returns undefined if it throws `FormatError`. */
export function tryDecode<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (error instanceof FormatError) return undefined;
    throw error;
  }
}

const HEX64 = /^[0-9a-f]{16}$/;
const ASCII = /^[\x20-\x7e]*$/;

/** Whether `text` is a 64-bit number written as 16 lowercase hex digits. */
export function isHex64(text: string): boolean {
  return HEX64.test(text);
}

/** Whether `text` contains only printable ASCII. */
export function isAscii(text: string): boolean {
  return ASCII.test(text);
}

const INITIAL_CAPACITY = 256;
const TWO_32 = 2 ** 32;

/** Appends fields to a growing buffer. */
export class FieldWriter {
  #bytes = new Uint8Array(INITIAL_CAPACITY);
  #view = new DataView(this.#bytes.buffer);
  #end = 0;

  #reserve(bytes: number): number {
    const at = this.#end;
    this.#end = at + bytes;
    if (this.#end > this.#bytes.length) {
      const larger = new Uint8Array(Math.max(this.#end, 2 * this.#bytes.length));
      larger.set(this.#bytes);
      this.#bytes = larger;
      this.#view = new DataView(larger.buffer);
    }
    return at;
  }

  u8(value: number): void {
    const at = this.#reserve(1);
    this.#view.setUint8(at, value);
  }

  u16(value: number): void {
    const at = this.#reserve(2);
    this.#view.setUint16(at, value, true);
  }

  u32(value: number): void {
    const at = this.#reserve(4);
    this.#view.setUint32(at, value, true);
  }

  /** Writes a safe integer as u64. */
  count(value: number): void {
    const at = this.#reserve(8);
    this.#view.setUint32(at, value % TWO_32, true);
    this.#view.setUint32(at + 4, Math.floor(value / TWO_32), true);
  }

  u64(value: bigint): void {
    const at = this.#reserve(8);
    this.#view.setBigUint64(at, value, true);
  }

  /** Writes 16 hex digits as a little-endian u64. */
  hex64(text: string): void {
    this.u64(BigInt(`0x${text}`));
  }

  /** Writes 16 hex digits as 8 bytes in text order (big-endian). */
  hexBytes(text: string): void {
    const at = this.#reserve(8);
    this.#view.setBigUint64(at, BigInt(`0x${text}`));
  }

  raw(bytes: Uint8Array): void {
    const at = this.#reserve(bytes.length);
    this.#bytes.set(bytes, at);
  }

  /** Writes ASCII text of at most 255 bytes with a u8 length prefix. */
  text(text: string): void {
    this.u8(text.length);
    const at = this.#reserve(text.length);
    for (let i = 0; i < text.length; i++) this.#bytes[at + i] = text.charCodeAt(i);
  }

  /** Writes bytes with a u32 length prefix. */
  block(bytes: Uint8Array): void {
    this.u32(bytes.length);
    this.raw(bytes);
  }

  /** Prefixes the output of `write` with its length as u16. */
  sized(write: () => void): void {
    const at = this.#reserve(2);
    write();
    this.#view.setUint16(at, this.#end - at - 2, true);
  }

  /** Like `sized`, with a u32 length. */
  sized32(write: () => void): void {
    const at = this.#reserve(4);
    write();
    this.#view.setUint32(at, this.#end - at - 4, true);
  }

  get length(): number {
    return this.#end;
  }

  clear(): void {
    this.#end = 0;
  }

  /** A view of the bytes written so far, valid until the next write. */
  view(): Uint8Array {
    return this.#bytes.subarray(0, this.#end);
  }

  /** A copy of the bytes written so far. */
  toBytes(): Uint8Array<ArrayBuffer> {
    return this.#bytes.slice(0, this.#end);
  }
}

/** Reads fields in the order `FieldWriter` wrote them. */
export class FieldReader {
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }

  get remaining(): number {
    return this.#bytes.length - this.#at;
  }

  #take(bytes: number): number {
    const at = this.#at;
    if (bytes > this.remaining) throw new FormatError('unexpected end of input');
    this.#at = at + bytes;
    return at;
  }

  u8(): number {
    return this.#view.getUint8(this.#take(1));
  }

  u16(): number {
    return this.#view.getUint16(this.#take(2), true);
  }

  u32(): number {
    return this.#view.getUint32(this.#take(4), true);
  }

  count(): number {
    const value = this.u32() + this.u32() * TWO_32;
    if (!Number.isSafeInteger(value))
      throw new FormatError(`count ${value} exceeds the safe integer range`);
    return value;
  }

  hex64(): string {
    return this.#view.getBigUint64(this.#take(8), true).toString(16).padStart(16, '0');
  }

  hexBytes(): string {
    return this.#view.getBigUint64(this.#take(8)).toString(16).padStart(16, '0');
  }

  /** Returns a copy of the next `bytes` bytes. */
  raw(bytes: number): Uint8Array<ArrayBuffer> {
    return new Uint8Array(this.view(bytes));
  }

  /** Like `raw`, without the copy. */
  view(bytes: number): Uint8Array {
    const at = this.#take(bytes);
    return this.#bytes.subarray(at, at + bytes);
  }

  /** Reads length-prefixed text, which must match `pattern`. */
  text(pattern = ASCII): string {
    const length = this.u8();
    const at = this.#take(length);
    let text = '';
    for (let i = at; i < at + length; i++) text += String.fromCharCode(this.#view.getUint8(i));
    if (!pattern.test(text)) throw new FormatError('text field contains invalid characters');
    return text;
  }

  block(maxBytes: number): Uint8Array<ArrayBuffer> {
    const length = this.u32();
    if (length > maxBytes)
      throw new FormatError(`block of ${length} bytes exceeds the limit of ${maxBytes}`);
    return this.raw(length);
  }

  /** Throws if any input remains. */
  end(): void {
    if (this.remaining > 0) throw new FormatError(`${this.remaining} trailing bytes`);
  }
}
