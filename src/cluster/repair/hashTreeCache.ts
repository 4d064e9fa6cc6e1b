/**
 * Builds this node's hash trees, one at a time, and keeps each for a while, so that one walk serves
 * the sessions with all peers, in both directions. A session makes up for a tree's age by asking
 * for the changes since its checkpoint.
 */
import { attempt, interrupt, pause, runTask, type Task } from '../../base/task.js';
import { firstVersionAt } from '../../base/versionTime.js';
import { type WalkPage, walk } from '../../pipeline/walk.js';
import type { Store } from '../../store/store.js';
import type { NodeContext } from '../replication/nodeContext.js';
import { HashTree, leafBitsFor } from './hashTree.js';
import { selectAll } from './keySelection.js';
import type { RepairStats } from './repairStats.js';

export interface HashTreeCacheDeps
  extends Pick<NodeContext, 'clock' | 'timers' | 'view' | 'sendLocal'> {
  readonly store: Pick<Store, 'arenas' | 'takeCheckpoint'>;
  readonly stats: RepairStats;
}

interface Entry {
  tree?: HashTree;
  /** Monotonic; infinite until the tree is built. */
  expiresMs: number;
  isPeriodic: boolean;
}

const LIFETIME_MS = 60_000;
/** A cutoff lies this far back at least, so that replication has delivered the older writes. */
const CUTOFF_MIN_AGE_MS = 5_000;
const CUTOFF_MAX_AGE_MS = 300_000;
/** Rounding lets nodes that begin at about the same time choose the same cutoff. */
const CUTOFF_STEP_MS = 10_000;
/** The pause after each page of a periodic repair, for which nothing waits. */
export const PERIODIC_PAUSE_MS = 1;

export class HashTreeCache {
  readonly #deps: HashTreeCacheDeps;
  /** By the Unix time of the cutoff. */
  readonly #entries = new Map<number, Entry>();
  #isBuilding = false;

  constructor(deps: HashTreeCacheDeps) {
    this.#deps = deps;
    deps.view.onTopology(() => this.clear());
  }

  /** The cutoff for a new comparison: that of an existing tree, if there is one. */
  chooseCutoffMs(): number {
    const nowMs = this.#deps.clock.nowMs();
    const known = [...this.#entries.keys()].filter(
      (ms) => Math.abs(nowMs - ms) < CUTOFF_MAX_AGE_MS,
    );
    if (known.length > 0) return Math.max(...known);
    return Math.max(0, Math.floor((nowMs - CUTOFF_MIN_AGE_MS) / CUTOFF_STEP_MS) * CUTOFF_STEP_MS);
  }

  /** Returns undefined until the tree has been built, which it starts. */
  get(cutoffMs: number, isPeriodic: boolean): HashTree | undefined {
    const entry = this.#entries.get(cutoffMs) ?? {
      expiresMs: Number.POSITIVE_INFINITY,
      isPeriodic,
    };
    entry.isPeriodic &&= isPeriodic;
    this.#entries.set(cutoffMs, entry);
    if (entry.tree === undefined && !this.#isBuilding) runTask(this.#buildAll());
    return entry.tree;
  }

  /** Drops the trees that have expired at the monotonic time `nowMs`; by default all built ones. */
  expire(nowMs = Number.MAX_VALUE): void {
    for (const [cutoffMs, { expiresMs }] of this.#entries)
      if (expiresMs <= nowMs) this.#entries.delete(cutoffMs);
  }

  /** Also ends a walk in progress. */
  clear(): void {
    this.#entries.clear();
  }

  *#buildAll(): Task {
    this.#isBuilding = true;
    // The iterator also visits the entries that are added meanwhile.
    for (const [cutoffMs, entry] of this.#entries)
      if (entry.tree === undefined) yield* attempt(this.#build(cutoffMs, entry));
    this.#isBuilding = false;
  }

  *#build(cutoffMs: number, entry: Entry): Task {
    const { clock, timers, view, store, sendLocal, stats } = this.#deps;
    const all = selectAll(view);
    const leafBits = leafBitsFor(all);
    const checkpoint = store.takeCheckpoint(clock.nowMs());
    const tables = store.arenas.map(({ digests }) => digests.fill(0));
    const entries = this.#entries;
    let beganMs = clock.monotonicMs();
    function* onPage({ examinedKeys }: WalkPage): Task {
      stats.examinedKeys += examinedKeys;
      stats.busyMs += clock.monotonicMs() - beganMs;
      if (entries.get(cutoffMs) !== entry) interrupt();
      if (entry.isPeriodic) yield* pause(timers, PERIODIC_PAUSE_MS);
      beganMs = clock.monotonicMs();
    }
    yield* walk(
      sendLocal,
      { ...all, leafBits },
      { kind: 'digests', version: firstVersionAt(cutoffMs) },
      onPage,
    );
    stats.trees++;
    entry.tree = new HashTree(tables, leafBits, checkpoint);
    entry.expiresMs = clock.monotonicMs() + LIFETIME_MS;
  }
}
