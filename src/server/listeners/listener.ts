/** The two sides of the main port: one thread accepts sockets, and each thread serves its share. */
import type { Socket } from 'node:net';
import type { MessagePort } from 'node:worker_threads';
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

/** An I/O thread's side, which serves the sockets that are handed to `target`. */
export class ThreadListener {
  readonly #server: SocketServer;
  readonly #receiver: SocketReceiver;

  constructor(server: SocketServer) {
    this.#server = server;
    this.#receiver = receiveDescriptors((descriptor) => server.adopt(descriptor));
  }

  get target(): MessagePort {
    return this.#receiver.target;
  }

  replaceTls(tls: TlsCredentials): void {
    this.#server.replaceTls(tls);
  }

  /** Closes the thread's remaining connections. */
  close(): void {
    this.#receiver.close();
    this.#server.close();
  }
}

/** Accepts sockets on one address and distributes them over the I/O threads. */
export class Listener {
  readonly #server: SocketServer;
  readonly #distributor = new SocketDistributor((socket) => this.#server.serve(socket));
  #ownReceiver: SocketReceiver | undefined;
  #port = 0;

  /** `server` gets the sockets accepted while no I/O thread is attached. */
  constructor(server: SocketServer) {
    this.#server = server;
  }

  get port(): number {
    return this.#port;
  }

  /** Rejects with `InputError`. */
  async listen(host: string, port: number): Promise<void> {
    this.#port = await this.#distributor.listen(host, port);
  }

  /** Starts handing a share of the accepted sockets to an I/O thread. */
  attach(target: MessagePort): void {
    this.#distributor.attach(target);
  }

  /** Makes this thread's server adopt descriptors, as that of an I/O thread does. */
  attachSelf(): void {
    this.#ownReceiver = receiveDescriptors((descriptor) => this.#server.adopt(descriptor));
    this.attach(this.#ownReceiver.target);
  }

  /** Stops handing sockets to an I/O thread. Those already in transit still arrive. */
  detach(target: MessagePort): void {
    this.#distributor.detach(target);
  }

  /** Uses `tls` for the main thread's new connections. Throws `InputError`, changing nothing. */
  replaceTls(tls: TlsCredentials): void {
    this.#server.replaceTls(tls);
  }

  /** Stops accepting connections. */
  stop(): void {
    this.#distributor.stop();
  }

  /** Closes the main thread's remaining connections. The listener cannot be used afterwards. */
  close(): void {
    this.stop();
    this.#ownReceiver?.close();
    this.#server.close();
  }
}
