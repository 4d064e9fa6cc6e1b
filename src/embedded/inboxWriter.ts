/** Writes the key and the value of a direct call into the inbox of a lane. */
import type { Key } from '../protocol/apiTypes.js';
import { requireWellFormed, writeText } from '../protocol/text.js';

/** The longest string that a loop writes faster than `encodeInto`. A multiple of 4. */
const SHORT_TEXT = 24;

/** `encodeInto` takes no offset, so a view is kept for each offset below this. */
const TAILS = 256;

const encoder = new TextEncoder();

export class InboxWriter {
  readonly #inbox: Uint8Array;
  readonly #words: Int32Array;
  readonly #tails: (Uint8Array | undefined)[] = new Array(TAILS);

  constructor(inbox: Uint8Array) {
    this.#inbox = inbox;
    this.#words = new Int32Array(inbox.buffer, inbox.byteOffset, SHORT_TEXT / 4);
  }

  /** Like `write` at 0. The core loads keys in words, which is slow after stores of bytes. */
  writeKey(key: Key): number {
    const { length } = key;
    if (typeof key !== 'string' || length > SHORT_TEXT) return this.write(0, key);
    const words = this.#words;
    let allBits = 0;
    let at = 0;
    for (; at + 4 <= length; at += 4) {
      const a = key.charCodeAt(at);
      const b = key.charCodeAt(at + 1);
      const c = key.charCodeAt(at + 2);
      const d = key.charCodeAt(at + 3);
      allBits |= a | b | c | d;
      words[at >> 2] = a | (b << 8) | (c << 16) | (d << 24);
    }
    if (at < length) {
      let rest = 0;
      for (let n = length - 1; n >= at; n--) {
        const unit = key.charCodeAt(n);
        allBits |= unit;
        rest = (rest << 8) | unit;
      }
      words[at >> 2] = rest;
    }
    return allBits > 0x7f ? this.write(0, key) : length;
  }

  /** Writes to the inbox and returns the end offset. Throws for a lone surrogate. */
  write(at: number, data: string | Uint8Array): number {
    if (typeof data !== 'string') {
      this.#inbox.set(data, at);
      return at + data.length;
    }
    if (data.length <= SHORT_TEXT || at >= TAILS) return writeText(this.#inbox, at, data);
    this.#tails[at] ??= this.#inbox.subarray(at);
    const { written } = encoder.encodeInto(data, this.#tails[at]);
    if (written !== data.length) requireWellFormed(data);
    return at + written;
  }
}
