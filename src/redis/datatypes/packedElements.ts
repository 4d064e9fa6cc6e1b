/** A collection as its whole value. A lookup searches from the start, and a change copies it. */
import { COST, chargeObjects, chargeWork } from '../../base/workBudget.js';
import { ReplyError } from '../../protocol/resp/reply.js';
import { TYPE_HASH, TYPE_SORTED_SET } from '../../protocol/wire.js';
import type { Bound, Element, ElementPage, Elements, Found, Put } from './elements.js';
import { mapKeyOf } from './mapKey.js';
import {
  applyEdits,
  boundsOf,
  CORRUPT,
  Cursor,
  countOf,
  type Edit,
  pack,
  slice,
  splice,
} from './packed.js';
import { type Entry, EntryCursor, packEntries, replaceEntries } from './sortedSetEntries.js';

/** Comparing each element with this many members takes less time than building a set of them. */
const FEW_MEMBERS = 4;
const ENDING_BYTES = 8;

/** In a hash, fields and values alternate. This cursor stops only at fields. */
class FieldCursor extends Cursor {
  override next(): boolean {
    if (this.index % 2 === 0) super.next();
    return super.next();
  }

  /** Moves from a field to its value. */
  value(): Buffer {
    super.next();
    return this.bytes();
  }
}

/** A cursor that stops at each member. */
export function memberCursor(kind: number, packed: Buffer): Cursor {
  if (kind === TYPE_HASH) return new FieldCursor(packed);
  return kind === TYPE_SORTED_SET ? new EntryCursor(packed) : new Cursor(packed);
}

export function memberAt(elements: Elements, rank: number): Buffer {
  return memberCursor(elements.kind, elements.range(rank, rank + 1))
    .advance()
    .bytes();
}

/** The element at a `memberCursor`. */
export function foundAt(cursor: Cursor): Found {
  const { index, offset } = cursor;
  const value = cursor instanceof FieldCursor ? cursor.value() : undefined;
  const score = cursor instanceof EntryCursor ? cursor.score() : 0;
  return { rank: value === undefined ? index : index / 2, value, score, offset, end: cursor.end };
}

/** The `boundsOf` the members that `keep` accepts. In a hash, `withValues` adds their values. */
export function boundsOfMembers(
  kind: number,
  packed: Buffer,
  withValues = false,
  keep?: (member: Cursor) => boolean,
): Uint32Array {
  const cursor = kind === TYPE_SORTED_SET ? new EntryCursor(packed) : new Cursor(packed);
  if (kind !== TYPE_HASH) return boundsOf(cursor, cursor.count, keep);
  let isKept = false;
  return boundsOf(cursor, cursor.count, () => {
    isKept = cursor.index % 2 === 0 ? (keep?.(cursor) ?? true) : isKept && withValues;
    return isKept;
  });
}

const stringsOf = ({ member, value }: Element): Buffer[] => (value ? [member, value] : [member]);

/** Keeps their order. */
export function packElements(kind: number, elements: readonly Element[]): Buffer {
  if (kind === TYPE_SORTED_SET) return packEntries(elements as readonly Entry[]);
  return pack(elements.flatMap(stringsOf));
}

/** A hash of a name's length and last bytes, which rules out most elements without a string. */
function endingOf(bytes: Buffer, start: number, end: number): number {
  chargeWork(3 * COST.step);
  let hash = end - start;
  for (let at = Math.max(start, end - ENDING_BYTES); at < end; at++)
    hash = (hash * 31 + (bytes[at] as number)) & 0xff_ffff;
  return hash;
}

/** Looks all `members` up in one pass. Equal members share one result. */
function lookUp(cursor: Cursor, members: readonly Buffer[]): (Found | undefined)[] {
  if (members.length === 1)
    return [cursor.find(members[0] as Buffer) ? foundAt(cursor) : undefined];
  if (members.length <= FEW_MEMBERS) return lookUpFew(cursor, members);
  // Each has a name, a place in a set and a map, and a result that callers make an edit of.
  chargeObjects(3 * members.length);
  const names = members.map((member) => mapKeyOf(member));
  const wanted = new Set(names);
  const found = new Map<string, Found>();
  const endings = new Set(members.map((member) => endingOf(member, 0, member.length)));
  while (found.size < wanted.size && cursor.next()) {
    if (!endings.has(endingOf(cursor.packed, cursor.start, cursor.end))) continue;
    const name = cursor.mapKey();
    if (wanted.has(name)) found.set(name, foundAt(cursor));
  }
  return names.map((name) => found.get(name));
}

function lookUpFew(cursor: Cursor, members: readonly Buffer[]): (Found | undefined)[] {
  const results = new Array<Found | undefined>(members.length).fill(undefined);
  // Both masks have a bit for each member.
  let missing = (1 << members.length) - 1;
  while (missing !== 0 && cursor.next()) {
    let matches = 0;
    for (let n = 0; n < members.length; n++)
      if (cursor.equals(members[n] as Buffer)) matches |= 1 << n;
    if (matches === 0) continue;
    const result = foundAt(cursor);
    for (let n = 0; n < members.length; n++) if ((matches >> n) & 1) results[n] = result;
    missing &= ~matches;
  }
  return results;
}

const byOffset = (a: Edit, b: Edit): number => a.from - b.from;

function isBefore(cursor: EntryCursor, bound: Bound): boolean {
  if ('member' in bound) return cursor.compareMember(bound.member) < 0;
  return bound.isAfter ? cursor.score() <= bound.score : cursor.score() < bound.score;
}

export class PackedElements implements Elements {
  readonly kind: number;
  readonly value: Buffer;
  readonly expiryMs: number | undefined;
  readonly count: number;
  readonly isTree = false;
  /** The strings of one element. */
  readonly #width: number;

  constructor(kind: number, value: Buffer, expiryMs: number | undefined) {
    this.kind = kind;
    this.value = value;
    this.expiryMs = expiryMs;
    this.#width = kind === TYPE_HASH ? 2 : 1;
    this.count = countOf(value) / this.#width;
    if (!Number.isInteger(this.count)) throw new ReplyError(CORRUPT);
  }

  get length(): number {
    return this.value.length;
  }

  find(members: readonly Buffer[]): (Found | undefined)[] {
    return lookUp(memberCursor(this.kind, this.value), members);
  }

  rankOf(bound: Bound, from: number): number {
    const cursor = new EntryCursor(this.value).seek(from - 1);
    while (cursor.next() && isBefore(cursor, bound));
    return cursor.index;
  }

  range(from: number, to: number): Buffer {
    if (from === 0 && to === this.count) return this.value;
    return slice(this.value, from * this.#width, to * this.#width);
  }

  /** All elements at once, as Redis returns them for a small collection. */
  scan(): ElementPage {
    return { cursor: 0, packed: this.value };
  }

  /** A new member of a hash or set goes to the end. */
  put(puts: readonly Put[]): Elements {
    const { value, length } = this;
    if (this.kind === TYPE_SORTED_SET) {
      const replaced = new Set<number>();
      for (const { old } of puts) if (old !== undefined) replaced.add(old.offset);
      return this.#with(replaceEntries(value, replaced, puts as readonly (Put & Entry)[]));
    }
    const edits: Edit[] = [];
    const appended: Buffer[] = [];
    for (const put of puts) {
      const [{ old }, inserted] = [put, stringsOf(put)];
      if (old === undefined) appended.push(...inserted);
      else edits.push({ from: old.offset, to: old.end, removed: this.#width, inserted });
    }
    edits.sort(byOffset);
    if (appended.length > 0)
      edits.push({ from: length, to: length, removed: 0, inserted: appended });
    return this.#with(applyEdits(value, edits));
  }

  remove(members: readonly Buffer[]): Elements {
    const edits: Edit[] = [];
    for (const old of new Set(this.find(members)))
      if (old) edits.push({ from: old.offset, to: old.end, removed: this.#width, inserted: [] });
    return edits.length === 0 ? this : this.#with(applyEdits(this.value, edits.sort(byOffset)));
  }

  splice(from: number, to: number, inserted: readonly Buffer[] = []): Elements {
    const { value, length, count } = this;
    const width = this.#width;
    const cursor = new Cursor(value);
    const start = from === count ? length : cursor.seek(from * width).offset;
    const end = from === to ? start : cursor.seek(to * width).offset;
    return this.#with(splice(value, start, end, (to - from) * width, inserted));
  }

  withExpiry(expiryMs: number | undefined): Elements {
    return new PackedElements(this.kind, this.value, expiryMs);
  }

  #with(value: Buffer): Elements {
    return new PackedElements(this.kind, value, this.expiryMs);
  }
}
