/**
 * Binary encoding of the full state exchanged by push/pull:
 *
 *   0         2                    2+n
 *   +---------+--------------------+------------+----------------------------------+
 *   | record  | records, each with | app state  | each: topic u8, version u53,     |
 *   | count   | a u16 length       | count, u8  | sender id, length u16, bytes     |
 *   +---------+--------------------+------------+----------------------------------+
 *
 * The first record is the sender's own.
 */
import * as field from '../../base/fieldCodec.js';
import { FieldReader, FieldWriter, FormatError } from '../../base/fields.js';
import type { Random } from '../../base/random.js';
import { RPC_BODY_MAX } from '../transport/rpc.js';
import type { GossipMember, MemberRecord } from './member.js';
import { MEMBERS_MAX } from './memberList.js';
import { APP_STATE_HEADER, APP_STATE_MAX, type AppState } from './message.js';
import { readRecord, writeRecord } from './recordCodec.js';

/** At most one application state per topic. */
const APP_STATES_MAX = 255;
/** Size of the two count fields. */
const COUNTS_BYTES = 3;
/** Limit on application state, which leaves most of the body for members. */
const APP_STATES_BYTES_MAX = RPC_BODY_MAX / 4;

/** A node's member records and application state. */
export interface PushPullState {
  readonly records: readonly MemberRecord[];
  readonly appStates: readonly AppState[];
}

const recordCodec: field.Codec<MemberRecord> = {
  write: (to, record) => to.sized(() => writeRecord(to, record)),
  read: (from) => readRecord(new FieldReader(from.view(from.u16()))),
};
const valueLength = field.checked(field.u16, (length) => length <= APP_STATE_MAX);
const appStateCodec = field.struct<Omit<AppState, 'kind'>>({
  ...APP_STATE_HEADER,
  bytes: {
    write: (to, bytes) => to.sized(() => to.raw(bytes)),
    read: (from) => from.raw(valueLength.read(from)),
  },
});

/** Drops random items until the rest fit, so that every item is eventually sent. */
function trimToFit(all: readonly Uint8Array[], maxBytes: number, random: Random) {
  let bytes = all.reduce((sum, piece) => sum + piece.length, 0);
  const kept = [...all];
  while (bytes > maxBytes) {
    const [dropped] = kept.splice(random.below(kept.length), 1);
    bytes -= dropped?.length ?? bytes;
  }
  return kept;
}

/**
 * Encodes a node's state, with `self` first. Other nodes control the length of their names and
 * values, so the state may exceed one RPC body. A random subset is sent in that case.
 */
export function encodeState(
  self: GossipMember,
  members: readonly GossipMember[],
  appStates: readonly AppState[],
  random: Random,
): Uint8Array {
  const own = field.encode(recordCodec, self);
  const values = appStates.map((appState) => field.encode(appStateCodec, appState));
  const included = trimToFit(values, APP_STATES_BYTES_MAX, random);
  const appStateBytes = included.reduce((sum, piece) => sum + piece.length, 0);
  const others = members
    .filter((member) => member !== self)
    .map((member) => field.encode(recordCodec, member));
  const available = RPC_BODY_MAX - COUNTS_BYTES - own.length - appStateBytes;
  const records = [own, ...trimToFit(others, available, random)];
  const writer = new FieldWriter();
  writer.u16(records.length);
  for (const record of records) writer.raw(record);
  writer.u8(included.length);
  for (const appState of included) writer.raw(appState);
  return writer.toBytes();
}

/** Decodes a state. Throws `FormatError`. */
export function readState(body: Uint8Array): PushPullState {
  const from = new FieldReader(body);
  const count = from.u16();
  if (count === 0 || count > MEMBERS_MAX) throw new FormatError('invalid member count');
  const records = Array.from({ length: count }, () => recordCodec.read(from));
  const values = field.list(field.u8, appStateCodec).read(from);
  return { records, appStates: values.map((value) => ({ kind: 'appState', ...value })) };
}

/** With names of typical length, the state of the largest cluster must fit in one body. */
const TYPICAL_RECORD_BYTES = 120;
if (MEMBERS_MAX * TYPICAL_RECORD_BYTES + APP_STATES_MAX > RPC_BODY_MAX) {
  throw new Error('the state of the largest cluster exceeds the RPC body limit');
}
