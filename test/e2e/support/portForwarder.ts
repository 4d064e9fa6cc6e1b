/** Forwards ports as Docker's userland proxy does: the target sees the forwarder as the source. */
import { createSocket, type Socket as UdpSocket } from 'node:dgram';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';

export interface Endpoint {
  readonly host: string;
  readonly port: number;
}

const udpSocketFor = (host: string): UdpSocket =>
  createSocket(host.includes(':') ? 'udp6' : 'udp4').on('error', () => {});

export class PortForwarder {
  /** TCP connections accepted so far. */
  connections = 0;
  /** Receives the bytes of all TCP connections, in both directions. */
  onData: ((chunk: Buffer) => void) | undefined;
  /** While set, TCP connections are refused. */
  #isCut = false;
  readonly #connections = new Set<() => void>();
  readonly #closers: (() => void)[] = [];

  /** Returns the port that it listens on; `from.port` may be 0. `delayMs` applies towards `to`. */
  async forwardTcp(from: Endpoint, to: Endpoint, delayMs = 0): Promise<number> {
    const server = createServer((client) => {
      if (this.#isCut) {
        client.destroy();
        return;
      }
      this.connections++;
      const target = connect(to);
      const close = (): void => {
        client.destroy();
        target.destroy();
        this.#connections.delete(close);
      };
      for (const socket of [client, target]) socket.on('error', close).on('close', close);
      target.pipe(client);
      if (delayMs === 0) client.pipe(target);
      else client.on('data', (chunk) => setTimeout(() => target.write(chunk), delayMs));
      for (const socket of [client, target]) socket.on('data', (chunk) => this.onData?.(chunk));
      this.#connections.add(close);
    });
    this.#closers.push(() => server.close());
    await once(server.listen(from), 'listening');
    return (server.address() as AddressInfo).port;
  }

  /** Returns the port that it listens on; `from.port` may be 0. */
  async forwardUdp(from: Endpoint, to: Endpoint): Promise<number> {
    const front = udpSocketFor(from.host);
    const backs = new Map<string, UdpSocket>();
    front.on('message', (datagram, { address, port }) => {
      const source = `${address} ${port}`;
      const back =
        backs.get(source) ??
        udpSocketFor(to.host).on('message', (response) => front.send(response, port, address));
      backs.set(source, back);
      back.send(datagram, to.port, to.host);
    });
    this.#closers.push(() => {
      for (const socket of [front, ...backs.values()]) socket.close();
    });
    await once(front.bind(from.port, from.host), 'listening');
    return front.address().port;
  }

  /** Closes all TCP connections, and refuses new ones until `heal`. */
  cut(): void {
    this.#isCut = true;
    for (const close of this.#connections) close();
  }

  heal(): void {
    this.#isCut = false;
  }

  close(): void {
    for (const close of this.#connections) close();
    for (const close of this.#closers.splice(0)) close();
  }
}
