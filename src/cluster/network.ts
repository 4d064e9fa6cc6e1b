/** Opens a real node's UDP socket, and puts its channel, discovery and gossip on top. */

import { hostname } from 'node:os';
import { systemClock } from '../base/clock.js';
import { InputError } from '../base/errors.js';
import { endpointOf } from '../base/hosts.js';
import type { Logger } from '../base/logger.js';
import { systemRandom } from '../base/random.js';
import { systemRuntime } from '../base/runtime.js';
import { systemTimers, type Timer } from '../base/timers.js';
import { VERSION } from '../base/version.js';
import { bindHost, isLoopback } from '../config/bindAddress.js';
import type { Config } from '../config/config.js';
import { parseKeys } from '../config/keys.js';
import type { SharedState } from '../pipeline/sharedState.js';
import type { ClusterView } from '../topology/view.js';
import { advertisedAddress, type NodeAddress } from './discovery/advertisedAddress.js';
import {
  Discovery,
  normalizeAddress,
  type SeedSource,
  staticSource,
} from './discovery/discovery.js';
import { resolveAt, resolveHost, systemResolve, withFailureLog } from './discovery/dns.js';
import { joinFileSource } from './discovery/joinFile.js';
import { loadProvider } from './discovery/loadProvider.js';
import { ResolvingChannel } from './discovery/resolvingChannel.js';
import { Gossip } from './membership/gossip.js';
import { endpointOfMember, type MemberState } from './membership/member.js';
import {
  type ControllerSetupDeps,
  peekNodeName,
  savedNodeName,
} from './metadata/controllerSetup.js';
import type { SharedClusterState } from './sharedClusterState.js';
import type { Channel, ChannelStats } from './transport/channel.js';
import { EncryptedChannel } from './transport/encryptedChannel.js';
import { GossipKeyring } from './transport/gossipKeyring.js';
import { watchKeys } from './transport/keyWatch.js';
import { PlainChannel } from './transport/plainChannel.js';
import { throttledErrorLogger } from './transport/throttledLogger.js';
import { openUdp, type UdpSocket } from './transport/udp.js';

export interface NetworkOptions
  extends Pick<ControllerSetupDeps, 'config' | 'runtime' | 'log' | 'view'> {
  readonly clusterState: SharedClusterState;
  readonly sharedState: SharedState;
  /** The client port. */
  readonly port: number;
  /** The port for Redis Cluster clients. */
  readonly respPort: number | undefined;
  readonly plainRespPort: number | undefined;
  /** Whether the node is ready for clients, as reported to Consul. */
  readonly isReady: () => boolean;
}

/**
 * A node name that is stable across restarts and unique on one machine. The default includes the
 * port, but a name saved in the data directory is kept if the port changes. Throws `InputError` if
 * the configured and saved names differ.
 */
function resolveNodeName(config: Config, port: number): string {
  const { name } = config.cluster;
  const savedName = savedNodeName(config);
  if (name !== undefined && savedName !== undefined && name !== savedName) {
    throw new InputError(
      `the data directory belongs to node ${savedName}: use that name or another directory`,
    );
  }
  return name ?? savedName ?? defaultNodeName(port);
}

/** Predicts `resolveNodeName`. Safe to call before the data directory is locked. */
export function expectedNodeName(config: Config, port: number): string {
  return config.cluster.name ?? peekNodeName(config) ?? defaultNodeName(port);
}

function defaultNodeName(port: number): string {
  const machine = hostname()
    .replace(/[^A-Za-z0-9._-]/g, '-')
    .replace(/^[^A-Za-z0-9]+/, '');
  return `${machine.slice(0, 56) || 'node'}-${port}`;
}

/** Seeds from the known topology: the addresses of members that are not currently alive. */
function knownMembersSource(view: ClusterView): SeedSource {
  return {
    addresses: () => {
      const members = view.topology?.target.members ?? [];
      const unreachable = members.filter(({ id }) => id !== view.self && !view.isAlive(id));
      return unreachable.map(({ host, gossipPort }) => endpointOf(host, gossipPort));
    },
  };
}

function sourcesOf(options: NetworkOptions): SeedSource[] {
  const { join, joinFile } = options.config.cluster;
  const sources = [staticSource(join.map(normalizeAddress)), knownMembersSource(options.view)];
  return joinFile === undefined ? sources : [...sources, joinFileSource(joinFile, options)];
}

const WARN_STATES: readonly MemberState[] = ['dead', 'suspect'];

function logChanges(gossip: Gossip, log: Logger): void {
  gossip.onChange((member, before) => {
    const { id, state, host, port, zone, suspectedBy } = member;
    if (state === before || id === gossip.self.id) return;
    const fields = { peer: id, host, port, zone, before };
    if (WARN_STATES.includes(state)) log.warn({ ...fields, suspectedBy }, `member ${state}`);
    else log.info(fields, `member ${state}`);
  });
}

function openChannel(
  { config, log, clusterState }: NetworkOptions,
  socket: UdpSocket,
  bootId: string,
): Pick<Network, 'channel'> & { readonly watch: Timer | undefined } {
  const { keys, keyFile, cluster } = config.cluster;
  if (keys === undefined) {
    return { channel: new PlainChannel(socket, cluster, bootId), watch: undefined };
  }
  const keyring = new GossipKeyring(keys, cluster);
  const onChange = (keys: readonly Uint8Array[]): void => {
    keyring.replace(keys);
    clusterState.credentials.keys?.replace(keys);
  };
  const deps = { log, timers: systemTimers, description: 'cluster keys', parse: parseKeys };
  const watch = keyFile === undefined ? undefined : watchKeys(keyFile, { ...deps, onChange });
  const channelDeps = { datagrams: socket, keyring, cluster, bootId, ...systemRuntime };
  return { channel: new EncryptedChannel(channelDeps), watch };
}

/** A node's gossip, not yet started, on an open channel. */
export interface Network {
  readonly channel: Channel & { readonly stats: ChannelStats };
  readonly gossip: Gossip;
  readonly discovery: Discovery;
  /** The bound UDP port, if it may differ from the advertised one. */
  readonly gossipPort?: number;
  close(): Promise<void>;
}

function providerSources(
  { config: { cluster: config }, runtime, log, isReady, clusterState }: NetworkOptions,
  boundHost: string,
  advertised: NodeAddress,
): Promise<SeedSource[]> {
  const { host, port, gossipPort } = advertised;
  return loadProvider(config.discovery, {
    runtime,
    log,
    environment: process.env,
    cluster: config.cluster,
    boundHost,
    gossipAddress: endpointOf(host, gossipPort),
    clientAddress: { host, port, ...config.advertiseClient },
    isReady,
    keys: () => clusterState.credentials.keys?.all ?? [],
  });
}

function withSilence(socket: UdpSocket, isSilent: () => boolean): UdpSocket {
  return {
    ...socket,
    send: (endpoint, bytes) => {
      if (!isSilent()) socket.send(endpoint, bytes);
    },
    onDatagram: (handler) =>
      socket.onDatagram((endpoint, bytes) => {
        if (!isSilent()) handler(endpoint, bytes);
      }),
  };
}

/** Binds the UDP socket, and loads the provider of seeds. Throws `InputError`. */
export async function openNetwork(options: NetworkOptions): Promise<Network> {
  const { config: nodeConfig, port, log } = options;
  const config = nodeConfig.cluster;
  const id = resolveNodeName(nodeConfig, port);
  const host = await resolveHost(bindHost(nodeConfig));
  const gossipPort = config.gossipPort ?? (nodeConfig.port === 0 ? 0 : port + 1);
  const isExposed = !isLoopback(host) || !isLoopback(config.advertise?.host ?? host);
  const udp = await openUdp(host, gossipPort, throttledErrorLogger(log, systemClock), isExposed);
  const socket = withSilence(udp, () => options.sharedState.isSilent(systemClock.nowMs()));
  const bootId = Buffer.from(systemRandom.bytes(8)).toString('hex');
  const { channel, watch } = openChannel(options, socket, bootId);
  const facts = {
    id,
    bootId,
    ...advertisedAddress(config, { host, port, gossipPort: socket.port }),
    ...(options.respPort !== undefined && { respPort: options.respPort }),
    ...(options.plainRespPort !== undefined && { plainRespPort: options.plainRespPort }),
    zone: config.zone,
    weight: config.weight,
    version: VERSION,
  };
  const resolve = config.joinDns === undefined ? systemResolve : resolveAt(config.joinDns);
  const provided = await providerSources(options, host, facts).catch(async (error) => {
    watch?.cancel();
    await socket.close();
    throw error;
  });
  const sources = [...sourcesOf(options), ...provided];
  const discovery = new Discovery(sources, withFailureLog(resolve, options), systemTimers);
  // Peer links and clients resolve advertised names with the system resolver, so gossip does too.
  const resolving = new ResolvingChannel({
    channel,
    resolve: systemResolve,
    clock: systemClock,
    ownAddress: endpointOfMember(facts),
  });
  const gossip = new Gossip({
    info: facts,
    channel: resolving,
    discovery,
    failureTimeoutMs: config.failureTimeoutMs,
    ...systemRuntime,
  });
  logChanges(gossip, log);
  const close = async (): Promise<void> => {
    watch?.cancel();
    await Promise.all([socket.close(), discovery.close()]);
  };
  return { gossip, channel, discovery, gossipPort: socket.port, close };
}
