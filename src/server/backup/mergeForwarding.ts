/**
 * Sends the merges of a restore to the owners of their keys, if this node is not one. Storing them
 * here would evict this node's own keys.
 *
 * The coordinator does not route a MERGE, and a peer does not replicate one that it receives. So
 * each goes to all reachable owners behind a fence, as replicated writes do. Repair brings it to
 * the others.
 */
import { versionTimeMs } from '../../base/versionTime.js';
import { fenceOf } from '../../cluster/replication/epochFence.js';
import { TOMBSTONE_GRACE_MS } from '../../cluster/replication/replicatedWrite.js';
import { canReach } from '../../cluster/requests/peerHealth.js';
import type { ReplicaAccess } from '../../cluster/requests/requestContext.js';
import type { Forwarder } from '../../cluster/transport/forwarder.js';
import type { RecordCursor } from '../../persistence/format/record.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { STATUS } from '../../protocol/status.js';
import type { Member } from '../../topology/topology.js';

export interface MergeForwardingDeps extends Pick<ReplicaAccess, 'view' | 'clock' | 'timers'> {
  readonly forwarder: Pick<Forwarder, 'canReach' | 'request'>;
}

/** The restore then repeats the merge, without an owner that is known to be down by then. */
const TIMEOUT_MS = 3_000;

const TRANSIENT: readonly number[] = [STATUS.OUTCOME_UNKNOWN, STATUS.UNAVAILABLE, STATUS.BUSY];
/** The first of these that any owner responds with is the result. */
const PRECEDENCE: readonly number[] = [...TRANSIENT, STATUS.OK, STATUS.EXISTS];

/**
 * Whether a record is old enough for the cluster to have forgotten a later delete of its key. A
 * purge then precedes its merge on the same connection, which keeps their order in the log. In a
 * durable database, each owner logs its own (`assembly/commands/purge.ts`).
 */
export function mayOutliveDelete(
  { view, clock }: MergeForwardingDeps,
  record: RecordCursor,
): boolean {
  if (view.topology === undefined) return false;
  const isOld = versionTimeMs(record.version()) + TOMBSTONE_GRACE_MS <= clock.nowMs();
  return isOld && !view.isDurable(record.key());
}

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
 * Takes a frame of merges and their purges, and passes those for this node's own keys to `submit`,
 * if there are any. Calls `respond` once for each of the others, asynchronously.
 *
 * The other owners of an own key get its requests first. A purge is not replicated, and an owner
 * without it would delete the key again when it restarts. And replication would bring an old
 * version only above an owner's eviction watermark. In a durable database, neither applies.
 */
export function forwardMerges(
  deps: MergeForwardingDeps,
  frame: Uint8Array,
  respond: (id: number, status: number) => void,
  submit: (own: Uint8Array) => void,
): void {
  const { view } = deps;
  const fence = fenceOf(view, 0, view.topology?.version ?? 0);
  const own = new Map<number, Uint8Array>();
  let awaited = 1;
  let transient: number | undefined;
  const onSent = (status: number): void => {
    if (TRANSIENT.includes(status)) transient = status;
    if (--awaited > 0 || own.size === 0) return;
    if (transient === undefined) submit(Buffer.concat([...own.values()]));
    else for (const id of own.keys()) respond(id, transient);
  };
  for (const reader = new RequestReader(frame); reader.next(); ) {
    const { id, at, end } = reader;
    const request = frame.subarray(at, end);
    const key = reader.key();
    const others = () => view.route(key).filter((it) => it.id !== view.self && canReach(deps, it));
    if (view.owns(key)) {
      own.set(id, request);
      const owners = view.isDurable(key) ? [] : others();
      if (owners.length > 0) {
        awaited++;
        send(deps, owners, request, fence, onSent);
      }
    } else send(deps, others(), request, fence, (status) => respond(id, status));
  }
  onSent(STATUS.OK);
}
