/** One thread's servers of the protocols that have a port of their own. */
import type { Socket } from 'node:net';
import type { MessagePort } from 'node:worker_threads';
import type { PortProtocol } from '../config/config.js';
import type { TlsCredentials } from '../security/tlsFiles.js';
import { receiveSockets, type SocketReceiver } from '../server/listeners/socketHandOff.js';
import { PortAcceptor } from '../server/ports/portAcceptor.js';
import type { ProtocolServer, ProtocolServerFactory } from '../server/ports/protocolServer.js';
import type { ServerThread } from '../server/serverThread.js';
import { ThreadMailbox } from './threadMailbox.js';

interface Protocol {
  readonly load: () => Promise<{ readonly createProtocolServer: ProtocolServerFactory }>;
  readonly alpnProtocols?: readonly string[];
}

const PROTOCOLS: Readonly<Record<PortProtocol, Protocol>> = {
  grpc: { load: () => import('../server/grpc/grpcServer.js'), alpnProtocols: ['h2'] },
  thrift: { load: () => import('../server/thrift/thriftServer.js') },
  resp: { load: () => import('../redis/port/respServer.js') },
  'resp-cluster': {
    load: async () => ({
      createProtocolServer: (await import('../redis/port/respServer.js')).createClusterServer,
    }),
  },
};

/** Where the main thread sends an I/O thread's sockets of each port. */
export type PortTargets = ReadonlyMap<PortProtocol, MessagePort>;

export type ThreadPortsFactory = (thread: ServerThread, tls?: TlsCredentials) => ThreadPorts;

/** Imports the servers of these protocols, and of no others. */
export async function loadThreadPorts(names: readonly PortProtocol[]): Promise<ThreadPortsFactory> {
  const factories = new Map<PortProtocol, ProtocolServerFactory>();
  for (const name of names)
    factories.set(name, (await PROTOCOLS[name].load()).createProtocolServer);
  return (thread, tls) => new ThreadPorts(thread, factories, tls);
}

export class ThreadPorts {
  readonly #thread: ServerThread;
  readonly #servers = new Map<PortProtocol, ProtocolServer>();
  readonly #acceptors = new Map<PortProtocol, PortAcceptor>();
  readonly #receivers: SocketReceiver[] = [];
  readonly #mailbox: ThreadMailbox;
  #isClosed = false;

  constructor(
    thread: ServerThread,
    factories: ReadonlyMap<PortProtocol, ProtocolServerFactory>,
    tls: TlsCredentials | undefined,
  ) {
    this.#thread = thread;
    this.#mailbox = new ThreadMailbox(thread.store, thread.lane.index);
    for (const [name, create] of factories) {
      const server = create(thread, this.#mailbox);
      const serve: ProtocolServer['accept'] = (connection) => {
        // Its handshake may have begun before the drain.
        if (this.#isClosed) connection.socket.destroy();
        else server.accept(connection);
      };
      const { alpnProtocols } = PROTOCOLS[name];
      this.#servers.set(name, server);
      this.#acceptors.set(name, new PortAcceptor(thread, { name, alpnProtocols, serve }, tls));
    }
    thread.ports = this;
  }

  get isIdle(): boolean {
    return [...this.#servers.values()].every(({ isIdle }) => isIdle);
  }

  accept(name: PortProtocol, socket: Socket): void {
    this.#thread.guard(() => this.#acceptors.get(name)?.accept(socket));
  }

  /** On an I/O thread: starts to receive sockets. The targets go to `PortListeners.attach`. */
  receive(): PortTargets {
    const targets = new Map<PortProtocol, MessagePort>();
    for (const [name, { readBuffer }] of this.#servers) {
      const receiver = receiveSockets((socket) => this.accept(name, socket), readBuffer);
      this.#receivers.push(receiver);
      targets.set(name, receiver.target);
    }
    return targets;
  }

  replaceTls(tls: TlsCredentials): void {
    for (const acceptor of this.#acceptors.values()) acceptor.replaceTls(tls);
  }

  /** Closes the connections gracefully. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    for (const server of this.#servers.values()) server.close();
  }

  /** Closes the remaining sockets at once. */
  destroy(): void {
    for (const receiver of this.#receivers) receiver.close();
    for (const acceptor of this.#acceptors.values()) acceptor.destroy();
    this.#mailbox.close();
    this.close();
  }
}
