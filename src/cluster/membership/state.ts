/**
 * Everything a node knows of the others, as two nodes exchange it (push-pull):
 *
 *   0         2                    2+n
 *   +---------+--------------------+-----------+----------------------------------+
 *   | records | each with its      | facts, u8 | each: topic u8, version u53,     |
 *   | u16     | length, u16        |           | id of its sender, length u16, …  |
 *   +---------+--------------------+-----------+----------------------------------+
 *
 * The first record is the sender's own.
 */
import { FieldReader, FieldWriter, FormatError } from '../../base/fields.js';
import type { Random } from '../../base/random.js';
import { LINK_BODY_MAX } from '../transport/rpc.js';
import type { Member, MemberRecord } from './member.js';
import { HERALD_MAX, type Herald } from './message.js';
import { ID_SHAPE, readRecord, writeRecord } from './record.js';
import { MEMBERS_MAX } from './roster.js';

/** The facts a state holds at most: one for each topic. */
const FACTS_MAX = 255;
/** How many records and how many facts there are. */
const COUNTS_BYTES = 3;
/** What facts may take of a body, so that there is room for members. */
const FACTS_BYTES_MAX = LINK_BODY_MAX / 4;

/** What a node knows. */
export interface State {
  readonly records: readonly MemberRecord[];
  readonly facts: readonly Herald[];
}

/** Everybody and every fact in bytes, each by itself. */
function pieces<Thing>(things: readonly Thing[], put: (to: FieldWriter, thing: Thing) => void) {
  const writer = new FieldWriter();
  return things.map((thing) => {
    writer.clear();
    put(writer, thing);
    return writer.done();
  });
}

/** What fits into so many bytes: all, or some by chance, so that each has its turn. */
function fitting(all: readonly Uint8Array[], maxBytes: number, random: Random) {
  let bytes = all.reduce((sum, piece) => sum + piece.length, 0);
  const kept = [...all];
  while (bytes > maxBytes) {
    const [left] = kept.splice(random.below(kept.length), 1);
    bytes -= left?.length ?? bytes;
  }
  return kept;
}

function writeFact(to: FieldWriter, { topic, version, from, bytes }: Herald): void {
  to.u8(topic);
  to.count(version);
  to.text(from);
  to.sized(() => to.raw(bytes));
}

function writeSized(to: FieldWriter, record: MemberRecord): void {
  to.sized(() => writeRecord(to, record));
}

/**
 * The state of a node in bytes, `self` first. Others choose how long their names and facts are, so
 * it may be longer than a body: then it has some of them, and the next one has others.
 */
export function encodeState(
  self: Member,
  members: readonly Member[],
  facts: readonly Herald[],
  random: Random,
): Uint8Array {
  const [own = new Uint8Array(0)] = pieces([self], writeSized);
  const told = fitting(pieces(facts, writeFact), FACTS_BYTES_MAX, random);
  const factBytes = told.reduce((sum, piece) => sum + piece.length, 0);
  const others = members.filter((member) => member !== self);
  const room = LINK_BODY_MAX - COUNTS_BYTES - own.length - factBytes;
  const records = [own, ...fitting(pieces(others, writeSized), room, random)];
  const writer = new FieldWriter();
  writer.u16(records.length);
  for (const record of records) writer.raw(record);
  writer.u8(told.length);
  for (const fact of told) writer.raw(fact);
  return writer.done();
}

/** Reads a state. Throws `FormatError`. */
export function readState(body: Uint8Array): State {
  const from = new FieldReader(body);
  const count = from.u16();
  if (count === 0 || count > MEMBERS_MAX) throw new FormatError('too many members');
  const records = Array.from({ length: count }, () => {
    return readRecord(new FieldReader(from.raw(from.u16())));
  });
  const facts = Array.from({ length: from.u8() }, () => readFact(from));
  return { records, facts };
}

function readFact(from: FieldReader): Herald {
  const topic = from.u8();
  const version = from.count();
  const sender = from.text(ID_SHAPE);
  const length = from.u16();
  if (length > HERALD_MAX) throw new FormatError('a fact is too long');
  return { kind: 'herald', topic, version, from: sender, bytes: from.raw(length) };
}

/** The state of the largest cluster fits into a body as long as names are of the usual length. */
const USUAL_RECORD_BYTES = 120;
if (MEMBERS_MAX * USUAL_RECORD_BYTES + FACTS_MAX > LINK_BODY_MAX) {
  throw new Error('the state of a large cluster is longer than a body');
}
