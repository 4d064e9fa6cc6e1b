/** The portable listener, for platforms without a uWebSockets.js binary. */
import type { MessagePort } from 'node:worker_threads';
import type { TlsCredentials } from '../../../security/tlsFiles.js';
import type { ServerThread } from '../../serverThread.js';
import type { HandOffTarget, Listener, ThreadListener } from '../listener.js';
import { receiveSockets, SocketDistributor } from '../socketHandOff.js';
import { NodeServer } from './nodeServer.js';

/** Listens with node:net and distributes accepted sockets over the I/O threads. */
export class NodeListener implements Listener {
  readonly #server: NodeServer;
  readonly #distributor = new SocketDistributor((socket) => this.#server.serve(socket));
  #port = 0;

  /** `thread` gets the sockets accepted while no I/O thread is attached. */
  constructor(thread: ServerThread, tls?: TlsCredentials) {
    this.#server = new NodeServer(thread, tls);
  }

  get port(): number {
    return this.#port;
  }

  async listen(host: string, port: number): Promise<void> {
    this.#port = await this.#distributor.listen(host, port);
  }

  attach(target: HandOffTarget): void {
    this.#distributor.attach(target as MessagePort);
  }

  detach(target: HandOffTarget): void {
    this.#distributor.detach(target as MessagePort);
  }

  replaceTls(tls: TlsCredentials): void {
    this.#server.replaceTls(tls);
  }

  stop(): void {
    this.#distributor.stop();
  }

  async close(): Promise<void> {
    this.stop();
    this.#server.close();
  }
}

/** Serves the sockets that a `NodeListener` hands to this I/O thread. */
export function serveHandedSockets(thread: ServerThread, tls?: TlsCredentials): ThreadListener {
  const server = new NodeServer(thread, tls);
  const receiver = receiveSockets((socket) => server.serve(socket));
  const close = (): void => {
    receiver.close();
    server.close();
  };
  const replaceTls = (next: TlsCredentials): undefined => void server.replaceTls(next);
  return { target: receiver.target, replaceTls, close };
}
