/** Lookups, random samples and scans for several collection types. */
import { COST, chargeObjects, chargeWork } from '../../base/workBudget.js';
import { type Reply, ReplyError, SYNTAX_ERROR } from '../../protocol/resp/reply.js';
import {
  argument,
  INT64_MAX,
  keyword,
  parseInt64,
  parseInteger,
  parseNegatable,
} from './arguments.js';
import { checkPattern, matchesGlob } from './glob.js';
import type { Keyspace } from './keyspace.js';
import { mapKeyOf } from './mapKey.js';
import { applyEdits, type Cursor } from './packed.js';
import type { Arguments } from './redisCommand.js';

export const REPLY_TOO_LARGE = 'ERR the reply would exceed the maximum value size';

/** The least that an element adds to a reply: `$0\r\n\r\n`. */
const FRAMING_BYTES = 6;
/** Comparing each element with this many members takes less time than building a set of them. */
const FEW_MEMBERS = 4;
const ENDING_BYTES = 8;
const MAX_CURSOR = 2n ** 64n - 1n;

/** A hash of a name's length and last bytes, which rules out most elements without a string. */
function endingOf(bytes: Buffer, start: number, end: number): number {
  chargeWork(3 * COST.step);
  let hash = end - start;
  for (let at = Math.max(start, end - ENDING_BYTES); at < end; at++)
    hash = (hash * 31 + (bytes[at] as number)) & 0xff_ffff;
  return hash;
}

/**
 * Looks all `members` up in one pass. Returns, for each, what `read` makes of the cursor at that
 * member, or undefined if it is absent. Equal members share one result.
 */
export function lookUp<C extends Cursor, T>(
  cursor: C,
  members: readonly Buffer[],
  read: (cursor: C) => T,
): (T | undefined)[] {
  if (members.length === 1) return [cursor.find(members[0] as Buffer) ? read(cursor) : undefined];
  if (members.length <= FEW_MEMBERS) return lookUpFew(cursor, members, read);
  // Each has a name, a place in a set and a map, and a result that callers make an edit of.
  chargeObjects(3 * members.length);
  const names = members.map((member) => mapKeyOf(member));
  const wanted = new Set(names);
  const found = new Map<string, T>();
  const endings = new Set(members.map((member) => endingOf(member, 0, member.length)));
  while (found.size < wanted.size && cursor.next()) {
    if (!endings.has(endingOf(cursor.packed, cursor.start, cursor.end))) continue;
    const name = cursor.mapKey();
    if (wanted.has(name)) found.set(name, read(cursor));
  }
  return names.map((name) => found.get(name));
}

function lookUpFew<C extends Cursor, T>(
  cursor: C,
  members: readonly Buffer[],
  read: (cursor: C) => T,
): (T | undefined)[] {
  const results = new Array<T | undefined>(members.length).fill(undefined);
  // Both masks have a bit for each member.
  let missing = (1 << members.length) - 1;
  while (missing !== 0 && cursor.next()) {
    let matches = 0;
    for (let n = 0; n < members.length; n++)
      if (cursor.equals(members[n] as Buffer)) matches |= 1 << n;
    if (matches === 0) continue;
    const result = read(cursor);
    for (let n = 0; n < members.length; n++) if ((matches >> n) & 1) results[n] = result;
    missing &= ~matches;
  }
  return results;
}

/**
 * A copy of the cursor's collection without `members`, or the same bytes if it has none of them.
 */
export function withoutMembers(cursor: Cursor, members: readonly Buffer[]): Buffer {
  const found = lookUp(cursor, members, ({ offset, end }) => {
    return { from: offset, to: end, removed: 1, inserted: [] };
  });
  const edits = [...new Set(found)].filter((edit) => edit !== undefined);
  edits.sort((a, b) => a.from - b.from);
  return edits.length === 0 ? cursor.packed : applyEdits(cursor.packed, edits);
}

/** The count of HRANDFIELD or ZRANDMEMBER, and whether `option` follows it. */
export function parseSampleCount(args: Arguments, option: string): [number, boolean] {
  const count = parseNegatable(argument(args, 2));
  const hasOption = args.length === 4 && keyword(args[3]) === option;
  if (args.length > 3 && !hasOption) throw new ReplyError(SYNTAX_ERROR);
  if (hasOption && parseInt64(argument(args, 2)) * BigInt(Math.sign(count)) > INT64_MAX / 2n) {
    throw new ReplyError('ERR value is out of range');
  }
  return [count, hasOption];
}

/**
 * Picks up to `count` distinct entries, or with a negative count exactly that many with
 * repetition. The client chooses the size of that reply, so it is limited like a value. An entry is
 * `width` elements of `bounds`, which are reordered.
 */
export function sample(
  { random, maxValueBytes }: Keyspace,
  bounds: Uint32Array,
  count: number,
  width = 1,
): Uint32Array {
  const stride = 2 * width;
  const entries = bounds.length / stride;
  if (count >= entries || entries === 0) return bounds;
  if (-count * FRAMING_BYTES > maxValueBytes) throw new ReplyError(REPLY_TOO_LARGE);
  chargeWork(Math.abs(count) * 8 * COST.step);
  const picked = new Uint32Array(stride * Math.abs(count));
  for (let n = 0, bytes = 0; n < Math.abs(count); n++) {
    // With a positive count, this is a partial Fisher-Yates shuffle.
    const left = count < 0 ? entries : entries - n;
    const from = stride * random.below(left);
    for (let k = 0; k < stride; k++) {
      const bound = bounds[from + k] as number;
      picked[stride * n + k] = bound;
      bytes += k % 2 === 0 ? -bound : bound;
      if (count > 0) bounds[from + k] = bounds[stride * (left - 1) + k] as number;
    }
    bytes += FRAMING_BYTES;
    if (count < 0 && bytes > maxValueBytes) throw new ReplyError(REPLY_TOO_LARGE);
  }
  return picked;
}

/** A scan of a collection returns all of it at once, as Redis does for a small one. */
export const scanReply = (elements: Reply): Reply => ['0', elements];

export function checkScanCursor(bytes: Buffer): void {
  chargeWork(bytes.length * COST.step);
  const digits = /^[ \t-\r]*(?:\+?0*(\d{1,20})|-0+)$/.exec(bytes.toString('latin1'));
  if (digits === null || BigInt(digits[1] ?? 0) > MAX_CURSOR) {
    throw new ReplyError('ERR invalid cursor');
  }
}

/** Parses the options of SSCAN and ZSCAN, and returns the filter for members. */
export function parseScanFilter(args: Arguments): (member: Cursor) => boolean {
  let pattern: Buffer | undefined;
  for (let at = 3; at < args.length; at += 2) {
    const option = keyword(args[at]);
    if (option === 'NOVALUES')
      throw new ReplyError('ERR NOVALUES option can only be used in HSCAN');
    if (at + 1 === args.length) throw new ReplyError(SYNTAX_ERROR);
    if (option === 'MATCH') pattern = args[at + 1];
    else if (option !== 'COUNT' || parseInteger(argument(args, at + 1)) < 1) {
      throw new ReplyError(SYNTAX_ERROR);
    }
  }
  checkPattern(pattern);
  return (member) => {
    if (pattern === undefined) return true;
    chargeWork(COST.object);
    return matchesGlob(pattern, member.bytes());
  };
}
