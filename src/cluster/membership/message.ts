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
import * as field from '../../base/fieldCodec.js';
import { FieldReader, type FieldWriter } from '../../base/fields.js';
import { splitAddress } from '../discovery/discovery.js';
import { memberState, nodeId, readRecord, writeRecord } from './recordCodec.js';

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

const ENDPOINT_SHAPE = /^([\w.-]{1,249}|\[[0-9A-Fa-f.:]{2,45}\]):\d{1,5}$/;
const endpoint = field.checked(field.text(ENDPOINT_SHAPE), (it) => splitAddress(it) !== undefined);

/** The remaining bytes of a payload. */
function rest(maxBytes: number): field.Codec<Uint8Array> {
  return field.checked<Uint8Array>(
    { write: (to, bytes) => to.raw(bytes), read: (from) => from.raw(from.remaining) },
    ({ length }) => length <= maxBytes,
  );
}

const isValidFragment = ({ part, parts }: Fragment): boolean =>
  part < parts && parts <= FRAGMENTS_MAX;
const probe = { seq: field.u32, state: memberState, incarnation: field.u32, target: nodeId };
const position = { call: field.count, part: field.u16, parts: field.u16 };
const bytes = rest(FRAGMENT_BYTES);
export const APP_STATE_HEADER = { topic: field.u8, version: field.count, from: nodeId };

const PAYLOADS = {
  /** A liveness probe. */
  ping: field.struct(probe),
  /** The response to a ping. */
  ack: field.struct({ seq: field.u32 }),
  /** Reports that an indirect ping timed out. */
  nack: field.struct({ seq: field.u32 }),
  /** Asks the receiver to ping the target on the sender's behalf (SWIM's ping-req). */
  indirectPing: field.struct({ ...probe, endpoint }),
  /** A membership update. */
  update: field.struct({ record: { write: writeRecord, read: readRecord } }),
  /** A small versioned value. The highest version wins. */
  appState: field.struct({ ...APP_STATE_HEADER, bytes: rest(APP_STATE_MAX) }),
  /** A fragment of an RPC request. */
  request: field.checked(
    field.struct({ ...position, topic: field.u8, from: nodeId, bytes }),
    isValidFragment,
  ),
  /** A fragment of an RPC response. */
  response: field.checked(field.struct({ ...position, bytes }), isValidFragment),
  /** Acknowledges one fragment. */
  fragmentAck: field.struct({
    call: field.count,
    part: field.u16,
    of: field.oneOf(['request', 'response'] as const),
  }),
};
const KIND_NAMES = new Map(Object.entries(KINDS).map(([name, code]) => [code as number, name]));

/** Any gossip message. */
export type Message = field.Tagged<'kind', typeof PAYLOADS>;
export type MessageOf<Kind extends Message['kind']> = Extract<Message, { readonly kind: Kind }>;
export type AppState = MessageOf<'appState'>;

/** Fragment number `part` of `parts`. */
export interface Fragment {
  readonly part: number;
  readonly parts: number;
  readonly bytes: Uint8Array;
}

/** Writes a message with its header. */
export function writeMessage(to: FieldWriter, message: Message): void {
  const payload: field.Codec<object> = PAYLOADS[message.kind];
  to.u8(KINDS[message.kind]);
  to.sized(() => payload.write(to, message));
}

/** Parses a datagram body. Throws `FormatError` if any message is malformed. */
export function readMessages(body: Uint8Array): Message[] {
  const from = new FieldReader(body);
  const messages: Message[] = [];
  while (from.remaining > 0) {
    const kind = KIND_NAMES.get(from.u8()) as Message['kind'] | undefined;
    const payload = new FieldReader(from.view(from.u16()));
    if (kind !== undefined) messages.push({ kind, ...PAYLOADS[kind].read(payload) } as Message);
  }
  return messages;
}
