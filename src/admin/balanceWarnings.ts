/**
 * Finds the nodes that own more keys than their weight or their memory allows for. Such a node
 * evicts first, and its reads then miss keys that the other owners still have.
 *
 * These are warnings, not health issues. Placement follows from the topology, so they do not pass
 * with time, and a rolling restart that waits for a healthy cluster would never end.
 */
import { DATABASES, databasesIn, formatDatabases, isInMask } from '../base/databases.js';
import { sumOf } from '../base/sum.js';
import { divideByWeight } from '../topology/loadBounds.js';
import { isFullyReplicated, loadsOf, type Placement } from '../topology/placement.js';
import type { Member, Topology } from '../topology/topology.js';
import type { NodeStats } from './nodeStatsSchemas.js';

export interface BalanceSources {
  readonly topology?: Topology | undefined;
  readonly placement: Placement | undefined;
  /** By node id; only nodes that responded. */
  readonly stats: ReadonlyMap<string, NodeStats>;
  /** How far a node may exceed its fair share, in percent. */
  readonly thresholdPercent: number;
}

interface Owner extends Member {
  /** The partitions that it owns, and those that it would own by its weight alone. */
  readonly load: number;
  readonly fairLoad: number;
  /** 0 if the node has not reported it. */
  readonly memoryBytes: number;
}

/** Shares are rounded down, and whole partitions would be too coarse with a few ranges. */
const PRECISION = 2 ** 24;

function percentText(fraction: number): string {
  return `${Math.round(100 * fraction)} %`;
}

function shareWarnings(owners: readonly Owner[], copies: number, maxRatio: number): string[] {
  const zones = new Map<string, number>();
  for (const { zone, weight } of owners) zones.set(zone, (zones.get(zone) ?? 0) + weight);
  const heaviest = Math.max(...zones.values());
  // The copies of a key go to different zones, so such a zone leaves a part of its share to others.
  const hasOversizedZone = heaviest * copies > sumOf(owners, (it) => it.weight);
  const weights = [...zones].map(([zone, weight]) => `${zone || 'no zone'}: ${weight}`).join(', ');
  return owners.flatMap(({ id, zone, load, fairLoad }) => {
    if (load <= maxRatio * fairLoad) return [];
    const warning = `${id} owns ${percentText(load / fairLoad - 1)} more than its share`;
    if (!hasOversizedZone || zones.get(zone) === heaviest) return warning;
    return (
      `${warning}, because the zones differ in weight (${weights}): the larger zones add little ` +
      'capacity until its zone has as much weight and memory'
    );
  });
}

/** A lower weight helps only if another node can take over the copies of one in `zone`. */
function wayToShrink(zone: string, owners: readonly Owner[], copies: number): string {
  if (owners.length <= copies) return 'replace it';
  const zones = owners.map((owner) => owner.zone);
  const isAlone = zones.indexOf(zone) === zones.lastIndexOf(zone);
  return isAlone && new Set(zones).size <= copies ? 'add a node to its zone' : 'less weight';
}

function memoryWarnings(owners: readonly Owner[], copies: number, maxRatio: number): string[] {
  const known = owners.filter(({ memoryBytes }) => memoryBytes > 0);
  const totalBytes = sumOf(known, (it) => it.memoryBytes);
  const totalLoad = sumOf(known, (it) => it.load);
  const totalFairLoad = sumOf(known, (it) => it.fairLoad);
  return known.flatMap(({ id, zone, load, fairLoad, memoryBytes }) => {
    const memoryShare = memoryBytes / totalBytes;
    // Any load beyond the fair one is not due to memory, and has its own warning.
    const loadShare = load === 0 ? 0 : Math.min(load / totalLoad, fairLoad / totalFairLoad);
    if (loadShare <= maxRatio * memoryShare) return [];
    return (
      `${id} has ${percentText(memoryShare)} of the memory but ${percentText(load / totalLoad)} ` +
      'of the copies: once it is full, reads miss keys for which the other nodes have room. ' +
      `Give it more memory, or ${wayToShrink(zone, owners, copies)}`
    );
  });
}

export function balanceWarnings({ placement, stats, thresholdPercent }: BalanceSources): string[] {
  if (placement === undefined) return [];
  const { members, partitions, copies } = placement;
  const loads = loadsOf(placement);
  const weights = members.map(({ weight }) => weight);
  const shares = divideByWeight(copies * PRECISION, PRECISION, weights);
  const owners = members.flatMap((member, at) => {
    if (member.weight === 0) return [];
    const fairLoad = (partitions * (shares[at] ?? 0)) / PRECISION;
    const memoryBytes = stats.get(member.id)?.memoryLimitBytes ?? 0;
    return { ...member, load: loads[at] ?? 0, fairLoad, memoryBytes };
  });
  const maxRatio = 1 + thresholdPercent / 100;
  return [shareWarnings, memoryWarnings].flatMap((of) => of(owners, copies, maxRatio));
}

/**
 * Nodes beyond the number of copies are there to add room. A few unsharded databases beside a
 * sharded database 0 are the usual layout for job queues, and no reason for a warning.
 */
export function unshardedWarnings({ topology, placement }: BalanceSources): string[] {
  const { unsharded = 0 } = topology?.target ?? {};
  const isUsual = !isInMask(unsharded, 0) && databasesIn(unsharded).length < DATABASES / 2;
  if (placement === undefined || isUsual || isFullyReplicated(placement)) return [];
  return [
    'further nodes add no memory or throughput to an unsharded database ' +
      `(${formatDatabases(unsharded)}): each has one master, and is whole on ` +
      `${placement.copies} of the nodes. To spread one, see "orlop cluster shard --help"`,
  ];
}
