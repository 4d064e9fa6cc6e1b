/**
 * A man-in-the-middle proxy that records traffic between nodes. Each node listens on 127.0.0.1 and
 * advertises its own loopback address, where the proxy listens and forwards gossip datagrams and
 * TCP connections. Links use a WebSocket mask of zero, so a search finds their plaintext.
 */
import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { connect, createServer, type Server, type Socket as TcpSocket } from 'node:net';

const NODE_HOST = '127.0.0.1';

/** The address that node `n` advertises to its peers. */
export function proxyAddress(n: number): string {
  return `127.0.0.${n + 2}`;
}

/** The bytes of one TCP connection, as they were read. */
export interface Recording {
  /** The index of the node that accepted it. */
  readonly node: number;
  readonly sent: Buffer[];
  readonly received: Buffer[];
}

export class RecordingProxy {
  readonly connections: Recording[] = [];
  readonly datagrams: Buffer[] = [];
  readonly #relays: Socket[] = [];
  readonly #servers: Server[] = [];
  readonly #sockets = new Set<TcpSocket>();

  /** Starts forwarding gossip for these ports. Call it before the nodes start. */
  async forwardGossip(ports: readonly number[]): Promise<void> {
    for (const [n, port] of ports.entries()) {
      const relay = createSocket('udp4');
      this.#relays.push(relay);
      relay.on('error', () => {});
      relay.on('message', (datagram, { port: from }) => {
        this.datagrams.push(datagram);
        // Forward from the sender's proxy address, so the response takes the same path back.
        this.#relays[ports.indexOf(from)]?.send(datagram, port, NODE_HOST);
      });
      relay.bind(port, proxyAddress(n));
      await once(relay, 'listening');
    }
  }

  /** Starts forwarding TCP connections to node `n`. */
  async forwardConnections(n: number, port: number): Promise<void> {
    const server = createServer({ noDelay: true }, (downstream) => {
      const upstream = connect({ port, host: NODE_HOST, noDelay: true });
      const recording = { node: n, sent: [], received: [] };
      this.connections.push(recording);
      this.#forward(downstream, upstream, recording.sent);
      this.#forward(upstream, downstream, recording.received);
    });
    this.#servers.push(server);
    await once(server.listen(port, proxyAddress(n)), 'listening');
  }

  #forward(from: TcpSocket, to: TcpSocket, chunks: Buffer[]): void {
    this.#sockets.add(from);
    from.on('data', (chunk: Buffer) => chunks.push(chunk)).pipe(to);
    from.on('error', () => to.destroy()).on('close', () => this.#sockets.delete(from));
  }

  /** Counts the occurrences of `text` in all recorded traffic. */
  count(text: string | Buffer): number {
    const streams = this.connections.flatMap(({ sent, received }) => [...sent, ...received]);
    const all = Buffer.concat([...streams, ...this.datagrams]).toString('latin1');
    return all.split(Buffer.from(text).toString('latin1')).length - 1;
  }

  close(): void {
    for (const relay of this.#relays.splice(0)) relay.close();
    for (const socket of this.#sockets) socket.destroy();
    for (const server of this.#servers.splice(0)) server.close();
  }
}
