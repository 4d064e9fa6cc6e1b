/**
 * Turns one thread's sockets of a TCP port into client connections, whatever their protocol:
 *
 *   address ─▶ connection limits ─▶ TLS ─▶ certificate ─▶ serve ─▶ login for each request
 *
 * A refused socket is closed without a message. The address is checked before the handshake, so a
 * denied client costs no public key operation and takes none of the node's connections.
 */
import type { Socket } from 'node:net';
import { SlotTable } from '../../base/slotTable.js';
import { Refusal } from '../../security/accessControl.js';
import { CLIENT } from '../../security/principal.js';
import type { RemoteEndpoint } from '../../security/remoteEndpoint.js';
import type { TlsCredentials } from '../../security/tlsFiles.js';
import { clientCertificateOf, TlsAcceptor } from '../listeners/tlsAcceptor.js';
import type { ServerThread } from '../serverThread.js';
import type { ClientConnection } from './clientConnection.js';
import { ConnectionLogin } from './connectionLogin.js';

const MAX_HANDSHAKE_MS = 10_000;
/** TCP keepalive frees the connections of clients that vanished while they were idle. */
const KEEPALIVE_MS = 60_000;

export interface PortOptions {
  /** The protocol's name in labels. */
  readonly name: string;
  readonly alpnProtocols?: readonly string[] | undefined;
  readonly serve: (connection: ClientConnection) => void;
}

function endpointOf(socket: Socket): RemoteEndpoint {
  const certificate = clientCertificateOf(socket);
  return { address: socket.remoteAddress ?? '', certificate, forwardedFor: () => '' };
}

/** The same for a TLS socket and the socket beneath it. */
function addressesOf({ remoteAddress, remotePort, localAddress }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}

export class PortAcceptor {
  readonly #thread: ServerThread;
  readonly #options: PortOptions;
  readonly #sockets = new SlotTable<Socket>();
  /** Cancels the deadline of each unfinished handshake. */
  readonly #handshakes = new Map<string, () => void>();
  #tls: TlsAcceptor | undefined;

  constructor(thread: ServerThread, options: PortOptions, tls: TlsCredentials | undefined) {
    this.#thread = thread;
    this.#options = options;
    if (tls !== undefined) this.replaceTls(tls);
  }

  /** Uses `tls` for new connections. */
  replaceTls(tls: TlsCredentials): void {
    const serve = (socket: Socket): void => {
      socket.on('error', () => socket.destroy());
      this.#handshakes.get(addressesOf(socket))?.();
      this.#thread.guard(() => this.#serve(socket));
    };
    this.#tls = new TlsAcceptor(tls, MAX_HANDSHAKE_MS, serve, this.#options.alpnProtocols);
  }

  accept(socket: Socket): void {
    socket.on('error', () => socket.destroy());
    const release = this.#count(socket);
    if (release === undefined) {
      socket.destroy();
      return;
    }
    const slot = this.#sockets.add(socket);
    socket.once('close', () => {
      this.#sockets.delete(slot);
      release();
    });
    socket.allowHalfOpen = false;
    if (this.#tls === undefined) this.#serve(socket);
    else this.#startHandshake(socket, this.#tls);
  }

  /** Returns the function that releases the socket's share of the limits, unless it is refused. */
  #count(socket: Socket): (() => void) | undefined {
    const thread = this.#thread;
    const { access } = thread;
    // A socket that was reset before it got here has no address.
    if (socket.remoteAddress === undefined) return undefined;
    const caller = access?.admitAddress(endpointOf(socket));
    if (caller instanceof Refusal) return undefined;
    const releaseAddress = caller && access?.openConnection(caller);
    if (releaseAddress instanceof Refusal) return undefined;
    if (!thread.tryAddConnection()) {
      releaseAddress?.();
      return undefined;
    }
    return () => {
      releaseAddress?.();
      thread.removeConnection();
    };
  }

  /** The timeout of node:tls restarts with every byte, so it is no deadline. */
  #startHandshake(socket: Socket, tls: TlsAcceptor): void {
    const { timers, limits } = this.#thread;
    const timeoutMs = Math.min(MAX_HANDSHAKE_MS, limits.frameTimeoutMs);
    const deadline = timers.after(timeoutMs, () => this.#timeOut(socket)).unref();
    const addresses = addressesOf(socket);
    const finish = (): void => {
      deadline.cancel();
      if (this.#handshakes.get(addresses) === finish) this.#handshakes.delete(addresses);
    };
    this.#handshakes.set(addresses, finish);
    socket.once('close', finish);
    tls.accept(socket);
  }

  #serve(socket: Socket): void {
    const { access, clock, timers, limits } = this.#thread;
    const endpoint = endpointOf(socket);
    if (socket.destroyed || access?.admit(endpoint, false) instanceof Refusal) {
      socket.destroy();
      return;
    }
    const login = access && new ConnectionLogin(access, endpoint, clock);
    const check = timers.every(limits.frameTimeoutMs, () => {
      // It takes several system calls, which a short connection need not pay for.
      socket.setKeepAlive(true, KEEPALIVE_MS);
      if (!access?.requiresCredentials) return check.cancel();
      // A pool opens connections ahead of need, and a certificate logs them in without a request.
      if (endpoint.certificate !== '' && socket.bytesRead === 0) void login?.login('');
      if (!login?.checkAccess()) this.#timeOut(socket);
    });
    check.unref();
    socket.once('close', () => {
      check.cancel();
      login?.close();
    });
    this.#options.serve({
      socket,
      label: `${this.#options.name} ${endpoint.address}`,
      login: login === undefined ? () => CLIENT : (token) => login.login(token),
      currentLogin: () => (login === undefined ? CLIENT : login.current()),
    });
  }

  #timeOut(socket: Socket): void {
    this.#thread.count('closedFrameTimeout');
    socket.destroy();
  }

  /** Closes all sockets at once. */
  destroy(): void {
    for (const socket of this.#sockets) socket.destroy();
  }
}
