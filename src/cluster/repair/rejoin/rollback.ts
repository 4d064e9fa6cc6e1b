/**
 * Rolls back divergent writes when a demoted primary rejoins. A local version newer than that of
 * every in-sync owner is overwritten with the new primary's state. A version that any of them has
 * stays, since they repair each other.
 *
 * All writes are merges by version, so a divergent write is superseded rather than removed: by the
 * primary's value at a slightly higher version, or by a tombstone at the same version, which wins
 * the tie. Replaying the data log then gives the same result, and the primary's later writes are
 * newer still.
 */
import { all, interrupt, type Task } from '../../../base/task.js';
import { ask, OFFERS, type Selection, walk } from '../../../pipeline/walk.js';
import type { NodeContext } from '../../replication/nodeContext.js';
import { copyItem } from '../../replication/partCopy.js';
import {
  decodeReplicaResponse,
  peekRequest,
  type ReplicaResponse,
} from '../../replication/replicaRequests.js';
import { hasOffered, keyOf, selectByStatus, versionOf } from '../batches.js';
import type { RepairClient } from '../repairClient.js';
import type { RepairStats } from '../repairStats.js';

export interface RollbackDeps extends Pick<NodeContext, 'clock' | 'sendLocal'> {
  readonly client: Pick<RepairClient, 'storeOf'>;
  readonly progress: { readonly peers: Pick<NodeContext['progress']['peers'], 'isRecovering'> };
  readonly stats: RepairStats;
}

export interface RollbackOptions {
  /** The local keys that `primary` leads, and may lack. */
  readonly selection: Selection;
  readonly primary: string;
  /** A key's in-sync owners, primary first. */
  readonly successorsOf: (key: Uint8Array) => readonly string[];
  readonly shouldContinue: () => boolean;
}

/** The keys that the primary lacks are checked one by one, this many at once. */
const CONCURRENT_KEYS = 64;

/** Returns the number of keys that it has rolled back. */
export function* rollBackDivergentWrites(
  deps: RollbackDeps,
  options: RollbackOptions,
): Task<number> {
  const { selection, primary, successorsOf, shouldContinue } = options;
  const { sendBatch } = deps.client.storeOf(primary);
  const rollBack = (offer: Uint8Array): Task<boolean> =>
    rollBackKey(deps, successorsOf(keyOf(offer)), keyOf(offer), versionOf(offer));
  let rolledBack = 0;
  yield* walk(deps.sendLocal, selection, OFFERS, function* ({ frame, examinedKeys }) {
    deps.stats.examinedKeys += examinedKeys;
    const offers = yield* selectByStatus(sendBatch, frame, (status) => !hasOffered(status));
    do {
      if (!shouldContinue()) interrupt();
      rolledBack += (yield* all(offers.splice(0, CONCURRENT_KEYS).map(rollBack))).filter(
        Boolean,
      ).length;
    } while (offers.length > 0);
  });
  return rolledBack;
}

/** Returns false if the key stays as it is. */
function* rollBackKey(
  { client, progress, sendLocal, clock }: RollbackDeps,
  successors: readonly string[],
  key: Uint8Array,
  version: bigint,
): Task<boolean> {
  function* peek(id: string, withValue: boolean): Task<ReplicaResponse> {
    const response = yield* ask(client.storeOf(id).send, peekRequest(key, withValue));
    return (response && decodeReplicaResponse(id, response)) ?? interrupt();
  }
  const [primary] = successors;
  // The local version was read first, so if all successors are older it did not come from them.
  for (const id of successors)
    if (((yield* peek(id, false)).version ?? 0n) >= version) return false;
  // This node and a successor that has since lost its data may have formed the write quorum.
  if (primary === undefined || successors.some((id) => progress.peers.isRecovering(id)))
    return false;
  const state = superseding(yield* peek(primary, true), version);
  const stores = { source: client.storeOf(primary).send, target: sendLocal };
  const copy = { key, item: state, minVersion: state.version, ...stores, nowMs: clock.nowMs() };
  return (yield* copyItem(copy)) || interrupt();
}

/** Returns `replica`'s state with a version that supersedes `version`. */
function superseding(replica: ReplicaResponse, version: bigint): ReplicaResponse {
  const exists = replica.version !== undefined && !replica.tombstone;
  if (replica.version !== undefined && replica.version > version) return replica;
  // Add 2 because a locally expired item is listed one below its real version.
  if (exists) return { ...replica, version: version + 2n };
  return { ...replica, version, tombstone: true };
}
