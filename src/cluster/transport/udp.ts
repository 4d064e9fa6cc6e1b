/** `Datagrams` over a real UDP socket. */
import { createSocket, type Socket } from 'node:dgram';
import { networkInterfaces } from 'node:os';
import { codeOf, InputError, messageOf } from '../../base/errors.js';
import { endpointOf } from '../../base/hosts.js';
import type { Datagrams } from './channel.js';

/** Kernel receive buffer size, which absorbs bursts while the node is busy. */
const RECEIVE_BUFFER_BYTES = 1024 * 1024;

/** A bound UDP socket. */
export interface UdpSocket extends Datagrams {
  readonly port: number;
  close(): Promise<void>;
}

function splitEndpoint(endpoint: string): { host: string; port: number } {
  const colon = endpoint.lastIndexOf(':');
  const host = endpoint.slice(0, colon).replace(/^\[(.*)\]$/, '$1');
  return { host, port: Number(endpoint.slice(colon + 1)) };
}

function bindError(error: unknown, host: string, port: number): Error {
  const code = codeOf(error);
  if (code === 'EADDRINUSE') {
    return new InputError(
      `gossip port ${port} on ${host} is already in use: set gossip-port to another port`,
    );
  }
  return new InputError(
    `failed to bind the gossip socket to ${host}, port ${port}: ${messageOf(error)}`,
  );
}

function bind(socket: Socket, host: string, port: number): Promise<void> {
  return new Promise((resolve, reject) => {
    const fail = (error: unknown): void => reject(bindError(error, host, port));
    socket.once('error', fail);
    socket.bind(port, host, () => {
      socket.off('error', fail);
      resolve();
    });
  });
}

/** Whether `host` is a source address of a socket bound to `bound`. */
function sendsFrom(bound: string, host: string): boolean {
  if (bound !== '0.0.0.0' && bound !== '::') return host === bound;
  const plain = host.replace(/^::ffff:/, '');
  if (plain.startsWith('127.')) return true;
  // Not cached, because interface addresses can change at run time.
  const all = Object.values(networkInterfaces()).flatMap((list) => list ?? []);
  return all.some(({ address }) => address === plain);
}

/**
 * Binds a socket to an IP address and port (0 for any). Send errors are treated as packet loss.
 * Handler exceptions go to `onError`, so that remote input cannot crash the node. Throws
 * `InputError` if binding fails.
 */
export async function openUdp(
  host: string,
  port: number,
  onError: (error: unknown) => void,
): Promise<UdpSocket> {
  const type = host.includes(':') ? 'udp6' : 'udp4';
  const socket = createSocket({ type, recvBufferSize: RECEIVE_BUFFER_BYTES });
  await bind(socket, host, port);
  // An unreachable peer can surface as a socket error. The failure detector handles it.
  socket.on('error', () => {});
  let open = true;
  const bound = socket.address();
  return {
    port: bound.port,
    isOwn: (endpoint) => {
      const { host, port } = splitEndpoint(endpoint);
      return port === bound.port && sendsFrom(bound.address, host);
    },
    send: (endpoint, bytes) => {
      const { host, port } = splitEndpoint(endpoint);
      // A datagram can come from port 0, and sending to that port would throw.
      if (open && port >= 1 && port <= 65_535) socket.send(bytes, port, host, () => {});
    },
    onDatagram: (handler) => {
      socket.removeAllListeners('message');
      socket.on('message', (bytes, from) => {
        try {
          handler(endpointOf(from.address, from.port), bytes);
        } catch (error) {
          onError(error);
        }
      });
    },
    close: () => {
      open = false;
      return new Promise((resolve) => socket.close(() => resolve()));
    },
  };
}
