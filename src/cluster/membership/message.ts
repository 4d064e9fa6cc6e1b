/**
 * Gossip messages. A datagram body is a sequence of messages, each with a kind and a length, so
 * unknown kinds can be skipped, and so can fields that a later release appends.
 *
 *   0      1        3
 *   +------+--------+---------+
 *   | kind | length | payload |
 *   +------+--------+---------+
 *    u8     u16
 *
 *   ping           seq u32, state u8, incarnation u32, target id
 *   ack, nack      seq u32
 *   indirectPing   seq u32, state u8, incarnation u32, target id, target endpoint
 *   update         a member record
 *   appState       topic u8, version u53, sender id, remaining bytes
 *   request        call u53, part u16, parts u16, topic u8, sender id, remaining bytes
 *   response       call u53, part u16, parts u16, remaining bytes
 *   fragmentAck    call u53, part u16, of u8 (0 request, 1 response)
 *
 * A ping carries the sender's view of the target's state and incarnation, so that the target can
 * refute it along with its ack.
 */
import { FieldReader, type FieldWriter, FormatError } from '../../base/fields.js';
import { ID_PATTERN } from '../../base/memberId.js';
import { splitAddress } from '../discovery/discovery.js';
import { MEMBER_STATES, type MemberRecord, type MemberState, precedenceOf } from './member.js';
import { readRecord, writeRecord } from './recordCodec.js';

/** Wire values of the message kinds. */
export const KINDS = {
  ping: 1,
  ack: 2,
  nack: 3,
  indirectPing: 4,
  update: 5,
  appState: 6,
  request: 7,
  response: 8,
  fragmentAck: 9,
} as const;

/** Maximum size of an application state value, in bytes. */
export const APP_STATE_MAX = 512;
/** Maximum size of an RPC fragment. */
export const FRAGMENT_BYTES = 1_200;
/** Maximum fragments per request or response. */
export const FRAGMENTS_MAX = 256;

/** A liveness probe. */
export interface Ping {
  readonly kind: 'ping';
  readonly seq: number;
  readonly state: MemberState;
  readonly incarnation: number;
  readonly target: string;
}

/** The response to a ping. A nack reports that an indirect ping timed out. */
export interface Ack {
  readonly kind: 'ack' | 'nack';
  readonly seq: number;
}

/** Asks the receiver to ping the target on the sender's behalf (SWIM's ping-req). */
export interface IndirectPing extends Omit<Ping, 'kind'> {
  readonly kind: 'indirectPing';
  readonly endpoint: string;
}

/** A membership update. */
export interface UpdateMessage {
  readonly kind: 'update';
  readonly record: MemberRecord;
}

/** A small versioned value. The highest version wins. */
export interface AppState {
  readonly kind: 'appState';
  readonly topic: number;
  readonly version: number;
  readonly from: string;
  readonly bytes: Uint8Array;
}

/** Fragment number `part` of `parts`. */
export interface Fragment {
  readonly part: number;
  readonly parts: number;
  readonly bytes: Uint8Array;
}

/** A fragment of an RPC request. */
export interface RequestFragment extends Fragment {
  readonly kind: 'request';
  readonly call: number;
  readonly topic: number;
  readonly from: string;
}

/** A fragment of an RPC response. */
export interface ResponseFragment extends Fragment {
  readonly kind: 'response';
  readonly call: number;
}

/** Acknowledges one fragment. */
export interface FragmentAck {
  readonly kind: 'fragmentAck';
  readonly call: number;
  readonly part: number;
  readonly of: 'request' | 'response';
}

/** Any gossip message. */
export type Message =
  | Ping
  | Ack
  | IndirectPing
  | UpdateMessage
  | AppState
  | RequestFragment
  | ResponseFragment
  | FragmentAck;

const ENDPOINT_SHAPE = /^([\w.-]{1,249}|\[[0-9A-Fa-f.:]{2,45}\]):\d{1,5}$/;

function writePayload(to: FieldWriter, message: Message): void {
  switch (message.kind) {
    case 'ping':
    case 'indirectPing':
      to.u32(message.seq);
      to.u8(precedenceOf(message.state));
      to.u32(message.incarnation);
      to.text(message.target);
      if (message.kind === 'indirectPing') to.text(message.endpoint);
      break;
    case 'ack':
    case 'nack':
      to.u32(message.seq);
      break;
    case 'update':
      writeRecord(to, message.record);
      break;
    case 'appState':
      to.u8(message.topic);
      to.count(message.version);
      to.text(message.from);
      to.raw(message.bytes);
      break;
    case 'request':
    case 'response':
      writeFragment(to, message);
      break;
    case 'fragmentAck':
      to.count(message.call);
      to.u16(message.part);
      to.u8(message.of === 'request' ? 0 : 1);
  }
}

function writeFragment(to: FieldWriter, message: RequestFragment | ResponseFragment): void {
  to.count(message.call);
  to.u16(message.part);
  to.u16(message.parts);
  if (message.kind === 'request') {
    to.u8(message.topic);
    to.text(message.from);
  }
  to.raw(message.bytes);
}

/** Writes a message with its header. */
export function writeMessage(to: FieldWriter, message: Message): void {
  to.u8(KINDS[message.kind]);
  to.sized(() => writePayload(to, message));
}

function readMemberState(from: FieldReader): MemberState {
  const state = MEMBER_STATES[from.u8()];
  if (state === undefined) throw new FormatError('invalid member state');
  return state;
}

function readPing(from: FieldReader): Omit<Ping, 'kind'> {
  const seq = from.u32();
  const state = readMemberState(from);
  return { seq, state, incarnation: from.u32(), target: from.text(ID_PATTERN) };
}

function readEndpoint(from: FieldReader): string {
  const endpoint = from.text(ENDPOINT_SHAPE);
  if (splitAddress(endpoint) === undefined) throw new FormatError('invalid port');
  return endpoint;
}

function readAppState(from: FieldReader): AppState {
  const topic = from.u8();
  const version = from.count();
  const sender = from.text(ID_PATTERN);
  if (from.remaining > APP_STATE_MAX) throw new FormatError('application state is too long');
  return { kind: 'appState', topic, version, from: sender, bytes: from.raw(from.remaining) };
}

function readFragmentHeader(from: FieldReader): { call: number; part: number; parts: number } {
  const header = { call: from.count(), part: from.u16(), parts: from.u16() };
  if (header.parts > FRAGMENTS_MAX || header.part >= header.parts)
    throw new FormatError('invalid fragment number');
  return header;
}

function readFragmentBytes(from: FieldReader): Uint8Array {
  if (from.remaining > FRAGMENT_BYTES) throw new FormatError('fragment is too long');
  return from.raw(from.remaining);
}

function readPayload(kind: number, from: FieldReader): Message | undefined {
  switch (kind) {
    case KINDS.ping:
      return { kind: 'ping', ...readPing(from) };
    case KINDS.ack:
      return { kind: 'ack', seq: from.u32() };
    case KINDS.nack:
      return { kind: 'nack', seq: from.u32() };
    case KINDS.indirectPing:
      return { kind: 'indirectPing', ...readPing(from), endpoint: readEndpoint(from) };
    case KINDS.update:
      return { kind: 'update', record: readRecord(from) };
    case KINDS.appState:
      return readAppState(from);
    case KINDS.request: {
      const header = readFragmentHeader(from);
      const topic = from.u8();
      const sender = from.text(ID_PATTERN);
      return { kind: 'request', ...header, topic, from: sender, bytes: readFragmentBytes(from) };
    }
    case KINDS.response:
      return { kind: 'response', ...readFragmentHeader(from), bytes: readFragmentBytes(from) };
    case KINDS.fragmentAck: {
      const [call, part] = [from.count(), from.u16()];
      return { kind: 'fragmentAck', call, part, of: from.u8() === 0 ? 'request' : 'response' };
    }
    default:
      return undefined;
  }
}

/** Parses a datagram body. Throws `FormatError` if any message is malformed. */
export function readMessages(body: Uint8Array): Message[] {
  const from = new FieldReader(body);
  const messages: Message[] = [];
  while (from.remaining > 0) {
    const kind = from.u8();
    const payload = new FieldReader(from.raw(from.u16()));
    const message = readPayload(kind, payload);
    if (message !== undefined) messages.push(message);
  }
  return messages;
}
