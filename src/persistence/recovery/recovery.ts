/**
 * Brings what a log holds back into a store.
 *
 * Every record is merged by its version, so files are read in any order and by many threads at
 * once. That gives the newest version of each key as long as nothing is evicted on the way: if the
 * newest version of a key were evicted, an older one that is read later would find its place free,
 * and a value that was overwritten or deleted long ago would be back. An index of the versions of
 * all keys would prevent that, at 16 bytes a key of a log that may be many times larger than the
 * memory. So nothing is evicted: only as much is loaded as fits, the newest first. The files'
 * summaries tell how many bytes were written when; from them follows a time since when everything
 * fits. When that is loaded, and overwritten versions have made it less than was feared, the time
 * before that is loaded, as far as it fits, and so on. What overwritten versions leave counts as
 * free, but for a share, for the store uses that again before it evicts. Of a key whose newest
 * version is older than what was loaded there is nothing in memory, never something older.
 *
 *   ages    │··········│·····│───────────────────────│ now
 *                round 3    2    round 1: fits in memory even if no key was written twice
 *
 * Newest is not all: what was written long ago and is asked for all the time has to come back, too.
 * Compaction tells what that is, for it copies only what is in memory. So without a tier the keys
 * of compacted files are gathered first, as many as a share of the memory has room for, and their
 * records are loaded whatever their age (`survivors.ts`).
 *
 * Times may not tell ages apart: after a clock was ahead, versions stay in one millisecond until it
 * has caught up. Then the keys of the newest files are the survivors.
 *
 * With a tier, memory holds values up to a share of it, and of those before that only where they
 * lie, as far as there is room: these rounds load stubs, and tombstones for what is too short for
 * one.
 *
 * Deletes are loaded as tombstones, and values that have expired too: they hide what is older. By a
 * tombstone, a peer that was away learns of the delete. So those of deletes among peers are loaded
 * whatever their age, unless they are too many or this is not the first attempt. All else that is
 * older than what was loaded counts as evicted if the store is full then: no older version of it is
 * taken from a peer.
 *
 * Within a round, files are read oldest first, though the other way round fewer versions would find
 * a place: what is loaded first is evicted first when the node serves again.
 *
 * If something is evicted after all, because values needed more memory than they have bytes, the
 * store is of no use: everything starts over with a fresh one and less of it.
 */

import type { Clock } from '../../base/clock.js';
import type { Timers } from '../../base/timers.js';
import { firstVersionOf, timeOf } from '../../base/versionTime.js';
import type { Store } from '../../store/store.js';
import { LogDamage } from '../format/damage.js';
import type { LoadResult, LoadTask, LoadValues } from './load.js';
import { LoadBoard } from './loadBoard.js';
import type { OpenedFile, OpenedLog } from './opening.js';
import { Purges } from './purges.js';
import { Survivors } from './survivors.js';
import { type Totals, totalsOf } from './totals.js';

/** As much of what looks free is filled at most. */
const FILL = 0.95;
/** Segments that each lane keeps for itself: two it fills, and one that should stay free. */
const SEGMENTS_PER_LANE = 3;
/** So much of a store may stay dead: some policies rather evict than make less than that free. */
const DEAD_SHARE = 0.15;
/** With more of it to spare, a store is not full. */
const ROOMY_SHARE = 0.1;
/** A further round has to promise this share of what the first had. */
const WORTH = 0.03;
const ROUNDS_MAX = 8;
/** With this share of the room left, the first attempt also loads what may not fit. */
const DARING = 0.2;
/** What survived compaction takes at most this share of the room … */
const SURVIVORS_SHARE = 0.3;
/** … and is reckoned with so many times over at first, as it may have been overwritten since. */
const SURVIVORS_AGAIN = 2;
/** With a tier, values that do not all fit take this share of the room. */
const VALUES_SHARE = 0.4;
/** What a stub or a tombstone takes of the room at most, unless keys are long, in bytes. */
const STUB_BYTES = 112;
/** Tombstones are loaded whatever their age if they take at most this share of the room. */
const GRAVES_SHARE = 0.2;
/** When something was evicted, the next try takes this share of what the last took for free. */
const RETREAT = 0.7;
const TRIES_MAX = 12;
const PROGRESS_MS = 1000;

/** How far loading has come. */
export interface Progress {
  /** Of the bytes of all files, from 0 to 1. */
  readonly share: number;
  readonly records: number;
}

/** What was loaded. */
export interface Recovered {
  readonly store: Store;
  readonly files: number;
  readonly bytes: number;
  /** Records read, and those of them that were newer than what there was. */
  readonly records: number;
  readonly taken: number;
  /** Records that the store can't hold under its settings. */
  readonly refused: number;
  /** What is older than this was not loaded, Unix ms; 0 when everything was. */
  readonly sinceMs: number;
  readonly tookMs: number;
}

/** What recovery works with. */
export interface RecoveryDeps {
  readonly opened: OpenedLog;
  /** A store that is empty and that nobody uses. */
  readonly makeStore: () => Store;
  /** Lanes that nobody holds, one for each thread that loads. */
  readonly lanes: readonly number[];
  /** Whether values may stay on disk. */
  readonly tier: boolean;
  /** Runs a task on a thread. */
  readonly load: (task: LoadTask) => Promise<LoadResult>;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly onProgress: (progress: Progress) => void;
}

/** Loads a log into a fresh store. Throws `LogDamage`. */
export async function recover(deps: RecoveryDeps): Promise<Recovered> {
  const startMs = deps.clock.monotonicMs();
  const totals = totalsOf(deps.opened.files.map(({ summary }) => summary));
  const purges = totals.purges > 0 ? Purges.create(totals.purges) : undefined;
  for (let [tries, fill] = [0, FILL]; tries < TRIES_MAX; tries++, fill *= RETREAT) {
    const attempt = new Attempt(deps, totals, fill, purges);
    if (!(await attempt.run(tries === 0))) continue;
    const { floor } = deps.opened.manifest;
    const highest = totals.highest > floor ? totals.highest : floor;
    attempt.store.restoreVersions(highest, totals.cleared, attempt.forgotten(highest));
    return { ...attempt.result(), tookMs: deps.clock.monotonicMs() - startMs };
  }
  throw new Error('the log could not be loaded without evicting a part of it');
}

/**
 * Bytes that a store has to spare, all but a share that may stay dead. What is left of overwritten
 * versions counts, for the store makes that free before it evicts.
 */
function spareIn(store: Store, deadShare = 0): number {
  const { segments, memory } = store.stats();
  const kept = SEGMENTS_PER_LANE * store.lanes * store.arenas.length;
  const deadBytes = memory.deadBytes - deadShare * segments.total * segments.bytes;
  return Math.max(0, (segments.free - kept) * segments.bytes + Math.max(0, deadBytes));
}

/** Bytes of records that a store certainly takes without evicting anything. */
const roomIn = (store: Store, fill: number): number => fill * spareIn(store, DEAD_SHARE);

/** Whether a store has so much to spare that nothing is missing for lack of memory. */
function isRoomy(store: Store): boolean {
  const { total, bytes } = store.stats().segments;
  return spareIn(store) > ROOMY_SHARE * total * bytes;
}

/** From one time to before another, in Unix milliseconds. */
type Span = Pick<LoadTask, 'sinceMs' | 'beforeMs'>;
type Range = Span & Pick<LoadTask, 'values' | 'graves'>;

const NEVER: Span = { sinceMs: 0, beforeMs: 0 };
const ALWAYS: Span = { sinceMs: 0, beforeMs: Number.POSITIVE_INFINITY };

/** Keys that are loaded whatever their age, and what their records have in compacted files. */
interface Kept {
  readonly survivors: Survivors | undefined;
  readonly bytes: number;
}

const NOBODY: Kept = { survivors: undefined, bytes: 0 };

/** One try, which takes a share of what looks free for free. */
class Attempt {
  readonly store: Store;
  readonly #deps: RecoveryDeps;
  readonly #totals: Totals;
  readonly #fill: number;
  /** Where the log says that keys became somebody else's; the first attempt finds them for all. */
  readonly #purges: Purges | undefined;
  /** Nothing expires while the log is loaded: an older value would find its place free. */
  readonly #nowMs: number;
  #sinceMs = 0;
  /** Of each key that was changed from then on, it is known what became of it. */
  #knownMs = 0;
  #bytes = 0;
  #records = 0;
  #taken = 0;
  #refused = 0;

  constructor(deps: RecoveryDeps, totals: Totals, fill: number, purges: Purges | undefined) {
    this.#deps = deps;
    this.#totals = totals;
    this.#fill = fill;
    this.#purges = purges;
    this.store = deps.makeStore();
    this.#nowMs = deps.clock.nowMs();
  }

  /**
   * Loads; false when something was evicted. That may have been because the survivors were too
   * many, so only the first attempt has any.
   */
  async run(isFirst: boolean): Promise<boolean> {
    const { bytes, recency } = this.#totals;
    const roomBytes = roomIn(this.store, this.#fill);
    const wholeBytes = this.#deps.tier && bytes > roomBytes ? roomBytes * VALUES_SHARE : roomBytes;
    const reservedBytes = roomBytes - wholeBytes;
    if (isFirst && this.#purges) await this.#load({ ...ALWAYS, values: 'purges' });
    const kept = isFirst && bytes > roomBytes ? await this.#findSurvivors(roomBytes) : NOBODY;
    const graves = isFirst && bytes > roomBytes ? this.#countGraves(roomBytes) : 0;
    const graveBytes = this.#deps.tier ? 0 : graves * STUB_BYTES;
    let freeBytes = wholeBytes - kept.bytes * SURVIVORS_AGAIN - graveBytes;
    let beforeMs = Number.POSITIVE_INFINITY;
    for (let round = 0; round < ROUNDS_MAX; round++) {
      const everything = round === 0 && bytes <= freeBytes;
      let sinceMs = everything ? 0 : recency.fitsFromMs(freeBytes, beforeMs);
      if (sinceMs >= beforeMs) {
        // One span of time has more than what certainly fits, but most of it may be outdated.
        if (freeBytes < wholeBytes * DARING) break;
        if (!isFirst || this.#deps.tier) return this.#loadByFiles(beforeMs, reservedBytes, graves);
        sinceMs = 0;
      }
      const values = this.#deps.tier ? 'placed' : 'all';
      const range = { sinceMs, beforeMs, values, graves: round === 0 && graveBytes > 0 } as const;
      await this.#load(range, round === 0 ? kept.survivors : undefined);
      if (this.#evicted()) return false;
      this.#sinceMs = sinceMs;
      this.#knownMs = sinceMs;
      beforeMs = sinceMs;
      freeBytes = roomIn(this.store, this.#fill) - reservedBytes;
      if (beforeMs === 0 || freeBytes < wholeBytes * WORTH) break;
    }
    if (this.#deps.tier && beforeMs > 0) await this.#leave(beforeMs, graves);
    return !this.#evicted();
  }

  /** Fills the store with the keys of the newest files; false when something was evicted. */
  async #loadByFiles(beforeMs: number, reservedBytes: number, graves: number): Promise<boolean> {
    const { opened, tier } = this.#deps;
    const older = { sinceMs: 0, beforeMs, values: 'all' } as const;
    const all = opened.files.toSorted((a, b) => a.place - b.place);
    const files = all.filter((file) => hasAny(file, older));
    const freeBytes = (): number => roomIn(this.store, this.#fill) - reservedBytes;
    const leastBytes = freeBytes() * DARING;
    for (let round = 0; round < ROUNDS_MAX && freeBytes() > leastBytes; round++) {
      await this.#loadNewest(files, freeBytes(), tier ? 'placed' : 'all');
      if (this.#evicted()) return false;
    }
    if (tier && graves > 0) await this.#load({ ...NEVER, values: 'left', graves: true });
    if (tier) await this.#loadNewest(all, this.#stubsFor(0), 'left');
    this.#sinceMs = Math.min(beforeMs, timeOf(this.#totals.highest) + 1);
    this.#knownMs = this.#sinceMs;
    return !this.#evicted();
  }

  /** Takes files with so many bytes off the end, and loads all that the log has of their keys. */
  async #loadNewest(files: OpenedFile[], bytes: number, values: LoadValues): Promise<void> {
    let [first, left] = [files.length - 1, bytes - (files.at(-1)?.summary.bytes ?? 0)];
    for (; first > 0; first--) {
      left -= files[first - 1]?.summary.bytes ?? 0;
      if (left < 0) break;
    }
    const { survivors } = await this.#gather(files.splice(first), bytes);
    if (survivors !== undefined) await this.#load({ ...NEVER, values }, survivors);
  }

  /** How many tombstones there may be that are loaded whatever their age; 0 if too many. */
  #countGraves(roomBytes: number): number {
    const { removes } = this.#totals;
    return removes * STUB_BYTES <= roomBytes * GRAVES_SHARE ? removes : 0;
  }

  /**
   * Up to which version keys count as evicted that are not there. Where there is room for them,
   * they are missing by mistake, and peers may bring them back.
   */
  forgotten(highest: bigint): bigint {
    if (this.#knownMs === 0 || isRoomy(this.store)) return 0n;
    const known = firstVersionOf(this.#knownMs) - 1n;
    return known < highest ? known : highest;
  }

  /** The keys that compaction found in memory, and the bytes of their records there. */
  async #findSurvivors(roomBytes: number): Promise<Kept> {
    const { opened, tier } = this.#deps;
    const compacted = opened.files.filter((file) => file.compacted);
    return tier ? NOBODY : this.#gather(compacted, roomBytes * SURVIVORS_SHARE);
  }

  /** The keys of some files, or such a share of them that their records there have room. */
  async #gather(files: readonly OpenedFile[], roomBytes: number): Promise<Kept> {
    const { bytes, changes } = totalsOf(files.map(({ summary }) => summary));
    if (bytes === 0) return NOBODY;
    const share = Math.min(1, roomBytes / bytes);
    const survivors = Survivors.create(changes, share);
    await this.#load({ ...ALWAYS, values: 'keys' }, survivors, files);
    return { survivors, bytes: bytes * share };
  }

  /** Loads where values lie that were written before, as far back as there is room for that. */
  async #leave(beforeMs: number, graves: number): Promise<void> {
    const sinceMs = this.#totals.recency.fitsFromMs(this.#stubsFor(graves), beforeMs);
    if (sinceMs >= beforeMs && graves === 0) return;
    await this.#load({ sinceMs, beforeMs, values: 'left', graves: graves > 0 });
    this.#knownMs = sinceMs;
  }

  /** For how many bytes of records there is room as stubs, beside so many tombstones. */
  #stubsFor(graves: number): number {
    const { bytes, changes } = this.#totals;
    return ((roomIn(this.store, this.#fill) / STUB_BYTES - graves) * bytes) / Math.max(1, changes);
  }

  #evicted(): boolean {
    const { evicted, tier } = this.store.stats();
    const { policy, chain, forced } = evicted;
    return policy + chain + forced + tier.dropped > 0;
  }

  /** Loads what is of a time, and all of the survivors. */
  async #load(range: Range, survivors?: Survivors, among = this.#deps.opened.files): Promise<void> {
    const { opened, lanes, load, timers, onProgress } = this.#deps;
    const wanted = survivors ? { ...range, ...ALWAYS } : range;
    const files = among.filter((file) => hasAny(file, wanted));
    if (files.length === 0) return;
    const bytes = files.reduce((sum, file) => sum + file.bytes, 0);
    const board = LoadBoard.create(lanes.length);
    const ticker = timers.every(PROGRESS_MS, () => {
      const share = Math.min(1, board.sum('bytes') / Math.max(1, bytes));
      onProgress({ share, records: board.sum('records') });
    });
    const { folder } = opened;
    const { cleared } = this.#totals;
    const store = this.store.handle;
    const shared = { folder, files, store, board: board.buffer, cleared, nowMs: this.#nowMs };
    const which = { ...range, survivors: survivors?.buffer, purges: this.#purges?.buffer };
    try {
      const tasks = lanes.map((lane, thread) => load({ ...shared, ...which, lane, thread }));
      refuseDamage(await Promise.all(tasks));
    } finally {
      ticker.cancel();
    }
    const main = this.store.openLane(0);
    for (const lane of lanes) main.takeOver(lane, this.#nowMs);
    this.#bytes += board.sum('bytes');
    this.#records += board.sum('records');
    this.#taken += board.sum('taken');
    this.#refused += board.sum('refused');
  }

  result(): Omit<Recovered, 'tookMs'> {
    const { opened } = this.#deps;
    return {
      store: this.store,
      files: opened.files.length,
      bytes: this.#bytes,
      records: this.#records,
      taken: this.#taken,
      refused: this.#refused,
      sinceMs: this.#sinceMs,
    };
  }
}

/** Whether a file may hold records with a time in this span that are looked for. */
function hasAny({ summary }: OpenedFile, range: Range): boolean {
  const { sinceMs, beforeMs, values, graves } = range;
  if (values === 'purges') return summary.purges > 0;
  if (graves && summary.removes > 0) return true;
  if (summary.puts + summary.removes === 0) return false;
  return timeOf(summary.highest) >= sinceMs && timeOf(summary.lowest) < beforeMs;
}

function refuseDamage(results: readonly LoadResult[]): void {
  for (const { damage } of results) if (damage !== undefined) throw new LogDamage(damage);
}
