/**
 * Runs random requests on a few collections and compares each response with a plain model. A second
 * store, the replica, applies the feed, and must never be behind.
 */
import assert from 'node:assert/strict';
import { storedKey } from '../../../src/base/databases.js';
import { type Random, seededRandom } from '../../../src/base/random.js';
import * as wire from '../../../src/protocol/wire.js';
import type { FeedReader } from '../../../src/store/feedReader.js';
import type { StoreOptions } from '../../../src/store/store.js';
import { memoryOf } from '../../explorer/arenaMap.js';
import { auditArena } from '../../explorer/audit.js';
import {
  applyEdit,
  canonical,
  compareElements,
  edit,
  indexOfMember,
  mergeOf,
  pack,
  query,
} from '../../support/collections.js';
import {
  decodeEditResult,
  decodeElementsResult,
  type Element,
  type Operation,
  type Query,
} from '../../support/elements.js';
import { decodeElements } from '../../support/packedElements.js';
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

interface Collection {
  readonly type: number;
  readonly key: Uint8Array;
  readonly hasEqualScores: boolean;
  elements: readonly Element[];
}

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');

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
    if (roll < 110) this.#checkEdit(collection);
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
    if (response.status === STATUS.NOT_FOUND && collection.elements.length > 0) {
      assert.ok(this.#options.mayEvict, 'a collection has disappeared');
      this.seen.evictions++;
      collection.elements = [];
      this.rig.delete(collection.key);
      this.#replicate();
    }
    return response;
  }

  #element({ type, hasEqualScores }: Collection): Element {
    const n = this.#random.below(this.#options.members);
    const member = Buffer.from(n === 0 ? '' : `m${n}`.padEnd(n % 37 === 0 ? 140 : n % 23, '.'));
    if (type === TYPE_SORTED_SET) return { member, score: hasEqualScores ? 0 : this.#pick(SCORES) };
    if (type !== TYPE_HASH) return { member };
    // Rarely too large for a leaf, which makes the hash packed for a while.
    const isLarge = n === 1 && this.#random.below(4) === 0;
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
    const returns = length === 1 && /drop|increment/.test(operations[0]?.kind ?? '');
    const existed = collection.elements.length > 0;
    const flags = (returns ? FLAG.RETURN_OLD : 0) | (existed ? FLAG.IF_PRESENT : 0);
    const response = this.#call(collection, edit(type, key, operations, { flags }));
    if (existed && response.status === STATUS.NOT_FOUND) return;
    const { status, elements, added, removed, returned } = applyEdit(
      collection.elements,
      operations,
    );
    const staysAbsent = !existed && elements.length === 0;
    assert.equal(response.status, status || (staysAbsent ? STATUS.NOT_FOUND : STATUS.OK));
    if (response.status !== STATUS.OK) return;
    collection.elements = elements;
    const result = decodeEditResult(response.body);
    const bytes = elements.length === 0 ? 0 : pack(type, elements).length;
    assert.deepEqual(
      [result.count, result.length, result.added, result.removed, hex(result.packed)],
      [elements.length, bytes, added, removed, hex(pack(type, returns ? returned : []))],
    );
  }

  /** Returns undefined if the key is absent. */
  #query(collection: Collection, asked: Query) {
    const response = this.#call(collection, query(collection.type, collection.key, asked));
    const count = collection.elements.length;
    assert.equal(response.status, count === 0 ? STATUS.NOT_FOUND : STATUS.OK);
    if (count === 0) return undefined;
    const result = decodeElementsResult(response.body);
    assert.equal(result.count, count);
    return result;
  }

  #checkQuery(collection: Collection): void {
    const { type, elements } = collection;
    const element = this.#element(collection);
    const { member, score = 0 } = element;
    const check = (asked: Query, expected: readonly Element[], result?: number): void => {
      const got = this.#query(collection, asked);
      if (got === undefined) return;
      assert.equal(hex(got.packed), hex(pack(type, expected)));
      if (result !== undefined) assert.equal(got.result, result);
    };
    if (type === TYPE_LIST || type === TYPE_SORTED_SET) {
      const [start, limit] = [this.#index(elements), this.#pick([0, 1, 7, 2 ** 32 - 1])];
      const from = start < -elements.length ? [] : elements.slice(start);
      check({ kind: 'range', start, limit }, from.slice(0, limit));
    }
    if (type === TYPE_LIST) return;
    const rank = indexOfMember(elements, member);
    const found = rank < 0 ? [] : elements.slice(rank, rank + 1);
    check({ kind: 'find', member }, found);
    if (type !== TYPE_SORTED_SET) return;
    check({ kind: 'rank', member }, found, Math.max(rank, 0));
    const below = elements.filter((other) => compareElements(other, element) < 0);
    check({ kind: 'below', score, member }, [], below.length);
    check({ kind: 'upTo', score }, [], elements.filter((it) => (it.score ?? 0) <= score).length);
  }

  #checkScan(collection: Collection): void {
    const { type } = collection;
    if (type === TYPE_LIST) return;
    const found: Element[] = [];
    let cursor = 0;
    do {
      const page = this.#query(collection, { kind: 'scan', cursor, limit: 7 });
      if (page === undefined) return;
      const elements = decodeElements(type, page.packed);
      if (page.form === wire.FORM_TREE) assert.ok(elements.length <= 7);
      found.push(...elements);
      cursor = page.result;
    } while (cursor !== 0);
    assert.equal(
      hex(pack(type, found.sort(compareElements))),
      hex(pack(type, collection.elements)),
    );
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
