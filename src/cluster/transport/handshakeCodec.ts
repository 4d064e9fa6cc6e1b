/**
 * Wire format of the peer link handshake, which runs before the first frame and after each key
 * rotation. Integers are little-endian.
 *
 *    0        4         5      6      8          16           48
 *   +--------+---------+------+------+----------+------------+
 *   | magic  | version | kind | 0    | key id   | nonce      |   init, from the initiator
 *   +--------+---------+------+------+----------+------------+
 *   | magic  | version | kind | 0    | nonce               |     reply (40 bytes)
 *   +--------+---------+------+------+---------------------+
 *   | magic  | version | kind | 0    |                           key switch (8 bytes): later
 *   +--------+---------+------+------+                           messages use the new keys
 *
 * The magic occupies the position of a frame's first size field and exceeds any valid size, so
 * handshake messages and frames cannot be confused.
 */
import { timingSafeEqual } from 'node:crypto';

/** Size of the authentication tag appended to each encrypted message. */
export const AUTH_TAG_BYTES = 16;
/** Size of a key id. */
export const KEY_ID_BYTES = 8;
/** Size of each side's random nonce. */
export const NONCE_BYTES = 32;
/** Field offsets. */
export const HANDSHAKE = {
  version: 4,
  kind: 5,
  zero: 6,
  keyId: 8,
  nonce: 16,
  replyNonce: 8,
} as const;
const HANDSHAKE_VERSION = 1;

const MAGIC = Uint8Array.of(0x4f, 0x52, 0x4c, 0xff);
export const KINDS = { init: 1, reply: 2, keySwitch: 3 } as const;
const HEADER_BYTES = 8;
const SIZES = {
  init: HANDSHAKE.nonce + NONCE_BYTES,
  reply: HANDSHAKE.replyNonce + NONCE_BYTES,
  keySwitch: HEADER_BYTES,
} as const;

type Kind = keyof typeof KINDS;

function allocate(kind: Kind): Uint8Array<ArrayBuffer> {
  const bytes = new Uint8Array(SIZES[kind]);
  bytes.set(MAGIC);
  bytes[HANDSHAKE.version] = HANDSHAKE_VERSION;
  bytes[HANDSHAKE.kind] = KINDS[kind];
  return bytes;
}

/** Whether a message starts with the handshake magic. It may still be malformed. */
export function isHandshakeMessage(bytes: Uint8Array): boolean {
  return bytes.length >= MAGIC.length && MAGIC.every((byte, at) => bytes[at] === byte);
}

function is(kind: Kind, bytes: Uint8Array): boolean {
  if (bytes.length !== SIZES[kind]) return false;
  return timingSafeEqual(allocate(kind).subarray(0, HEADER_BYTES), bytes.subarray(0, HEADER_BYTES));
}

/** The initiator's first message. */
export interface HandshakeInit {
  readonly keyId: Uint8Array;
  readonly nonce: Uint8Array;
}

/** Encodes an init message. */
export function encodeInit({ keyId, nonce }: HandshakeInit): Uint8Array<ArrayBuffer> {
  const bytes = allocate('init');
  bytes.set(keyId, HANDSHAKE.keyId);
  bytes.set(nonce, HANDSHAKE.nonce);
  return bytes;
}

/** Decodes an init message into copies; undefined if it is not one. */
export function readInit(bytes: Uint8Array): HandshakeInit | undefined {
  if (!is('init', bytes)) return undefined;
  const keyId = Uint8Array.from(bytes.subarray(HANDSHAKE.keyId, HANDSHAKE.nonce));
  return { keyId, nonce: Uint8Array.from(bytes.subarray(HANDSHAKE.nonce)) };
}

/** Encodes a reply message. */
export function encodeReply(nonce: Uint8Array): Uint8Array<ArrayBuffer> {
  const bytes = allocate('reply');
  bytes.set(nonce, HANDSHAKE.replyNonce);
  return bytes;
}

/** Returns a copy of a reply's nonce; undefined if the message is not a reply. */
export function readReply(bytes: Uint8Array): Uint8Array | undefined {
  return is('reply', bytes) ? Uint8Array.from(bytes.subarray(HANDSHAKE.replyNonce)) : undefined;
}

/** Encodes a key switch message. */
export function encodeKeySwitch(): Uint8Array<ArrayBuffer> {
  return allocate('keySwitch');
}

/** Whether a message is a key switch. */
export function isKeySwitch(bytes: Uint8Array): boolean {
  return is('keySwitch', bytes);
}
