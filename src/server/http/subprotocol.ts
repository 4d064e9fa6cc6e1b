/** Subprotocol negotiation for WebSocket upgrade requests. */
import { SUBPROTOCOL } from '../../protocol/wire.js';
import { errorReply } from './replies.js';

/** Whether a `sec-websocket-protocol` header lists Orlop's subprotocol. */
export function offersSubprotocol(header: string): boolean {
  return header.split(',').some((name) => name.trim() === SUBPROTOCOL);
}

export const NO_SUBPROTOCOL = errorReply(
  400,
  'BAD_REQUEST',
  `the upgrade must request the subprotocol ${SUBPROTOCOL}`,
);
