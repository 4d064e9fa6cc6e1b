/**
 * A Bloom filter with one hash function, over the subscriptions of a thread. It may accept a
 * message that has no subscriber, but never rejects one that has.
 *
 * A channel sets the bit of its name. A pattern that starts with four literal bytes sets the bit of
 * those, and any other pattern a bit that accepts all plain channels.
 */
import { crc16 } from '../../base/slot.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import { FLAG_PATTERN, FLAG_SHARDED } from '../../protocol/wire.js';

/** It follows the bits of the 16-bit hashes. */
const ALL_CHANNELS_BIT = 2 ** 16;
/** A whole number of 32-bit words. */
export const FILTER_BYTES = ALL_CHANNELS_BIT / 8 + 4;

const PREFIX_BYTES = 4;
const GLOB_SYNTAX = /[*?[\\]/;
/** These separate the namespaces: each is XORed with the hash. */
const SHARDED_SALT = 1;
const PREFIX_SALT = 2;

/** The bit of a subscription with the flags of a SUBSCRIBE. `name` is Latin-1. */
export function bitOf(flags: number, name: string): number {
  if ((flags & FLAG_PATTERN) === 0)
    return crc16(Buffer.from(name, 'latin1')) ^ (flags & FLAG_SHARDED ? SHARDED_SALT : 0);
  const prefix = name.slice(0, PREFIX_BYTES);
  if (prefix.length < PREFIX_BYTES || GLOB_SYNTAX.test(prefix)) return ALL_CHANNELS_BIT;
  return crc16(Buffer.from(prefix, 'latin1')) ^ PREFIX_SALT;
}

export function setBit(filter: Uint8Array, bit: number, isSet: boolean): void {
  const byte = filter[bit >> 3] as number;
  const mask = 1 << (bit & 7);
  filter[bit >> 3] = isSet ? byte | mask : byte & ~mask;
}

function hasBit(filter: Uint8Array, bit: number): boolean {
  return ((filter[bit >> 3] as number) & (1 << (bit & 7))) !== 0;
}

/** A request whose key is a channel. */
export type ChannelRequest = Pick<RequestReader, 'opcode' | 'flags' | 'keyAt' | 'valueAt'>;

/** Whether the reader's PUBLISH may have a subscriber. */
export function mayMatch(filter: Uint8Array, frame: Uint8Array, request: ChannelRequest): boolean {
  const { flags, keyAt, valueAt } = request;
  const hash = crc16(frame, keyAt, valueAt);
  if (flags & FLAG_SHARDED) return hasBit(filter, hash ^ SHARDED_SALT);
  if (hasBit(filter, hash) || hasBit(filter, ALL_CHANNELS_BIT)) return true;
  const prefixEnd = keyAt + PREFIX_BYTES;
  return prefixEnd <= valueAt && hasBit(filter, crc16(frame, keyAt, prefixEnd) ^ PREFIX_SALT);
}
