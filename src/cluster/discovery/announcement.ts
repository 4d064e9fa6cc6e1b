/**
 * The datagram with which a node announces itself on a multicast group:
 *
 *   "ORM1" | time sent (Unix ms, u48 LE) | HOST:GOSSIP_PORT (ASCII) | HMAC-SHA-256 of all before
 *
 * The HMAC key is HKDF-SHA-256(cluster key, info: "orlop multicast 1 " + name of the cluster), so
 * clusters that share a group, or even a key, ignore each other. The address is part of the
 * authenticated text because the source address of a datagram can be forged.
 */
import { createHmac, hkdfSync, timingSafeEqual } from 'node:crypto';
import { KEY_BYTES } from '../../config/keys.js';
import { splitAddress } from './discovery.js';

const MAGIC = Buffer.from('ORM1');
const TIME_BYTES = 6;
const HEADER_BYTES = MAGIC.length + TIME_BYTES;
const MAC_BYTES = 32;
const MAX_BYTES = 512;

export interface Announcement {
  readonly address: string;
  readonly sentMs: number;
}

export function announcementKey(clusterKey: Uint8Array, cluster: string): Uint8Array {
  const info = `orlop multicast 1 ${cluster}`;
  return new Uint8Array(hkdfSync('sha256', clusterKey, '', info, KEY_BYTES));
}

function macOf(key: Uint8Array, bytes: Uint8Array): Buffer {
  return createHmac('sha256', key).update(bytes).digest();
}

export function encodeAnnouncement({ address, sentMs }: Announcement, key: Uint8Array): Buffer {
  const body = Buffer.concat([MAGIC, Buffer.alloc(TIME_BYTES), Buffer.from(address, 'latin1')]);
  body.writeUIntLE(Math.floor(sentMs), MAGIC.length, TIME_BYTES);
  return Buffer.concat([body, macOf(key, body)]);
}

/** Undefined unless the datagram is an announcement made with one of `keys`. */
export function decodeAnnouncement(
  bytes: Buffer,
  keys: readonly Uint8Array[],
): Announcement | undefined {
  if (bytes.length <= HEADER_BYTES + MAC_BYTES || bytes.length > MAX_BYTES) return undefined;
  if (!bytes.subarray(0, MAGIC.length).equals(MAGIC)) return undefined;
  const body = bytes.subarray(0, -MAC_BYTES);
  const mac = bytes.subarray(-MAC_BYTES);
  if (!keys.some((key) => timingSafeEqual(macOf(key, body), mac))) return undefined;
  const address = body.toString('latin1', HEADER_BYTES);
  if (splitAddress(address) === undefined) return undefined;
  return { address, sentMs: body.readUIntLE(MAGIC.length, TIME_BYTES) };
}
