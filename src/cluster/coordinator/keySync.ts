/**
 * Brings one owner's copy of a key up to date: reads the key from several owners, merges the newest
 * version into the target, and waits for that. Unlike read repair, it ignores the target's eviction
 * watermark, because a client is about to use the key there.
 */
import { versionTimeMs } from '../../base/versionTime.js';
import type { ResponseCallback } from '../../pipeline/localClient.js';
import type { MemoryReservation } from '../../pipeline/memoryBudget.js';
import type { ConsistencyLevel } from '../../protocol/consistencyLevel.js';
import { FLAG_NO_VALUE } from '../../protocol/wire.js';
import type { Member } from '../../topology/topology.js';
import { resolveVersions } from '../replication/readRepair.js';
import { isMerged, mergeRequest, type ReplicaResponse } from '../replication/replicaRequests.js';
import type { KeyRequest } from './keyRequest.js';
import { type ReplicaAccess, readFromOwners } from './quorumRead.js';

export interface KeySync {
  /** Its memory reservation is charged for the values. */
  readonly request: KeyRequest;
  /** The owners to read, and how many of them must respond. */
  readonly groups: readonly (readonly Member[])[];
  readonly level: ConsistencyLevel;
  /** The id of the node to update. */
  readonly target: string;
  /** On the monotonic clock. */
  readonly deadlineMs: number;
}

/** The owners' responses, or the cause of a failure. After `outdated`, the owners have changed. */
export type SyncResult = readonly ReplicaResponse[] | 'failed' | 'outdated';

/** Calls `done` once, asynchronously. */
export function syncKey(
  deps: ReplicaAccess,
  sync: KeySync,
  done: (result: SyncResult) => void,
): void {
  const { request, groups, level, deadlineMs } = sync;
  let replicas: readonly ReplicaResponse[] | undefined;
  const read = {
    key: request.key,
    level,
    groups,
    reservation: request.reservation as MemoryReservation,
    flags: FLAG_NO_VALUE,
    onResolved: (responses: readonly ReplicaResponse[]): void => {
      replicas = responses;
    },
  };
  readFromOwners(deps, read, deadlineMs, (response) => {
    if (response === undefined) done('outdated');
    else if (replicas === undefined) done('failed');
    else mergeNewest(deps, sync, replicas, done);
  });
}

function mergeNewest(
  { view, progress, clock, forwarder, callLocal }: ReplicaAccess,
  { request, target, deadlineMs }: KeySync,
  replicas: readonly ReplicaResponse[],
  done: (result: SyncResult) => void,
): void {
  const source = newestOf(replicas);
  const stored = replicas.find(({ id }) => id === target);
  const isCurrent = stored?.version === source?.version && stored?.tombstone === source?.tombstone;
  if (source?.version === undefined || isCurrent) {
    done(replicas);
    return;
  }
  const member = view.memberOf(target);
  const nowMs = clock.nowMs();
  const isFromWrongClock = versionTimeMs(source.version) > nowMs + progress.maxVersionLeadMs(nowMs);
  // The source may have been demoted during the read.
  if (member === undefined || isFromWrongClock || !view.canRepairFrom(source.id)) {
    done('failed');
    return;
  }
  const merge = mergeRequest(request.key, source, nowMs);
  const callback: ResponseCallback = (merged) => done(isMerged(merged) ? replicas : 'failed');
  if (target === view.self) callLocal(merge, callback);
  else forwarder.request(member, merge, deadlineMs, callback);
}

/** The newest item or tombstone. A clear that is newer than all of them counts as a tombstone. */
function newestOf(replicas: readonly ReplicaResponse[]): ReplicaResponse | undefined {
  const { newest } = resolveVersions(replicas);
  if (newest !== undefined) return replicas.find((replica) => replica === newest);
  let latest: ReplicaResponse | undefined;
  for (const replica of replicas) {
    const { clearVersion: version = 0n } = replica;
    if (version > (latest?.version ?? 0n)) latest = { ...replica, version, tombstone: true };
  }
  return latest;
}
