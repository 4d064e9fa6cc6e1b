/**
 * Runs random requests on a few collections and compares each response with a plain model. A second
 * store, the replica, applies the feed, and must never be behind.
 */
import assert from 'node:assert/strict';
import { nameOf, storedKey } from '../../../src/base/databases.js';
import { type Random, seededRandom } from '../../../src/base/random.js';
import * as wire from '../../../src/protocol/wire.js';
import type { FeedReader } from '../../../src/store/feedReader.js';
import type { StoreOptions } from '../../../src/store/store.js';
import { memoryOf } from '../../explorer/arenaMap.js';
import { auditArena } from '../../explorer/audit.js';
import {
  applyEdit,
  canonical,
  commandOf,
  compareElements,
  descriptionOf,
  indexOfMember,
  mergeOf,
  pack,
  scoreText,
} from '../../support/collections.js';
import { transact } from '../../support/edits.js';
import type { Element, Operation } from '../../support/elements.js';
import { plainValue, type RespCommand, type RespFrame } from '../../support/respClient.js';
import { Rig } from '../../support/rig.js';
import { FLAG, OP, type Request, type Response, STATUS } from '../../support/wire.js';

const { TYPE_HASH, TYPE_LIST, TYPE_SET, TYPE_SORTED_SET } = wire;
/** The database of the collections. Other writes go to database 0. */
export const DATABASE = 1;
const IDLE_STEPS = 250;
const SCORES = [Number.NEGATIVE_INFINITY, -2.5, 0, 1, 1, 2, 3, 1e9, Number.POSITIVE_INFINITY];

export interface RunOptions {
  readonly store: Partial<StoreOptions>;
  readonly steps: number;
  /** The number of distinct members, which is about twice the usual size of a collection. */
  readonly members: number;
  /** Bytes of other items written per step. */
  readonly flood?: number;
  readonly mayEvict?: boolean;
  /** Makes about one in this many allocations fail. */
  readonly faultOneIn?: number;
}

/** A command without its key, and its reply. */
type RankCheck = [RespCommand, number | null];

interface Collection {
  readonly type: number;
  readonly key: Uint8Array;
  readonly hasEqualScores: boolean;
  elements: readonly Element[];
}

/** Three are too large for a leaf, and differ only in their second chunk. */
function memberText(n: number): string {
  if (n >= 40 && n <= 42) return `${n}`.padStart(1100, 'm');
  return n === 0 ? '' : `m${n}`.padEnd(n % 37 === 0 ? 140 : n % 23, '.');
}

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');

const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1');

/** The texts of a reply's scalars, with `error` for an error. */
function textsOf({ type, text, items }: RespFrame): string[] {
  return items?.flatMap(textsOf) ?? (type === '-' ? ['error'] : text === null ? [] : [text]);
}

/** The same for the reply to an operation, and the elements after it. */
function expectedOf(before: readonly Element[], operation: Operation) {
  const { hasFailed, elements, added, removed, returned } = applyEdit(before, [operation]);
  const members = returned.map(({ member }) => textOf(member));
  const replies: Record<Operation['kind'], (string | number)[]> = {
    put: [added],
    remove: [removed],
    increment: [scoreText(returned[0]?.score ?? 0)],
    pushLeft: [elements.length],
    pushRight: [elements.length],
    dropLeft: members,
    dropRight: members.toReversed(),
    set: ['OK'],
  };
  return { elements, texts: hasFailed ? ['error'] : replies[operation.kind].map(String) };
}

export class CollectionRun {
  readonly rig: Rig;
  /** The edit records that the replica has applied, and the collections that were evicted. */
  readonly seen = { edits: 0, evictions: 0 };
  readonly #replica: Rig;
  readonly #feeds: FeedReader[];
  readonly #options: RunOptions;
  readonly #random: Random;
  readonly #collections: Collection[];

  constructor(options: RunOptions, seed: number) {
    const { store } = options;
    const common = { memoryBytes: 900_000, segmentBytes: 4096, maxValueBytes: 32_768 };
    this.rig = new Rig({ ...common, feedBytes: 1 << 20, ...store });
    this.#replica = new Rig({ ...common, memoryBytes: 4_000_000, treeShape: store.treeShape });
    this.rig.store.publish(true);
    this.#feeds = this.rig.store.openFeeds(0);
    this.#options = options;
    this.#random = seededRandom(seed);
    this.#collections = [TYPE_HASH, TYPE_LIST, TYPE_SET, TYPE_SORTED_SET, TYPE_SORTED_SET].map(
      (type, n) => {
        const key = storedKey(DATABASE, Buffer.from(`collection ${n}`));
        return { type, key, hasEqualScores: n === 4, elements: [] };
      },
    );
  }

  /** Throws at the first difference from the model. */
  play(): void {
    const { steps, flood = 0, faultOneIn } = this.#options;
    const { words, constant } = memoryOf(this.rig.arena);
    const countdown = constant('H_FAULT_COUNTDOWN') >> 2;
    for (let step = 0; step < steps; step++) {
      this.rig.nowMs += this.#random.below(3);
      if (faultOneIn) words[countdown] ||= 2 + this.#random.below(2 * faultOneIn);
      if (flood > 0)
        assert.equal(this.rig.set(`flood ${step}`, new Uint8Array(flood)).status, STATUS.OK);
      // Under a flood, each collection in turn is left alone for long enough to be evicted.
      const idle = flood > 0 ? Math.floor(step / IDLE_STEPS) % this.#collections.length : -1;
      this.#step(this.#pick(this.#collections.filter((_, n) => n !== idle)));
      this.#replicate();
      if (step % 500 === 499) this.#audit();
    }
    for (const collection of this.#collections) this.#checkWhole(collection);
    this.#audit();
  }

  #audit(): void {
    for (const arena of [...this.rig.store.arenas, this.#replica.arena])
      assert.deepEqual(auditArena(memoryOf(arena), []), []);
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#random.below(choices.length)] as T;
  }

  #step(collection: Collection): void {
    const { type, key, elements } = collection;
    const roll = this.#random.below(200);
    if (roll < 12 && (type === TYPE_LIST || type === TYPE_SORTED_SET))
      this.#checkSplice(collection);
    else if (roll < 110) this.#checkEdit(collection);
    else if (roll < 188) this.#checkQuery(collection);
    else if (roll < 191) this.#checkScan(collection);
    else if (roll < 195) this.#checkWhole(collection);
    else if (roll < 198) this.#call(collection, { op: OP.TOUCH, key, ttlMs: 10 ** 7 });
    else if (elements.length > 0)
      this.rig.call({ op: OP.SET, key, encoding: type, value: pack(type, elements) });
  }

  /** Runs a request that finds nothing if the key is absent, and notices an eviction. */
  #call(collection: Collection, request: Request): Response {
    const response = this.rig.call(request);
    if (response.status === STATUS.NOT_FOUND) this.#noticeAbsence(collection);
    return response;
  }

  #noticeAbsence(collection: Collection): void {
    if (collection.elements.length === 0) return;
    assert.ok(this.#options.mayEvict, 'a collection has disappeared');
    this.seen.evictions++;
    collection.elements = [];
    this.rig.delete(collection.key);
    this.#replicate();
  }

  #element({ type, hasEqualScores }: Collection): Element {
    const n = this.#random.below(this.#options.members);
    const member = Buffer.from(memberText(n));
    if (type === TYPE_SORTED_SET) return { member, score: hasEqualScores ? 0 : this.#pick(SCORES) };
    if (type !== TYPE_HASH) return { member };
    const isLarge = n % 40 === 1 && this.#random.below(4) === 0;
    return { member, value: this.#random.bytes(isLarge ? 1500 : this.#random.below(20)) };
  }

  #operation(collection: Collection): Operation {
    const { type, elements } = collection;
    const element = this.#element(collection);
    const isAdding = this.#random.below(this.#options.members) >= elements.length;
    if (type !== TYPE_LIST) return { kind: isAdding ? 'put' : 'remove', ...element };
    if (this.#random.below(8) === 0)
      return { kind: 'set', index: this.#index(elements), ...element };
    if (isAdding || this.#random.below(3) > 0)
      return { kind: this.#pick(['pushLeft', 'pushRight']), ...element };
    const most = this.#random.below(40) === 0 ? elements.length + 9 : 9;
    return { kind: this.#pick(['dropLeft', 'dropRight']), count: this.#random.below(most) };
  }

  #index({ length }: readonly Element[]): number {
    return this.#random.below(2 * length + 3) - length - 1;
  }

  #checkEdit(collection: Collection): void {
    const { type, key } = collection;
    const length = this.#pick([1, 1, 1, 1, 1, 2, 5, 20]);
    const operations = Array.from({ length }, () => this.#operation(collection));
    const [first] = operations;
    if (length === 1 && first?.kind === 'put' && type === TYPE_SORTED_SET)
      operations[0] = { ...first, kind: this.#pick(['put', 'increment']) };
    const commands = operations.map((operation) => commandOf(type, nameOf(key), operation));
    // Only a command of the same transaction can tell whether the edit has found the key.
    const probes = this.#options.mayEvict && collection.elements.length > 0;
    const replies = transact(this.rig, key, (name) => [
      ...(probes ? [['EXISTS', name]] : []),
      ...commands,
    ]);
    if (probes && replies.shift()?.text === '0') {
      this.#noticeAbsence(collection);
      return;
    }
    const expected = operations.map((operation) => {
      const { elements, texts } = expectedOf(collection.elements, operation);
      collection.elements = elements;
      return texts;
    });
    assert.deepEqual(replies.map(textsOf), expected);
  }

  /** A command without its key that edits inside the elements, its reply, and their next state. */
  #splice(collection: Collection, elements: readonly Element[]): [RespCommand, number, Element[]] {
    const rank = this.#random.below(elements.length);
    if (collection.type === TYPE_SORTED_SET) {
      const count = this.#pick([1, 2, 3, 5, 20]);
      const left = elements.toSpliced(rank, count);
      return [['ZREMRANGEBYRANK', rank, rank + count - 1], elements.length - left.length, left];
    }
    const { member } = elements[rank] as Element;
    const matches = elements.flatMap((it, n) => (Buffer.compare(it.member, member) ? [] : [n]));
    if (this.#random.below(2) === 0) {
      const count = this.#random.below(5) - 2;
      const removed = count > 0 ? matches.slice(0, count) : matches.slice(count);
      const left = elements.filter((_, n) => !removed.includes(n));
      return [['LREM', count, member], removed.length, left];
    }
    const added = this.#pick([{ member }, this.#element(collection)]);
    const side = this.#pick(['BEFORE', 'AFTER']);
    const all = elements.toSpliced((matches[0] ?? 0) + Number(side === 'AFTER'), 0, added);
    return [['LINSERT', side, member, added.member], all.length, all];
  }

  #checkSplice(collection: Collection): void {
    let { elements } = collection;
    const checks: RankCheck[] = [];
    const most = collection.type === TYPE_LIST ? 8 : 2;
    for (let left = this.#random.below(most); left >= 0 && elements.length > 0; left--) {
      const [command, reply, next] = this.#splice(collection, elements);
      checks.push([command, reply]);
      elements = next;
    }
    const got = this.#query(collection, [0, 0], ...checks.map(([command]) => command));
    if (got === undefined) return;
    assert.deepEqual(
      got.replies.map(plainValue),
      checks.map(([, reply]) => reply),
    );
    collection.elements = elements;
  }

  /** Selects elements, and runs more commands. Returns undefined if the key is absent. */
  #query(collection: Collection, selector: RespCommand, ...more: RespCommand[]) {
    const { type, key } = collection;
    const [first, ...replies] = transact(this.rig, key, (name) =>
      [['orlop.elements', ...selector], ...more].map(([command = '', ...rest]) => [
        command,
        name,
        ...rest,
      ]),
    );
    assert.notEqual(first?.type, '-');
    const found = descriptionOf(first as RespFrame);
    if (found === undefined) return void this.#noticeAbsence(collection);
    const { elements } = collection;
    assert.deepEqual([found.count, found.length], [elements.length, pack(type, elements).length]);
    return { packed: found.packed, replies };
  }

  #checkQuery(collection: Collection): void {
    const { type, elements } = collection;
    const element = this.#element(collection);
    const { member, score = 0 } = element;
    const check = (selector: RespCommand, expected: Element[], ...more: RankCheck[]): void => {
      const got = this.#query(collection, selector, ...more.map(([command]) => command));
      if (got === undefined) return;
      assert.equal(hex(got.packed), hex(pack(type, expected)));
      assert.deepEqual(
        got.replies.map(plainValue),
        more.map(([, rank]) => rank),
      );
    };
    if (type === TYPE_LIST || type === TYPE_SORTED_SET) {
      const start = this.#random.below(elements.length + 2);
      const limit = this.#pick([0, 1, 7, 2 ** 32 - 1]);
      check([start, limit], elements.slice(start, start + limit));
    }
    if (type === TYPE_LIST) return;
    const rank = indexOfMember(elements, member);
    const countOf = (isBefore: (it: Element) => boolean) => elements.filter(isBefore).length;
    const ranks: RankCheck[] = [
      [['ZRANK', member], rank < 0 ? null : rank],
      [['ZCOUNT', '-inf', scoreText(score)], countOf((it) => (it.score ?? 0) <= score)],
      collection.hasEqualScores
        ? [['ZLEXCOUNT', '-', `(${member}`], countOf((it) => compareElements(it, element) < 0)]
        : [['ZCOUNT', '-inf', `(${scoreText(score)}`], countOf((it) => (it.score ?? 0) < score)],
    ];
    const found = rank < 0 ? [] : elements.slice(rank, rank + 1);
    check([member], found, ...(type === TYPE_SORTED_SET ? ranks : []));
  }

  #checkScan(collection: Collection): void {
    const { type, elements } = collection;
    if (type === TYPE_LIST) return;
    const scan = { [TYPE_HASH]: 'HSCAN', [TYPE_SET]: 'SSCAN' }[type] ?? 'ZSCAN';
    const step = type === TYPE_SET ? 1 : 2;
    const found: string[] = [];
    let cursor = '0';
    do {
      const [page] = this.#query(collection, [0, 0], [scan, cursor, 'COUNT', 7])?.replies ?? [];
      if (page === undefined) return;
      const [next = '', ...texts] = textsOf(page);
      // Only a tree has pages.
      if (cursor !== '0' || next !== '0') assert.ok(texts.length <= 7 * step);
      while (texts.length > 0) found.push(texts.splice(0, step).join());
      cursor = next;
    } while (cursor !== '0');
    const expected = elements.map(({ member, value, score }) =>
      [textOf(member), value && textOf(value), score === undefined ? score : scoreText(score)]
        .filter((text) => text !== undefined)
        .join(),
    );
    assert.deepEqual(found.sort(), expected.sort());
  }

  #checkWhole(collection: Collection): void {
    const { type, key } = collection;
    const get = { op: OP.GET, key, encoding: type, flags: FLAG.WITH_META | FLAG.WITH_EXPIRY };
    const [own, copy] = [this.#call(collection, get), this.#replica.call(get)];
    const { elements } = collection;
    const expected = elements.length === 0 ? undefined : hex(pack(type, elements));
    for (const { value } of [own, copy])
      assert.equal(value && hex(canonical(type, value)), expected);
    assert.deepEqual([copy.version, copy.expiryMs], [own.version, own.expiryMs]);
  }

  #replicate(): void {
    for (const feed of this.#feeds) {
      while (feed.next()) {
        if (feed.key()[0] !== 0xff) continue;
        assert.equal(this.#replica.call(mergeOf(feed)).status, STATUS.OK);
        if (feed.kind === 'edit') this.seen.edits++;
      }
      feed.release();
    }
  }
}
