/**
 * Reads the common WebSocket frame, a whole binary message, in place. `ws` copies it and unmasks it
 * byte by byte, which costs more than executing its requests. The fragments that Orlop itself sends
 * are joined here too. All other frames (control, text, small fragments, too large or invalid) are
 * passed on unchanged, so `ws` still enforces RFC 6455.
 *
 * `ws` reports a protocol error only on the next tick, and nothing after an error may be executed.
 * So after any such frame except a valid ping or pong, the rest of the connection is passed on too.
 *
 *   | FIN, opcode | MASK, length | 0, 2 or 8 bytes of length, big-endian | mask 0 or 4 | payload |
 */
import type { FrameWriter } from '../protocol/frameWriter.js';
import type { ReadingSocket } from './directSocket.js';
import { spareWriters } from './spareWriters.js';

/** The first byte of a frame that is a whole binary message. */
export const FINAL_BINARY = 0x82;
/** The first bytes of the first, a middle and the last fragment of a binary message. */
export const FIRST_BINARY = 0x02;
export const CONTINUATION = 0x00;
export const FINAL_CONTINUATION = 0x80;
export const FINAL_PONG = 0x8a;
/** The size of the client's fragments. */
export const FRAGMENT_BYTES = 1024 * 1024;
/** The size of a node's fragments, and the least that is joined here, except for the last. */
export const MIN_FRAGMENT_BYTES = 16_000;
/** Values of the 7-bit length that announce a 16-bit or a 64-bit length. */
export const LENGTH_16 = 126;
export const LENGTH_64 = 127;
/** The bit beside the 7-bit length that announces a mask. */
export const MASKED = 0x80;

const FINAL_PING = 0x89;
const MASK_BYTES = 4;
/** Shorter payloads are unmasked byte by byte, because a view costs more than it saves. */
const MIN_WORDWISE_BYTES = 96;

export interface FrameSink {
  /** The payload of a message, valid only during the call. */
  onMessage(payload: Uint8Array): void;
  /** The next bytes of the frames that are not handled here, valid only during the call. */
  onOtherBytes(bytes: Uint8Array): void;
}

/** The size of the header at `at`. Only its first two bytes need to be present. */
function headerBytesAt(bytes: Uint8Array, at: number): number {
  const second = bytes[at + 1] ?? 0;
  const length = second & ~MASKED;
  const lengthBytes = length === LENGTH_64 ? 8 : length === LENGTH_16 ? 2 : 0;
  return 2 + lengthBytes + (second & MASKED ? MASK_BYTES : 0);
}

function payloadBytesAt(bytes: Uint8Array, at: number): number {
  const short = (bytes[at + 1] ?? 0) & ~MASKED;
  if (short < LENGTH_16) return short;
  const end = at + (short === LENGTH_16 ? 4 : 10);
  let length = 0;
  for (let i = at + 2; i < end; i++) length = length * 256 + (bytes[i] ?? 0);
  return length;
}

function isPingOrPong(bytes: Uint8Array, at: number): boolean {
  const isShort = ((bytes[at + 1] ?? 0) & ~MASKED) < LENGTH_16;
  return isShort && (bytes[at] === FINAL_PING || bytes[at] === FINAL_PONG);
}

function copyOf(bytes: Uint8Array): Uint8Array {
  // Zeroing the buffer is unnecessary.
  const copy = new Uint8Array(Buffer.allocUnsafeSlow(bytes.length).buffer);
  copy.set(bytes);
  return copy;
}

const maskBytes = new Uint8Array(8);
const maskWords = new BigInt64Array(maskBytes.buffer);

/** Masks or unmasks the bytes in [from, to). The mask is in the four bytes before them. */
export function applyMask(bytes: Uint8Array, from: number, to: number): void {
  const maskAt = from - MASK_BYTES;
  let at = from;
  if (to - from >= MIN_WORDWISE_BYTES) {
    const aligned = from + (-(bytes.byteOffset + from) & 7);
    for (; at < aligned; at++)
      bytes[at] = (bytes[at] ?? 0) ^ (bytes[maskAt + ((at - from) & 3)] ?? 0);
    for (let i = 0; i < 8; i++) maskBytes[i] = bytes[maskAt + ((at - from + i) & 3)] ?? 0;
    const count = ((to - at) >>> 5) * 4;
    // Links between nodes use a mask of zero.
    if (maskWords[0] !== 0n)
      xorWords(new BigInt64Array(bytes.buffer, bytes.byteOffset + at, count));
    at += count * 8;
  }
  for (; at < to; at++) bytes[at] = (bytes[at] ?? 0) ^ (bytes[maskAt + ((at - from) & 3)] ?? 0);
}

/** V8 compiles this to 64-bit instructions, without allocating. The length is a multiple of 4. */
function xorWords(words: BigInt64Array): void {
  const mask = maskWords[0] as bigint;
  const count = words.length;
  for (let i = 0; i < count; i += 4) {
    words[i] = (words[i] as bigint) ^ mask;
    words[i + 1] = (words[i + 1] as bigint) ^ mask;
    words[i + 2] = (words[i + 2] as bigint) ^ mask;
    words[i + 3] = (words[i + 3] as bigint) ^ mask;
  }
}

/** Splits the bytes that one peer sends into messages and other frames, keeping their order. */
export class FrameFastPath {
  readonly #sink: FrameSink;
  readonly #maxPayloadBytes: number;
  /** A client must mask its frames, and a server must not. */
  readonly #maskBit: number;
  /** The start of a header or message that is split across reads. */
  #partial: FrameWriter | undefined;
  /** The size that the partial frame must reach before it is parsed again. */
  #neededBytes = 0;
  /** Bytes that are still to be passed on: those of a ping or pong, or infinitely many. */
  #otherBytes = 0;
  /** The frames of an unfinished message as they arrived, and the size of their payloads. */
  readonly #fragments: Uint8Array[] = [];
  #fragmentedBytes = 0;
  #fragmentBufferBytes = 0;

  constructor(sink: FrameSink, maxPayloadBytes: number, sender: 'client' | 'server' = 'client') {
    this.#maskBit = sender === 'client' ? MASKED : 0;
    this.#sink = sink;
    this.#maxPayloadBytes = maxPayloadBytes;
  }

  /** Whether the last read has ended within a frame. */
  get isWithinFrame(): boolean {
    return this.#partial !== undefined;
  }

  /** The size of the buffers that hold an unfinished message. */
  get memoryBytes(): number {
    return this.#fragmentBufferBytes + (this.#partial?.bytes.length ?? 0);
  }

  /** Takes the next bytes of the connection. They are modified, and not retained. */
  read(bytes: Uint8Array): void {
    let at = 0;
    while (this.#partial !== undefined && at < bytes.length) {
      const end = Math.min(bytes.length, at + this.#neededBytes - this.#partial.at);
      const partial = this.#keep(bytes.subarray(at, end));
      at = end;
      if (this.#parse(partial.bytes, 0, partial.at) === 0) continue;
      this.#partial = undefined;
      if (this.#fragments.at(-1)?.buffer !== partial.bytes.buffer) spareWriters.release(partial);
    }
    at = this.#parse(bytes, at, bytes.length);
    if (at < bytes.length) this.#keep(bytes.subarray(at));
  }

  /** The buffer grows with the bytes received, so announcing a large frame reserves nothing. */
  #keep(bytes: Uint8Array): FrameWriter {
    const earlier = this.#partial;
    const length = (earlier?.at ?? 0) + bytes.length;
    let partial = earlier;
    if (partial === undefined || length > partial.bytes.length) {
      partial = spareWriters.take(Math.max(length, Math.min(this.#neededBytes, 2 * length)));
      if (earlier !== undefined) {
        partial.data(earlier.frame());
        spareWriters.release(earlier);
      }
    }
    partial.data(bytes);
    this.#partial = partial;
    return partial;
  }

  /** Returns the offset of the first header or message that is incomplete, or `to`. */
  #parse(bytes: Uint8Array, from: number, to: number): number {
    let at = from;
    while (at < to) {
      const end =
        this.#otherBytes > 0 ? this.#passOn(bytes, at, to) : this.#parseFrame(bytes, at, to);
      if (end === at) break;
      at = end;
    }
    return at;
  }

  #parseFrame(bytes: Uint8Array, at: number, to: number): number {
    const headerBytes = to - at < 2 ? 2 : headerBytesAt(bytes, at);
    this.#neededBytes = headerBytes;
    if (to - at < headerBytes) return at;
    const payloadBytes = payloadBytesAt(bytes, at);
    const hasValidMask = ((bytes[at + 1] ?? 0) & MASKED) === this.#maskBit;
    const isFirst = this.#fragments.length === 0;
    const isLast = bytes[at] === (isFirst ? FINAL_BINARY : FINAL_CONTINUATION);
    const isJoined =
      isLast ||
      (bytes[at] === (isFirst ? FIRST_BINARY : CONTINUATION) && payloadBytes >= MIN_FRAGMENT_BYTES);
    if (
      !hasValidMask ||
      !isJoined ||
      this.#fragmentedBytes + payloadBytes > this.#maxPayloadBytes
    ) {
      if (hasValidMask && isPingOrPong(bytes, at)) this.#otherBytes = headerBytes + payloadBytes;
      else this.#passOnForGood();
      return this.#passOn(bytes, at, to);
    }
    this.#neededBytes += payloadBytes;
    const end = at + this.#neededBytes;
    if (end > to) return at;
    if (isFirst && isLast) this.#sink.onMessage(this.#payloadOf(bytes, at, end));
    else {
      // The buffer of a frame that was split across reads is not used again.
      const frame = bytes.subarray(at, end);
      const kept = bytes === this.#partial?.bytes ? frame : copyOf(frame);
      this.#fragments.push(kept);
      this.#fragmentBufferBytes += kept.buffer.byteLength;
      this.#fragmentedBytes += payloadBytes;
      if (isLast) this.#joinFragments();
    }
    return end;
  }

  /** Unmasks the frame in `bytes[at, end)`. */
  #payloadOf(bytes: Uint8Array, at: number, end: number): Uint8Array {
    const payloadAt = at + headerBytesAt(bytes, at);
    if (this.#maskBit !== 0) applyMask(bytes, payloadAt, end);
    return bytes.subarray(payloadAt, end);
  }

  #joinFragments(): void {
    const payloads = this.#fragments.splice(0).map((it) => this.#payloadOf(it, 0, it.length));
    const { buffer, byteOffset, length } = Buffer.concat(payloads);
    this.#fragmentedBytes = this.#fragmentBufferBytes = 0;
    this.#sink.onMessage(new Uint8Array(buffer, byteOffset, length));
  }

  #passOnForGood(): void {
    this.#otherBytes = Number.POSITIVE_INFINITY;
    this.#fragmentBufferBytes = 0;
    for (const fragment of this.#fragments.splice(0)) this.#sink.onOtherBytes(fragment);
  }

  #passOn(bytes: Uint8Array, at: number, to: number): number {
    const end = Math.min(to, at + this.#otherBytes);
    this.#otherBytes -= end - at;
    this.#sink.onOtherBytes(bytes.subarray(at, end));
    return end;
  }
}

/**
 * For the socket of a client's `ws` that has just opened. From now on, `ws` gets only the frames
 * that are not whole binary messages, unless the server has already sent some bytes.
 * `onPartialRead` follows each read that ends within a message.
 */
export function readMessages(
  stream: ReadingSocket,
  maxBytes: number,
  onMessage: FrameSink['onMessage'],
  onPartialRead?: () => void,
): void {
  // Bytes that came with the handshake's response are already on their way to `ws`.
  if (stream.readableLength > 0) return;
  // `ws` parses these before `emit` returns, so all messages stay in order.
  const onOtherBytes = (bytes: Uint8Array): void => void stream.emit('data', Buffer.from(bytes));
  const frames = new FrameFastPath({ onMessage, onOtherBytes }, maxBytes, 'server');
  stream.reader = (buffer, length) => {
    frames.read(buffer.subarray(0, length));
    if (frames.isWithinFrame) onPartialRead?.();
  };
}
