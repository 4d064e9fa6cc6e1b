/** The main port: one thread accepts sockets, and each thread serves its share. */
import type { Socket } from 'node:net';
import type { TlsCredentials } from '../../security/tlsFiles.js';
import { receiveDescriptors, SocketDistributor, type SocketReceiver } from './socketHandOff.js';

/** The value of the `listener` setting: WebSockets on uWebSockets.js (`native`) or on `ws`. */
export type ListenerName = 'native' | 'portable';

/** Serves one thread's sockets. It does not listen. */
export interface SocketServer {
  serve(socket: Socket): void;
  /** Serves a socket from which nothing has been read, and closes its descriptor in the end. */
  adopt(descriptor: number): void;
  /** Uses `tls` for new connections. Throws `InputError`, changing nothing. */
  replaceTls(tls: TlsCredentials): void;
  /** Closes all connections. */
  close(): void;
}

/** Accepts sockets on one address and distributes them over the I/O threads. */
export class Listener extends SocketDistributor {
  readonly #server: SocketServer;
  #ownReceiver: SocketReceiver | undefined;

  /** `server` gets the sockets accepted while no I/O thread is attached. */
  constructor(server: SocketServer) {
    super((socket) => server.serve(socket));
    this.#server = server;
  }

  /** Makes this thread's server adopt descriptors, as that of an I/O thread does. */
  attachSelf(): void {
    this.#ownReceiver = receiveDescriptors((descriptor) => this.#server.adopt(descriptor));
    this.attach(this.#ownReceiver.target);
  }

  /** Uses `tls` for the main thread's new connections. Throws `InputError`, changing nothing. */
  replaceTls(tls: TlsCredentials): void {
    this.#server.replaceTls(tls);
  }

  /** Closes the main thread's remaining connections. The listener cannot be used afterwards. */
  close(): void {
    this.stop();
    this.#ownReceiver?.close();
    this.#server.close();
  }
}
