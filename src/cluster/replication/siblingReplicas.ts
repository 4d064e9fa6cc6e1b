/** Resolves the replicas of a key that holds siblings, where the newest need not have them all. */
import {
  decodeRegister,
  encodeRegister,
  join,
  laterExpiry,
} from '../../pipeline/siblings/register.js';
import { TYPE_SIBLINGS } from '../../protocol/wire.js';
import type { ReplicaResponse } from './replicaRequests.js';

const hasSiblings = ({ encoding }: ReplicaResponse): boolean => encoding === TYPE_SIBLINGS;

/**
 * Returns `newest` with the siblings of all replicas, unless it is a plain value or a tombstone.
 * Siblings that are older than a clear, a delete or a plain value on another replica stay dropped.
 */
export function joinReplicas(
  key: Uint8Array,
  newest: ReplicaResponse | undefined,
  replicas: readonly ReplicaResponse[],
): ReplicaResponse | undefined {
  if (newest === undefined || !hasSiblings(newest)) return newest;
  const drops = replicas.flatMap((it) => (hasSiblings(it) ? [] : [it.version, it.clearVersion]));
  const isKept = ({ version = 0n }: ReplicaResponse): boolean =>
    drops.every((dropped = 0n) => version > dropped);
  const others = replicas.filter((it) => hasOtherSiblings(it, newest) && isKept(it));
  if (others.length === 0) return newest;
  const inputs = [newest, ...others];
  const value = encodeRegister(key, join(...inputs.map((it) => decodeRegister(it.value) ?? [])));
  if (Buffer.compare(value, newest.value) === 0) return newest;
  const { expiryMs, ttlMs } = inputs.reduce((a, b) =>
    laterExpiry(a.expiryMs, b.expiryMs) === a.expiryMs ? a : b,
  );
  return { ...newest, value, expiryMs, ttlMs };
}

/** Whether both hold siblings, and not the same ones. */
export function hasOtherSiblings(a: ReplicaResponse, b: ReplicaResponse): boolean {
  return hasSiblings(a) && hasSiblings(b) && Buffer.compare(a.value, b.value) !== 0;
}
