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
import { FormatError, isHex64 } from '../../base/fields.js';
import { isMemberId } from '../../base/memberId.js';
import type { Member, Topology } from '../../topology/topology.js';
import {
  decodeTopology,
  encodeTopology,
  readMember,
  writeMember,
} from '../../topology/topologyCodec.js';
import { ballotCodec } from '../consensus/paxos/ballot.js';
import type { Request, Response } from '../consensus/paxos/paxos.js';
import {
  acceptedCodec,
  type EncodedTopology,
  instanceCodec,
  type PaxosInstanceId,
  valueCodec,
} from './hardState.js';

export type Message =
  | {
      readonly kind: 'request';
      readonly instance: PaxosInstanceId;
      readonly request: Request<EncodedTopology>;
    }
  | {
      readonly kind: 'response';
      readonly instance: PaxosInstanceId;
      readonly response: Response<EncodedTopology>;
      /** Sent with a promise, so that a bootstrapping proposer learns the initial members. */
      readonly member?: Member | undefined;
    }
  | { readonly kind: 'learned'; readonly topology: Topology }
  /** A node that knows a newer topology responds with `learned`. */
  | { readonly kind: 'fetch'; readonly cluster: string; readonly version: number }
  | {
      readonly kind: 'join';
      readonly member: Member;
      /** The id of the sender's dissolved cluster, or zeros if it had none. */
      readonly cluster: string;
      readonly dissolved: boolean;
    };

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
  promised: field.struct({ ...paxos, member: sender, accepted: field.optional(acceptedCodec) }),
  accepted: field.struct(paxos),
  refused: field.struct({ ...paxos, promised: ballotCodec }),
  learned: field.struct({ topology }),
  fetch: field.struct({ cluster: field.hex64, version: field.count }),
  join: field.struct({ member: sender, dissolved: field.flag, cluster: field.hex64 }),
};
export const KINDS = Object.keys(VARIANTS);
const wire = field.union('kind', VARIANTS);

/** On the wire, the fields of a Paxos request or response are those of the message itself. */
function flatten(message: Message): field.ValueOf<typeof wire> {
  if (message.kind === 'request') return { instance: message.instance, ...message.request };
  if (message.kind !== 'response') return message;
  const { instance, response, member } = message;
  if (response.kind !== 'promised') return { instance, ...response };
  if (member === undefined) throw new FormatError('a promise must include the member');
  return { instance, member, accepted: undefined, ...response };
}

export function encodeMessage(message: Message): Uint8Array<ArrayBuffer> {
  return field.encode(wire, flatten(message));
}

/** Throws `FormatError` for malformed input. */
export function decodeMessage(bytes: Uint8Array): Message {
  const message = field.decode(wire, bytes);
  if (!('instance' in message)) return message;
  const { instance, ...body } = message;
  if (body.kind === 'prepare' || body.kind === 'accept')
    return { kind: 'request', instance, request: body };
  if (body.kind !== 'promised') return { kind: 'response', instance, response: body };
  const { member, accepted, ...promise } = body;
  return {
    kind: 'response',
    instance,
    member,
    response: { ...promise, ...(accepted && { accepted }) },
  };
}
