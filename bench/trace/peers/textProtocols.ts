/**
 * RESP and memcached request templates and response patterns for trace replay. Keys are 16 bytes,
 * and each 32-byte value is its key repeated twice.
 */

import { keyText } from '../../lib/workload.js';
import { KEY_BYTES, VALUE_BYTES } from '../store/sizing.js';

/** Longer than any replay. */
const TTL_SECONDS = '3600';

/** `digits` holds the four ASCII digits of each number below this, as a little-endian u32. */
const DIGIT_GROUP = 10_000;
const DIGITS_AT = 4;
const digits = Uint32Array.from({ length: DIGIT_GROUP }, (_, number) =>
  Buffer.from(String(number).padStart(4, '0'), 'latin1').readUInt32LE(),
);

/** Overwrites the digits of the key at `at`. `number` must be below 10^12. */
function writeKey(view: DataView, at: number, number: number): void {
  const high = Math.floor(number / DIGIT_GROUP);
  const highest = Math.floor(high / DIGIT_GROUP);
  view.setUint32(at + DIGITS_AT, digits[highest] as number, true);
  view.setUint32(at + DIGITS_AT + 4, digits[high - highest * DIGIT_GROUP] as number, true);
  view.setUint32(at + DIGITS_AT + 8, digits[number - high * DIGIT_GROUP] as number, true);
}

export interface TextProtocol {
  readonly get: Template;
  readonly set: Template;
  readonly hit: Response;
  readonly miss: Response;
  readonly stored: Response;
  /** The response to a SET for which the server has found no room. */
  readonly outOfMemory: Response;
}

/** A fixed-length response, identified by its first two bytes. */
export interface Response {
  readonly tag: number;
  readonly bytes: number;
  /** The offset of the value, or 0 if there is none. */
  readonly valueAt: number;
}

/** An encoded request with the offsets of its key and value. */
export interface Template {
  readonly text: Buffer;
  readonly keyAt: number;
  readonly valueAt: number;
}

const KEY = keyText(0);
const VALUE = KEY.repeat(2);

function template(text: string): Template {
  return {
    text: Buffer.from(text, 'latin1'),
    keyAt: text.indexOf(KEY),
    valueAt: text.lastIndexOf(VALUE),
  };
}

function response(text: string): Response {
  const valueAt = Math.max(0, text.indexOf(VALUE));
  return { tag: tagAt(Buffer.from(text, 'latin1'), 0), bytes: text.length, valueAt };
}

/** The first two bytes of the response at `at`. */
export function tagAt(bytes: Uint8Array, at: number): number {
  return ((bytes[at] ?? 0) << 8) | (bytes[at + 1] ?? 0);
}

/** Whether the value at `at` is the expected one for `key`. */
export function isValueOf(bytes: Uint8Array, at: number, key: number): boolean {
  const value = Buffer.from(bytes.subarray(at, at + VALUE_BYTES)).toString('latin1');
  return value === keyText(key).repeat(2);
}

/** A reusable buffer for one batch of requests. */
export class RequestBuffer {
  readonly bytes: Buffer;
  readonly #view: DataView;
  readonly #read: Template;
  readonly #write: Template;

  constructor(protocol: TextProtocol, bytes: number) {
    this.bytes = Buffer.alloc(bytes);
    this.#view = new DataView(this.bytes.buffer, this.bytes.byteOffset, bytes);
    this.#read = protocol.get;
    this.#write = protocol.set;
  }

  /** Writes a GET at `at` and returns the end offset. */
  get(at: number, key: number): number {
    const { text, keyAt } = this.#read;
    this.bytes.set(text, at);
    writeKey(this.#view, at + keyAt, key);
    return at + text.length;
  }

  /** Writes a SET at `at` and returns the end offset. */
  set(at: number, key: number): number {
    const { text, keyAt, valueAt } = this.#write;
    this.bytes.set(text, at);
    writeKey(this.#view, at + keyAt, key);
    writeKey(this.#view, at + valueAt, key);
    writeKey(this.#view, at + valueAt + KEY_BYTES, key);
    return at + text.length;
  }
}

const bulk = (text: string): string => `$${text.length}\r\n${text}\r\n`;

export const redisProtocol: TextProtocol = {
  get: template(`*2\r\n${bulk('GET')}${bulk(KEY)}`),
  set: template(`*5\r\n${bulk('SET')}${bulk(KEY)}${bulk(VALUE)}${bulk('EX')}${bulk(TTL_SECONDS)}`),
  hit: response(bulk(VALUE)),
  miss: response('$-1\r\n'),
  stored: response('+OK\r\n'),
  // Rare, but it happens even under a policy that may evict any key.
  outOfMemory: response("-OOM command not allowed when used memory > 'maxmemory'.\r\n"),
};

/** memcached's classic text protocol. */
export const memcachedProtocol: TextProtocol = {
  get: template(`get ${KEY}\r\n`),
  set: template(`set ${KEY} 0 ${TTL_SECONDS} ${VALUE_BYTES}\r\n${VALUE}\r\n`),
  hit: response(`VALUE ${KEY} 0 ${VALUE_BYTES}\r\n${VALUE}\r\nEND\r\n`),
  miss: response('END\r\n'),
  stored: response('STORED\r\n'),
  // Its segmented LRU is balanced by a background thread, which can fall behind.
  outOfMemory: response('SERVER_ERROR out of memory storing object\r\n'),
};
