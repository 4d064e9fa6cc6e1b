/** The addresses that a node announces, which may differ from those that it listens on. */
import { type NetworkInterfaceInfo, networkInterfaces } from 'node:os';
import { endpointOf, isWildcard } from '../../base/hosts.js';
import type { ClusterConfig } from '../../config/config.js';
import type { Member } from '../../topology/topology.js';

/** A host with its TCP and UDP port. */
export type NodeAddress = Pick<Member, 'host' | 'port' | 'gossipPort'>;

type Interface = Pick<NetworkInterfaceInfo, 'address' | 'family' | 'internal'>;

/** A link-local address is only usable together with an interface name of the sender. */
const LINK_LOCAL = /^(fe[89ab][\da-f]:|169\.254\.)/;

/** The first usable address of a wildcard. A socket on `::` also accepts IPv4. */
export function interfaceHost(wildcard: string, interfaces: readonly Interface[]): string {
  const usable = interfaces.filter((one) => !one.internal && !LINK_LOCAL.test(one.address));
  const first = (family: string) => usable.find((one) => one.family === family)?.address;
  if (wildcard === '::') return first('IPv6') ?? first('IPv4') ?? '::1';
  return first('IPv4') ?? '127.0.0.1';
}

function defaultHost(bound: string): string {
  if (!isWildcard(bound)) return bound;
  const interfaces = Object.values(networkInterfaces()).flatMap((list) => list ?? []);
  return interfaceHost(bound, interfaces);
}

/** The address at which other nodes reach a node that listens on `bound`. */
export function advertisedAddress(config: ClusterConfig, bound: NodeAddress): NodeAddress {
  return {
    host: config.advertise?.host ?? defaultHost(bound.host),
    port: config.advertise?.port ?? bound.port,
    gossipPort: config.advertiseGossipPort ?? bound.gossipPort,
  };
}

/** `HOST:PORT` for clients; undefined if they use the same address as other nodes. */
export function advertisedClientAddress(
  { advertiseClient: client }: ClusterConfig,
  { port }: NodeAddress,
): string | undefined {
  return client && endpointOf(client.host, client.port ?? port);
}
