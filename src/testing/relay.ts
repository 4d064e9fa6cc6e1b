/** Passes connections on to a port, and runs a task before each piece of their input. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { pipeline, Transform } from 'node:stream';
import { ignore } from '../base/ignore.js';

const HOST = '127.0.0.1';

export class Relay {
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();

  /** Listens on a free port. */
  static async open(target: number, beforeInput: () => Promise<void>): Promise<Relay> {
    const relay = new Relay(target, beforeInput);
    await once(relay.#server.listen(0, HOST), 'listening');
    return relay;
  }

  private constructor(target: number, beforeInput: () => Promise<void>) {
    this.#server = createServer({ noDelay: true, allowHalfOpen: true }, (socket) => {
      this.#sockets.add(socket.once('close', () => this.#sockets.delete(socket)));
      const gate = new Transform({
        transform: (chunk, _, done) => void beforeInput().then(() => done(null, chunk), done),
      });
      const node = connect({ port: target, host: HOST, noDelay: true });
      // A failure closes both connections, which is how the client learns of it.
      pipeline(socket, gate, node, socket, ignore);
    });
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  close(): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }
}
