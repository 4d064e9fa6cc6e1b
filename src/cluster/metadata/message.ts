/**
 * Wire format of the metadata consensus messages: a u8 kind followed by its fields.
 *
 *   0 prepare   instance, ballot                    1 accept    instance, ballot, value
 *   2 promised  instance, ballot, member, u8 0/1,   3 accepted  instance, ballot
 *               accepted ballot and value           4 refused   instance, ballot, promised ballot
 *   5 learned   topology                            6 fetch     cluster, version
 *   7 join      member, dissolved u8, cluster
 *
 * A Paxos instance is its group and version, both u64. Values and topologies have a u32 length
 * prefix. Members and ballots are encoded as in topologies and in the hard state.
 */
import * as field from '../../base/fieldCodec.js';
import { isHex64 } from '../../base/fields.js';
import { isMemberId } from '../../base/memberId.js';
import type { Member, Topology } from '../../topology/topology.js';
import {
  decodeTopology,
  encodeTopology,
  readMember,
  writeMember,
} from '../../topology/topologyCodec.js';
import { ballotCodec } from '../paxos/ballot.js';
import { acceptedCodec, instanceCodec, valueCodec } from './hardState.js';

const paxos = { instance: instanceCodec, ballot: ballotCodec };
const sender = field.checked<Member>(
  { write: writeMember, read: readMember },
  ({ id, instanceId }) => isMemberId(id) && isHex64(instanceId),
);
const topology: field.Codec<Topology> = {
  write: (to, value) => valueCodec.write(to, encodeTopology(value)),
  read: (from) => decodeTopology(valueCodec.read(from)),
};

/** The position in this table is the kind on the wire. */
const VARIANTS = {
  prepare: field.struct(paxos),
  accept: field.struct({ ...paxos, value: valueCodec }),
  /** `member` is the sender, so that a bootstrapping proposer learns the initial members. */
  promised: field.struct({ ...paxos, member: sender, accepted: field.optional(acceptedCodec) }),
  accepted: field.struct(paxos),
  refused: field.struct({ ...paxos, promised: ballotCodec }),
  learned: field.struct({ topology }),
  /** A node that knows a newer topology responds with `learned`. */
  fetch: field.struct({ cluster: field.hex64, version: field.count }),
  /** `cluster` is the id of the sender's dissolved cluster, or zeros if it had none. */
  join: field.struct({ member: sender, dissolved: field.flag, cluster: field.hex64 }),
};
export const KINDS = Object.keys(VARIANTS);
export const messageCodec = field.union('kind', VARIANTS);

export type Message = field.ValueOf<typeof messageCodec>;
export type MessageOf<Kind extends Message['kind']> = Extract<Message, { readonly kind: Kind }>;

export function encodeMessage(message: Message): Uint8Array<ArrayBuffer> {
  return field.encode(messageCodec, message);
}
