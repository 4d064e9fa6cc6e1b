/** The membership layer of a simulated node, wired as in a production node. */

import { Discovery } from '../../src/cluster/discovery/discovery.js';
import { Gossip } from '../../src/cluster/membership/gossip.js';
import type { MemberRecord } from '../../src/cluster/membership/member.js';
import type { Channel } from '../../src/cluster/transport/channel.js';
import { EncryptedChannel } from '../../src/cluster/transport/encryptedChannel.js';
import { GossipKeyring } from '../../src/cluster/transport/gossipKeyring.js';
import { PlainChannel } from '../../src/cluster/transport/plainChannel.js';
import { FAILURE_TIMEOUT_MS } from '../../src/config/config.js';
import type { Host } from './host.js';

export const GOSSIP_PORT = 7701;

export interface MemberOptions {
  /** The name of its release in gossip. */
  readonly release?: string;
  /** Addresses to join. */
  readonly join: readonly string[];
  /** Whether the join list is still available. Defaults to always. */
  readonly hasJoinList?: () => boolean;
  /** DNS records by name. Later changes are picked up by the next lookup. */
  readonly names?: Readonly<Record<string, readonly string[]>>;
  /** The cluster key. Without it, datagrams are not encrypted. */
  readonly key?: Uint8Array | undefined;
  readonly weight?: number;
  readonly respPorts?: Pick<MemberRecord, 'respPort' | 'plainRespPort'>;
  readonly failureTimeoutMs?: number | undefined;
}

export interface MemberNode {
  readonly gossip: Gossip;
  readonly channel: PlainChannel | EncryptedChannel;
  readonly bootId: string;
  readonly discovery: Discovery;
  stop(): void;
}

/** Returns a host's gossip address, as used in a join list. */
export function addressOf(host: Host): string {
  return `${host.address}:${GOSSIP_PORT}`;
}

function createChannel(host: Host, bootId: string, key: Uint8Array | undefined) {
  const datagrams = host.datagrams(GOSSIP_PORT);
  const cluster = 'sim';
  if (key === undefined) return new PlainChannel(datagrams, cluster, bootId);
  const { clock, random } = host;
  const keyring = new GossipKeyring([key], cluster);
  return new EncryptedChannel({
    datagrams,
    keyring,
    cluster,
    bootId,
    clock,
    random,
  });
}

/** A discovery source that is empty while `hasJoinList` returns false. */
function joinSource({ join, hasJoinList = () => true }: MemberOptions) {
  return { addresses: () => (hasJoinList() ? join : []) };
}

/** Creates a host's membership layer without starting it. */
export function createMemberNode(host: Host, options: MemberOptions): MemberNode {
  const { clock, timers, random } = host;
  const bootId = Buffer.from(random.bytes(8)).toString('hex');
  const channel = createChannel(host, bootId, options.key);
  const info = {
    id: host.id,
    bootId,
    host: host.address,
    port: 7700,
    gossipPort: GOSSIP_PORT,
    zone: host.profile.zone,
    weight: options.weight ?? host.profile.weight,
    version: options.release ?? '0.0.0',
    ...options.respPorts,
  };
  const source = joinSource(options);
  const { names = {}, failureTimeoutMs = FAILURE_TIMEOUT_MS } = options;
  const discovery = new Discovery([source], (name, found) => found(names[name] ?? []), timers);
  const deps = { info, channel: channel as Channel, discovery, clock, timers, random };
  const gossip = new Gossip({ ...deps, failureTimeoutMs });
  return { gossip, channel, bootId, discovery, stop: () => gossip.stop() };
}
