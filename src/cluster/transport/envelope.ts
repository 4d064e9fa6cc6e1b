/**
 * The datagram envelope:
 *
 *   0       2         3      4         8            16
 *   +-------+---------+------+---------+------------+--------------------------------+
 *   | 'og'  | version | type | cluster | from: boot | body, if plain                 |
 *   +-------+---------+------+---------+------------+--------------------------------+
 *
 *   16          24          30        32
 *   +-----------+-----------+---------+----------------+-----------------------------+
 *   | to: boot  | counter   | key tag | encrypted body | AES-256-GCM tag, 16 bytes   |
 *   +-----------+-----------+---------+----------------+-----------------------------+
 *
 * `cluster` is a prefix of the SHA-256 of the cluster name, which keeps clusters from merging by
 * accident. The first 32 bytes of an encrypted datagram are authenticated as associated data. `to`
 * is zero while the receiver's boot id is unknown, which is valid only in a handshake.
 */
import { createHash } from 'node:crypto';
import { DATAGRAM_MAX } from './channel.js';

/** ASCII `og`, little-endian. */
export const MAGIC = 0x676f;
/** The envelope format version. */
export const ENVELOPE_VERSION = 1;
/** Values of the type byte. */
export const PACKET_TYPES = { plain: 0, encrypted: 1, handshake: 2 } as const;

/** Field offsets. */
export const ENVELOPE = {
  magic: 0,
  version: 2,
  type: 3,
  cluster: 4,
  from: 8,
  to: 16,
  counter: 24,
  keyTag: 30,
} as const;

/** Header size of a plain datagram. */
export const PLAIN_HEADER_BYTES = 16;
/** Header size of an encrypted datagram. */
export const ENCRYPTED_HEADER_BYTES = 32;
/** Size of the authentication tag after an encrypted body. */
export const AUTH_TAG_BYTES = 16;
/** Maximum body size in bytes, plain or encrypted. */
export const BODY_MAX = DATAGRAM_MAX - ENCRYPTED_HEADER_BYTES - AUTH_TAG_BYTES;

/** The value of the envelope's `cluster` field. */
export function clusterTag(cluster: string): number {
  return createHash('sha256').update(cluster).digest().readUInt32LE(0);
}

/** Writes the 16-byte common header. */
export function writeEnvelope(to: Buffer, type: number, cluster: number, bootId: string): void {
  to.writeUInt16LE(MAGIC, ENVELOPE.magic);
  to.writeUInt8(ENVELOPE_VERSION, ENVELOPE.version);
  to.writeUInt8(type, ENVELOPE.type);
  to.writeUInt32LE(cluster, ENVELOPE.cluster);
  to.write(bootId, ENVELOPE.from, 'hex');
}

/** The type of a datagram; undefined if it is malformed or from another cluster. */
export function packetTypeOf(datagram: Buffer, cluster: number): number | undefined {
  const { length } = datagram;
  if (length < PLAIN_HEADER_BYTES || length > DATAGRAM_MAX) return undefined;
  if (datagram.readUInt16LE(ENVELOPE.magic) !== MAGIC) return undefined;
  if (datagram[ENVELOPE.version] !== ENVELOPE_VERSION) return undefined;
  if (datagram.readUInt32LE(ENVELOPE.cluster) !== cluster) return undefined;
  const type = datagram[ENVELOPE.type] ?? -1;
  if (type === PACKET_TYPES.plain) return type;
  const encrypted = type === PACKET_TYPES.encrypted || type === PACKET_TYPES.handshake;
  return encrypted && length >= ENCRYPTED_HEADER_BYTES + AUTH_TAG_BYTES ? type : undefined;
}

/** The sender's boot id. */
export function senderOf(datagram: Buffer): string {
  return datagram.toString('hex', ENVELOPE.from, ENVELOPE.from + 8);
}
