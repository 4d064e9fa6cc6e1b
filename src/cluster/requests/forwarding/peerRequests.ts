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
 * response returns under the id of the INDIRECT. It is NO_MASTER if the receiver cannot connect
 * either, OUTCOME_UNKNOWN if a write gets no response, and NOT_MASTER if the link is silent or has
 * only just closed, or if a read gets none.
 */

import { requestFrame } from '../../../protocol/request.js';
import { OP_FOR_MASTER, OP_INDIRECT } from '../../../protocol/wire.js';

export const FOR_MASTER = requestFrame({ id: 0, opcode: OP_FOR_MASTER });

/** The prefix of the frames in which requests are forwarded. */
export function prefixFor(routesToMaster: boolean): Uint8Array | undefined {
  return routesToMaster ? FOR_MASTER : undefined;
}

export function indirectRequest(target: string, request: Uint8Array): Uint8Array {
  return requestFrame({ id: 0, opcode: OP_INDIRECT, key: target, value: request });
}
