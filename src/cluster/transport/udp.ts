/**
 * `Datagrams` over a real UDP socket. A socket on `::` serves both IP families. Any other socket
 * cannot send to the other family, nor from loopback to other machines. Such destinations get an
 * outbound socket on a free port, which also receives their responses.
 */
import { createSocket, type RemoteInfo, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { networkInterfaces } from 'node:os';
import { codeOf, InputError, messageOf } from '../../base/errors.js';
import { endpointOf, isWildcard } from '../../base/hosts.js';
import { isLoopback } from '../../config/bindAddress.js';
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

async function bind(socket: Socket, host: string, port: number): Promise<void> {
  const listening = once(socket, 'listening');
  socket.bind(port, host);
  await listening.catch((error) => {
    throw new InputError(
      codeOf(error) === 'EADDRINUSE'
        ? `gossip port ${port} on ${host} is already in use: set gossip-port to another port`
        : `failed to bind the gossip socket to ${host}, port ${port}: ${messageOf(error)}`,
    );
  });
}

const isIpv6 = (host: string): boolean => host.includes(':');

/** Whether `host` is a source address of a socket bound to `bound`. */
function sendsFrom(bound: string, host: string): boolean {
  if (!isWildcard(bound)) return host === bound;
  if (bound === '0.0.0.0' && isIpv6(host)) return false;
  const plain = host.replace(/^::ffff:/, '');
  if (plain.startsWith('127.')) return true;
  // Not cached, because interface addresses can change at run time.
  const all = Object.values(networkInterfaces()).flatMap((list) => list ?? []);
  return all.some(({ address }) => address === plain);
}

/** The address to send from if the socket on `bound` cannot reach `host`. */
function outboundHost(bound: string, host: string, isExposed: boolean): string | undefined {
  const isSameFamily = isIpv6(bound) === isIpv6(host);
  if (bound === '::' || (isSameFamily && !isLoopback(bound))) return undefined;
  if (isLoopback(host)) return isSameFamily ? undefined : isIpv6(host) ? '::1' : '127.0.0.1';
  if (!isExposed || (isSameFamily && sendsFrom('::', host))) return undefined;
  return isIpv6(host) ? '::' : '0.0.0.0';
}

function createUdpSocket(host: string, onMessage: (bytes: Buffer, from: RemoteInfo) => void) {
  const type = isIpv6(host) ? 'udp6' : 'udp4';
  const socket = createSocket({ type, recvBufferSize: RECEIVE_BUFFER_BYTES }, onMessage);
  // An unreachable peer can surface as a socket error. The failure detector handles it.
  return socket.on('error', () => {});
}

/**
 * Binds a socket to an IP address and port (0 for any). Send errors are treated as packet loss.
 * Handler exceptions go to `onError`, so that remote input cannot crash the node. Unless
 * `isExposed`, no socket is opened beyond loopback. Throws `InputError` if binding fails.
 */
export async function openUdp(
  host: string,
  port: number,
  onError: (error: unknown) => void,
  isExposed = !isLoopback(host),
): Promise<UdpSocket> {
  let handler: Parameters<Datagrams['onDatagram']>[0] = () => {};
  const onMessage = (bytes: Buffer, from: RemoteInfo): void => {
    try {
      handler(endpointOf(from.address.replace(/^::ffff:(?=\d+\.)/, ''), from.port), bytes);
    } catch (error) {
      onError(error);
    }
  };
  const socket = createUdpSocket(host, onMessage);
  await bind(socket, host, port);
  const outbound = new Map<string, Socket>();
  let open = true;
  const bound = socket.address();
  const socketFor = (to: string): Socket => {
    const from = outboundHost(bound.address, to, isExposed);
    if (from === undefined) return socket;
    const known = outbound.get(from);
    if (known !== undefined) return known;
    const created = createUdpSocket(from, onMessage);
    outbound.set(from, created);
    bind(created, from, 0).catch((error) => {
      if (outbound.delete(from)) created.close();
      onError(error);
    });
    return created;
  };
  return {
    port: bound.port,
    isOwn: (endpoint) => {
      const { host, port } = splitEndpoint(endpoint);
      return port === bound.port && sendsFrom(bound.address, host);
    },
    send: (endpoint, bytes) => {
      const { host, port } = splitEndpoint(endpoint);
      // A datagram can come from port 0, and sending to that port would throw.
      if (!open || !(port >= 1 && port <= 65_535)) return;
      const to = bound.address === '::' && !isIpv6(host) ? `::ffff:${host}` : host;
      socketFor(host).send(bytes, port, to, () => {});
    },
    onDatagram: (next) => {
      handler = next;
    },
    close: () => {
      open = false;
      for (const other of outbound.values()) other.close();
      outbound.clear();
      return new Promise((resolve) => socket.close(() => resolve()));
    },
  };
}
