/** Encodes replies in RESP2 or RESP3, byte for byte as Redis does. */
import { viewOf } from '../bytes.js';
import { FrameWriter } from '../frameWriter.js';
import { double, type Ranges, type Reply, type RespVersion } from './reply.js';

const CRLF = 0x0d0a;
const LF = 0x0a;
const ZERO = 0x30;
const DOUBLE = 0x2c;
const INTEGER = 0x3a;
const BULK = 0x24;
const ARRAY = 0x2a;
const VERBATIM = 0x3d;
const AGGREGATES = { map: 0x25, set: 0x7e, push: 0x3e } as const;
/** A type byte, ten digits and CRLF. */
const MAX_HEADER_BYTES = 13;
/** Up to this length a loop copies faster than `set`, which needs a view. */
const SHORT_BYTES = 128;
/** Redis prints integral doubles up to this magnitude as integers. */
const MAX_PLAIN_INTEGER = 2 ** 62;

const SCORE_BYTES = 8;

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

function digitsOf(value: number): number {
  let digits = 1;
  for (let limit = 10; value >= limit; limit *= 10) digits++;
  return digits;
}

const isPaired = ({ shape }: Ranges): boolean => shape === 'pairs' || shape === 'nested';

/** The score of the string that starts at `start`. */
function scoreOf(reply: Ranges, view: DataView, start: number): Reply {
  const score = view.getFloat64(start - SCORE_BYTES, true);
  return isPaired(reply) ? double(score) : formatDouble(score);
}

/** The same reply with an object for each element. */
export function expandRanges(reply: Ranges): Exclude<Reply, Ranges> {
  const { shape, bytes, bounds, hasScores } = reply;
  const view = viewOf(bytes);
  const items: Reply[] = [];
  for (let at = 0; at < bounds.length; at += 2) {
    items.push(bytes.subarray(bounds[at], bounds[at + 1]));
    if (hasScores) items.push(scoreOf(reply, view, bounds[at] as number));
  }
  if (shape === 'array') return items;
  if (shape !== 'nested') return { type: shape, items };
  return Array.from({ length: items.length / 2 }, (_, n) => items.slice(2 * n, 2 * n + 2));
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
    else if (reply instanceof Uint8Array) this.bulk(reply);
    else if ('type' in reply) this.#writeTagged(reply);
    else this.#writeItems(ARRAY, reply.length, reply);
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
        if (reply.text === undefined) this.double(reply.value);
        else this.#doubleText(reply.text);
        break;
      case 'boolean':
        if (isResp3) this.ascii(reply.value ? '#t\r\n' : '#f\r\n');
        else this.integer(Number(reply.value));
        break;
      case 'nullArray':
        this.nullArray();
        break;
      case 'ranges':
        this.#writeRanges(reply);
        break;
      default:
        if (isResp3) this.#writeAggregate(reply.type, reply.items);
        else this.write(reply.items);
    }
  }

  #writeAggregate(type: 'pairs' | keyof typeof AGGREGATES, items: readonly Reply[]): void {
    if (type !== 'pairs') {
      this.#writeItems(AGGREGATES[type], type === 'map' ? items.length / 2 : items.length, items);
      return;
    }
    this.arrayHeader(items.length / 2);
    for (let at = 0; at < items.length; at++) {
      if (at % 2 === 0) this.arrayHeader(2);
      this.write(items[at] as Reply);
    }
  }

  #writeRanges(reply: Ranges): void {
    const { shape, bounds, hasScores } = reply;
    const isResp3 = this.version === 3;
    const count = hasScores ? bounds.length : bounds.length / 2;
    const isNested = shape === 'nested' || (shape === 'pairs' && isResp3);
    const type = isResp3 && (shape === 'map' || shape === 'set') ? AGGREGATES[shape] : ARRAY;
    this.#header(type, isNested || type === AGGREGATES.map ? count / 2 : count);
    const view = viewOf(reply.bytes);
    for (let at = 0; at < bounds.length; at += 2) {
      const start = bounds[at] as number;
      if (isNested && (hasScores || at % 4 === 0)) this.arrayHeader(2);
      this.bulkRange(view, start, bounds[at + 1] as number);
      if (hasScores) this.write(scoreOf(reply, view, start));
    }
  }

  #writeItems(type: number, count: number, items: readonly Reply[]): void {
    this.#header(type, count);
    for (const item of items) this.write(item);
  }

  /** A line break in the text would end the reply early, so it becomes a space. */
  #line(type: string, text: string): void {
    this.ascii(type);
    if (isShortAscii(text)) this.ascii(text);
    else this.data(utf8.encode(text.replace(/[\r\n]/g, ' ')));
    this.ascii('\r\n');
  }

  #text(text: string): void {
    if (isShortAscii(text)) this.#asciiBulk(text);
    else this.bulk(utf8.encode(text));
  }

  /** Starts an array; `count` replies must follow. */
  arrayHeader(count: number): void {
    this.#header(ARRAY, count);
  }

  null(): void {
    this.ascii(this.version === 3 ? '_\r\n' : '$-1\r\n');
  }

  nullArray(): void {
    this.ascii(this.version === 3 ? '_\r\n' : '*-1\r\n');
  }

  double(value: number): void {
    if (!(value > 0 && value === (value | 0))) this.#doubleText(formatDouble(value));
    else if (this.version === 3) this.#header(DOUBLE, value | 0);
    else {
      // The length's line ends with the byte that the second line starts with.
      this.#header(BULK, digitsOf(value | 0));
      this.truncate(this.at - 1);
      this.#header(LF, value | 0);
    }
  }

  #doubleText(text: string): void {
    if (this.version === 3) this.ascii(`,${text}\r\n`);
    else this.#asciiBulk(text);
  }

  integer(value: number | bigint): void {
    const rounded = Number(value);
    if (rounded >= 0 && rounded < 2 ** 31) this.#header(INTEGER, rounded);
    else this.ascii(`:${Number.isSafeInteger(value) ? value : BigInt(value)}\r\n`);
  }

  bulk(bytes: Uint8Array): void {
    this.#blob(BULK, bytes);
  }

  /** Appends `source[at, end)` as a bulk string. */
  bulkRange(source: DataView, at: number, end: number): void {
    this.reserve(MAX_HEADER_BYTES + end - at + 2);
    this.#header(BULK, end - at);
    copyRange(source, at, end, this);
    this.#endLine();
  }

  #asciiBulk(text: string): void {
    this.#header(BULK, text.length);
    this.ascii(`${text}\r\n`);
  }

  #blob(type: number, bytes: Uint8Array): void {
    this.reserve(MAX_HEADER_BYTES + bytes.length + 2);
    this.#header(type, bytes.length);
    this.data(bytes);
    this.#endLine();
  }

  #endLine(): void {
    const at = this.extend(2);
    this.view.setUint16(at, CRLF);
  }

  /** Appends text that is already encoded. */
  ascii(text: string): void {
    const at = this.extend(text.length);
    const { bytes } = this;
    for (let n = 0; n < text.length; n++) bytes[at + n] = text.charCodeAt(n);
  }

  #header(type: number, value: number): void {
    const at = this.extend(1 + digitsOf(value) + 2);
    const { view } = this;
    const end = this.at - 2;
    view.setUint8(at, type);
    for (let to = end - 1, rest = value | 0; to > at; to--, rest = (rest / 10) | 0)
      view.setUint8(to, ZERO + (rest % 10));
    view.setUint16(end, CRLF);
  }
}

/** Appends `source[at, end)` to `target`. */
export function copyRange(source: DataView, at: number, end: number, target: FrameWriter): void {
  const length = end - at;
  const to = target.extend(length);
  const { view } = target;
  if (length > SHORT_BYTES) {
    target.bytes.set(new Uint8Array(source.buffer, source.byteOffset + at, length), to);
    return;
  }
  let n = 0;
  for (; n + 4 <= length; n += 4) view.setInt32(to + n, source.getInt32(at + n, true), true);
  for (; n < length; n++) view.setUint8(to + n, source.getUint8(at + n));
}

/** Encodes one reply into new memory. */
export function encodeReply(reply: Reply, version: RespVersion): Uint8Array {
  const writer = new ReplyWriter(version, 64);
  writer.write(reply);
  return writer.frame();
}
