/**
 * Binary encoding of a topology, used for consensus, storage, clients and digests. Integers are
 * little-endian; strings are ASCII with a u8 length prefix.
 *
 *    0        2          3             4       5      6     8         16        24         32
 *   +--------+----------+-------------+-------+------+-----+---------+---------+----------+-------+
 *   | format | strategy | partitioner | joint | lost | n   | cluster | version | previous | epoch |
 *   | u16    | u8       | u8          | 0, 1  | u8   | u16 | u64     | u64     | digest   | u64   |
 *   +--------+----------+-------------+-------+------+-----+---------+---------+----------+-------+
 *
 * `lost` is the number of lost copies. The cluster name follows, then the target layout, in a joint
 * topology the previous one, and `n` shards, each a u64 generation and a u64 founder. A layout:
 *
 *    0          1       2         4        6
 *   +----------+-------+---------+--------+- - - - - -+- - - - -+- - - - +
 *   | replicas | flags | members | ranges | unsharded | members | ranges |
 *   | u8       | u8    | u16     | u16    | u16       |         |        |
 *   +----------+-------+---------+--------+- - - - - -+- - - - -+- - - - +
 *
 * The mask of the unsharded databases is present if bit 0 of the flags is set. With bit 1, that
 * of the databases which are becoming unsharded or sharded comes next. A reader that does
 * not know a flag must reject the topology, because it would compute other owners.
 *
 * A member, and a range:
 *
 *    0      8        10       12     14            16                     0    4
 *   +------+--------+--------+------+-------------+- - +- - - +- - - +   +----+- - - -+
 *   | boot | weight | flags  | port | gossip port | id | host | zone |   | id | from  |
 *   | u64  | u16    | u16    | u16  | u16         |    |      |      |   | u32| u8, B |
 *   +------+--------+--------+------+-------------+- - +- - - +- - - +   +----+- - - -+
 *
 * Bit 0 of a member's flags is set if it is demoted, and bit 1 if a string with its client address
 * follows the zone. With bit 3, the version of its demotion comes next, as a u64, and with bit 4,
 * the mask of its `noeviction` databases, a u16. With bit 2, it ends with the lowest and the
 * highest cluster version that it supports, both u16. Bit 5 is set if it has lost its data.
 * The boot field is its instance id.
 *
 * A cluster version above the first follows the shards, as a u16. Later versions may add fields
 * only after it, because clients and remote clusters of earlier releases read topologies too.
 * From version 4, these follow unless all are 0 and the topology ends with them:
 *
 *    0              1       5               9
 *   +--------------+-------+---------------+
 *   | casting vote | lease | longest lease |
 *   | u8           | u32   | u32           |
 *   +--------------+-------+---------------+
 *
 * The casting vote is 1 for the first member and 2 for the second. The leases are milliseconds.
 * The followed remote clusters come last, each as its name and a u16 mask of databases.
 */
import { FEATURES, SUPPORTED_VERSIONS } from '../base/clusterVersion.js';
import { FieldReader, FieldWriter, FormatError } from '../base/fields.js';
import { digestOf } from './murmur.js';
import {
  type FollowedRemote,
  type KeyRange,
  type Layout,
  MAX_MEMBERS,
  MAX_RANGES,
  MAX_SPLIT_BYTES,
  type Member,
  type Partitioner,
  type Shard,
  type Strategy,
  type Topology,
  validateTopology,
} from './topology.js';

/** The format version written. */
export const FORMAT = 1;
/** Maximum encoded size, chosen so that two topologies fit in one RPC message. */
export const MAX_TOPOLOGY_BYTES = 120 * 1024;

const STRATEGIES: readonly Strategy[] = ['multi-master', 'primary-replica', 'chain'];
const PARTITIONERS: readonly Partitioner[] = ['hash', 'range'];
const HAS_UNSHARDED = 1 << 0;
const HAS_RESHARDING = 1 << 1;
const DEMOTED = 1 << 0;
const HAS_CLIENT_ADDRESS = 1 << 1;
const HAS_VERSIONS = 1 << 2;
const HAS_DEMOTED_AT = 1 << 3;
const HAS_DURABLE = 1 << 4;
const FORGOTTEN = 1 << 5;

/** Writes a member in the encoding shared by topologies and metadata messages. */
export function writeMember(writer: FieldWriter, member: Member): void {
  writer.hex64(member.instanceId);
  writer.u16(member.weight);
  const { clientAddress, demotedAt, durable, versions } = member;
  writer.u16(
    (member.demoted ? DEMOTED : 0) |
      (member.isForgotten ? FORGOTTEN : 0) |
      (clientAddress === undefined ? 0 : HAS_CLIENT_ADDRESS) |
      (demotedAt === undefined ? 0 : HAS_DEMOTED_AT) |
      (durable === undefined ? 0 : HAS_DURABLE) |
      (versions === undefined ? 0 : HAS_VERSIONS),
  );
  writer.u16(member.port);
  writer.u16(member.gossipPort);
  writer.text(member.id);
  writer.text(member.host);
  writer.text(member.zone);
  if (clientAddress !== undefined) writer.text(clientAddress);
  if (demotedAt !== undefined) writer.count(demotedAt);
  if (durable !== undefined) writer.u16(durable);
  if (versions === undefined) return;
  writer.u16(versions.lowest);
  writer.u16(versions.highest);
}

/** Reads a member without validating its fields; `validateTopology` does that. */
export function readMember(reader: FieldReader): Member {
  const instanceId = reader.hex64();
  const weight = reader.u16();
  const flags = reader.u16();
  if (flags >= 2 * FORGOTTEN) throw new FormatError('member has unknown flags');
  const port = reader.u16();
  const gossipPort = reader.u16();
  const id = reader.text();
  const host = reader.text();
  const zone = reader.text();
  const demoted = (flags & DEMOTED) !== 0;
  const member = { id, instanceId, host, port, gossipPort, zone, weight, demoted };
  return {
    ...member,
    ...((flags & FORGOTTEN) !== 0 && { isForgotten: true }),
    ...((flags & HAS_CLIENT_ADDRESS) !== 0 && { clientAddress: reader.text() }),
    ...((flags & HAS_DEMOTED_AT) !== 0 && { demotedAt: reader.count() }),
    ...((flags & HAS_DURABLE) !== 0 && { durable: reader.u16() }),
    ...((flags & HAS_VERSIONS) !== 0 && {
      versions: { lowest: reader.u16(), highest: reader.u16() },
    }),
  };
}

function writeLayout(writer: FieldWriter, layout: Layout): void {
  writer.u8(layout.replicas);
  writer.u8((layout.unsharded ? HAS_UNSHARDED : 0) | (layout.resharding ? HAS_RESHARDING : 0));
  writer.u16(layout.members.length);
  writer.u16(layout.ranges.length);
  if (layout.unsharded !== undefined) writer.u16(layout.unsharded);
  if (layout.resharding !== undefined) writer.u16(layout.resharding);
  for (const member of layout.members) writeMember(writer, member);
  for (const { id, from } of layout.ranges) {
    writer.u32(id);
    writer.u8(from.length);
    writer.raw(from);
  }
}

function readRange(reader: FieldReader): KeyRange {
  const id = reader.u32();
  const length = reader.u8();
  if (length > MAX_SPLIT_BYTES) throw new FormatError('split point is too long');
  return { id, from: reader.raw(length) };
}

function readLayout(reader: FieldReader): Layout {
  const replicas = reader.u8();
  const flags = reader.u8();
  if (flags >= 2 * HAS_RESHARDING) throw new FormatError('layout has unknown flags');
  const memberCount = reader.u16();
  const rangeCount = reader.u16();
  if (memberCount > MAX_MEMBERS) throw new FormatError(`${memberCount} members`);
  if (rangeCount > MAX_RANGES) throw new FormatError(`${rangeCount} ranges`);
  const optional = {
    ...((flags & HAS_UNSHARDED) !== 0 && { unsharded: reader.u16() }),
    ...((flags & HAS_RESHARDING) !== 0 && { resharding: reader.u16() }),
  };
  const members = Array.from({ length: memberCount }, () => readMember(reader));
  const ranges = Array.from({ length: rangeCount }, () => readRange(reader));
  return { members, replicas, ranges, ...optional };
}

function writeVersion4(writer: FieldWriter, topology: Topology): void {
  const { target, castingVote, lease, followed } = topology;
  if ((castingVote ?? lease ?? followed) === undefined) return;
  writer.u8(1 + target.members.findIndex(({ id }) => id === castingVote));
  writer.u32(lease?.ms ?? 0);
  writer.u32(lease?.longestMs ?? 0);
  for (const { name, databases } of followed ?? []) {
    writer.text(name);
    writer.u16(databases);
  }
}

function readVersion4(reader: FieldReader, { members }: Layout): Partial<Topology> {
  const holder = oneOf([{ id: '' }, ...members], reader.u8(), 'casting vote');
  const lease = { ms: reader.u32(), longestMs: reader.u32() };
  const followed: FollowedRemote[] = [];
  while (reader.remaining > 0) followed.push({ name: reader.text(), databases: reader.u16() });
  return {
    ...(holder.id !== '' && { castingVote: holder.id }),
    ...(lease.ms > 0 && { lease }),
    ...(followed.length > 0 && { followed }),
  };
}

/** Encodes a topology. Throws `FormatError` if it is invalid or too large. */
export function encodeTopology(topology: Topology): Uint8Array<ArrayBuffer> {
  const problem = validateTopology(topology);
  if (problem !== undefined) throw new FormatError(problem);
  const { strategy, partitioner, previous, shards = [] } = topology;
  const writer = new FieldWriter();
  writer.u16(FORMAT);
  writer.u8(STRATEGIES.indexOf(strategy));
  writer.u8(PARTITIONERS.indexOf(partitioner));
  writer.u8(previous === undefined ? 0 : 1);
  writer.u8(topology.lostCopies ?? 0);
  writer.u16(shards.length);
  writer.hex64(topology.cluster);
  writer.count(topology.version);
  writer.hex64(topology.previousDigest);
  writer.count(topology.epoch);
  writer.text(topology.name);
  writeLayout(writer, topology.target);
  if (previous !== undefined) writeLayout(writer, previous);
  for (const { generation, founder } of shards) {
    writer.count(generation);
    writer.hex64(founder);
  }
  if (topology.clusterVersion !== undefined) writer.u16(topology.clusterVersion);
  writeVersion4(writer, topology);
  const bytes = writer.toBytes();
  if (bytes.length > MAX_TOPOLOGY_BYTES) {
    throw new FormatError(`topology of ${bytes.length} bytes exceeds ${MAX_TOPOLOGY_BYTES}`);
  }
  return bytes;
}

function oneOf<T>(names: readonly T[], index: number, field: string): T {
  const name = names[index];
  if (name === undefined) throw new FormatError(`unknown ${field} ${index}`);
  return name;
}

function readTopology(reader: FieldReader): Topology {
  const format = reader.u16();
  if (format !== FORMAT) throw new FormatError(`unsupported format ${format}, expected ${FORMAT}`);
  const strategy = oneOf(STRATEGIES, reader.u8(), 'strategy');
  const partitioner = oneOf(PARTITIONERS, reader.u8(), 'partitioner');
  const isJoint = oneOf([false, true], reader.u8(), 'a layout');
  const lostCopies = reader.u8();
  const shardCount = reader.u16();
  const readShard = (): Shard => ({ generation: reader.count(), founder: reader.hex64() });
  // The properties are read in wire order.
  const topology = {
    cluster: reader.hex64(),
    version: reader.count(),
    previousDigest: reader.hex64(),
    epoch: reader.count(),
    name: reader.text(),
    target: readLayout(reader),
    ...(isJoint && { previous: readLayout(reader) }),
    ...(shardCount > 0 && { shards: Array.from({ length: shardCount }, readShard) }),
    ...(reader.remaining > 0 && { clusterVersion: reader.u16() }),
  };
  const { clusterVersion = 0, target } = topology;
  // What follows in a version that this release does not know is of no use to it.
  const isKnown = clusterVersion <= SUPPORTED_VERSIONS.highest;
  const hasMore = isKnown && clusterVersion >= FEATURES.castingVote && reader.remaining > 0;
  const more = hasMore && readVersion4(reader, target);
  if (isKnown) reader.end();
  return { ...topology, ...more, strategy, partitioner, ...(lostCopies > 0 && { lostCopies }) };
}

/** Decodes a topology. Throws `FormatError` if it is malformed or invalid. */
export function decodeTopology(bytes: Uint8Array): Topology {
  if (bytes.length > MAX_TOPOLOGY_BYTES) throw new FormatError('topology is too large');
  const topology = readTopology(new FieldReader(bytes));
  const problem = validateTopology(topology);
  if (problem !== undefined) throw new FormatError(problem);
  return topology;
}

/** Digest of the encoded topology: 16 hex digits. */
export function topologyDigest(topology: Topology): string {
  return digestOf(encodeTopology(topology));
}
