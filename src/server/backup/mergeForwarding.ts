/**
 * Sends the merges of a restore to the owners of their keys, if this node is not one. Storing them
 * here would evict this node's own keys.
 *
 * The coordinator does not route a MERGE, and a peer does not replicate one that it receives. So
 * each goes to all reachable owners behind an epoch fence, as replicated writes do. Repair brings
 * it to the others.
 */
import { canReach, type ReplicaAccess } from '../../cluster/coordinator/quorumRead.js';
import { fenceOf } from '../../cluster/replication/epochFence.js';
import type { Forwarder } from '../../cluster/transport/forwarder.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { STATUS } from '../../protocol/status.js';
import type { Member } from '../../topology/topology.js';

export interface MergeForwardingDeps extends Pick<ReplicaAccess, 'view' | 'clock' | 'timers'> {
  readonly forwarder: Pick<Forwarder, 'canReach' | 'request'>;
}

/** The restore then repeats the merge, without an owner that is known to be down by then. */
const TIMEOUT_MS = 3_000;

/** The first of these that any owner responds with is the result. The transient ones come first. */
const PRECEDENCE: readonly number[] = [
  STATUS.OUTCOME_UNKNOWN,
  STATUS.UNAVAILABLE,
  STATUS.BUSY,
  STATUS.OK,
  STATUS.EXISTS,
];

function resultOf(statuses: readonly number[]): number {
  return PRECEDENCE.find((it) => statuses.includes(it)) ?? statuses[0] ?? STATUS.UNAVAILABLE;
}

function send(
  deps: MergeForwardingDeps,
  owners: readonly Member[],
  request: Uint8Array,
  fence: Uint8Array,
  done: (status: number) => void,
): void {
  const statuses: number[] = [];
  const deadlineMs = deps.clock.monotonicMs() + TIMEOUT_MS;
  const record = (response: { readonly status: number } | undefined): void => {
    statuses.push(response?.status ?? STATUS.OUTCOME_UNKNOWN);
    if (statuses.length === owners.length) done(resultOf(statuses));
  };
  for (const owner of owners) deps.forwarder.request(owner, request, deadlineMs, record, fence);
  if (owners.length === 0) deps.timers.soon(() => done(STATUS.UNAVAILABLE));
}

/**
 * Takes a frame of merges, and returns those for this node's own keys. Calls `respond` once for
 * each of the others, asynchronously.
 */
export function forwardMerges(
  deps: MergeForwardingDeps,
  frame: Uint8Array,
  respond: (id: number, status: number) => void,
): Uint8Array {
  const { view } = deps;
  const fence = fenceOf(view, 0, view.topology?.version ?? 0);
  const own: Uint8Array[] = [];
  for (const reader = new RequestReader(frame); reader.next(); ) {
    const { id, at, end } = reader;
    const request = frame.subarray(at, end);
    if (view.owns(reader.key())) own.push(request);
    else {
      const owners = view.route(reader.key()).filter((owner) => canReach(deps, owner));
      send(deps, owners, request, fence, (status) => respond(id, status));
    }
  }
  return Buffer.concat(own);
}
