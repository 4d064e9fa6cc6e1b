/**
 * A client resets the stream of each call that it gives up. Against floods of resets
 * (CVE-2023-44487), nghttp2 allows 1000 and then 33 a second, and answers more with a GOAWAY for an
 * internal error. grpc-js then fails all other calls of the connection, so a few slow seconds
 * would leave their outcome unknown.
 *
 * Since Node 22.10 the limit can be raised. Before that, the resets are counted here, and the
 * connection is closed gracefully just below the limit: its calls finish, and new ones use a new
 * connection. nghttp2 stops counting once it has a GOAWAY to send.
 */
import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import type { TLSSocket } from 'node:tls';
import type { Clock } from '../../base/clock.js';
import { TokenBucket } from '../../base/tokenBucket.js';

/** Options of node:http2. 128 calls at a time with deadlines of 50 ms stay within them for good. */
export const RESET_LIMITS = { streamResetBurst: 20_000, streamResetRate: 3000 };

const [MAJOR = 0, MINOR = 0] = process.versions.node.split('.').map(Number);
export const HAS_RESET_LIMITS = MAJOR > 22 || (MAJOR === 22 && MINOR >= 10);

/** Below the limits of nghttp2, which refills its bucket only in whole seconds. */
const OWN_LIMITS = { perSecond: 30, burstSeconds: 30 };

const PREFACE_BYTES = 24;
/** The length u24, the type u8, the flags u8 and the stream u32. */
const FRAME_HEADER_BYTES = 9;
const TYPE_AT = 3;
const RST_STREAM = 3;

/** Follows the frames of a client, because node:http2 reports no reset of a finished stream. */
export class ResetCounter {
  #skipBytes = PREFACE_BYTES;
  #headerBytes = 0;
  #payloadBytes = 0;

  /** Returns the number of resets among the next bytes of the connection. */
  count(chunk: Uint8Array): number {
    let resets = 0;
    let at = this.#skipBytes;
    while (at < chunk.length) {
      const byte = chunk[at++] as number;
      if (this.#headerBytes < TYPE_AT) this.#payloadBytes = this.#payloadBytes * 256 + byte;
      else if (this.#headerBytes === TYPE_AT && byte === RST_STREAM) resets++;
      if (++this.#headerBytes < FRAME_HEADER_BYTES) continue;
      at += this.#payloadBytes;
      this.#headerBytes = 0;
      this.#payloadBytes = 0;
    }
    this.#skipBytes = at - chunk.length;
    return resets;
  }
}

/**
 * The socket as a plain stream, which node:http2 cannot read behind JavaScript's back. Calls
 * `onLimit` before it passes on the resets that come close to the limit.
 */
export function watchResets(socket: Socket, clock: Clock, onLimit: () => void): Duplex {
  const counter = new ResetCounter();
  const bucket = new TokenBucket(clock, OWN_LIMITS);
  const stream = new Duplex({
    read: () => socket.resume(),
    writev: (chunks, done) => {
      socket.cork();
      for (const [at, { chunk }] of chunks.entries())
        socket.write(chunk, at === chunks.length - 1 ? () => done() : undefined);
      socket.uncork();
    },
    final: (done) => socket.end(() => done()),
    destroy: (error, done) => {
      socket.destroy();
      done(error);
    },
  });
  socket.setNoDelay(true);
  socket.on('data', (chunk: Buffer) => {
    const resets = counter.count(chunk);
    if (resets > 0 && bucket.take(resets) > 0) onLimit();
    if (!stream.push(chunk)) socket.pause();
  });
  socket.on('end', () => stream.push(null));
  socket.on('close', () => stream.destroy());
  // node:http2 refuses a TLS client that has not chosen HTTP/2.
  return Object.assign(stream, { alpnProtocol: (socket as TLSSocket).alpnProtocol });
}
