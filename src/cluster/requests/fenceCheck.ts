/**
 * Checks the fence that precedes a peer's replicated writes (`epochFence.ts`). The writes are
 * always applied. But if the sender's topology is outdated, the answer to the fence says so, and
 * they do not count towards a consistency level. New owners may already have streamed this node's
 * data, or a new master may have taken over, so a later read could miss those writes.
 */

import type { Session } from '../../pipeline/sessions/session.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { responseMessage } from '../../protocol/response.js';
import { STATUS } from '../../protocol/status.js';
import { OP_FENCE, REQUEST_OPCODE_AT } from '../../protocol/wire.js';
import { decodeFence, isOutdated } from '../replication/epochFence.js';
import type { RequestContext } from './requestContext.js';

export function isFenced(frame: Uint8Array): boolean {
  return frame[REQUEST_OPCODE_AT] === OP_FENCE;
}

/** Takes a peer's fenced frame and returns the requests to execute, if any. */
export function checkFence(
  deps: Pick<RequestContext, 'view' | 'progress' | 'deliver'>,
  session: Session,
  frame: Uint8Array,
): Uint8Array | undefined {
  const fence = decodeFence(frame);
  const { view, deliver } = deps;
  if (fence === undefined || view.topology === undefined) {
    const status = fence === undefined ? STATUS.BAD_REQUEST : STATUS.UNAVAILABLE;
    for (const reader = new RequestReader(frame); reader.next(); )
      deliver(session, responseMessage({ id: reader.id, opcode: reader.opcode, status }));
    return undefined;
  }
  const { id, end } = fence;
  const isLate = isOutdated(deps, fence);
  if (view.hasPrimaries) {
    const status = isLate ? STATUS.UNAVAILABLE : STATUS.OK;
    deliver(session, responseMessage({ id, opcode: OP_FENCE, status }));
  } else if (isLate)
    deliver(session, responseMessage({ id, opcode: OP_FENCE, status: STATUS.VERSION_MISMATCH }));
  return end === frame.length ? undefined : frame.subarray(end);
}
