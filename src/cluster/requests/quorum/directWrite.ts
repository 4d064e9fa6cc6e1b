/**
 * Direct write retry: sends this node's version of a key straight to its owners. The retry starts
 * when a write's stream acknowledgements cannot count, because the write was dropped from the
 * stream or replicated under an outdated topology (`writeAcks.ts`). Each owner gets a MERGE and is
 * then read back under this node's topology version. If an owner has a newer topology, the retry
 * restarts once this node has it too.
 *
 *   local store ─▶ MERGE ─▶ owner ─▶ read back ─▶ counts towards the level
 *                                       └ newer topology ─▶ restart
 */
import { STATUS } from '../../../protocol/status.js';
import { LEVEL_ALL } from '../../../protocol/wire.js';
import { type Member, membersOf } from '../../../topology/topology.js';
import { QuorumTracker } from '../../replication/consistencyLevel.js';
import {
  decodeReplicaResponse,
  peekRequest,
  quorumPeekRequest,
  type ReplicaResponse,
} from '../../replication/replicaRequests.js';
import type { KeyRequest } from '../keyRequest.js';
import type { ReplicaAccess } from '../requestContext.js';
import { TopologyRetry } from '../topologyRetry.js';
import { mergeItem } from './keySync.js';

type DirectWrite = Pick<KeyRequest, 'key' | 'level' | 'deadlineMs'>;

/** Calls `done` only if enough owners have the write before the deadline. */
export function writeDirectly(deps: ReplicaAccess, write: DirectWrite, done: () => void): void {
  deps.callLocal(peekRequest(write.key, true), (response) => {
    const local = response && decodeReplicaResponse(deps.view.self, response);
    // A key that has been evicted in the meantime cannot be sent.
    if (local?.version !== undefined) sendToOwners(deps, write, local, done);
  });
}

function sendToOwners(
  deps: ReplicaAccess,
  write: DirectWrite,
  local: ReplicaResponse,
  done: () => void,
): void {
  const { view, clock, forwarder } = deps;
  const { key, level, deadlineMs } = write;
  if (clock.monotonicMs() >= deadlineMs) return;
  const { version = 0 } = view.topology ?? {};
  const groups = view.groupsOf(key).map((group) => group.map(({ id }) => id));
  const tracker = new QuorumTracker(groups, level);
  const retry = new TopologyRetry<boolean>(deps, deadlineMs, (isReached) => {
    if (isReached === undefined) sendToOwners(deps, write, local, done);
    else if (isReached) done();
  });
  const record = ({ id }: Member, has: boolean): void => {
    const status = has ? tracker.acknowledge(id) : tracker.fail(id);
    if (status !== 'pending') retry.end(status === 'reached', status === 'reached');
  };
  // Level `all` makes a recovering replica respond too: writes it receives now do count.
  const readBack = (member: Member): void =>
    forwarder.request(member, quorumPeekRequest(key, LEVEL_ALL, version), deadlineMs, (peeked) => {
      if (peeked?.status === STATUS.VERSION_MISMATCH) retry.markOutdated();
      const has = peeked && decodeReplicaResponse(member.id, peeked)?.version;
      record(member, has !== undefined && has >= (local.version ?? 0n));
    });
  const owners = new Set(groups.flat());
  for (const member of membersOf(view.topology)) {
    if (member.id === view.self) record(member, true);
    else if (owners.has(member.id)) {
      mergeItem(deps, { key, item: local, target: member.id, deadlineMs }, (isDone) =>
        isDone ? readBack(member) : record(member, false),
      );
    }
  }
}
