/**
 * The responder's side of the TLS handshake between nodes. Peers share the port with clients, and
 * are told from them by their first bytes. Their TLS server has no certificate and resumes no
 * session, so a cluster key is the only way to complete its handshake.
 */
import { constants } from 'node:crypto';
import type { Socket } from 'node:net';
import { createServer, type Server, type TLSSocket } from 'node:tls';
import { codeOf } from '../../base/errors.js';
import { ignore } from '../../base/ignore.js';
import type { Timers } from '../../base/timers.js';
import type { LinkKey, LinkKeyring } from '../../cluster/transport/linkKeyring.js';
import { LINK_TLS } from '../../cluster/transport/linkTls.js';
import { offersProtocols } from './firstBytes.js';

export interface PeerAcceptorDeps {
  readonly keys: LinkKeyring;
  readonly timers: Timers;
  /** The time for the first bytes, and again for the handshake. */
  readonly timeoutMs: number;
  /** Gets a connection whose handshake is complete. */
  readonly servePeer: (socket: TLSSocket) => void;
  /** Gets any other socket, with its first bytes put back. */
  readonly serveClient: (socket: Socket) => void;
  /** Called with the address of an initiator whose key is wrong. */
  readonly onRefused: (address: string) => void;
}

export class PeerAcceptor {
  readonly #deps: PeerAcceptorDeps;
  readonly #server: Server;
  /** The key that each initiator named, and its address, which a failed socket no longer has. */
  readonly #offers = new WeakMap<Socket, { key: LinkKey | undefined; address: string }>();

  constructor(deps: PeerAcceptorDeps) {
    this.#deps = deps;
    this.#server = createServer({
      ...LINK_TLS,
      // A session ticket would outlive the key that it was issued for.
      secureOptions: constants.SSL_OP_NO_TICKET,
      handshakeTimeout: deps.timeoutMs,
      pskCallback: (socket, identity) => {
        const key = deps.keys.derived.find((it) => it.identity === identity);
        this.#offers.set(socket, { key, address: socket.remoteAddress ?? '' });
        return key?.psk ?? null;
      },
    });
    this.#server.on('secureConnection', deps.servePeer);
    this.#server.on('tlsClientError', (error, socket) => {
      const offer = this.#offers.get(socket);
      if (offer !== undefined && codeOf(error)?.startsWith('ERR_SSL'))
        deps.onRefused(offer.address);
      socket.destroy();
    });
  }

  /** The key of a connection that `servePeer` got, and undefined for any other. */
  keyOf(socket: Socket): LinkKey | undefined {
    return this.#offers.get(socket)?.key;
  }

  /** Takes a socket from which nothing has been read. */
  accept(socket: Socket): void {
    const { timers, timeoutMs, serveClient } = this.#deps;
    const destroy = (): void => void socket.destroy();
    const timer = timers.after(timeoutMs, destroy);
    let bytes = '';
    const onData = (chunk: Buffer): void => {
      bytes += chunk.toString('latin1');
      const isPeer = offersProtocols(bytes, LINK_TLS.ALPNProtocols);
      if (isPeer === undefined) return;
      timer.cancel();
      socket.off('data', onData).off('end', destroy).pause().unshift(bytes, 'latin1');
      bytes = '';
      if (!isPeer) serveClient(socket);
      else {
        // Otherwise an initiator that leaves would hold its socket until the timeout.
        socket.allowHalfOpen = false;
        this.#server.emit('connection', socket);
      }
    };
    socket.on('data', onData).on('end', destroy).on('error', ignore);
    socket.once('close', () => timer.cancel());
  }
}
