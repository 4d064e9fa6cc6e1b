/**
 * Brings one owner's copy of a key up to date: reads the key from several owners, merges the newest
 * version into the target, and waits for that. Unlike read repair, it ignores the target's eviction
 * watermark, because a client is about to use the key there.
 */

import { runTask } from '../../../base/task.js';
import { versionTimeMs } from '../../../base/versionTime.js';
import type { SendRequest } from '../../../pipeline/scan.js';
import type { ResponseCallback } from '../../../pipeline/sessions/localClient.js';
import type { MemoryReservation } from '../../../pipeline/sessions/memoryBudget.js';
import { isCall } from '../../../protocol/commands.js';
import type { ConsistencyLevel } from '../../../protocol/consistencyLevel.js';
import { toLatin1 } from '../../../protocol/text.js';
import { FLAG_NO_VALUE } from '../../../protocol/wire.js';
import type { Member } from '../../../topology/topology.js';
import { copyItem } from '../../replication/partCopy.js';
import { resolveVersions } from '../../replication/readRepair.js';
import {
  decodeReplicaResponse,
  isMerged,
  mergeRequest,
  peekRequest,
  type ReplicaResponse,
} from '../../replication/replicaRequests.js';
import type { Forwarder } from '../../transport/forwarder.js';
import type { KeyRequest } from '../keyRequest.js';
import type { ReplicaAccess } from '../requestContext.js';
import { readFromOwners } from './quorumRead.js';

export interface KeySync {
  /** The client's request, whose memory reservation is charged for the values. */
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

/** Whether a request may use a few elements of a collection, which is too large to copy for it. */
export function mayUseElements({ opcode, needsRepair }: KeyRequest): boolean {
  return isCall(opcode) && !needsRepair;
}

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
    omitsValues: mayUseElements(request),
    skipsRepair: !request.needsRepair,
    onResolved: (responses: readonly ReplicaResponse[]): void => {
      replicas = responses;
    },
  };
  readFromOwners(deps, read, deadlineMs, (response) => {
    if (response === undefined) done('outdated');
    else if (replicas === undefined) done('failed');
    else copyNewest(deps, sync, replicas, done);
  });
}

function copyNewest(
  deps: ReplicaAccess,
  sync: KeySync,
  replicas: readonly ReplicaResponse[],
  done: (result: SyncResult) => void,
): void {
  const { request, target, deadlineMs } = sync;
  const source = newestOf(replicas);
  const stored = replicas.find(({ id }) => id === target);
  const isCurrent = stored?.version === source?.version && stored?.tombstone === source?.tombstone;
  const onMerged = (isDone: boolean): void => done(isDone ? replicas : 'failed');
  if (source?.version === undefined || isCurrent) done(replicas);
  else if (source.tombstone || !mayUseElements(request)) merge(deps, sync, source, onMerged);
  else {
    sendTo(deps, source.id, peekRequest(request.key, true), deadlineMs, (response) => {
      const fits = response && request.reservation?.tryReserve(response.bodyEnd - response.bodyAt);
      merge(deps, sync, fits ? decodeReplicaResponse(source.id, response) : undefined, onMerged);
    });
  }
}

function merge(
  deps: ReplicaAccess,
  { request, target, deadlineMs }: KeySync,
  source: ReplicaResponse | undefined,
  done: (isDone: boolean) => void,
): void {
  const { progress, clock } = deps;
  const nowMs = clock.nowMs();
  const maxTimeMs = nowMs + progress.clocks.maxVersionLeadMs(nowMs);
  if (source?.version === undefined || versionTimeMs(source.version) > maxTimeMs) done(false);
  else mergeItem(deps, { key: request.key, item: source, target, deadlineMs }, done);
}

const PART_TIMEOUT_MS = 5000;

interface ItemCopy extends Pick<KeySync, 'target' | 'deadlineMs'> {
  readonly key: Uint8Array;
  readonly item: ReplicaResponse;
}

/** Merges an owner's item into the target's store, in parts if it is oversized. */
export function mergeItem(deps: ReplicaAccess, copy: ItemCopy, done: (isDone: boolean) => void) {
  const { key, item, target, deadlineMs } = copy;
  if (item.isOversized) copyOversized(deps, copy, done);
  else {
    const frame = mergeRequest(key, item, deps.clock.nowMs());
    sendTo(deps, target, frame, deadlineMs, (response) => done(isMerged(response)));
  }
}

/** The running copies of each thread by target and key, with the requests that wait for them. */
const runningCopies = new WeakMap<Forwarder, Map<string, Set<() => void>>>();

/**
 * Calls back by the deadline. The copy goes on after it, so that a later request succeeds. That one
 * waits for it, and its own copy then ends with the first part unless the key has changed.
 */
function copyOversized(
  deps: ReplicaAccess,
  { key, item, target, deadlineMs }: ItemCopy,
  done: (isDone: boolean) => void,
): void {
  const { clock, timers } = deps;
  const storeOf =
    (id: string): SendRequest =>
    (request, callback) =>
      sendTo(deps, id, request, clock.monotonicMs() + PART_TIMEOUT_MS, callback);
  const copies = runningCopies.get(deps.forwarder) ?? new Map<string, Set<() => void>>();
  runningCopies.set(deps.forwarder, copies);
  const name = `${target} ${toLatin1(key)}`;
  let isLate = false;
  const timer = timers.after(Math.max(0, deadlineMs - clock.monotonicMs()), () => {
    isLate = true;
    copies.get(name)?.delete(start);
    done(false);
  });
  const stores = { source: storeOf(item.id), target: storeOf(target) };
  function start(): void {
    if (copies.get(name)?.add(start) !== undefined) return;
    const waiting = new Set<() => void>();
    copies.set(name, waiting);
    runTask(copyItem({ key, item, ...stores, nowMs: clock.nowMs() }), (isDone) => {
      timer.cancel();
      copies.delete(name);
      for (const startNext of waiting) startNext();
      if (!isLate) done(isDone);
    });
  }
  start();
}

/** Sends a request to a member, which may be this node. */
export function sendTo(
  { view, forwarder, callLocal }: ReplicaAccess,
  id: string,
  request: Uint8Array,
  deadlineMs: number,
  callback: ResponseCallback,
): void {
  const member = view.memberOf(id);
  if (member === undefined) callback(undefined);
  else if (id === view.self) callLocal(request, callback);
  else forwarder.request(member, request, deadlineMs, callback);
}

/** The newest item or tombstone. A clear that is newer than all of them counts as a tombstone. */
function newestOf(replicas: readonly ReplicaResponse[]): ReplicaResponse | undefined {
  const { newest } = resolveVersions(replicas);
  if (newest !== undefined) return newest;
  let latest: ReplicaResponse | undefined;
  for (const replica of replicas) {
    const { clearVersion: version = 0n } = replica;
    if (version > (latest?.version ?? 0n)) latest = { ...replica, version, tombstone: true };
  }
  return latest;
}
