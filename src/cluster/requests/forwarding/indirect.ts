/** Sends requests through a third node, and passes those of other nodes on (`peerRequests.ts`). */

import type { Session } from '../../../pipeline/sessions/session.js';
import { responseWithId } from '../../../pipeline/stages/responses.js';
import { copyBytes } from '../../../protocol/bytes.js';
import { isRouted } from '../../../protocol/commands.js';
import { RequestReader } from '../../../protocol/requestReader.js';
import { responseMessage } from '../../../protocol/response.js';
import { STATUS } from '../../../protocol/status.js';
import { OP_AWAIT_TURN } from '../../../protocol/wire.js';
import type { Member } from '../../../topology/topology.js';
import type { PendingRequest } from '../../transport/forwarder.js';
import { DEFAULT_TIMEOUT_MS } from '../keyRequest.js';
import { canReach, intermediaryFor, isGone, isResponsive } from '../peerHealth.js';
import type { ReplicaAccess, RequestContext } from '../requestContext.js';
import { hasUnknownOutcome } from './lostResponse.js';
import { indirectRequest, prefixFor } from './peerRequests.js';

type Deps = Pick<ReplicaAccess, 'view' | 'forwarder' | 'clock'>;

/** Like `Forwarder.send`, through an intermediary if the link to `target` has failed. */
export function forwardRequest(
  deps: Deps,
  target: Member,
  request: { bytes: Uint8Array; routesToMaster: boolean },
  pending: PendingRequest,
): void {
  const intermediary = canReach(deps, target) ? undefined : intermediaryFor(deps, target);
  const bytes = intermediary ? indirectRequest(target.id, request.bytes) : request.bytes;
  const prefix = prefixFor(request.routesToMaster);
  deps.forwarder.send(intermediary ?? target, bytes, pending, prefix);
}

/**
 * Passes on the request in a peer's INDIRECT, and responds with the target's response. A request
 * that has not run gets NO_MASTER if this node cannot connect either, and else NOT_MASTER.
 */
export function handleIndirect(
  deps: RequestContext,
  session: Session,
  reader: RequestReader,
  routesToMaster: boolean,
): void {
  const { view, forwarder, clock, deliver } = deps;
  const { id } = reader;
  // The frame may be reused before the target responds.
  const bytes = copyBytes(reader.value());
  const inner = new RequestReader(bytes);
  const isWhole = inner.next() && inner.end === bytes.length;
  const { opcode, deadlineMs } = inner;
  const isValid = isWhole && (isRouted(opcode) || opcode === OP_AWAIT_TURN);
  const reject = (status: number): void =>
    deliver(session, responseMessage({ id, opcode, status }));
  const target = view.memberOf(Buffer.from(reader.key()).toString('latin1'));
  if (!isValid) reject(STATUS.BAD_REQUEST);
  else if (!target || target.id === view.self || isGone(deps, target)) reject(STATUS.NO_MASTER);
  else if (!isResponsive(deps, target)) reject(STATUS.NOT_MASTER);
  else {
    const callback: PendingRequest['callback'] = (response, isUnsent) => {
      if (response !== undefined) deliver(session, responseWithId(id, response));
      else if (hasUnknownOutcome(deps, bytes, isUnsent)) reject(STATUS.OUTCOME_UNKNOWN);
      else reject(isGone(deps, target) ? STATUS.NO_MASTER : STATUS.NOT_MASTER);
    };
    const untilMs = clock.monotonicMs() + (deadlineMs || DEFAULT_TIMEOUT_MS);
    forwarder.request(target, bytes, untilMs, callback, prefixFor(routesToMaster));
  }
}
