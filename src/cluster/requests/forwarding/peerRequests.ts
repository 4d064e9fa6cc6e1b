/**
 * Two requests with which nodes forward their clients' requests.
 *
 * FOR_MASTER starts a frame whose requests must all run on the masters of their keys, as those of a
 * Redis client do. INDIRECT carries a request for a third node, to which the sender's own link has
 * failed, like an indirect ping in SWIM. No other owner could stand in for a master that is alive.
 *
 * FOR_MASTER has no key, value or response. The receiver responds NOT_MASTER to a request for a key
 * that it does not serve as the master, and changes nothing.
 *
 * INDIRECT has the third node's name as its key, and one request as its value. That request's
 * response returns under the id of the INDIRECT. It is NO_MASTER if the receiver's link has failed
 * too, OUTCOME_UNKNOWN if a write gets no response, and NOT_MASTER if the link is silent or a read
 * gets none.
 */

import type { Session } from '../../../pipeline/sessions/session.js';
import { responseWithId } from '../../../pipeline/stages/responses.js';
import { isRouted, isWrite } from '../../../protocol/commands.js';
import { requestFrame } from '../../../protocol/request.js';
import { RequestReader } from '../../../protocol/requestReader.js';
import { responseMessage } from '../../../protocol/response.js';
import { STATUS } from '../../../protocol/status.js';
import { OP_AWAIT_TURN, OP_FOR_MASTER, OP_INDIRECT } from '../../../protocol/wire.js';
import type { Member } from '../../../topology/topology.js';
import type { PendingRequest } from '../../transport/forwarder.js';
import { DEFAULT_TIMEOUT_MS } from '../keyRequest.js';
import { canReach, type ReplicaAccess } from '../quorum/quorumRead.js';

type Deps = Pick<ReplicaAccess, 'view' | 'forwarder' | 'clock'>;

export const FOR_MASTER = requestFrame({ id: 0, opcode: OP_FOR_MASTER });

/** The prefix of the frames in which requests are forwarded. */
export function prefixFor(routesToMaster: boolean): Uint8Array | undefined {
  return routesToMaster ? FOR_MASTER : undefined;
}

export function indirectRequest(target: string, request: Uint8Array): Uint8Array {
  return requestFrame({ id: 0, opcode: OP_INDIRECT, key: target, value: request });
}

/** A member that may still reach `target`, if that is alive. */
export function intermediaryFor(deps: Deps, target: Member): Member | undefined {
  const { view, forwarder } = deps;
  if (!view.isAlive(target.id)) return undefined;
  const usable = view.peers.filter((it) => !view.isStopping(it.id) && canReach(deps, it));
  return usable.find((member) => forwarder.isResponsive(member)) ?? usable[0];
}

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
 * that has not run gets NO_MASTER if this node's link has failed too, and else NOT_MASTER.
 */
export function handleIndirect(
  deps: Deps & { readonly deliver: (session: Session, responses: Uint8Array) => void },
  session: Session,
  reader: RequestReader,
  routesToMaster: boolean,
): void {
  const { view, forwarder, clock, deliver } = deps;
  const { id } = reader;
  const bytes = reader.value();
  const inner = new RequestReader(bytes);
  const isWhole = inner.next() && inner.end === bytes.length;
  const { opcode, deadlineMs } = inner;
  const isValid = isWhole && (isRouted(opcode) || opcode === OP_AWAIT_TURN);
  const reject = (status: number): void =>
    deliver(session, responseMessage({ id, opcode, status }));
  const target = view.memberOf(Buffer.from(reader.key()).toString('latin1'));
  if (!isValid) reject(STATUS.BAD_REQUEST);
  else if (!target || target.id === view.self || !canReach(deps, target)) reject(STATUS.NO_MASTER);
  else if (!forwarder.isResponsive(target)) reject(STATUS.NOT_MASTER);
  else {
    const callback: PendingRequest['callback'] = (response, isUnsent) => {
      if (response !== undefined) deliver(session, responseWithId(id, response));
      else if (isWrite(opcode) && !isUnsent) reject(STATUS.OUTCOME_UNKNOWN);
      else reject(canReach(deps, target) ? STATUS.NOT_MASTER : STATUS.NO_MASTER);
    };
    const untilMs = clock.monotonicMs() + (deadlineMs || DEFAULT_TIMEOUT_MS);
    const pending = { id: 0, deadlineMs: untilMs, isLongPoll: opcode === OP_AWAIT_TURN, callback };
    forwarder.send(target, bytes, pending, prefixFor(routesToMaster));
  }
}
