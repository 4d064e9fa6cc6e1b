/**
 * The consensus state that must be durable before a node responds, if it has a disk: the current
 * topology, the Paxos acceptor state for the next version, and the join targets of a dissolved
 * one-node cluster. Encoding:
 *
 *    0        2       3    4             12    16         16 + n
 *   +--------+-------+----+-------------+-----+----------+- - - - - - - - +- - - - - - - - - - +
 *   | format | flags | 0  | instance id | n   | topology | group, version | promised, accepted |
 *   | u16    | u8    | u8 | u64         | u32 | n bytes  |                |                    |
 *   +--------+-------+----+-------------+-----+----------+- - - - - - - - +- - - - - - - - - - +
 *
 * Flags: bit 0 dissolved, bit 1 a ballot is promised, bit 2 a value is accepted. Group and version,
 * both u64, identify the Paxos instance. A ballot is a u64 round, a u64 instance id and a
 * length-prefixed node id. An accepted value is its ballot, a u32 length and the value. A dissolved
 * node appends its join targets: a u8 count, then each with a u32 length.
 */
import * as field from '../../base/fieldCodec.js';
import { FieldReader, FieldWriter, FormatError } from '../../base/fields.js';
import { UnsupportedFormatError } from '../../base/unsupportedFormat.js';
import { NO_DIGEST, type Topology } from '../../topology/topology.js';
import {
  decodeTopology,
  encodeTopology,
  MAX_TOPOLOGY_BYTES,
} from '../../topology/topologyCodec.js';
import { ballotCodec } from '../paxos/ballot.js';
import type { Acceptor } from '../paxos/paxos.js';

/** The value that Paxos decides: an encoded topology. */
export type EncodedTopology = Uint8Array;

/** Identifies the Paxos instance of one topology version, or of a bootstrap. */
export interface PaxosInstanceId {
  /** The cluster id or, for a bootstrap, the digest of the seed list. 16 hex digits. */
  readonly group: string;
  /** The topology version that the instance decides. */
  readonly version: number;
}

export const instanceCodec = field.struct<PaxosInstanceId>({
  group: field.hex64,
  version: field.count,
});
export const valueCodec = field.block(MAX_TOPOLOGY_BYTES);
export const acceptedCodec = field.struct({ ballot: ballotCodec, value: valueCodec });

export function isSamePaxosInstance(a: PaxosInstanceId, b: PaxosInstanceId): boolean {
  return a.group === b.group && a.version === b.version;
}

/** The persistent part of the consensus state. */
export interface HardState {
  /** The instance id: the boot id of the process that created this state. */
  readonly instanceId: string;
  readonly current?: Topology | undefined;
  /** The Paxos instance of the version after `current`, or of the bootstrap. */
  readonly instance: PaxosInstanceId;
  readonly acceptor: Acceptor<EncodedTopology>;
  /**
   * Ids or addresses of the nodes that this one-node cluster is trying to join. If there are any,
   * the cluster is *dissolved* and its topology can no longer change.
   */
  readonly joinTargets: readonly string[];
}

const FORMAT = 1;
const DISSOLVED = 1 << 0;
const PROMISED = 1 << 1;
const ACCEPTED = 1 << 2;
const ALL_FLAGS = DISSOLVED | PROMISED | ACCEPTED;
export const MAX_JOIN_TARGETS = 16;
const MAX_TARGET_BYTES = 1024;
const joinTargetsCodec = field.list(
  field.checked(field.u8, (count) => count > 0 && count <= MAX_JOIN_TARGETS),
  field.utf8(MAX_TARGET_BYTES),
);

/** The state of a node that has never taken part in consensus. */
export function emptyHardState(boot: string): HardState {
  return {
    instanceId: boot,
    instance: { group: NO_DIGEST, version: 1 },
    acceptor: {},
    joinTargets: [],
  };
}

/** Whether the node has dissolved its one-node cluster. */
export function isDissolved({ joinTargets }: HardState): boolean {
  return joinTargets.length > 0;
}

function flagsOf(hardState: HardState): number {
  const { promised, accepted } = hardState.acceptor;
  return (
    (isDissolved(hardState) ? DISSOLVED : 0) |
    (promised === undefined ? 0 : PROMISED) |
    (accepted === undefined ? 0 : ACCEPTED)
  );
}

export function encodeHardState(hardState: HardState): Uint8Array<ArrayBuffer> {
  const { current, instance, acceptor } = hardState;
  const writer = new FieldWriter();
  writer.u16(FORMAT);
  writer.u8(flagsOf(hardState));
  writer.u8(0);
  writer.hex64(hardState.instanceId);
  writer.block(current === undefined ? new Uint8Array(0) : encodeTopology(current));
  instanceCodec.write(writer, instance);
  if (acceptor.promised !== undefined) ballotCodec.write(writer, acceptor.promised);
  if (acceptor.accepted !== undefined) acceptedCodec.write(writer, acceptor.accepted);
  if (isDissolved(hardState)) joinTargetsCodec.write(writer, hardState.joinTargets);
  return writer.toBytes();
}

/** Throws `FormatError` for malformed input, and `UnsupportedFormatError`. */
export function decodeHardState(bytes: Uint8Array): HardState {
  const reader = new FieldReader(bytes);
  const format = reader.u16();
  if (format !== FORMAT) throw new UnsupportedFormatError('the cluster state', `format ${format}`);
  const flags = reader.u8();
  if ((flags & ~ALL_FLAGS) !== 0 || reader.u8() !== 0) throw new FormatError('unknown flags');
  const instanceId = reader.hex64();
  const encoded = reader.block(MAX_TOPOLOGY_BYTES);
  const instance = instanceCodec.read(reader);
  const promised = (flags & PROMISED) === 0 ? undefined : ballotCodec.read(reader);
  const accepted = (flags & ACCEPTED) === 0 ? undefined : acceptedCodec.read(reader);
  const joinTargets = (flags & DISSOLVED) === 0 ? [] : joinTargetsCodec.read(reader);
  reader.end();
  const current = encoded.length === 0 ? undefined : decodeTopology(encoded);
  return { instanceId, current, instance, acceptor: { promised, accepted }, joinTargets };
}
