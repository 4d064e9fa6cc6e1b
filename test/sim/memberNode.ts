/**
 * The membership of a simulated node, put together as `src/cluster/clusterNode.ts` does it for a real one.
 */

import { Discovery } from '../../src/cluster/discovery/discovery.js';
import { Gossip } from '../../src/cluster/membership/gossip.js';
import type { Channel } from '../../src/cluster/transport/channel.js';
import { GossipKeys } from '../../src/cluster/transport/gossipKeys.js';
import { PlainChannel } from '../../src/cluster/transport/plainChannel.js';
import { SealedChannel } from '../../src/cluster/transport/sealedChannel.js';
import type { Host } from './host.js';

/** The port that simulated nodes gossip on. */
export const GOSSIP_PORT = 7701;

/** How nodes of a world are set up. */
export interface MemberOptions {
  /** Addresses to join. */
  readonly join: readonly string[];
  /** Whether the node still has that list; always by default. */
  readonly hasList?: () => boolean;
  /** What names stand for; a list that is changed later is looked up anew. */
  readonly names?: Readonly<Record<string, readonly string[]>>;
  /** The key of the cluster; without one datagrams are in the clear. */
  readonly key?: Uint8Array | undefined;
  readonly zone?: string;
  readonly weight?: number;
}

/** A node of a world as far as membership goes. */
export interface MemberNode {
  readonly gossip: Gossip;
  readonly channel: PlainChannel | SealedChannel;
  readonly boot: string;
  readonly discovery: Discovery;
  stop(): void;
}

/** The address of a host in a list to join. */
export function addressOf(host: Host): string {
  return `${host.address}:${GOSSIP_PORT}`;
}

function channelOf(host: Host, boot: string, key: Uint8Array | undefined) {
  const datagrams = host.datagrams(GOSSIP_PORT);
  const cluster = 'sim';
  if (key === undefined) return new PlainChannel(datagrams, cluster, boot);
  const { clock, random } = host;
  const gossipKeys = new GossipKeys([key], cluster);
  return new SealedChannel({ datagrams, gossipKeys, cluster, boot, clock, random });
}

/** The list to join, which may be taken away. */
function listFor({ join, hasList = () => true }: MemberOptions) {
  return { addresses: () => (hasList() ? join : []) };
}

/** Makes the membership of a host, not yet started. */
export function memberNode(host: Host, options: MemberOptions): MemberNode {
  const { clock, timers, random } = host;
  const boot = Buffer.from(random.bytes(8)).toString('hex');
  const channel = channelOf(host, boot, options.key);
  const facts = {
    id: host.id,
    boot,
    host: host.address,
    port: 7700,
    gossipPort: GOSSIP_PORT,
    zone: options.zone ?? '',
    weight: options.weight ?? 1,
    version: '0.0.0',
  };
  const source = listFor(options);
  const { names = {} } = options;
  const discovery = new Discovery([source], (name, found) => found(names[name] ?? []), timers);
  const parts = { facts, channel: channel as Channel, discovery, clock, timers, random };
  const gossip = new Gossip(parts);
  return { gossip, channel, boot, discovery, stop: () => gossip.stop() };
}
