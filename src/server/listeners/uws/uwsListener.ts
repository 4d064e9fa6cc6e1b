import type { ServerThread } from '../../serverThread.js';
import type { HandOffTarget, Listener } from '../listener.js';
import { diagnoseListenError } from '../listenOn.js';
import type { Descriptor, UwsApp, UwsBinding } from './binding.js';
import { createApp } from './uwsApp.js';

/** Listens with uWebSockets.js and distributes accepted sockets over the I/O threads. */
export class UwsListener implements Listener {
  readonly #binding: UwsBinding;
  readonly #app: UwsApp;
  #listenSocket: object | undefined;
  #port = 0;

  /** `thread` serves the sockets accepted while no I/O thread is attached. */
  constructor(binding: UwsBinding, thread: ServerThread) {
    this.#binding = binding;
    this.#app = createApp(binding, thread);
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
    this.#app.addChildAppDescriptor(target as Descriptor);
  }

  detach(target: HandOffTarget): void {
    this.#app.removeChildAppDescriptor(target as Descriptor);
  }

  stop(): void {
    if (this.#listenSocket === undefined) return;
    this.#binding.us_listen_socket_close(this.#listenSocket);
    this.#listenSocket = undefined;
  }

  async close(): Promise<void> {
    this.#listenSocket = undefined;
    this.#app.close();
  }
}
