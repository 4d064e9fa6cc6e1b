/**
 * Opens the sockets of one peer link, with TLS if this node has it. TLS only gets the link through
 * the peer's port: the cluster key authenticates and encrypts it (ADR 40), so no certificate is
 * presented or verified. For the same reason a link with keys may fall back between TLS and plain
 * TCP, which lets a cluster switch TLS on or off one node at a time.
 */
import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { codeOf } from '../../base/errors.js';
import { ALPN_PROTOCOLS } from '../../protocol/wire.js';
import type { PeerCredentials } from './peerCredentials.js';

/** How an attempt fails if only one side speaks TLS. A refusal or a timeout says nothing of it. */
const MISMATCH_CODES = /^(ECONNRESET|EPROTO|ERR_SSL_\w+|HPE_\w+)$/;

export class LinkTransport {
  readonly #credentials: PeerCredentials;
  #isFallback = false;
  #tcp: Socket | undefined;

  constructor(credentials: PeerCredentials) {
    this.#credentials = credentials;
  }

  connect(host: string, port: number): Socket {
    const socket = connect({ host, port });
    this.#tcp = socket;
    const useTls = (this.#credentials.hasTls === true) !== this.#isFallback;
    if (!useTls) return socket;
    return connectTls({ socket, rejectUnauthorized: false, ALPNProtocols: [...ALPN_PROTOCOLS] });
  }

  /** Aborts the connection with a TCP reset, which a TLS socket cannot send. */
  reset(): void {
    this.#tcp?.resetAndDestroy();
  }

  /**
   * Chooses the transport of the next attempt. `openError` is why the last one did not open, if it
   * did not. Returns whether the next one is the fallback, which need not wait.
   */
  onClose(openError: unknown): boolean {
    const isMismatch = openError !== undefined && MISMATCH_CODES.test(codeOf(openError) ?? '');
    this.#isFallback = isMismatch && !this.#isFallback && this.#credentials.keys !== undefined;
    return this.#isFallback;
  }
}
