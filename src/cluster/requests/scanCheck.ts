/**
 * Rejects a client's scans while this node may lack keys. A client takes each key from one owner,
 * so an incomplete list would silently omit keys; after a rejection it asks the other owners.
 */
import type { Session } from '../../pipeline/sessions/session.js';
import { OP_SCAN } from '../../protocol/wire.js';
import { missingWritesReason } from '../replication/completeness.js';
import { rejectUnavailable } from './coordinator.js';
import type { RequestContext } from './requestContext.js';

/** Returns the requests of the frame that were not rejected, if any. */
export function rejectIncompleteScans(
  { view, progress, deliver }: Pick<RequestContext, 'view' | 'progress' | 'deliver'>,
  session: Session,
  frame: Uint8Array,
): Uint8Array | undefined {
  if (session.isPeer || missingWritesReason(progress, view) === undefined) return frame;
  return rejectUnavailable(session, frame, deliver, ({ opcode }) => opcode === OP_SCAN);
}
