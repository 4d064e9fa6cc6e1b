/** Encodes replies in RESP2 or RESP3, byte for byte as Redis does. */

import { copyView, isBytes, viewOf } from '../bytes.js';
import { FrameWriter } from '../frameWriter.js';
import { ARRAY, BULK, CRLF, digitsOf, endLine, writeHeader } from './command.js';
import type { Reply, RespVersion } from './reply.js';

const ZERO = 0x30;
const INTEGER = 0x3a;
const VERBATIM = 0x3d;
const AGGREGATES = { map: 0x25, set: 0x7e, push: 0x3e } as const;
/** A type byte, ten digits and CRLF. */
const MAX_HEADER_BYTES = 13;
/** Up to this length a loop copies faster than `set`, which needs a view. */
const SHORT_BYTES = 128;
/** Redis prints integral doubles up to this magnitude as integers. */
const MAX_PLAIN_INTEGER = 2 ** 62;

const utf8 = new TextEncoder();

/**
 * A double as Redis prints a score: the shortest digits that parse back to it, in Redis' layout.
 * For about one double in a thousand, Redis' Grisu2 finds other digits for the same value.
 */
export function formatDouble(value: number): string {
  if (Number.isNaN(value)) return 'nan';
  if (Object.is(value, -0)) return '-0';
  if (value < 0) return `-${formatDouble(-value)}`;
  if (value === Number.POSITIVE_INFINITY) return 'inf';
  if (Number.isSafeInteger(value) || (value >= 0.001 && value < 10_000)) return String(value);
  if (Number.isInteger(value) && value <= MAX_PLAIN_INTEGER) return BigInt(value).toString();
  const scientific = value.toExponential();
  const [mantissa = '', power = ''] = scientific.split('e');
  const digits = mantissa.replace('.', '');
  const exponent = Number(power);
  const lastDigitExponent = exponent - digits.length + 1;
  if (lastDigitExponent >= 0)
    return lastDigitExponent < 8 ? digits + '0'.repeat(lastDigitExponent) : scientific;
  return lastDigitExponent > -7 || Math.abs(exponent) < 4 ? String(value) : scientific;
}

/** Whether text is printable ASCII, and short enough that a loop encodes it faster than a call. */
export function isShortAscii(text: string): boolean {
  if (text.length > SHORT_BYTES) return false;
  for (let n = 0; n < text.length; n++) {
    const code = text.charCodeAt(n);
    if (code < 0x20 || code > 0x7e) return false;
  }
  return true;
}

/** A growable buffer of encoded replies. */
export class ReplyWriter extends FrameWriter {
  version: RespVersion;

  constructor(version: RespVersion, capacity = 256) {
    super(capacity);
    this.version = version;
  }

  write(reply: Reply): void {
    if (reply === null) this.null();
    else if (typeof reply === 'number' || typeof reply === 'bigint') this.integer(reply);
    else if (typeof reply === 'string') this.#text(reply);
    else if (isBytes(reply)) this.bulk(reply);
    else if ('type' in reply) this.#writeTagged(reply);
    else {
      this.arrayHeader(reply.length);
      for (const item of reply) this.write(item);
    }
  }

  #writeTagged(reply: Extract<Reply, { type: string }>): void {
    const isResp3 = this.version === 3;
    switch (reply.type) {
      case 'status':
      case 'error':
        this.#line(reply.type === 'status' ? '+' : '-', reply.text);
        break;
      case 'verbatim':
        if (isResp3) this.#blob(VERBATIM, utf8.encode(`txt:${reply.text}`));
        else this.write(reply.text);
        break;
      case 'double':
        this.double(reply.value);
        break;
      case 'boolean':
        if (isResp3) this.ascii(reply.value ? '#t\r\n' : '#f\r\n');
        else this.integer(Number(reply.value));
        break;
      case 'nullArray':
        this.nullArray();
        break;
      case 'ranges':
        this.#writeRanges(viewOf(reply.bytes), reply.bounds);
        break;
      default:
        this.aggregateHeader(reply.type, reply.items.length);
        for (const item of reply.items) this.write(item);
    }
  }

  #writeRanges(view: DataView, bounds: ArrayLike<number>): void {
    this.arrayHeader(bounds.length / 2);
    for (let n = 0; n < bounds.length; n += 2)
      this.bulkRange(view, bounds[n] as number, bounds[n + 1] as number);
  }

  /** A line break in the text would end the reply early, so it becomes a space. */
  #line(type: string, text: string): void {
    this.u8(type.charCodeAt(0));
    if (isShortAscii(text)) this.ascii(text);
    else this.data(utf8.encode(text.replace(/[\r\n]/g, ' ')));
    endLine(this);
  }

  #text(text: string): void {
    if (isShortAscii(text)) this.#asciiBulk(text);
    else this.bulk(utf8.encode(text));
  }

  /** Starts an array; `count` replies must follow. */
  arrayHeader(count: number): void {
    writeHeader(this, ARRAY, count);
  }

  /** Like `arrayHeader`. The keys and the values of a map both count. */
  aggregateHeader(type: keyof typeof AGGREGATES, count: number): void {
    if (this.version === 2) this.arrayHeader(count);
    else writeHeader(this, AGGREGATES[type], type === 'map' ? count / 2 : count);
  }

  null(): void {
    this.ascii(this.version === 3 ? '_\r\n' : '$-1\r\n');
  }

  nullArray(): void {
    this.ascii(this.version === 3 ? '_\r\n' : '*-1\r\n');
  }

  double(value: number): void {
    if (this.version === 3) this.ascii(`,${formatDouble(value)}\r\n`);
    else this.bulkNumber(value);
  }

  /** Appends a number as a bulk string. V8 is slow to format large integers, such as times. */
  bulkNumber(value: number): void {
    if (!(value > 0 && Number.isSafeInteger(value))) {
      this.#asciiBulk(formatDouble(value));
      return;
    }
    const digits = digitsOf(value);
    const at = writeHeader(this, BULK, digits, digits + 2);
    for (let to = at + digits - 1, rest = value; to >= at; to--) {
      const tens = Math.floor(rest / 10);
      this.bytes[to] = ZERO + (rest - 10 * tens);
      rest = tens;
    }
    this.view.setUint16(at + digits, CRLF);
  }

  integer(value: number | bigint): void {
    const rounded = Number(value);
    if (rounded >= 0 && rounded < 2 ** 31) writeHeader(this, INTEGER, rounded);
    else this.ascii(`:${Number.isSafeInteger(value) ? value : BigInt(value)}\r\n`);
  }

  bulk(bytes: Uint8Array): void {
    this.#blob(BULK, bytes);
  }

  /** Appends `source[at, end)` as a bulk string. */
  bulkRange(source: DataView, at: number, end: number): void {
    const to = writeHeader(this, BULK, end - at, end - at + 2);
    copyView(this.view, to, source, at, end);
    this.view.setUint16(to + end - at, CRLF);
  }

  #asciiBulk(text: string): void {
    writeHeader(this, BULK, text.length);
    this.ascii(text);
    endLine(this);
  }

  #blob(type: number, bytes: Uint8Array): void {
    this.reserve(MAX_HEADER_BYTES + bytes.length + 2);
    writeHeader(this, type, bytes.length);
    this.data(bytes);
    endLine(this);
  }

  /** Appends text that is already encoded. */
  ascii(text: string): void {
    const at = this.extend(text.length);
    const { bytes } = this;
    for (let n = 0; n < text.length; n++) bytes[at + n] = text.charCodeAt(n);
  }
}

/** Appends `source[at, end)` to `target`. */
export function copyRange(source: DataView, at: number, end: number, target: FrameWriter): void {
  const to = target.extend(end - at);
  copyView(target.view, to, source, at, end);
}

/** Encodes one reply into new memory. */
export function encodeReply(reply: Reply, version: RespVersion): Uint8Array {
  const writer = new ReplyWriter(version, 64);
  writer.write(reply);
  return writer.frame();
}
