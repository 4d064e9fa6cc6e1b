/**
 * Rejects a client's scans while this node may lack keys. A client takes each key from one owner,
 * so an incomplete list would silently omit keys; after a rejection it asks the other owners.
 */
import type { Session } from '../../pipeline/session.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { responseMessage } from '../../protocol/response.js';
import { STATUS } from '../../protocol/status.js';
import { OP_SCAN } from '../../protocol/wire.js';
import type { ClusterView } from '../../topology/view.js';
import { missingWritesReason, type ReplicaStates } from '../replication/completeness.js';

export interface ScanCheckDeps {
  readonly view: ClusterView;
  readonly progress: ReplicaStates;
  readonly deliver: (session: Session, responses: Uint8Array) => void;
}

/** Returns the requests of the frame that were not rejected, if any. */
export function rejectIncompleteScans(
  { view, progress, deliver }: ScanCheckDeps,
  session: Session,
  frame: Uint8Array,
): Uint8Array | undefined {
  if (session.isPeer || missingWritesReason(progress, view) === undefined) return frame;
  const reader = new RequestReader(frame);
  const rest: Uint8Array[] = [];
  let from = 0;
  while (reader.next()) {
    const { id, opcode, at, end } = reader;
    if (opcode !== OP_SCAN) continue;
    deliver(session, responseMessage({ id, opcode, status: STATUS.UNAVAILABLE }));
    rest.push(frame.subarray(from, at));
    from = end;
  }
  if (from === 0) return frame;
  const remaining = Buffer.concat([...rest, frame.subarray(from)]);
  return remaining.length === 0 ? undefined : remaining;
}
