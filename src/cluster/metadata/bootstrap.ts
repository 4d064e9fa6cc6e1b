/**
 * Decides which nodes bootstrap a cluster. The join list is all that the seeds have in common, so
 * each entry must identify exactly one node, and all seeds must agree on the number of entries.
 *
 * A DNS name, such as that of a service, may resolve to several nodes. If each took the entry for
 * itself, each would be a majority of the list and bootstrap its own cluster. Counting addresses
 * does not help, because DNS may return partial or different results to each node. So an entry
 * identifies a node only if no other node is behind it, and a join list that consists of a single
 * DNS name never bootstraps: such nodes wait for an existing cluster, unless they have
 * `--bootstrap-expect` (`bootstrapGate.ts`).
 */

import { formatDatabases } from '../../base/databases.js';
import { isIp } from '../../base/hosts.js';
import { type Config, defaultUnsharded } from '../../config/config.js';
import {
  type Bootstrap,
  type BootstrapSettings,
  createBootstrap,
  type DynamicBootstrap,
} from '../../topology/bootstrap.js';
import type { Topology } from '../../topology/topology.js';
import { normalizeAddress, splitAddress } from '../discovery/discovery.js';
import type { Gossip } from '../membership/gossip.js';
import { endpointOfMember, type MemberRecord, type Seed } from '../membership/member.js';

/**
 * Warnings for bootstrap settings that differ from the cluster's. They apply only when a cluster is
 * created; a node that joins one adopts its settings.
 */
export function ignoredSettings(
  { settings }: Pick<Config, 'settings'>,
  { strategy, partitioner, target, shards }: Topology,
): string[] {
  const actuals: Record<string, string | number | undefined> = {
    strategy,
    partitioner,
    replicas: target.replicas,
    'unsharded-databases': target.unsharded ?? 0,
    'strong-shards': shards?.length,
  };
  return settings.flatMap(({ name, value, origin }) => {
    const actual = actuals[name];
    if (actual === undefined || value === actual || origin.kind === 'default') return [];
    const warning = (own: unknown, cluster: unknown, command?: string): string =>
      `--${name} ${own} is ignored after the bootstrap, and the cluster has ${cluster}: ` +
      `correct the setting${command ? `, or run "orlop cluster ${command}"` : ''}`;
    if (name === 'replicas') return warning(value, actual, `set-replicas ${value}`);
    if (name !== 'unsharded-databases') return warning(value, actual);
    const listOf = (mask: unknown): string => formatDatabases(Number(mask));
    const missing = Number(value) & ~Number(actual);
    const command = missing
      ? `unshard ${listOf(missing)}`
      : `shard ${listOf(Number(actual) & ~Number(value))}`;
    return warning(listOf(value), listOf(actual), command);
  });
}

/** The mask of the unsharded databases of the cluster that these voters form. */
export function unshardedFor({ settings }: Bootstrap, voters: readonly MemberRecord[]): number {
  const ports = voters.map((it) => ({ resp: it.plainRespPort, 'resp-cluster': it.respPort }));
  return settings.unsharded ?? defaultUnsharded(settings.partitioner, ports);
}

/** Whether the join list consists of one DNS name. */
function isSingleDnsName([first, ...others]: readonly string[]): boolean {
  const host = first === undefined ? undefined : splitAddress(first.slice(1))?.host;
  return host !== undefined && others.length === 0 && !isIp(host);
}

/**
 * The bootstrap parameters for the seeds in `join`, or for this node alone if `join` is undefined.
 * `cluster` is a random id. With an empty list the node waits.
 */
export function bootstrapFor(
  gossip: Gossip,
  join: readonly string[] | undefined,
  cluster: string,
  settings: BootstrapSettings,
  dynamic: DynamicBootstrap = {},
): Bootstrap {
  const own = `@${endpointOfMember(gossip.self)}`;
  const list = join?.map((address) => `@${normalizeAddress(address)}`) ?? [own];
  return createBootstrap(list, list.includes(own) ? own : undefined, cluster, settings, dynamic);
}

/** The seed list entry that identifies this node, if known. */
export function findOwnSeed(seedList: readonly string[], gossip: Gossip): string | undefined {
  // The name that a node advertises stands for that node alone.
  const advertised = `@${endpointOfMember(gossip.self)}`;
  if (seedList.includes(advertised)) return advertised;
  if (isSingleDnsName(seedList)) return undefined;
  const entries = gossip.seeds().filter(({ self }) => self);
  return entries.map(({ address }) => `@${address}`).find((entry) => seedList.includes(entry));
}

const formatAddresses = (seeds: readonly Seed[]): string =>
  seeds.map(({ address }) => address).join(', ');

/** Explains to operators why the cluster has not been bootstrapped yet. */
export function bootstrapWaitReason(bootstrap: Bootstrap, gossip: Gossip): string {
  const { seeds: seedList, hasDynamicSeeds } = bootstrap;
  if (hasDynamicSeeds) {
    return (
      'waiting for an existing cluster: with this --discovery, a node only joins. To form a new ' +
      'cluster, start the initial nodes with --bootstrap-expect'
    );
  }
  const [first] = seedList;
  if (first === undefined) return 'the join list is empty';
  const isAlone = seedList.length === 1 && first === `@${endpointOfMember(gossip.self)}`;
  if (isAlone && gossip.self.weight === 0)
    return 'this node is a standby and waits to be added to a cluster';
  if (isSingleDnsName(seedList)) {
    return (
      `${first.slice(1)} is the only entry in --join, and a DNS name may resolve to any ` +
      'number of nodes: set --bootstrap-expect, or list every initial node in --join'
    );
  }
  const seeds = gossip.seeds().filter(({ address }) => seedList.includes(`@${address}`));
  const unresolved = seeds.filter(({ endpoints }) => endpoints.length === 0);
  if (unresolved.length > 0) return `cannot resolve ${formatAddresses(unresolved)}`;
  const unreachable = seeds.filter(({ id }) => id === undefined);
  const unreachableNote =
    unreachable.length === 0
      ? ''
      : `; no node with this cluster's name and key responds at ${formatAddresses(unreachable)}` +
        ' over UDP';
  if (!seeds.some(({ self }) => self)) {
    const { port, gossipPort } = gossip.self;
    const usesClientPort = unreachable.some(({ address }) => splitAddress(address)?.port === port);
    if (usesClientPort && port !== gossipPort) {
      return `--join uses the client port ${port}; use the gossip port ${gossipPort}`;
    }
    return (
      "waiting for an existing cluster: this node's address is not in --join, so it will not " +
      'bootstrap one. To form a new cluster, list every initial node in --join, including this ' +
      `one${unreachableNote}`
    );
  }
  return `waiting for the ${seedList.length} nodes in --join${unreachableNote}`;
}
