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
import { FieldReader, FieldWriter, FormatError, isHex64 } from '../../base/fields.js';
import { isMemberId } from '../../base/memberId.js';
import type { Member, Topology } from '../../topology/topology.js';
import {
  decodeTopology,
  encodeTopology,
  MAX_TOPOLOGY_BYTES,
  readMember,
  writeMember,
} from '../../topology/topologyCodec.js';
import { readBallot, writeBallot } from '../consensus/paxos/ballot.js';
import type { Request, Response } from '../consensus/paxos/paxos.js';
import type { EncodedTopology, PaxosInstanceId } from './hardState.js';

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

export const KINDS = [
  'prepare',
  'accept',
  'promised',
  'accepted',
  'refused',
  'learned',
  'fetch',
  'join',
];

function writeInstanceId(writer: FieldWriter, { group, version }: PaxosInstanceId): void {
  writer.hex64(group);
  writer.count(version);
}

function writeResponse(
  writer: FieldWriter,
  response: Response<EncodedTopology>,
  member?: Member,
): void {
  if (response.kind === 'refused') writeBallot(writer, response.promised);
  if (response.kind !== 'promised') return;
  if (member === undefined) throw new FormatError('a promise must include the member');
  writeMember(writer, member);
  writer.u8(response.accepted === undefined ? 0 : 1);
  if (response.accepted === undefined) return;
  writeBallot(writer, response.accepted.ballot);
  writer.block(response.accepted.value);
}

function kindOf(message: Message): string {
  if (message.kind === 'request') return message.request.kind;
  return message.kind === 'response' ? message.response.kind : message.kind;
}

function writeBody(writer: FieldWriter, message: Message): void {
  switch (message.kind) {
    case 'request':
      writeInstanceId(writer, message.instance);
      writeBallot(writer, message.request.ballot);
      if (message.request.kind === 'accept') writer.block(message.request.value);
      return;
    case 'response':
      writeInstanceId(writer, message.instance);
      writeBallot(writer, message.response.ballot);
      writeResponse(writer, message.response, message.member);
      return;
    case 'learned':
      writer.block(encodeTopology(message.topology));
      return;
    case 'fetch':
      writer.hex64(message.cluster);
      writer.count(message.version);
      return;
    case 'join':
      writeMember(writer, message.member);
      writer.u8(message.dissolved ? 1 : 0);
      writer.hex64(message.cluster);
  }
}

export function encodeMessage(message: Message): Uint8Array<ArrayBuffer> {
  const writer = new FieldWriter();
  writer.u8(KINDS.indexOf(kindOf(message)));
  writeBody(writer, message);
  return writer.toBytes();
}

function readFlag(reader: FieldReader): boolean {
  const flag = reader.u8();
  if (flag > 1) throw new FormatError(`invalid boolean: ${flag}`);
  return flag === 1;
}

function readSender(reader: FieldReader): Member {
  const member = readMember(reader);
  if (!isMemberId(member.id) || !isHex64(member.instanceId))
    throw new FormatError('invalid sender');
  return member;
}

function readRequest(reader: FieldReader, kind: 'prepare' | 'accept'): Message {
  const instance = { group: reader.hex64(), version: reader.count() };
  const ballot = readBallot(reader);
  if (kind === 'prepare') return { kind: 'request', instance, request: { kind, ballot } };
  const value = reader.block(MAX_TOPOLOGY_BYTES);
  return { kind: 'request', instance, request: { kind, ballot, value } };
}

function readResponse(reader: FieldReader, kind: 'promised' | 'accepted' | 'refused'): Message {
  const instance = { group: reader.hex64(), version: reader.count() };
  const ballot = readBallot(reader);
  if (kind === 'accepted') return { kind: 'response', instance, response: { kind, ballot } };
  if (kind === 'refused') {
    return { kind: 'response', instance, response: { kind, ballot, promised: readBallot(reader) } };
  }
  const member = readSender(reader);
  if (!readFlag(reader)) return { kind: 'response', instance, member, response: { kind, ballot } };
  const accepted = { ballot: readBallot(reader), value: reader.block(MAX_TOPOLOGY_BYTES) };
  return { kind: 'response', instance, member, response: { kind, ballot, accepted } };
}

function readJoin(reader: FieldReader): Message {
  const member = readSender(reader);
  const dissolved = readFlag(reader);
  return { kind: 'join', member, dissolved, cluster: reader.hex64() };
}

function readBody(reader: FieldReader, kind: string | undefined): Message {
  switch (kind) {
    case 'prepare':
    case 'accept':
      return readRequest(reader, kind);
    case 'promised':
    case 'accepted':
    case 'refused':
      return readResponse(reader, kind);
    case 'learned': {
      const topology = decodeTopology(reader.block(MAX_TOPOLOGY_BYTES));
      return { kind, topology };
    }
    case 'fetch':
      return { kind, cluster: reader.hex64(), version: reader.count() };
    case 'join':
      return readJoin(reader);
    default:
      throw new FormatError('unknown message kind');
  }
}

/** Throws `FormatError` for malformed input. */
export function decodeMessage(bytes: Uint8Array): Message {
  const reader = new FieldReader(bytes);
  const message = readBody(reader, KINDS[reader.u8()]);
  reader.end();
  return message;
}
