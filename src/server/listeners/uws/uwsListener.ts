import type { TlsCredentials } from '../../../security/tlsFiles.js';
import type { ServerThread } from '../../serverThread.js';
import type { HandOffTarget, Listener } from '../listener.js';
import { diagnoseListenError } from '../listenOn.js';
import type { Descriptor, UwsApp, UwsBinding } from './binding.js';
import { ThreadApps } from './uwsApp.js';

/** Listens with uWebSockets.js and distributes accepted sockets over the I/O threads. */
export class UwsListener implements Listener {
  readonly #binding: UwsBinding;
  readonly #apps: ThreadApps;
  /** Listens. It also serves the sockets, unless it has children to hand them to. */
  readonly #app: UwsApp;
  readonly #ioThreads = new Set<HandOffTarget>();
  /** The main thread's app with reloaded credentials. It is a child while no I/O thread is. */
  #reloaded: Descriptor | undefined;
  #listenSocket: object | undefined;
  #port = 0;

  /** `thread` gets the sockets accepted while no I/O thread is attached. */
  constructor(binding: UwsBinding, thread: ServerThread, tls?: TlsCredentials) {
    this.#binding = binding;
    this.#apps = new ThreadApps(binding, thread);
    // A parent treats its children as apps of its own kind, so it needs TLS if they have it.
    this.#app = this.#apps.create(tls);
  }

  get port(): number {
    return this.#port;
  }

  listen(host: string, port: number): Promise<void> {
    const binding = this.#binding;
    return new Promise((resolve, reject) => {
      this.#app.listen(host, port, binding.LIBUS_LISTEN_EXCLUSIVE_PORT, (listenSocket) => {
        if (listenSocket === false) {
          // uWebSockets.js does not report the cause.
          diagnoseListenError({ host, port, inUseMessage: 'the port is in use' }).then(
            reject,
            reject,
          );
          return;
        }
        this.#listenSocket = listenSocket;
        this.#port = binding.us_socket_local_port(listenSocket);
        resolve();
      });
    });
  }

  attach(target: HandOffTarget): void {
    this.#detachReloaded();
    this.#ioThreads.add(target);
    this.#app.addChildAppDescriptor(target as Descriptor);
  }

  detach(target: HandOffTarget): void {
    if (!this.#ioThreads.delete(target)) return;
    this.#app.removeChildAppDescriptor(target as Descriptor);
    this.#attachReloaded();
  }

  replaceTls(tls: TlsCredentials): void {
    const reloaded = this.#apps.create(tls).getDescriptor();
    this.#detachReloaded();
    this.#reloaded = reloaded;
    this.#attachReloaded();
  }

  #attachReloaded(): void {
    if (this.#reloaded === undefined || this.#ioThreads.size > 0) return;
    this.#app.addChildAppDescriptor(this.#reloaded);
  }

  #detachReloaded(): void {
    if (this.#reloaded === undefined || this.#ioThreads.size > 0) return;
    this.#app.removeChildAppDescriptor(this.#reloaded);
  }

  stop(): void {
    if (this.#listenSocket === undefined) return;
    this.#binding.us_listen_socket_close(this.#listenSocket);
    this.#listenSocket = undefined;
  }

  async close(): Promise<void> {
    this.#listenSocket = undefined;
    this.#apps.close();
  }
}
