/**
 * Audits a quiescent arena: the table, the per-lane counters and the segment and page metadata must
 * agree to the byte.
 *
 * A thread that dies loses the counter updates of its current operation, so totals are not checked
 * after a death. Memory ownership must be correct even then.
 */
import { DATABASES, databaseOf, isInMask } from '../../src/base/databases.js';
import { ArenaMap, type ArenaMemory, type Entry, type Item, type Segment } from './arenaMap.js';
import { auditTrees } from './treeAudit.js';

const PAGE_STATE_SHIFT = 62n;

/** Dead lanes, for which the checks of totals are skipped. */
interface Tolerance {
  readonly deaths: readonly number[];
}

class Audit {
  readonly #map: ArenaMap;
  readonly #memory: ArenaMemory;
  readonly #deaths: readonly number[];
  readonly #problems: string[] = [];

  constructor(memory: ArenaMemory, tolerance: Tolerance) {
    this.#map = new ArenaMap(memory);
    this.#memory = memory;
    this.#deaths = tolerance.deaths;
  }

  run(): string[] {
    const { entries, overflows } = this.#map.entries();
    const segments = Array.from({ length: this.#map.segmentCount }, (_, n) => this.#map.segment(n));
    this.#checkEntries(entries, segments);
    this.#checkCounts(entries);
    this.#checkOverflows(overflows);
    this.#checkChainDatabases(entries);
    this.#checkSegments(entries, segments);
    this.#checkPages(entries, segments);
    this.#checkLanes();
    this.#checkClears();
    return [...this.#problems, ...auditTrees(this.#memory, entries, segments, this.#deaths)];
  }

  #expect(label: string, actual: number, expected: number): void {
    if (actual !== expected) this.#problems.push(`${label}: got ${actual}, expected ${expected}`);
  }

  #is(state: number, ...names: string[]): boolean {
    return names.some((name) => state === this.#map.constant(`SEGMENT_${name}`));
  }

  #checkEntries(entries: readonly Entry[], segments: readonly Segment[]): void {
    const keys = new Set<string>();
    for (const { tentative, item } of entries) {
      const live = item.state === this.#map.constant('STATE_LIVE');
      const isPending = item.state === this.#map.constant('STATE_PENDING');
      if (isPending || (this.#deaths.length === 0 && (tentative || !live))) {
        this.#problems.push(`entry of "${item.key}" is uncommitted (item state ${item.state})`);
      }
      const name = `${item.isDraft ? 'the draft of ' : ''}"${item.key}"`;
      if (live && keys.has(name)) this.#problems.push(`${name} has two live entries`);
      if (live) keys.add(name);
      const { state = -1 } = segments[item.segment] ?? {};
      if (!this.#is(state, 'ACTIVE', 'SEALED', 'CLEANING')) {
        this.#problems.push(`"${item.key}" is in a segment with state ${state}`);
      }
    }
  }

  /** A clear that has raised only its own word would remove later writes. */
  #checkClears(): void {
    const map = this.#map;
    if (map.long(map.constant('H_CLEAR_VERSIONS')) > map.long(map.constant('H_CLEAR_VERSION')))
      this.#problems.push('a clear is unfinished');
  }

  #counted(name: string): number {
    let sum = 0n;
    for (let lane = 0; lane < this.#memory.lanes; lane++) {
      const at = this.#map.laneBlock(lane) + this.#map.constant('L_COUNTERS');
      sum += this.#map.long(at + 8 * this.#map.constant(`COUNTER_${name}_ADDED`));
      sum -= this.#map.long(at + 8 * this.#map.constant(`COUNTER_${name}_REMOVED`));
    }
    return Number(BigInt.asIntN(64, sum));
  }

  #checkCounts(entries: readonly Entry[]): void {
    if (this.#deaths.length > 0) return;
    this.#expect('items', this.#counted('ITEMS'), entries.length);
    const bytes = entries.reduce((sum, { item }) => sum + item.weight, 0);
    this.#expect('item bytes', this.#counted('BYTES'), bytes);
  }

  /** A chain has the bit of each key in its first bucket, and each bit is counted. */
  #checkChainDatabases(entries: readonly Entry[]): void {
    const map = this.#map;
    const tableAt = map.header('H_TABLE_AT');
    const buckets = map.header('H_TABLE_BUCKETS');
    const bucketBytes = map.constant('BUCKET_BYTES');
    const wordAt = tableAt + map.constant('BUCKET_DATABASES');
    const bitsOf = (bucket: number): number => map.word(wordAt + bucket * bucketBytes) & 0xffff;
    for (const { at, item } of entries) {
      const bucket = Math.floor((at - tableAt) / bucketBytes);
      if (bucket >= buckets || item.state !== map.constant('STATE_LIVE')) continue;
      if (item.flags & map.constant('ITEM_TOMBSTONE')) continue;
      const key = Buffer.from(item.key, 'latin1');
      if (!isInMask(bitsOf(bucket), databaseOf(key)))
        this.#problems.push(`a scan would skip "${item.key}"`);
    }
    const countsAt = map.header('H_COUNTS_AT');
    const group = map.constant('GROUP_BUCKETS');
    const counts = new Uint8Array(Math.ceil(buckets / group) * DATABASES);
    for (let bucket = 0; bucket < buckets; bucket++) {
      for (let bits = bitsOf(bucket), n = Math.floor(bucket / group) * DATABASES; bits; bits >>= 1)
        counts[n] = (counts[n++] as number) + (bits & 1);
    }
    for (const [n, count] of counts.entries()) {
      const stored = this.#memory.bytes[countsAt + n] as number;
      if (stored < count || this.#deaths.length === 0) this.#expect('chain count', stored, count);
    }
  }

  #checkOverflows(linked: number): void {
    if (this.#deaths.length > 0) return;
    let spare = 0;
    for (let lane = 0; lane < this.#memory.lanes; lane++) {
      const at = this.#map.laneBlock(lane) + this.#map.constant('L_SPARE_BUCKET');
      if (this.#map.word(at) !== 0) spare++;
    }
    this.#expect('overflow buckets', this.#map.header('H_OVERFLOWS'), linked + spare);
  }

  #checkSegments(entries: readonly Entry[], segments: readonly Segment[]): void {
    const reachable = new Set(entries.map(({ item }) => item.at));
    for (const segment of segments) {
      if (this.#is(segment.state, 'CLEANING')) this.#checkCleaning(segment);
      if (this.#is(segment.state, 'ACTIVE') && !segment.hasCursor) {
        this.#problems.push(`active segment ${segment.index} has no allocation cursor`);
      }
      if (!this.#is(segment.state, 'ACTIVE', 'SEALED', 'CLEANING')) continue;
      if (segment.pool >= this.#map.constant('POOL_LEAF')) continue;
      let dead = 0;
      let referenced = 0;
      for (const item of this.#map.itemsOf(segment)) {
        if (reachable.has(item.at)) referenced++;
        else dead += item.bytes;
      }
      const inTable = entries.filter(({ item }) => item.segment === segment.index).length;
      this.#expect(`reachable items in segment ${segment.index}`, referenced, inTable);
      if (this.#deaths.length > 0) continue;
      this.#expect(`dead bytes of segment ${segment.index}`, segment.dead, dead);
    }
  }

  /** A segment in state CLEANING must be the one that its lane is cleaning. */
  #checkCleaning({ index, lane }: Segment): void {
    const header =
      this.#map.header('H_SEGMENTS_AT') + index * this.#map.constant('SEGMENT_HEADER_BYTES');
    const cleaning = this.#map.word(this.#map.laneBlock(lane) + this.#map.constant('L_CLEANING'));
    this.#expect(`cleaner state for segment ${index}`, cleaning, header);
  }

  #checkPages(entries: readonly Entry[], segments: readonly Segment[]): void {
    const owners = new Map<number, Item>();
    for (const { item } of entries) {
      for (const page of item.pages) {
        if (owners.has(page)) this.#problems.push(`page ${page} is listed by two items`);
        owners.set(page, item);
      }
    }
    const owned = segments
      .filter(({ state }) => this.#is(state, 'PAGES'))
      .flatMap((segment) => this.#ownedPages(segment));
    for (const page of owned) {
      if (!owners.delete(page))
        this.#problems.push(`page ${page} is owned but no item references it`);
    }
    for (const [page, { key }] of owners) {
      this.#problems.push(`page ${page} of "${key}" is not owned`);
    }
    if (this.#deaths.length === 0) this.#checkPageSums(entries, segments);
  }

  /** Offsets of the segment's owned pages. */
  #ownedPages({ index, from }: Segment): number[] {
    const owned: number[] = [];
    for (let page = 0; page < this.#map.constant('PAGES_PER_SEGMENT'); page++) {
      const state = Number(this.#map.pageWord(index, page) >> PAGE_STATE_SHIFT);
      if (state === this.#map.constant('PAGE_TAKEN')) {
        this.#problems.push(`page ${page} of segment ${index} is still taken`);
      } else if (state === this.#map.constant('PAGE_OWNED')) {
        owned.push(from + page * this.#map.pageBytes);
      }
    }
    return owned;
  }

  #checkPageSums(entries: readonly Entry[], segments: readonly Segment[]): void {
    // TinyLFU moves segments between pools, so it charges all pages to the main pool.
    const isSinglePool = this.#map.header('H_POLICY') === this.#map.constant('POLICY_TINYLFU');
    const main = this.#map.constant('POOL_MAIN');
    for (const pool of ['SMALL', 'MAIN']) {
      const index = this.#map.constant(`POOL_${pool}`);
      const bytes = entries
        .filter(({ item }) => (isSinglePool ? main : segments[item.segment]?.pool) === index)
        .reduce(
          (sum, { item }) => sum + item.pages.length * this.#map.pageBytes + item.nodeBytes,
          0,
        );
      const counted = this.#map.long(this.#map.constant(`H_PAGE_BYTES_${pool}`));
      this.#expect(`page bytes (${pool})`, Number(BigInt.asIntN(64, counted)), bytes);
    }
  }

  #checkLanes(): void {
    for (let lane = 0; lane < this.#memory.lanes; lane++) {
      const epoch = this.#map.long(this.#map.laneBlock(lane) + this.#map.constant('L_EPOCH'));
      this.#expect(`announced epoch of lane ${lane}`, Number(epoch), 0);
      for (const name of ['L_WRITING', 'L_COMMIT']) {
        const word = this.#map.word(this.#map.laneBlock(lane) + this.#map.constant(name));
        this.#expect(`${name} of lane ${lane}`, word, 0);
      }
    }
    const at = this.#map.constant('KEY_LOCKS_AT') / 4;
    const locks = this.#memory.words.subarray(at, at + this.#map.constant('KEY_LOCKS') / 4);
    if (locks.some((word) => word !== 0)) this.#problems.push('a key is still locked');
  }
}

/** Returns the inconsistencies of a quiescent arena. `deaths` lists the lanes that died. */
export function auditArena(memory: ArenaMemory, deaths: readonly number[]): string[] {
  return new Audit(memory, { deaths }).run();
}
