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
import { entriesOf, scanPages, type VersionedKey } from '../../../pipeline/scan.js';
import type { NodeContext } from '../../replication/nodeContext.js';
import {
  decodeReplicaResponse,
  isMerged,
  mergeRequest,
  peekRequest,
  type ReplicaResponse,
} from '../../replication/replicaRequests.js';
import type { RollbackRequest } from '../operations.js';
import type { RepairClient } from '../repairClient.js';
import { mapConcurrently } from '../streaming.js';

export interface RollbackDeps extends Pick<NodeContext, 'clock' | 'timers' | 'sendLocal'> {
  readonly client: Pick<RepairClient, 'sendToPeer'>;
  readonly progress: Pick<NodeContext['progress'], 'isPeerRecovering'>;
}

/** The result for one key; undefined if a request failed. */
type Outcome = 'kept' | 'rolledBack' | undefined;

const PAGE_KEYS = 64;
const PAUSE_MS = 1;

/** Scans all local keys and rolls back the divergent ones. Never throws. */
export function rollBackDivergentWrites(deps: RollbackDeps, request: RollbackRequest): void {
  const { successorsOf, shouldContinue, done } = request;
  let rolledBack = 0;
  scanPages({
    timers: deps.timers,
    send: deps.sendLocal,
    pageKeys: PAGE_KEYS,
    shouldContinue,
    onPage: (page, next) => {
      const rollBack = (entry: VersionedKey, callback: (outcome: Outcome) => void): void =>
        rollBackKey(deps, successorsOf(entry.key), entry, callback);
      mapConcurrently(entriesOf(page), rollBack, (outcomes) => {
        rolledBack += outcomes.filter((outcome) => outcome === 'rolledBack').length;
        if (outcomes.includes(undefined)) done({ complete: false, rolledBack });
        else next(PAUSE_MS);
      });
    },
    done: (complete) => done({ complete, rolledBack }),
  });
}

function rollBackKey(
  deps: RollbackDeps,
  successors: readonly string[],
  entry: VersionedKey,
  callback: (outcome: Outcome) => void,
): void {
  const [primary] = successors;
  if (primary === undefined) {
    callback('kept');
    return;
  }
  // The local version was read first, so if all successors are older it did not come from them.
  anyReplicaHas(deps, successors, entry, (exists) => {
    if (exists !== false) callback(exists && 'kept');
    // This node and a successor that has since lost its data may have formed the write quorum.
    else if (successors.some((id) => deps.progress.isPeerRecovering(id))) callback('kept');
    else overwrite(deps, primary, entry, callback);
  });
}

/** Asks the nodes in order whether any has this version or newer; undefined if one fails. */
function anyReplicaHas(
  deps: RollbackDeps,
  [id, ...others]: readonly string[],
  entry: VersionedKey,
  callback: (exists: boolean | undefined) => void,
): void {
  if (id === undefined) {
    callback(false);
    return;
  }
  deps.client.sendToPeer(id, peekRequest(entry.key, false), (response) => {
    const replica = response && decodeReplicaResponse(id, response);
    if (replica === undefined) callback(undefined);
    else if ((replica.version ?? 0n) >= entry.version) callback(true);
    else anyReplicaHas(deps, others, entry, callback);
  });
}

function overwrite(
  { client, sendLocal, clock }: RollbackDeps,
  primary: string,
  { key, version }: VersionedKey,
  callback: (outcome: Outcome) => void,
): void {
  client.sendToPeer(primary, peekRequest(key, true), (response) => {
    const replica = response && decodeReplicaResponse(primary, response);
    const request = replica && mergeRequest(key, superseding(replica, version), clock.nowMs());
    if (request === undefined) callback(undefined);
    else sendLocal(request, (merged) => callback(isMerged(merged) ? 'rolledBack' : undefined));
  });
}

/** Returns `replica`'s state with a version that supersedes `version`. */
function superseding(replica: ReplicaResponse, version: bigint): ReplicaResponse {
  const exists = replica.version !== undefined && !replica.tombstone;
  if (replica.version !== undefined && replica.version > version) return replica;
  // Add 2 because a locally expired item is listed one below its real version.
  if (exists) return { ...replica, version: version + 2n };
  return { ...replica, version, tombstone: true };
}
