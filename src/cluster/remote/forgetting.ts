/**
 * The doubt about a remote member's copies (`repair/doubt.ts`). A resync brings it the writes of a
 * lost gap (`gaps.ts`), but not those that this node has evicted since, tombstones included. The
 * member would keep the values that they have replaced. So it withholds its older items from
 * clients (`withholdRequest.ts`), while this node walks its keys. A copy that is older than the
 * last lost write is removed if
 *
 *   - this node has a later version of the key, or
 *   - it has cleared the key's database during the gap, and so erased the lost writes, or
 *   - it lacks the key, and has evicted that version or a later one in its slot. That may be from
 *     before the gap, because a touch keeps the time of its value.
 *
 * That includes what the member has written during the outage: nothing tells whether this cluster
 * wrote the key too. A cluster that is not full, or has taken no write, removes nothing. Durable
 * databases are exempt. A new owner of the key can do the same, because eviction watermarks move
 * with the partitions.
 */
import { clearVersionOf, databaseOf } from '../../base/databases.js';
import { firstVersionAt, versionTimeMs } from '../../base/versionTime.js';
import { viewOf } from '../../protocol/bytes.js';
import { ID_AT } from '../../protocol/wire.js';
import type { Store } from '../../store/store.js';
import {
  executeAll,
  keyOf,
  OFFER,
  offersAtLeast,
  type SendBatch,
  versionOf,
} from '../repair/batches.js';
import type { Doubt } from '../repair/doubt.js';
import { purgeRequest, tombstoneRequest } from '../replication/replicaRequests.js';
import { TOMBSTONE_GRACE_MS } from '../replication/replicatedWrite.js';
import type { Gap } from './gaps.js';

export interface LostGap extends Readonly<Gap> {
  /** The mask of the databases that are durable on neither side. */
  readonly databases: number;
  /**
   * Whether this node has evicted or cleared a version from the time of the gap. If not, only
   * touches can be missing, and the member serves its keys during the walk as during a resync.
   */
  readonly mustWithhold: boolean;
  /** Whether all remote owners of a key have lost writes. */
  readonly isShared: (key: Uint8Array) => boolean;
}

export interface ForgettingDeps {
  readonly clock: { nowMs(): number };
  readonly store: Pick<Store, 'clearVersions'>;
  readonly sendLocalBatch: SendBatch;
}

/** Covers the time from a write to its queue, and the resolution of the lag. */
const MARGIN_MS = 2_000;

/** No write of the gap has a lower version, except for a touch. */
export function firstVersionOf({ sinceMs }: Pick<Gap, 'sinceMs'>): bigint {
  return firstVersionAt(Math.max(0, Math.floor(sinceMs) - MARGIN_MS));
}

/**
 * Whether the clear with this version may have erased lost writes. A clear that ends a separation
 * does not count, because the operator has chosen to keep the other cluster's data.
 */
export function isClearIn(gap: Pick<Gap, 'sinceMs'>, version: bigint): boolean {
  const isAfterSeparation = versionTimeMs(version) - gap.sinceMs > TOMBSTONE_GRACE_MS;
  return version > firstVersionOf(gap) && !isAfterSeparation;
}

/** How the walk checks and removes a member's copies. */
export function checksFor(
  { clock, store, sendLocalBatch }: ForgettingDeps,
  gap: LostGap,
): Pick<Doubt, 'findUnconfirmed' | 'removalOf'> {
  // A clear is local to its cluster, so any other must not count as a later write.
  const lowestFor = (offer: Uint8Array): bigint => {
    const cleared = clearVersionOf(store.clearVersions, databaseOf(keyOf(offer)));
    return isClearIn(gap, cleared) ? 0n : cleared + 1n;
  };
  const removalOf = (offer: Uint8Array, id: number): Uint8Array => {
    const key = keyOf(offer);
    const version = versionOf(offer);
    // A tombstone keeps the owners from handing the copy back to each other. But it also spreads
    // to an owner that has missed nothing, and whose copy is valid.
    const removal = gap.isShared(key)
      ? tombstoneRequest(key, version, clock.nowMs())
      : purgeRequest(key, version);
    viewOf(removal).setUint32(ID_AT, id, true);
    return removal;
  };
  return {
    *findUnconfirmed(offers) {
      const verdicts = yield* executeAll(sendLocalBatch, offersAtLeast(offers, lowestFor));
      return offers.filter((_, n) => verdicts[n] === OFFER.evicted || verdicts[n] === OFFER.newer);
    },
    removalOf: (offers) => Buffer.concat(offers.map(removalOf)),
  };
}
