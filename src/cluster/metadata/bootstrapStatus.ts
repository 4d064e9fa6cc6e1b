/**
 * A node's report of the cluster that it belongs to. It is both the request and the response on the
 * RPC topic `bootstrap`, which every node serves.
 *
 *   id | boot id u64 | cluster u64 | rank u16 | flags u8 | view u64 | settings (u32 length)
 *   | with flag bit 2: seconds since peers u32
 *
 * Flags: bit 0 `hasSeeds`, bit 1 `listsAllMembers`. A later release may append fields.
 */

import { formatDatabases } from '../../base/databases.js';
import * as field from '../../base/fieldCodec.js';
import { FieldReader, FieldWriter, tryDecode } from '../../base/fields.js';
import { type Bootstrap, isListedSeed } from '../../topology/bootstrap.js';
import { NO_DIGEST } from '../../topology/topology.js';

export interface BootstrapStatus {
  readonly id: string;
  readonly bootId: string;
  /** Undefined if the node has no cluster, or has dissolved it. */
  readonly cluster: string | undefined;
  /** See `rankOf`. */
  readonly rank: number;
  readonly hasSeeds: boolean;
  /** Whether all other members are its seeds, so that it would contact them after a removal too. */
  readonly listsAllMembers: boolean;
  /** Digest of the boot ids of the nodes that it considers alive. */
  readonly view: string;
  /** See `describeSettings`. */
  readonly settings: string;
  /** The time since its process was first in a cluster with others, if it ever was. */
  readonly secondsSincePeers?: number | undefined;
}

const SETTINGS_BYTES_MAX = 256;
const KEYS_RANK = 2;
const LAST_MEMBER_RANK = 4;
const ESTABLISHED_RANK = 6;

export interface RankFacts {
  readonly members: number;
  /** Whether the cluster has other members than this node, or any strong key. */
  readonly isBound: boolean;
  readonly hasKeys: boolean;
  readonly hasHadPeers: boolean;
  readonly hasSeeds: boolean;
}

/**
 * The precedence of a cluster. It is *established* if it has several members or any strong key, and
 * then never joins another by itself. Of two others, an empty one joins one with keys, and the last
 * member of a larger cluster keeps its keys. Otherwise the one that was given seeds joins.
 */
export function rankOf({ members, isBound, hasKeys, hasHadPeers, hasSeeds }: RankFacts): number {
  if (members > 1 || isBound) return ESTABLISHED_RANK + members;
  const keyRank = hasHadPeers ? LAST_MEMBER_RANK : KEYS_RANK;
  return (hasKeys ? keyRank : 0) + (hasSeeds ? 0 : 1);
}

/** Whether the node has keys that it has never shared with a peer. */
export function hasUnsharedKeys({ rank }: BootstrapStatus): boolean {
  return rank >= KEYS_RANK && rank < LAST_MEMBER_RANK;
}

export function isEstablished({ rank }: BootstrapStatus): boolean {
  return rank >= ESTABLISHED_RANK;
}

/** The status whose cluster the other nodes should join. All nodes order clusters alike. */
export function preferredOf(statuses: readonly BootstrapStatus[]): BootstrapStatus | undefined {
  const byPrecedence = (a: BootstrapStatus, b: BootstrapStatus): number =>
    b.rank - a.rank || ((a.cluster ?? '') < (b.cluster ?? '') ? -1 : 1);
  return statuses.filter(({ cluster }) => cluster !== undefined).sort(byPrecedence)[0];
}

/** The flags that nodes must share to bootstrap together; empty for a node that only joins. */
export function describeSettings(bootstrap: Bootstrap): string {
  const { expect, seeds, group, settings } = bootstrap;
  const { replicas, strategy, partitioner, shards, unsharded } = settings;
  const optional =
    unsharded === undefined ? '' : ` --unsharded-databases ${formatDatabases(unsharded)}`;
  const shared = `--strategy ${strategy} --partitioner ${partitioner}${optional}`;
  if (expect === undefined) {
    const list = `a --join list of ${seeds.length} (digest ${group.slice(0, 8)})`;
    return isListedSeed(bootstrap) ? `${list} ${shared}` : '';
  }
  const shardCount = `--strong-shards ${shards?.count ?? 0}`;
  return `--bootstrap-expect ${expect} --replicas ${replicas} ${shared} ${shardCount}`;
}

/** The fields that every status has. */
const requiredCodec = field.struct({
  id: field.text(),
  bootId: field.hex64,
  cluster: field.hex64,
  rank: field.u16,
  flags: field.u8,
  view: field.hex64,
  settings: field.utf8(SETTINGS_BYTES_MAX),
});

export function encodeStatus(status: BootstrapStatus): Uint8Array {
  const { cluster = NO_DIGEST, hasSeeds, listsAllMembers, secondsSincePeers } = status;
  const optional = secondsSincePeers === undefined ? 0 : 4;
  const flags = Number(hasSeeds) | (Number(listsAllMembers) << 1) | optional;
  const writer = new FieldWriter();
  requiredCodec.write(writer, { ...status, cluster, flags });
  if (secondsSincePeers !== undefined) writer.u32(secondsSincePeers);
  return writer.toBytes();
}

/** Returns undefined for malformed input. */
export function decodeStatus(bytes: Uint8Array): BootstrapStatus | undefined {
  return tryDecode(() => {
    const reader = new FieldReader(bytes);
    const { cluster, flags, ...fields } = requiredCodec.read(reader);
    return {
      ...fields,
      cluster: cluster === NO_DIGEST ? undefined : cluster,
      hasSeeds: (flags & 1) !== 0,
      listsAllMembers: (flags & 2) !== 0,
      ...((flags & 4) !== 0 && { secondsSincePeers: reader.u32() }),
    };
  });
}
