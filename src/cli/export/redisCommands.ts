/**
 * The commands that build a stored item in Redis, like those of a rewritten append-only file. They
 * are generated one by one, because a large collection would not fit the heap as objects.
 */
import { asBuffer } from '../../base/asBuffer.js';
import type { PackedForm } from '../../protocol/collections.js';
import { elementViews } from '../../protocol/packed.js';
import { formatDouble } from '../../protocol/resp/replyWriter.js';
import { ID_BYTES, idTextAt, SECTION, withLastId } from '../../protocol/streams.js';
import { ADDING_COMMANDS, COMMAND_WORDS } from '../import/itemWriter.js';
import type { Command } from '../import/respConnection.js';
import type { Item } from '../itemReader.js';

const MAX_COUNT = String(2n ** 63n - 1n);

const numberAt = (bytes: Buffer, at: number): string => String(bytes.readBigInt64LE(at));

/** The member of a consumer or a pending entry has its group, and then its name or id. */
function splitMember(member: Buffer): [group: Buffer, rest: Buffer] {
  const end = 3 + member.readUInt16LE(1);
  return [member.subarray(3, end), member.subarray(end)];
}

function* sectionOf(packed: Uint8Array, section: number) {
  for (const element of elementViews('stream', packed)) {
    if ((element.member[0] as number) > section) return;
    if (element.member[0] === section) yield element;
  }
}

/**
 * An entry stays pending after its removal, but XCLAIM takes only one that exists. So it claims
 * placeholders, after which the stream is emptied again. XDEL would raise the highest
 * deleted id, which XSETID cannot set back to 0-0.
 */
function* addPending(key: Buffer, packed: Uint8Array): Generator<Command> {
  const ids = Array.from(sectionOf(packed, SECTION.pending), ({ member }) =>
    splitMember(member)[1].toString('hex'),
  );
  for (const id of [...new Set(ids)].sort())
    yield ['XADD', key, idTextAt(Buffer.from(id, 'hex'), 0), '', ''];
  for (const { member, value } of sectionOf(packed, SECTION.pending)) {
    const [group, id] = splitMember(member);
    const state = ['TIME', numberAt(value, 0), 'RETRYCOUNT', numberAt(value, 8), 'FORCE', 'JUSTID'];
    yield ['XCLAIM', key, group, value.subarray(16), '0', idTextAt(id, 0), ...state];
  }
  yield ['XTRIM', key, 'MAXLEN', '0'];
}

/** The stream must be empty. Its count of added entries starts with the removed ones. */
function* addEntries(key: Buffer, header: Buffer, packed: Uint8Array): Generator<Command> {
  yield ['XSETID', key, '0-0', 'ENTRIESADDED', numberAt(header, 2 * ID_BYTES)];
  let lastMember: Buffer | undefined;
  for (const { member, value } of sectionOf(packed, SECTION.entry)) {
    const words = Array.from(elementViews('list', value, 0), (word) => word.member);
    yield ['XADD', key, idTextAt(member, 1), ...words];
    lastMember = member;
  }
  const lastId = idTextAt(withLastId(header, lastMember), 0);
  yield ['XSETID', key, lastId, 'MAXDELETEDID', idTextAt(header, ID_BYTES)];
}

function* buildStream(key: Buffer, packed: Uint8Array): Generator<Command> {
  // No other command creates a stream without using up an id.
  yield ['XGROUP', 'CREATE', key, '', '0', 'MKSTREAM'];
  yield ['XGROUP', 'DESTROY', key, ''];
  // Redis limits ENTRIESREAD to ENTRIESADDED when it is set, but the latter can fall afterwards.
  yield ['XSETID', key, '0-0', 'ENTRIESADDED', MAX_COUNT];
  for (const { member, value } of sectionOf(packed, SECTION.group)) {
    const progress = [idTextAt(value, 0), 'ENTRIESREAD', numberAt(value, ID_BYTES)];
    yield ['XGROUP', 'CREATE', key, member.subarray(1), ...progress];
  }
  for (const { member } of sectionOf(packed, SECTION.consumer))
    yield ['XGROUP', 'CREATECONSUMER', key, ...splitMember(member)];
  yield* addPending(key, packed);
  for (const { value } of sectionOf(packed, SECTION.header)) yield* addEntries(key, value, packed);
}

function* addElements(key: Buffer, form: Exclude<PackedForm, 'stream'>, packed: Uint8Array) {
  const type = form === 'expiring hash' ? 'hash' : form;
  const words: (string | Buffer)[] = [];
  for (const { member, value, score } of elementViews(form, packed)) {
    if (words.length === COMMAND_WORDS) yield [ADDING_COMMANDS[type], key, ...words.splice(0)];
    if (type === 'zset') words.push(formatDouble(score));
    words.push(member);
    if (type === 'hash') words.push(value);
  }
  yield [ADDING_COMMANDS[type], key, ...words];
  if (form !== 'expiring hash') return;
  for (const { member, score } of elementViews(form, packed))
    if (Number.isFinite(score)) yield ['HPEXPIREAT', key, String(score), 'FIELDS', '1', member];
}

/** They replace the key atomically. `form` is undefined for a string. */
export function* commandsOf(key: Buffer, form: PackedForm | undefined, { value, fields }: Item) {
  const expiry = String(fields.expiryMs);
  if (form === undefined) {
    yield ['SET', key, asBuffer(value), ...(fields.expiryMs ? ['PXAT', expiry] : [])];
    return;
  }
  yield ['MULTI'];
  yield ['UNLINK', key];
  yield* form === 'stream' ? buildStream(key, value) : addElements(key, form, value);
  if (fields.expiryMs) yield ['PEXPIREAT', key, expiry];
  yield ['EXEC'];
}
