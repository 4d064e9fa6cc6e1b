/** The main thread's side of the protocols that have a port of their own. */
import type { PortProtocol, ProtocolPorts } from '../config/config.js';
import type { TlsCredentials } from '../security/tlsFiles.js';
import { canHandOffSockets, SocketDistributor } from '../server/listeners/socketHandOff.js';
import type { ServerThread } from '../server/serverThread.js';
import { loadThreadPorts, type PortTargets, type ThreadPorts } from './threadPorts.js';

export class PortListeners {
  /** The ports that `listen` has bound. */
  readonly bound: { [Name in PortProtocol]?: number } = {};
  readonly #ports: ProtocolPorts;
  /** Serves the sockets if there are no I/O threads, or if they cannot be handed any. */
  readonly #local: ThreadPorts;
  readonly #distributors = new Map<PortProtocol, SocketDistributor>();

  private constructor(ports: ProtocolPorts, local: ThreadPorts, servesLocally: boolean) {
    this.#ports = ports;
    this.#local = local;
    for (const name of namesOf(ports)) {
      const distributor = new SocketDistributor((socket) =>
        servesLocally ? local.accept(name, socket) : socket.destroy(),
      );
      distributor.hold();
      this.#distributors.set(name, distributor);
    }
  }

  static async load(
    ports: ProtocolPorts,
    thread: ServerThread,
    tls: { readonly current: TlsCredentials } | undefined,
  ): Promise<PortListeners> {
    const create = await loadThreadPorts(namesOf(ports));
    const servesLocally = !thread.refusesClients || !canHandOffSockets();
    return new PortListeners(ports, create(thread, tls?.current), servesLocally);
  }

  /** The protocols that I/O threads serve: none if sockets cannot be handed to them. */
  get threadProtocols(): PortProtocol[] {
    return canHandOffSockets() ? namesOf(this.#ports) : [];
  }

  /** Connections wait until `serve`. Rejects with `InputError`. */
  async listen(host: string): Promise<void> {
    for (const [name, distributor] of this.#distributors)
      this.bound[name] = await distributor.listen(host, this.#ports[name] ?? 0);
  }

  serve(): void {
    for (const distributor of this.#distributors.values()) distributor.release();
  }

  attach(targets: PortTargets): void {
    for (const [name, target] of targets) this.#distributors.get(name)?.attach(target);
  }

  detach(targets: PortTargets): void {
    for (const [name, target] of targets) this.#distributors.get(name)?.detach(target);
  }

  replaceTls(tls: TlsCredentials): void {
    this.#local.replaceTls(tls);
  }

  /** Stops accepting connections. */
  stop(): void {
    for (const distributor of this.#distributors.values()) distributor.stop();
  }

  /** Also closes the main thread's remaining connections. */
  close(): void {
    this.stop();
    this.#local.destroy();
  }
}

function namesOf(ports: ProtocolPorts): PortProtocol[] {
  return Object.keys(ports) as PortProtocol[];
}
