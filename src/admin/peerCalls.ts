/**
 * Carries the calls of `PeerMethods` over the links between the nodes. Clients can cause them at
 * any rate, which the gossip RPC could not bear without delaying probes and leases.
 *
 *   main thread ─▶ its forwarder ── PEER_CALL ──▶ a thread of the peer ─▶ the peer's main thread
 *
 * The value is the JSON `{"name", "args"}`. The response is OK with the result as JSON, which is
 * `null` for an unknown method, or BUSY if too many operations wait.
 */
import type { Clock } from '../base/clock.js';
import type { ClusterNode } from '../cluster/clusterNode.js';
import type { Forwarder } from '../cluster/transport/forwarder.js';
import type { Service } from '../pipeline/stages/services.js';
import { copyBytes } from '../protocol/bytes.js';
import type { StatusError } from '../protocol/errors.js';
import { requestFrame } from '../protocol/request.js';
import { STATUS } from '../protocol/status.js';
import { OP_PEER_CALL } from '../protocol/wire.js';
import type { AdminHandler } from './operations.js';
import type { PeerMethods, PeerRpc } from './peerMethods.js';

export function peerCallRequest(body: Uint8Array): Uint8Array {
  return requestFrame({ id: 0, opcode: OP_PEER_CALL, value: body });
}

interface PeerRpcDeps extends Pick<ClusterNode, 'rpc' | 'gossip' | 'view'> {
  readonly forwarder: Pick<Forwarder, 'request'>;
  readonly clock: Clock;
  readonly hasLostState: (id: string) => boolean;
}

/**
 * A link reaches only a member as the topology has it. So a call still takes the gossip RPC if the
 * node waits to be admitted: as a new one, at a new address, or after it has lost its state.
 */
export function createPeerRpc(deps: PeerRpcDeps): PeerRpc {
  const { rpc, gossip, view, forwarder, clock, hasLostState } = deps;
  return rpc.through<PeerMethods>((to, topic, body, timeoutMs, callback) => {
    const member = view.memberOf(to);
    const seen = gossip.member(to) ?? member;
    const hasMoved = seen?.host !== member?.host || seen?.port !== member?.port;
    if (member === undefined || hasMoved || hasLostState(to))
      return gossip.rpc.request(to, topic, body, timeoutMs, callback);
    forwarder.request(member, peerCallRequest(body), clock.monotonicMs() + timeoutMs, (response) =>
      callback(response?.status === STATUS.OK ? response.body() : undefined),
    );
  });
}

export function peerCallService(handleAdmin: AdminHandler): Service {
  return {
    opcodes: [OP_PEER_CALL],
    handle(session, request) {
      const { id, opcode } = request;
      const respond = (status: number, body: Uint8Array | string = ''): void =>
        session.respond({ id, opcode, status, body });
      if (!session.isPeer) return respond(STATUS.FORBIDDEN);
      handleAdmin('peerCall', copyBytes(request.value())).then(
        (result) => respond(STATUS.OK, result),
        ({ status }: StatusError) => respond(status),
      );
    },
  };
}
