/**
 * A man-in-the-middle proxy that records traffic between nodes. Each node listens on 127.0.0.1 and
 * advertises its own loopback address, where the proxy listens and forwards gossip datagrams and
 * TCP connections. Links use a WebSocket mask of zero, so a search finds their plaintext.
 */
import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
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

/** The local ports of a process's TCP sockets. On loopback, only they tell who has connected. */
function portsOf(pid: number): Set<number> {
  const links = readdirSync(`/proc/${pid}/fd`).map((fd) => {
    try {
      return readlinkSync(`/proc/${pid}/fd/${fd}`);
    } catch {
      return 'closed';
    }
  });
  const rows = readFileSync('/proc/net/tcp', 'latin1').split('\n');
  const own = rows
    .map((row) => row.trim().split(/\s+/))
    .filter((it) => links.includes(`socket:[${it[9]}]`));
  return new Set(own.map(([, local = '']) => Number.parseInt(local.slice(-4), 16)));
}

interface Link {
  /** The index of the node that accepted it. */
  readonly node: number;
  readonly downstream: TcpSocket;
  readonly upstream: TcpSocket;
}

export class RecordingProxy {
  readonly connections: Recording[] = [];
  readonly datagrams: Buffer[] = [];
  readonly #relays: Socket[] = [];
  readonly #servers: Server[] = [];
  readonly #sockets = new Set<TcpSocket>();
  readonly #links = new Set<Link>();
  readonly #records: boolean;
  #cut: { readonly node: number; readonly pid: number } | undefined;

  constructor({ records = true } = {}) {
    this.#records = records;
  }

  /** Separates a node from the others, but not from its clients. Returns the way to end that. */
  cut(node: number, pid: number): () => void {
    this.#cut = { node, pid };
    const held = this.#acrossCut([...this.#links]);
    for (const link of held)
      for (const socket of [link.downstream, link.upstream]) socket.unpipe().pause();
    return () => {
      this.#cut = undefined;
      for (const { downstream, upstream } of held) downstream.pipe(upstream).pipe(downstream);
    };
  }

  #acrossCut(links: readonly Link[]): Link[] {
    const cut = this.#cut;
    if (cut === undefined) return [];
    const ports = portsOf(cut.pid);
    return links.filter((it) => it.node === cut.node || ports.has(it.downstream.remotePort ?? 0));
  }

  /** Starts forwarding gossip for these ports. Call it before the nodes start. */
  async forwardGossip(ports: readonly number[]): Promise<void> {
    for (const [n, port] of ports.entries()) {
      const relay = createSocket('udp4');
      this.#relays.push(relay);
      relay.on('error', () => {});
      relay.on('message', (datagram, { port: from }) => {
        if (this.#cut && [n, ports.indexOf(from)].includes(this.#cut.node)) return;
        if (this.#records) this.datagrams.push(datagram);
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
      const link = { node: n, downstream, upstream };
      this.#links.add(link);
      downstream.on('close', () => this.#links.delete(link));
      const recording = { node: n, sent: [], received: [] };
      this.connections.push(recording);
      this.#forward(downstream, upstream, recording.sent);
      this.#forward(upstream, downstream, recording.received);
      if (this.#acrossCut([link]).length > 0) downstream.destroy(new Error('cut'));
    });
    this.#servers.push(server);
    await once(server.listen(port, proxyAddress(n)), 'listening');
  }

  #forward(from: TcpSocket, to: TcpSocket, chunks: Buffer[]): void {
    this.#sockets.add(from);
    if (this.#records) from.on('data', (chunk: Buffer) => chunks.push(chunk));
    from.pipe(to);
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
