/**
 * One repair session: afterwards this node has every selected key that a peer had at its start, in
 * that version or a newer one, unless it has evicted the key. Repair only pulls; the peer runs its
 * own session for the other direction.
 *
 *   missed clears ─┬ with a checkpoint ─▶ the peer's changes since then
 *                  ├ nearly empty ─▶ all keys
 *                  └ without ─▶ compare hash trees ─▶ the changes since the peer's tree
 *                                                  ─▶ the keys of the leaves that differ
 *
 * A *periodic* session has a checkpoint and compares trees as well, to find what no event has
 * announced. Nothing relies on that part, so it leaves out live writes, and its work is limited.
 */

import { backoffMs } from '../../base/backoff.js';
import { invariant } from '../../base/invariant.js';
import { shareBefore } from '../../base/numericCursor.js';
import { attempt, interrupt, pause, type Task } from '../../base/task.js';
import { versionTimeMs } from '../../base/versionTime.js';
import { ask, type Selection, selectsNothing } from '../../pipeline/walk.js';
import { DIGEST_LEAVES } from '../../store/geometry.js';
import type { Store } from '../../store/store.js';
import { isMerged, replicatedClearRequest } from '../replication/replicaRequests.js';
import type { StoreLink } from './batches.js';
import { equalLeaves, type HashTree, leafBitsFor, TreeDifference } from './hashTree.js';
import { type HashTreeCache, PERIODIC_PAUSE_MS } from './hashTreeCache.js';
import type { RepairClient } from './repairClient.js';
import {
  GROUPS_PER_REQUEST,
  type RepairKind,
  type RepairRequest,
  type RepairResult,
} from './repairMessage.js';
import {
  type TransferDeps,
  type TransferOptions,
  type TransferStep,
  transfer,
} from './transfer.js';
import type { OnShare } from './transferProgress.js';

export interface RepairSessionDeps extends TransferDeps {
  readonly target: StoreLink;
  readonly client: Pick<RepairClient, 'request' | 'topology'>;
  readonly trees: HashTreeCache;
  readonly store: Pick<Store, 'hasEvicted' | 'stats'>;
}

export interface RepairSessionOptions
  extends Pick<TransferOptions, 'ignoresWatermark' | 'shouldContinue'> {
  readonly peer: string;
  /** Whole partitions of the current topology. */
  readonly selection: Selection;
  /** This node has the peer's selected keys from before this checkpoint. */
  readonly checkpoint?: number | undefined;
  /** Makes the session periodic, and limits the keys that it compares without copying any. */
  readonly maxEqualKeys?: number | undefined;
  /** Where an earlier session has stopped in the leaves that differ. */
  readonly cursor?: bigint | undefined;
  /** From the report of the last periodic session. A leaf that is unclear again is compared. */
  readonly unclearLeaves?: readonly number[] | undefined;
  /** The peer's keys in use whose read notices this node lacks. */
  readonly keysInUse?: 'changed' | 'all' | undefined;
  /** Returns the pause before the next step, in milliseconds. */
  readonly onStep?: (step: TransferStep) => number;
  readonly onShare?: OnShare | undefined;
  /** A guess at the number of the peer's arenas, for `onShare`. */
  readonly arenas?: number;
}

export class RepairReport {
  /** Whether all keys were compared and fetched, apart from those with future timestamps. */
  complete = false;
  /** See `RepairSessionOptions`. */
  cursor = 0n;
  unclearLeaves: readonly number[] = [];
  /** See `TransferStep` and `RepairStats`. */
  deferredUntilMs = Number.POSITIVE_INFINITY;
  repaired = 0;
  bytes = 0;
  keys = 0;
  examinedKeys = 0;
  slots = 0;
  busyMs = 0;
}

/** Attempts per request before the session fails. */
const MAX_ATTEMPTS = 4;
/** While a tree is being built, the interval of the polls doubles between these. */
const POLL_MS = { min: 4, max: 100 };
/** A periodic session leaves this many leaves to the next, if live writes explain them all. */
const MAX_SKIPPED_LEAVES = DIGEST_LEAVES / 16;
/** With fewer of a peer's keys, its tree would cost a walk only to show that all leaves differ. */
const NEARLY_EMPTY_SHARE = 1 / 16;
/** The highest share of a session that is not complete. */
const MAX_SHARE = 0.999;

export class RepairSession {
  /** It is up to date while the session runs. */
  readonly report = new RepairReport();
  readonly #deps: RepairSessionDeps;
  readonly #options: RepairSessionOptions;
  readonly #topology: RepairClient['topology'];
  readonly #isPeriodic: boolean;
  /** Set if this node lacks most keys, in which case copying them is the work. */
  #refill: Pick<TreeDifference, 'ownKeys' | 'peerKeys'> | undefined;

  constructor(deps: RepairSessionDeps, options: RepairSessionOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#topology = deps.client.topology;
    this.#isPeriodic = options.checkpoint !== undefined && options.maxEqualKeys !== undefined;
    this.report.cursor = options.cursor ?? 0n;
  }

  /** Is never interrupted. */
  *run(): Task<RepairReport> {
    const { report } = this;
    invariant(!report.complete, 'a repair session runs once');
    report.complete = (yield* attempt(this.#repair())) && this.#options.shouldContinue();
    if (report.complete) this.#options.onShare?.(1);
    return report;
  }

  *#repair(): Task {
    const { selection, checkpoint, keysInUse } = this.#options;
    yield* this.#applyMissedClears();
    if (selectsNothing(selection)) return;
    if (checkpoint !== undefined)
      yield* this.#pull({ selection: { ...selection, changedSince: checkpoint } });
    if (checkpoint === undefined && (yield* this.#isNearlyEmpty())) yield* this.#pullAll();
    else if (checkpoint === undefined || this.#isPeriodic) yield* this.#repairByTrees();
    // The copies may have displaced keys in use. A store that evicts nothing has lost none.
    if (keysInUse === 'all' && this.#deps.store.hasEvicted) yield* this.#pullKeysInUse(selection);
    else if (checkpoint !== undefined)
      yield* this.#pullKeysInUse({ ...selection, changedSince: checkpoint });
  }

  /** CLEAR leaves no tombstones, so no comparison of keys would find a missed one. */
  *#applyMissedClears(): Task {
    const { target, clock, maxSkewMs = Number.POSITIVE_INFINITY } = this.#deps;
    const { report } = this;
    for (const [clearTarget, version] of (yield* this.#request({
      kind: 'clearVersion',
    })).entries()) {
      if (version === 0n) continue;
      const dueMs = versionTimeMs(version) - maxSkewMs;
      if (dueMs > clock.nowMs()) report.deferredUntilMs = Math.min(report.deferredUntilMs, dueMs);
      else if (!isMerged(yield* ask(target.send, replicatedClearRequest(clearTarget, version))))
        interrupt();
    }
  }

  *#isNearlyEmpty(): Task<boolean> {
    const peerKeys = yield* this.#request({ kind: 'keyCount', ...this.#topology });
    return this.#deps.store.stats().items < NEARLY_EMPTY_SHARE * peerKeys;
  }

  *#pullAll(): Task {
    const { selection } = this.#options;
    const { cursor } = this.report;
    if (cursor === 0n) yield* this.#pullKeysInUse(selection, true);
    yield* this.#pull({ selection, expectsMissing: true, cursor });
  }

  *#repairByTrees(): Task {
    const { selection: shared } = this.#options;
    const { report } = this;
    const { checkpoint, mask, partitions, leaves, lasting, unclear, ownKeys, peerKeys } =
      yield* this.#compareTrees();
    if (this.#isPeriodic && lasting === 0 && leaves <= MAX_SKIPPED_LEAVES) {
      const earlier = new Set(this.#options.unclearLeaves);
      report.unclearLeaves = unclear;
      if (!unclear.some((leaf) => earlier.has(leaf))) return;
    }
    const selection = { ...shared, leafBits: leafBitsFor(shared), mask };
    const expectsMissing = 2 * ownKeys < peerKeys;
    report.slots = partitions;
    if (expectsMissing) this.#refill = { ownKeys, peerKeys };
    if (expectsMissing && report.cursor === 0n) yield* this.#pullKeysInUse(selection, true);
    if (!this.#isPeriodic) {
      // These come first, so that a cursor stands for all keys before it.
      const changes = { ...selection, mask: equalLeaves(shared, mask), changedSince: checkpoint };
      yield* this.#pull({ selection: changes });
    }
    const maxEqualKeys = this.#isPeriodic ? this.#options.maxEqualKeys : undefined;
    // Few keys need no limit, and so no cursor from the last period.
    if (maxEqualKeys !== undefined && peerKeys <= maxEqualKeys) report.cursor = 0n;
    yield* this.#pull({ selection, expectsMissing, maxEqualKeys, cursor: report.cursor });
  }

  *#compareTrees(): Task<TreeDifference & { readonly checkpoint: number }> {
    const { trees } = this.#deps;
    const { selection } = this.#options;
    const mask = selection.mask?.every((bits) => bits === 0xff) ? undefined : selection.mask;
    const isPeriodic = this.#isPeriodic;
    const name = { ...this.#topology, cutoffMs: trees.chooseCutoffMs(), isPeriodic };
    // Both nodes walk at the same time, so that few writes come between.
    trees.get(name.cutoffMs, isPeriodic);
    const { sums, checkpoint } = yield* this.#request({ kind: 'groups', ...name, mask });
    const tree = yield* this.#ownTree(name.cutoffMs);
    const difference = new TreeDifference();
    for (const left = tree.differingGroups(sums, mask, isPeriodic); left.length > 0; ) {
      const groups = left.splice(0, GROUPS_PER_REQUEST);
      const leaves = yield* this.#request({ kind: 'leaves', ...name, groups });
      for (const [n, group] of groups.entries())
        tree.compareLeaves(group, leaves[n] ?? interrupt(), mask, isPeriodic, difference);
    }
    return { ...difference, checkpoint };
  }

  *#ownTree(cutoffMs: number): Task<HashTree> {
    const { trees, timers, client } = this.#deps;
    for (let polls = 0; this.#options.shouldContinue(); polls++) {
      // Another topology may have other partitions.
      if (client.topology.topologyVersion !== this.#topology.topologyVersion) break;
      const tree = trees.get(cutoffMs, this.#isPeriodic);
      if (tree !== undefined) return tree;
      yield* pause(timers, backoffMs(polls, POLL_MS.min, POLL_MS.max));
    }
    return interrupt();
  }

  /** The store has evicted such keys by mistake. A copy still passes no tombstone and no clear. */
  *#pullKeysInUse(from: Selection, expectsMissing = false): Task {
    const selection = { ...from, isInUseOnly: true };
    if (this.#options.keysInUse)
      yield* this.#pull({ selection, expectsMissing, ignoresWatermark: true });
  }

  *#pull(options: Omit<TransferOptions, 'shouldContinue' | 'onStep'>): Task {
    const { ignoresWatermark, shouldContinue } = this.#options;
    invariant(
      options.maxEqualKeys === undefined || this.#isPeriodic,
      'only a periodic session leaves keys out',
    );
    const { clock, trees } = this.#deps;
    const { report } = this;
    let beganMs = clock.monotonicMs();
    const onStep = (step: TransferStep): number => {
      if (options.cursor !== undefined) report.cursor = step.cursor;
      for (const name of ['repaired', 'bytes', 'keys', 'examinedKeys'] as const)
        report[name] += step[name];
      report.deferredUntilMs = Math.min(report.deferredUntilMs, step.deferredUntilMs);
      this.#reportShare(options, step);
      report.busyMs += Math.max(0, clock.monotonicMs() - beganMs);
      const pauseMs =
        this.#options.onStep?.({ ...step, cursor: report.cursor }) ??
        (this.#isPeriodic ? PERIODIC_PAUSE_MS : 0);
      beganMs = clock.monotonicMs() + pauseMs;
      return pauseMs;
    };
    const before = report.repaired;
    try {
      const cursor = yield* transfer(this.#deps, {
        ignoresWatermark,
        ...options,
        shouldContinue,
        onStep,
      });
      if (options.cursor !== undefined) report.cursor = cursor;
    } finally {
      // The next peer would otherwise be asked for the same leaves.
      if (options.cursor !== undefined && report.repaired > before) trees.expire();
    }
  }

  #reportShare(pull: Pick<TransferOptions, 'selection' | 'cursor'>, step: TransferStep): void {
    const { onShare, checkpoint, arenas = 1 } = this.#options;
    const isMain = (pull.cursor ?? checkpoint) !== undefined && !pull.selection.isInUseOnly;
    if (this.#refill !== undefined) {
      const { ownKeys, peerKeys } = this.#refill;
      onShare?.(Math.min((ownKeys + this.report.repaired) / peerKeys, MAX_SHARE));
    } else if (isMain && (step.page !== undefined || step.cursor !== 0n)) {
      // A page of large collections can be most of the work.
      const { end, share } = step.page ?? { end: 0n, share: 0 };
      const from = shareBefore(step.cursor, arenas);
      const to = end === 0n ? MAX_SHARE : shareBefore(end, arenas);
      onShare?.(from + share * Math.max(0, to - from));
    }
  }

  /** Sends a request, retrying and polling as needed. */
  *#request<Kind extends RepairKind>(
    request: RepairRequest & { kind: Kind },
  ): Task<RepairResult<Kind>> {
    const { client, timers } = this.#deps;
    const { peer, shouldContinue } = this.#options;
    for (let failures = 0, polls = 0; failures < MAX_ATTEMPTS && shouldContinue(); ) {
      const response = yield* client.request<Kind>(peer, request);
      if (response === 'rejected' || !shouldContinue()) break;
      failures = response === undefined ? failures + 1 : 0;
      if (response === 'pending')
        yield* pause(timers, backoffMs(polls++, POLL_MS.min, POLL_MS.max));
      else if (response !== undefined) return response;
    }
    return interrupt();
  }
}
