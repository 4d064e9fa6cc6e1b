/**
 * A collection that the store holds as a tree, with the changes of one call on top of it. It reads
 * only the elements that a command uses, and keeps the changes as the operations of one EDIT.
 *
 * The overlay is a piece table: a sequence of runs of stored ranks, and of elements that the call
 * has added. A change that does not fit in the EDIT continues on a packed copy of all elements.
 */
import { COST, chargeObjects, chargeWork } from '../../base/workBudget.js';
import type { Operation, Query } from '../../protocol/elements.js';
import { EDIT_OPERATIONS_MAX, TYPE_LIST, TYPE_SORTED_SET } from '../../protocol/wire.js';
import type { Bound, Element, ElementPage, Elements, Found, Put } from './elements.js';
import { concatenate, countOf, EMPTY_PACKED, HEADER_BYTES } from './packed.js';
import { foundAt, memberCursor, PackedElements, packElements } from './packedElements.js';
import { compareEntries, type Entry } from './sortedSetEntries.js';

/** One version of a stored tree. */
export interface Tree {
  readonly kind: number;
  readonly count: number;
  /** The length of its packed value. */
  readonly length: number;
  /** The most bytes that an element may have. */
  readonly maxElementBytes: number;
  /** See `Query`. May throw like a method of `Keyspace`. */
  query(query: Query): { readonly result: number; readonly packed: Buffer };
}

interface Piece {
  /** The first stored rank of a run. */
  readonly from: number;
  readonly count: number;
  /** Only if it is one added element. */
  readonly added?: { readonly element: Element; readonly packed: Buffer };
}

/** The most that an operation has besides the bytes of a member and a value. */
const OPERATION_OVERHEAD_BYTES = 14;
const NO_OPERATIONS: readonly Operation[] = [];
const NO_MEMBER = Buffer.alloc(0);

function sizeOf(operation: Operation): number {
  const memberBytes = 'member' in operation ? operation.member.length : 0;
  const valueBytes = 'value' in operation ? (operation.value?.length ?? 0) : 0;
  return OPERATION_OVERHEAD_BYTES + memberBytes + valueBytes;
}

const byFallingRank = (a: Found, b: Found): number => b.rank - a.rank;

/** The number of sorted entries that are before a place, by binary search. */
function countLeading(entries: readonly Entry[], isBefore: (entry: Entry) => boolean): number {
  let low = 0;
  for (let high = entries.length; low < high; ) {
    const middle = (low + high) >> 1;
    if (isBefore(entries[middle] as Entry)) low = middle + 1;
    else high = middle;
  }
  return low;
}

export class Overlay implements Elements {
  readonly tree: Tree;
  readonly kind: number;
  readonly expiryMs: number | undefined;
  readonly isTree = true;
  /** This and the next four change only in a new copy, before it is returned. */
  count: number;
  length: number;
  operations = NO_OPERATIONS;
  /** At least the size of the encoded operations. */
  operationBytes = 0;
  #pieces: readonly Piece[];

  constructor(tree: Tree, expiryMs: number | undefined) {
    this.tree = tree;
    this.kind = tree.kind;
    this.expiryMs = expiryMs;
    this.count = tree.count;
    this.length = tree.length;
    this.#pieces = [{ from: 0, count: tree.count }];
  }

  get value(): Buffer {
    return this.range(0, this.count);
  }

  openTree(): Overlay {
    return this;
  }

  withExpiry(expiryMs: number | undefined): Overlay {
    const copy = new Overlay(this.tree, expiryMs);
    copy.count = this.count;
    copy.length = this.length;
    copy.operations = this.operations;
    copy.operationBytes = this.operationBytes;
    copy.#pieces = this.#pieces;
    return copy;
  }

  find(members: readonly Buffer[]): (Found | undefined)[] {
    chargeObjects(members.length);
    return members.map((member) => this.#findAdded(member) ?? this.#findStored(member));
  }

  rankOf(bound: Bound, from: number): number {
    if (from === this.count) return from;
    return Math.max(from, this.#countBeforeBound(bound));
  }

  range(from: number, to: number): Buffer {
    const parts = this.#cut(from, to).map(
      ({ from: start, count: limit, added }) =>
        added?.packed ?? this.tree.query({ kind: 'range', start, limit }).packed,
    );
    return concatenate(parts);
  }

  /** Only the store knows the cursor of a member, so the first page has all that are new. */
  scan(cursor: number, limit: number): ElementPage {
    const page = this.tree.query({ kind: 'scan', cursor, limit: Math.min(limit, this.tree.count) });
    if (this.operations.length === 0) return { cursor: page.result, packed: page.packed };
    const parts: Buffer[] = [];
    for (const found of this.find(this.#membersIn(page.packed)))
      if (found !== undefined) parts.push(this.range(found.rank, found.rank + 1));
    for (const { added } of cursor === 0 ? this.#walk() : [])
      if (added && !this.#lookUpStored(added.element.member)) parts.push(added.packed);
    return { cursor: page.result, packed: concatenate(parts) };
  }

  put(puts: readonly Put[]): Elements {
    const next = this.#withOperations(puts.map((put) => ({ kind: 'put', ...put })));
    if (next === undefined) {
      const flat = this.#flatten();
      const found = flat.find(puts.map(({ member }) => member));
      return flat.put(puts.map((put, n) => ({ ...put, old: found[n] })));
    }
    next.#removeFound(puts.flatMap(({ old }) => old ?? []));
    for (const put of puts) {
      const rank = this.kind === TYPE_SORTED_SET ? next.#countBelow(put as Entry) : next.count;
      next.#replace(rank, rank, 0, [put]);
    }
    return next;
  }

  remove(members: readonly Buffer[]): Elements {
    const present = new Map<number, { found: Found; member: Buffer }>();
    for (const [n, found] of this.find(members).entries())
      if (found !== undefined) present.set(found.rank, { found, member: members[n] as Buffer });
    const removed = [...present.values()];
    const next = this.#withOperations(removed.map(({ member }) => ({ kind: 'remove', member })));
    if (next === undefined) return this.#flatten().remove(members);
    next.#removeFound(removed.map(({ found }) => found));
    return next;
  }

  splice(from: number, to: number, inserted: readonly Buffer[] = []): Elements {
    if (to - from === this.count) return this.#packed(EMPTY_PACKED).splice(0, 0, inserted);
    const isList = this.kind === TYPE_LIST;
    if (!isList && to - from > EDIT_OPERATIONS_MAX) return this.#flatten().splice(from, to);
    const removed = this.range(from, to);
    const operations = isList
      ? this.#listOperations(from, to, inserted)
      : this.#membersIn(removed).map((member) => ({ kind: 'remove', member }) as const);
    const next = operations && this.#withOperations(operations);
    if (next === undefined) return this.#flatten().splice(from, to, inserted);
    const elements = inserted.map((member) => ({ member }));
    next.#replace(from, to, removed.length - HEADER_BYTES, elements);
    return next;
  }

  /** Undefined if the change would shift the elements in the middle. */
  #listOperations(from: number, to: number, inserted: readonly Buffer[]): Operation[] | undefined {
    const count = to - from;
    if (count === 1 && inserted.length === 1)
      return [{ kind: 'set', index: from, member: inserted[0] as Buffer }];
    if (from > 0 && to < this.count) return undefined;
    const isLeft = from === 0;
    const pushes = (isLeft ? inserted.toReversed() : inserted).map(
      (member): Operation => ({ kind: isLeft ? 'pushLeft' : 'pushRight', member }),
    );
    return count === 0 ? pushes : [{ kind: isLeft ? 'dropLeft' : 'dropRight', count }, ...pushes];
  }

  /** A copy with more operations, unless one EDIT cannot have them or the value is smaller. */
  #withOperations(operations: readonly Operation[]): Overlay | undefined {
    const total = this.operations.length + operations.length;
    if (total > EDIT_OPERATIONS_MAX) return undefined;
    // Each takes the store about as long as a write of a key.
    chargeWork(operations.length * COST.key + total * COST.step);
    const next = this.withExpiry(this.expiryMs);
    for (const operation of operations) {
      if (sizeOf(operation) > this.tree.maxElementBytes) return undefined;
      next.operationBytes += sizeOf(operation);
    }
    next.operations = this.operations.concat(operations);
    return next.operationBytes > this.tree.length ? undefined : next;
  }

  #flatten(): Elements {
    return this.#packed(this.value);
  }

  #packed(value: Buffer): Elements {
    return new PackedElements(this.kind, value, this.expiryMs);
  }

  #removeFound(elements: Found[]): void {
    for (const { rank, offset, end } of elements.sort(byFallingRank))
      this.#replace(rank, rank + 1, end - offset, []);
  }

  #replace(from: number, to: number, removedBytes: number, elements: readonly Element[]): void {
    const pieces = this.#cut(0, from);
    for (const element of elements) {
      const packed = packElements(this.kind, [element]);
      pieces.push({ from: 0, count: 1, added: { element, packed } });
      this.length += packed.length - HEADER_BYTES;
    }
    this.#pieces = pieces.concat(this.#cut(to, this.count));
    this.count += elements.length - (to - from);
    this.length -= removedBytes;
  }

  /** Charges for a pass over the pieces. */
  #walk(): readonly Piece[] {
    chargeWork(this.#pieces.length * 2 * COST.step);
    return this.#pieces;
  }

  /** The pieces for these ranks. */
  #cut(from: number, to: number): Piece[] {
    const pieces: Piece[] = [];
    let rank = 0;
    for (const piece of this.#walk()) {
      const skipped = Math.max(0, from - rank);
      const count = Math.min(piece.count, to - rank) - skipped;
      if (count === piece.count) pieces.push(piece);
      else if (count > 0) pieces.push({ from: piece.from + skipped, count });
      rank += piece.count;
    }
    return pieces;
  }

  #findAdded(member: Buffer): Found | undefined {
    let rank = 0;
    for (const { count, added } of this.#walk()) {
      if (added?.element.member.length === member.length) {
        chargeWork(4 * COST.step + member.length * COST.byte);
        if (added.element.member.equals(member)) return this.#foundIn(added.packed, rank);
      }
      rank += count;
    }
    return undefined;
  }

  #findStored(member: Buffer): Found | undefined {
    const stored = this.#lookUpStored(member);
    if (stored === undefined) return undefined;
    let rank = 0;
    for (const { from, count, added } of this.#walk()) {
      const skipped = stored.result - from;
      if (!added && skipped >= 0 && skipped < count)
        return this.#foundIn(stored.packed, rank + skipped);
      rank += count;
    }
    return undefined;
  }

  /** The stored element and its stored rank, even if the call has removed it. */
  #lookUpStored(member: Buffer) {
    const stored = this.tree.query({ kind: 'rank', member: this.#shortened(member) });
    return countOf(stored.packed) === 0 ? undefined : stored;
  }

  /** It compares with each stored member as `member` does, and fits in a request. */
  #shortened(member: Buffer): Buffer {
    const { maxElementBytes } = this.tree;
    return member.length > maxElementBytes ? member.subarray(0, maxElementBytes) : member;
  }

  #countBeforeBound(bound: Bound): number {
    if ('member' in bound) {
      const { score } = this.#foundIn(this.range(0, 1), 0);
      return this.#countBelow({ score, member: bound.member });
    }
    const { score, isAfter } = bound;
    if (!isAfter) return this.#countBelow({ score, member: NO_MEMBER });
    return this.#countBefore({ kind: 'upTo', score }, (added) => added.score <= score);
  }

  #countBelow(entry: Entry): number {
    const query: Query = {
      kind: 'below',
      score: entry.score,
      member: this.#shortened(entry.member),
    };
    return this.#countBefore(query, (added) => compareEntries(added, entry) < 0);
  }

  /** The number of elements before a place, which `query` finds among the stored ones. */
  #countBefore(query: Query, isBefore: (added: Entry) => boolean): number {
    const stored = this.tree.query(query).result;
    const entries: Entry[] = [];
    let rank = 0;
    for (const { from, count, added } of this.#walk()) {
      if (added) entries.push(added.element as Entry);
      else rank += Math.max(0, Math.min(count, stored - from));
    }
    return rank + countLeading(entries, isBefore);
  }

  #foundIn(packed: Buffer, rank: number): Found {
    const { value, score, offset, end } = foundAt(memberCursor(this.kind, packed).advance());
    return { rank, value, score, offset, end };
  }

  #membersIn(packed: Buffer): Buffer[] {
    chargeObjects(countOf(packed));
    const members: Buffer[] = [];
    for (const cursor = memberCursor(this.kind, packed); cursor.next(); )
      members.push(cursor.bytes());
    return members;
  }
}
