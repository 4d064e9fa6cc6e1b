/** Lookups, random samples and scans for several collection types. */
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
import { applyEdits, type Cursor } from './packed.js';
import type { Arguments } from './redisCommand.js';

export const REPLY_TOO_LARGE = 'ERR the reply would exceed the maximum value size';

/** The least that an element adds to a reply: `$0\r\n\r\n`. */
const FRAMING_BYTES = 6;
const MAX_CURSOR = 2n ** 64n - 1n;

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
  const names = members.map((member) => member.toString('latin1'));
  const wanted = new Set(names);
  const found = new Map<string, T>();
  while (found.size < wanted.size && cursor.next()) {
    const name = cursor.text();
    if (wanted.has(name)) found.set(name, read(cursor));
  }
  return names.map((name) => found.get(name));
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
 * Picks up to `count` distinct elements, or with a negative count exactly that many with
 * repetition. The client chooses the size of that reply, so it is limited like a value.
 */
export function sample<T>(
  { random, maxValueBytes }: Keyspace,
  elements: readonly T[],
  count: number,
  bytesOf: (element: T) => number,
): T[] {
  if (count >= elements.length || elements.length === 0) return [...elements];
  const picked: T[] = [];
  if (count >= 0) {
    // A partial Fisher-Yates shuffle.
    const rest = [...elements];
    while (picked.length < count) {
      const at = random.below(rest.length);
      picked.push(rest[at] as T);
      rest[at] = rest.at(-1) as T;
      rest.pop();
    }
    return picked;
  }
  if (-count * FRAMING_BYTES > maxValueBytes) throw new ReplyError(REPLY_TOO_LARGE);
  for (let bytes = 0; picked.length < -count; ) {
    const element = elements[random.below(elements.length)] as T;
    bytes += FRAMING_BYTES + bytesOf(element);
    if (bytes > maxValueBytes) throw new ReplyError(REPLY_TOO_LARGE);
    picked.push(element);
  }
  return picked;
}

/** A scan of a collection returns all of it at once, as Redis does for a small one. */
export const scanReply = (elements: readonly Reply[]): Reply => ['0', elements];

export function checkScanCursor(bytes: Buffer): void {
  const digits = /^[ \t-\r]*(?:\+?0*(\d{1,20})|-0+)$/.exec(bytes.toString('latin1'));
  if (digits === null || BigInt(digits[1] ?? 0) > MAX_CURSOR) {
    throw new ReplyError('ERR invalid cursor');
  }
}

/** Parses the options of SSCAN and ZSCAN, and returns the filter for members. */
export function parseScanFilter(args: Arguments): (member: Buffer) => boolean {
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
  return (member) => pattern === undefined || matchesGlob(pattern, member);
}
