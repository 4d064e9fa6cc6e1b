/**
 * A man-in-the-middle proxy that records traffic between nodes. Each node listens on 127.0.0.1 and
 * advertises its own loopback address, where the proxy listens and forwards gossip datagrams and
 * WebSocket messages. It records message payloads instead of TCP bytes, because WebSocket masking
 * would hide plaintext from a search.
 */
import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { type RawData, WebSocket, WebSocketServer } from 'ws';
import { SOCKET_PATH, SUBPROTOCOL } from '../../../src/protocol/wire.js';

const NODE_HOST = '127.0.0.1';
const MAX_PAYLOAD = 2 ** 28;

/** The address that node `n` advertises to its peers. */
export function proxyAddress(n: number): string {
  return `127.0.0.${n + 2}`;
}

/** Forwards a close. Codes such as 1006 must not be sent in a close frame (RFC 6455). */
function closeWith(socket: WebSocket, code: number): void {
  if (code === 1000 || (code >= 3000 && code < 5000)) socket.close(code);
  else socket.terminate();
}

export class RecordingProxy {
  /** Payloads of all WebSocket messages between nodes. */
  readonly messages: Buffer[] = [];
  readonly #relays: Socket[] = [];
  readonly #servers: WebSocketServer[] = [];
  readonly #sockets = new Set<WebSocket>();

  /** Starts forwarding gossip for these ports. Call it before the nodes start. */
  async forwardGossip(ports: readonly number[]): Promise<void> {
    for (const [n, port] of ports.entries()) {
      const relay = createSocket('udp4');
      this.#relays.push(relay);
      relay.on('error', () => {});
      relay.on('message', (datagram, { port: from }) => {
        // Forward from the sender's proxy address, so the response takes the same path back.
        this.#relays[ports.indexOf(from)]?.send(datagram, port, NODE_HOST);
      });
      relay.bind(port, proxyAddress(n));
      await once(relay, 'listening');
    }
  }

  /** Starts forwarding WebSocket connections to node `n`. */
  async forwardWebSockets(n: number, port: number): Promise<void> {
    const handleProtocols = (): string => SUBPROTOCOL;
    const host = proxyAddress(n);
    const server = new WebSocketServer({ host, port, handleProtocols, maxPayload: MAX_PAYLOAD });
    this.#servers.push(server);
    server.on('connection', (downstream) => {
      const upstream = new WebSocket(`ws://${NODE_HOST}:${port}${SOCKET_PATH}`, SUBPROTOCOL, {
        perMessageDeflate: false,
        maxPayload: MAX_PAYLOAD,
      });
      const opened = once(upstream, 'open').catch(() => {});
      this.#forward(downstream, upstream, opened);
      this.#forward(upstream, downstream, Promise.resolve());
    });
    await once(server, 'listening');
  }

  #forward(from: WebSocket, to: WebSocket, ready: Promise<unknown>): void {
    this.#sockets.add(from);
    from.on('error', () => from.terminate());
    from.on('message', (data: RawData) => {
      const message = Buffer.from(data as Buffer);
      this.messages.push(message);
      void ready.then(() => to.readyState === WebSocket.OPEN && to.send(message));
    });
    from.on('close', (code) => {
      this.#sockets.delete(from);
      closeWith(to, code);
    });
  }

  /** Counts the recorded messages that contain `text`. */
  count(text: string): number {
    return this.messages.filter((message) => message.includes(text)).length;
  }

  close(): void {
    for (const relay of this.#relays.splice(0)) relay.close();
    for (const socket of this.#sockets) socket.terminate();
    for (const server of this.#servers.splice(0)) server.close();
  }
}
