/**
 * The subset of RFC 6455 that the driver needs: the opening handshake, writing masked binary
 * messages of known length, and parsing the headers of unmasked ones.
 *
 *     0                 1                2                      4 or 10
 *   +-----------------+----------------+----------------------+--------------+---------+
 *   | final, opcode   | masked, length | 16 or 64 bits of     | mask (from a | payload |
 *   |                 | 126: 16, 127: 64 | length, big-endian | client) 4 B  |         |
 *   +-----------------+----------------+----------------------+--------------+---------+
 */
import { createHash, randomBytes } from 'node:crypto';

/** First header byte of a binary message: FIN and opcode. */
export const BINARY = 0x82;
/** First header byte of a close frame. */
export const CLOSE = 0x88;
/** First header byte of a ping. */
export const PING = 0x89;
/** First header byte of a pong. */
export const PONG = 0x8a;

const MASKED = 0x80;
const LENGTH_MASK = 0x7f;
const SHORT_MAX = 125;
const LENGTH_16 = 126;
const LENGTH_64 = 127;
const MASK_BYTES = 4;
const ACCEPT_SALT = '258EAFA5-E914-47DA-95CA-C5AB0DC85B11';

/** Header size of a masked message. */
export function maskedHeadBytes(payloadBytes: number): number {
  if (payloadBytes <= SHORT_MAX) return 2 + MASK_BYTES;
  return (payloadBytes <= 0xffff ? 4 : 10) + MASK_BYTES;
}

/**
 * Writes a message header at `at` and masks the payload that follows it. A mask of 0 leaves the
 * payload unchanged, so that it can be modified later.
 */
export function writeMaskedFrame(
  bytes: Buffer,
  at: number,
  payloadAt: number,
  end: number,
  opcode = BINARY,
  mask = Math.floor(Math.random() * 0x1_0000_0000),
): void {
  const length = end - payloadAt;
  bytes[at] = opcode;
  bytes[at + 1] =
    MASKED | (length <= SHORT_MAX ? length : length <= 0xffff ? LENGTH_16 : LENGTH_64);
  if (length > 0xffff) bytes.writeBigUInt64BE(BigInt(length), at + 2);
  else if (length > SHORT_MAX) bytes.writeUInt16BE(length, at + 2);
  const maskAt = payloadAt - MASK_BYTES;
  bytes.writeUInt32LE(mask, maskAt);
  if (mask === 0) return;
  for (let i = payloadAt; i < end; i++) {
    bytes[i] = (bytes[i] ?? 0) ^ (bytes[maskAt + ((i - payloadAt) & 3)] ?? 0);
  }
}

/** Encodes `payload` as a masked message in a new buffer. */
export function maskedMessage(payload: Uint8Array, opcode = BINARY): Buffer {
  const head = maskedHeadBytes(payload.length);
  const bytes = Buffer.alloc(head + payload.length);
  bytes.set(payload, head);
  writeMaskedFrame(bytes, 0, head, bytes.length, opcode);
  return bytes;
}

/** Header size of the unmasked message at `at`, or 0 if the header is incomplete. */
export function headBytesAt(bytes: Uint8Array, at: number, to: number): number {
  if (to - at < 2) return 0;
  const length = bytes[at + 1] ?? 0;
  if (length & MASKED) throw new Error('the server sent a masked frame');
  const head = length === LENGTH_64 ? 10 : length === LENGTH_16 ? 4 : 2;
  return to - at < head ? 0 : head;
}

/** Payload length of the message whose complete header is at `at`. */
export function payloadBytesAt(bytes: Uint8Array, at: number): number {
  const length = (bytes[at + 1] ?? 0) & LENGTH_MASK;
  if (length <= SHORT_MAX) return length;
  const size = length === LENGTH_16 ? 2 : 8;
  let long = 0;
  for (let i = 0; i < size; i++) long = long * 256 + (bytes[at + 2 + i] ?? 0);
  return long;
}

/** Returns the opening handshake request and a validator for its response. */
export function handshake(path: string, port: number, subprotocol: string) {
  const key = randomBytes(16).toString('base64');
  const accept = createHash('sha1')
    .update(key + ACCEPT_SALT)
    .digest('base64');
  const lines = [
    `GET ${path} HTTP/1.1`,
    `Host: 127.0.0.1:${port}`,
    'Connection: Upgrade',
    'Upgrade: websocket',
    'Sec-WebSocket-Version: 13',
    `Sec-WebSocket-Key: ${key}`,
    `Sec-WebSocket-Protocol: ${subprotocol}`,
  ];
  return {
    request: Buffer.from(`${lines.join('\r\n')}\r\n\r\n`),
    isComplete: (got: Buffer) => got.includes('\r\n\r\n'),
    check(got: Buffer): void {
      const head = got.toString('latin1');
      if (!head.startsWith('HTTP/1.1 101'))
        throw new Error(`no WebSocket: ${head.split('\r\n')[0]}`);
      if (!head.includes(accept)) throw new Error('the server sent a wrong Sec-WebSocket-Accept');
    },
  };
}
