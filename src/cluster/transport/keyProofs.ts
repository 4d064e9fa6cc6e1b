/**
 * Keeps a link open through a key rotation, and ends it when its two sides no longer share a key.
 *
 * The traffic keys of a link are ephemeral, so a rotation need not replace them. But an attacker
 * must lose a link that was opened with a stolen key. So when a link opens and whenever the keyring
 * changes, each side proves which keys it has, with one HMAC per key over its role and the TLS
 * channel binding (RFC 9266). A proof is worthless on another connection or in the other direction.
 * The proofs travel in an unsolicited pong, which the frames of the link never notice.
 */
import { createHmac } from 'node:crypto';
import type { TLSSocket } from 'node:tls';
import type { WebSocket } from 'ws';
import { KEYS_MAX } from '../../config/keys.js';
import type { LinkKey, LinkKeyring } from './linkKeyring.js';

const MAX_PONG_BYTES = 125;
const PROOF_BYTES = Math.floor(MAX_PONG_BYTES / KEYS_MAX);
const BINDING_BYTES = 32;

export type LinkRole = 'initiator' | 'responder';

/** One side of an open link. */
export interface KeyedLink {
  readonly socket: WebSocket;
  readonly stream: TLSSocket;
  readonly role: LinkRole;
  /** The key of the TLS handshake. */
  readonly key: LinkKey;
}

/** The proof that the side in `role` of the connection with this `binding` has `key`. */
export function proofOf({ proofKey }: LinkKey, role: LinkRole, binding: Uint8Array): Buffer {
  const mac = createHmac('sha256', proofKey).update(role).update(binding);
  return mac.digest().subarray(0, PROOF_BYTES);
}

/** Runs until the link closes. `revoke` must close it, and may be called before this returns. */
export function exchangeKeyProofs(link: KeyedLink, keys: LinkKeyring, revoke: () => void): void {
  const { socket, stream, role } = link;
  const peerRole = role === 'initiator' ? 'responder' : 'initiator';
  const binding = stream.exportKeyingMaterial(
    BINDING_BYTES,
    'EXPORTER-Channel-Binding',
    Buffer.of(),
  );
  let peerProofs = proofOf(link.key, peerRole, binding);
  const update = (): void => {
    // The comparison need not take constant time, because the first wrong guess ends the link.
    if (keys.derived.some((key) => peerProofs.includes(proofOf(key, peerRole, binding))))
      socket.pong(Buffer.concat(keys.derived.map((key) => proofOf(key, role, binding))));
    else revoke();
  };
  socket.on('pong', (proofs) => {
    // The response to a keepalive ping is empty.
    if (proofs.length > 0) peerProofs = Buffer.from(proofs);
  });
  socket.once('close', keys.onChange(update));
  update();
}
