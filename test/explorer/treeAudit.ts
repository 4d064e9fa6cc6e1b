/**
 * Audits the trees of a quiescent arena. Their counts, sort keys and digests must be right, no dead
 * or freed node may be reachable, and every other node must be marked as dead.
 */
import { TYPE_LIST } from '../../src/protocol/wire.js';
import { sipHash } from '../support/sipHash.js';
import { ArenaMap, type ArenaMemory, type Entry, type Item, type Segment } from './arenaMap.js';

const DIGEST_BASE = 0x9e3779b97f4a7c15n;
const HASHES_MAX = 50_000;
const hashes = new Map<string, bigint>();

function hashOf(element: Uint8Array): bigint {
  const name = Buffer.from(element).toString('latin1');
  if (hashes.size === HASHES_MAX) hashes.clear();
  const hash = hashes.get(name) ?? sipHash(element, 0n, 0n, 1, 3);
  hashes.set(name, hash);
  return hash;
}

/** The entries of a tree from left to right. In a list, `order` has the labels of their leaves. */
interface Entries {
  readonly keys: bigint[];
  readonly order: bigint[];
  readonly contents: Uint8Array[];
}

class TreeAudit {
  readonly problems: string[] = [];
  readonly #map: ArenaMap;
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  /** Whether each node of a segment in use is marked as dead. */
  readonly #isDead = new Map<number, boolean>();
  readonly #reached = new Set<number>();
  #nodeBytes = 0;

  constructor(memory: ArenaMemory) {
    this.#map = new ArenaMap(memory);
    this.#bytes = memory.bytes;
    this.#view = new DataView(memory.bytes.buffer);
  }

  #expect(label: string, actual: unknown, expected: unknown): void {
    if (actual !== expected) this.problems.push(`${label}: got ${actual}, expected ${expected}`);
  }

  addSegment({ index, from, to, dead }: Segment, hasDeaths: boolean): void {
    // A lane that died while claiming it has left the count of its previous use.
    if (from === to) return;
    let marked = 0;
    for (let node = from; node < to; node += this.#map.word(node) || to) {
      const flags = this.#bytes[node + this.#map.constant('NODE_FLAGS')] ?? 0;
      const isDead = (flags & this.#map.constant('NODE_DEAD')) !== 0;
      this.#isDead.set(node, isDead);
      if (isDead) marked += this.#map.word(node);
    }
    if (dead > marked || !hasDeaths) this.#expect(`dead bytes of segment ${index}`, dead, marked);
  }

  checkTree({ at, key, headAt, nodeBytes }: Item): void {
    const field = (name: string): number => headAt + this.#map.constant(`HEAD_${name}`);
    const word = (name: string): number => this.#view.getUint32(field(name), true);
    const isList = this.#bytes[at + this.#map.constant('ITEM_KIND')] === TYPE_LIST;
    this.#nodeBytes = 0;
    const chunks = this.#entriesOf(word('CHUNK_ROOT'));
    for (const root of [word('ROOT'), word('SCORE_ROOT')].filter((node) => node !== 0)) {
      const { keys, contents } = this.#entriesOf(root);
      const unused = new Map(chunks.keys.map((it, n) => [it, chunks.contents[n] as Uint8Array]));
      const elements = contents.map((entry) => this.#elementOf(entry, unused));
      const hasHashes = !isList || elements.every((element, n) => hashOf(element) === keys[n]);
      const length = elements.reduce((sum, element) => sum + element.length, 4);
      const digest = elements.reduceRight(
        (sum, element) => BigInt.asUintN(64, sum * (isList ? DIGEST_BASE : 1n) + hashOf(element)),
        0n,
      );
      this.#expect(`hashes of "${key}"`, hasHashes, true);
      this.#expect(`unused chunks of "${key}"`, unused.size, 0);
      this.#expect(`count of "${key}"`, word('COUNT'), elements.length);
      this.#expect(`length of "${key}"`, word('LENGTH'), length);
      this.#expect(`digest of "${key}"`, this.#view.getBigUint64(field('DIGEST'), true), digest);
    }
    this.#expect(`node bytes of "${key}"`, nodeBytes, this.#nodeBytes);
  }

  #entriesOf(root: number): Entries {
    const found: Entries = { keys: [], order: [], contents: [] };
    if (root !== 0) this.#walk(root, found);
    const isInOrder = found.order.every((next, n) => next >= (found.order[n - 1] ?? 0n));
    this.#expect(`order below ${root}`, isInOrder, true);
    return found;
  }

  /** Takes the chunks of a reference out of `unused`, and joins them. */
  #elementOf(entry: Uint8Array, unused: Map<bigint, Uint8Array>): Uint8Array {
    const at = entry.byteOffset;
    if (this.#view.getBigInt64(at, true) !== -1n) return entry;
    const parts: Uint8Array[] = [];
    let left = this.#view.getUint32(at + 40, true);
    for (let key = this.#view.getBigUint64(at + 8, true); left > 0 && unused.has(key); key++) {
      const part = unused.get(key) as Uint8Array;
      unused.delete(key);
      parts.push(part);
      left -= part.length;
    }
    this.#expect(`missing bytes of the element at ${at}`, left, 0);
    return Buffer.concat(parts);
  }

  #walk(node: number, found: Entries): void {
    const { keys, order, contents } = found;
    if (this.#isDead.get(node) !== false || this.#reached.has(node)) {
      this.problems.push(`node ${node} is reachable, but dead, freed or shared`);
      return;
    }
    this.#reached.add(node);
    this.#nodeBytes += this.#map.word(node);
    const entries = this.#view.getUint16(node + this.#map.constant('NODE_ENTRIES'), true);
    const first = node + this.#map.constant('NODE_HEADER_BYTES');
    const isLeaf = this.#bytes[node + this.#map.constant('NODE_LEVEL')] === 0;
    const flags = this.#bytes[node + this.#map.constant('NODE_FLAGS')];
    const hasLabel = flags === this.#map.constant('NODE_OF_LIST');
    for (let index = 0, start = first + 10 * entries; index < entries; index++) {
      if (isLeaf) {
        const end =
          first + 10 * entries + this.#view.getUint16(first + 8 * entries + 2 * index, true);
        keys.push(this.#map.long(first + 8 * index));
        order.push(this.#map.long(hasLabel ? node + this.#map.word(node) - 8 : first + 8 * index));
        contents.push(this.#bytes.subarray(start, end));
        start = end;
        continue;
      }
      const [slot, before] = [first + 16 * index, keys.length];
      this.#walk(this.#map.word(slot + 8), found);
      this.#expect(`first key below ${node}`, this.#map.long(slot), order[before]);
      this.#expect(`count below ${node}`, this.#map.word(slot + 12), keys.length - before);
    }
  }

  #addRemoved(node: number): void {
    this.#reached.add(node);
    if (node === 0 || this.#bytes[node + this.#map.constant('NODE_LEVEL')] === 0) return;
    const end = node + this.#map.word(node);
    for (let slot = node + this.#map.constant('NODE_HEADER_BYTES'); slot < end; slot += 16)
      this.#addRemoved(this.#map.word(slot + 8));
  }

  /** The trees on the stack of removed ones will still be marked. */
  checkLeaks(): void {
    const word = (head: number, name: string): number =>
      this.#view.getUint32(this.#map.item(head).headAt + this.#map.constant(`HEAD_${name}`), true);
    for (let at = this.#map.header('H_REMOVED_TREES'); at !== 0; at = word(at, 'NEXT_REMOVED')) {
      for (const root of ['ROOT', 'SCORE_ROOT', 'CHUNK_ROOT']) this.#addRemoved(word(at, root));
    }
    for (const [node, isDead] of this.#isDead) {
      if (!isDead && !this.#reached.has(node)) this.problems.push(`node ${node} has leaked`);
    }
  }
}

export function auditTrees(
  memory: ArenaMemory,
  entries: readonly Entry[],
  segments: readonly Segment[],
  deaths: readonly number[],
): string[] {
  const inUse = ['ACTIVE', 'SEALED', 'CLEANING'].map((name) => memory.constant(`SEGMENT_${name}`));
  const leafPool = memory.constant('POOL_LEAF');
  const audit = new TreeAudit(memory);
  for (const segment of segments) {
    if (segment.pool >= leafPool && inUse.includes(segment.state))
      audit.addSegment(segment, deaths.length > 0);
  }
  for (const { item } of entries) if (item.headAt !== 0) audit.checkTree(item);
  audit.checkLeaks();
  return audit.problems;
}
