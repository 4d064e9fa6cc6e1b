/**
 * TLS 1.3 with a pre-shared key, for the links between nodes. The handshake proves to each
 * side that the other has a cluster key, and its ephemeral key exchange gives forward secrecy.
 */
import type { Socket } from 'node:net';
import { connect, type TLSSocket } from 'node:tls';
import { messageOf } from '../../base/errors.js';
import type { LinkKey } from './linkKeyring.js';

/** The options of both sides. */
export const LINK_TLS = {
  minVersion: 'TLSv1.3',
  // OpenSSL uses the keys of `pskCallback` only with SHA-256.
  ciphers: 'TLS_AES_128_GCM_SHA256',
  // The port tells a peer from a client by this name.
  ALPNProtocols: ['orlop-node.v1'] as string[],
  ca: [] as string[],
} as const;

/** Starts the initiator's handshake. It fails unless the responder has `key`. */
export function connectWithKey(socket: Socket, { identity, psk }: LinkKey): TLSSocket {
  return connect({
    ...LINK_TLS,
    socket,
    pskCallback: () => ({ identity, psk }),
    // A responder may ignore the key and present a certificate. None is trusted, whatever the
    // environment says: Node skips these checks only if the key was used.
    rejectUnauthorized: true,
    checkServerIdentity: () => new Error('the peer did not use the cluster key'),
  });
}

/** Whether a handshake failed with the alert of a responder that lacks the key. */
export function isKeyRejection(error: unknown): boolean {
  // If a write is pending, the code is EPROTO, and only the message names the alert.
  return /alert handshake failure/.test(messageOf(error));
}
