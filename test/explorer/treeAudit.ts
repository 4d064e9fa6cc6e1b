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
    for (const root of [word('ROOT'), word('SCORE_ROOT')].filter((node) => node !== 0)) {
      const [keys, elements]: [bigint[], Uint8Array[]] = [[], []];
      this.#walk(root, keys, elements);
      const isInOrder = keys.slice(1).every((next, n) => {
        return isList ? next === (keys[n] ?? 0n) + 1n : next >= (keys[n] ?? 0n);
      });
      const length = elements.reduce((sum, element) => sum + element.length, 4);
      const digest = elements.reduceRight(
        (sum, element) => BigInt.asUintN(64, sum * (isList ? DIGEST_BASE : 1n) + hashOf(element)),
        0n,
      );
      this.#expect(`order of "${key}"`, isInOrder, true);
      this.#expect(`count of "${key}"`, word('COUNT'), elements.length);
      this.#expect(`length of "${key}"`, word('LENGTH'), length);
      this.#expect(`digest of "${key}"`, this.#view.getBigUint64(field('DIGEST'), true), digest);
    }
    this.#expect(`node bytes of "${key}"`, nodeBytes, this.#nodeBytes);
  }

  #walk(node: number, keys: bigint[], elements: Uint8Array[]): void {
    if (this.#isDead.get(node) !== false || this.#reached.has(node)) {
      this.problems.push(`node ${node} is reachable, but dead, freed or shared`);
      return;
    }
    this.#reached.add(node);
    this.#nodeBytes += this.#map.word(node);
    const entries = this.#view.getUint16(node + this.#map.constant('NODE_ENTRIES'), true);
    const first = node + this.#map.constant('NODE_HEADER_BYTES');
    const isLeaf = this.#bytes[node + this.#map.constant('NODE_LEVEL')] === 0;
    for (let index = 0, start = first + 10 * entries; index < entries; index++) {
      if (isLeaf) {
        const end =
          first + 10 * entries + this.#view.getUint16(first + 8 * entries + 2 * index, true);
        keys.push(this.#map.long(first + 8 * index));
        elements.push(this.#bytes.subarray(start, end));
        start = end;
        continue;
      }
      const [slot, before] = [first + 16 * index, keys.length];
      this.#walk(this.#map.word(slot + 8), keys, elements);
      this.#expect(`first key below ${node}`, this.#map.long(slot), keys[before]);
      this.#expect(`count below ${node}`, this.#map.word(slot + 12), keys.length - before);
    }
  }

  checkLeaks(): void {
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
