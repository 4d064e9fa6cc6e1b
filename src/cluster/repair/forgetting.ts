/**
 * The doubt after lost writes (`doubt.ts`). Repair brings a node the writes that it has missed, but
 * only those that a peer still has. If the peer has evicted such a write, or its tombstone, nothing
 * replaces the node's older copy. So each repair from a peer ends with this check:
 *
 *   the peer has evicted keys                                          (its eviction watermarks)
 *   and its store has changed since the last repair
 *   and a write for this node may have been lost since the last repair (`lostWrites.ts`)
 *   ─▶ drop the older keys that the peer lacks, unless an owner that has missed nothing has them
 *
 * The age of the evicted versions proves nothing, because a touch keeps the time of its value. The
 * watermarks are all that is left of those writes, so they move with the partitions.
 *
 * The conditions are rare together, and a cache that is not full never meets them. A dropped key
 * leaves no tombstone, because it may be valid. Keys are dropped before the repair counts, and so
 * before a node that catches up becomes a master or passes its keys on.
 *
 * The check sees only the keys in memory, but a later start may load evicted ones from the log. So
 * a node that has any remembers the gap, and checks the older keys again after each start.
 */
import { all, interrupt, pause, type Task } from '../../base/task.js';
import { type Selection, selectsNothing } from '../../pipeline/walk.js';
import type { Store } from '../../store/store.js';
import type { HintBuffer } from '../replication/hints/hintBuffer.js';
import type { LostWrites } from '../replication/lostWrites.js';
import type { NodeContext } from '../replication/nodeContext.js';
import { executeAll, keyOf, OFFER, offerFrame, selectEvicted } from './batches.js';
import type { Doubts } from './doubt.js';
import { isAmong } from './keySelection.js';
import type { RepairRecord } from './rejoin/repairRecord.js';
import type { RepairClient } from './repairClient.js';
import type { RepairResult } from './repairMessage.js';

export interface ForgettingDeps extends Omit<NodeContext, 'random'> {
  readonly client: Pick<RepairClient, 'isConnected' | 'request' | 'storeOf'>;
  readonly record: RepairRecord;
  readonly doubts: Doubts;
  /** The Unix time from which this node's store has not changed. */
  readonly quietSinceMs: () => number;
  readonly store: Pick<Store, 'highestEvictedVersion' | 'adoptWatermarks'>;
  readonly hints: Pick<HintBuffer, 'countFor' | 'needsRepair'>;
  readonly lostWrites: Pick<LostWrites, 'untilMs' | 'peersSince' | 'notedMs'>;
  /** Whether the store had no keys at the start. */
  readonly isEmpty: boolean;
  /** The members that this node knew when it last ran. */
  readonly earlierPeers: readonly string[];
}

type Losses = RepairResult<'losses'>;

/** The writes that this node may have missed. The times are those of versions, in Unix ms. */
interface Gap {
  readonly fromMs: number;
  readonly untilMs: number;
  /** The other nodes that may have missed the same writes. */
  readonly sharedWith: readonly string[];
}

/** Hints that take longer to arrive count as lost. */
const HINT_WAIT = { polls: 100, intervalMs: 100 };
/** The present would not do, because the gap of a member that does not answer ends even later. */
const AFTER_ALL_GAPS_MS = Number.MAX_SAFE_INTEGER;

export class Forgetting {
  readonly #deps: ForgettingDeps;
  readonly #startMs: number;
  /** The end of the last gap after which an earlier run may have left old values in the log. */
  readonly #loggedGapMs: number;

  constructor(deps: ForgettingDeps) {
    const { view, clock, progress, doubts } = deps;
    const { unaskedMs } = deps.record;
    this.#deps = deps;
    this.#startMs = Math.floor(clock.nowMs());
    // Earlier releases have saved that time as a loss for the node itself.
    this.#loggedGapMs = Math.max(doubts.record.loggedUntilMs, deps.lostWrites.notedMs(view.self));
    if (this.#loggedGapMs > 0) doubts.update({ loggedUntilMs: this.#loggedGapMs });
    // A master that was not demoted would otherwise serve those values before it has checked them.
    if (this.#loggedGapMs > 0 && deps.earlierPeers.length > 0) progress.replicaState.markResuming();
    for (const id of deps.earlierPeers) unaskedMs.set(id, this.#startMs);
    let down = view.down;
    for (const id of down) unaskedMs.set(id, this.#startMs);
    view.onLiveness(() => {
      for (const id of view.down.filter((it) => !down.includes(it))) {
        // A member that stops in order first delivers its writes to those that are in sync.
        const hasDelivered = view.isStopping(id) && !progress.replicaState.mayBeStale;
        unaskedMs.set(id, hasDelivered ? 0 : clock.nowMs());
      }
      down = view.down;
    });
  }

  /** This node's answer to a peer that has had all writes up to `sinceMs`. */
  report(peer: string, sinceMs: number): Losses {
    const { store, hints, lostWrites, isEmpty, clock, view, doubts, quietSinceMs } = this.#deps;
    const nowMs = Math.ceil(clock.nowMs());
    const unreported = view.peerIds.filter((id) => hints.needsRepair(id));
    const lostUntilMs = unreported.includes(peer) ? nowMs : lostWrites.untilMs(peer);
    // A node that started empty knows nothing of earlier writes, so what it lacks proves nothing.
    const fromMs = isEmpty ? Math.max(sinceMs, this.#startMs) : sinceMs;
    // Nor does it if this node has evicted nothing that the peer can have missed.
    const isQuiet = Math.max(quietSinceMs(), lostUntilMs) < sinceMs;
    const knownFromMs = isQuiet ? AFTER_ALL_GAPS_MS : fromMs;
    const { scans, loggedUntilMs } = doubts.record;
    const inDoubt = scans.length > 0 || loggedUntilMs > sinceMs ? [view.self] : [];
    return {
      evictedFromMs: store.highestEvictedVersion === 0n ? undefined : knownFromMs,
      lostUntilMs,
      lostFor: [...new Set([...unreported, ...inDoubt, ...lostWrites.peersSince(sinceMs)])],
      hasHints: hints.countFor(peer) > 0,
    };
  }

  /**
   * Call it after a repair of `selection` from a peer. Before that repair, this node had the peer's
   * keys up to `sinceMs`. Is interrupted if a node that it needs does not answer.
   */
  *afterRepair(peer: string, selection: Selection, sinceMs: number): Task {
    const { view, clock, progress, store, doubts } = this.#deps;
    const { topology } = view;
    if (topology === undefined || selectsNothing(selection)) return;
    const { evictedFromMs } = (yield* this.#ask(peer, sinceMs)) ?? interrupt();
    if (evictedFromMs === undefined) return;
    const found = yield* this.#findGap(evictedFromMs);
    const isNew = found.untilMs > found.fromMs;
    const loggedMs = progress.replicaState.awaitsFirstRepair ? this.#loggedGapMs : 0;
    const gap = { ...found, untilMs: Math.max(isNew ? found.untilMs : 0, loggedMs) };
    if (gap.untilMs === 0) return;
    const findUnconfirmed = (offers: Uint8Array[]) => this.#findUnconfirmed(peer, offers, gap);
    const { untilMs } = gap;
    yield* doubts.resolve({ cause: 'lost_writes', peer, selection, untilMs, findUnconfirmed });
    if (view.topology?.epoch !== topology.epoch) interrupt();
    if (isNew && store.highestEvictedVersion > 0n)
      doubts.update({ loggedUntilMs: Math.ceil(clock.nowMs()) });
  }

  /** Call it after a stream from a previous owner, which has brought no key that it has evicted. */
  *adoptWatermarksOf(source: string): Task {
    const { client, store } = this.#deps;
    const watermarks = yield* client.request<'watermarks'>(source, { kind: 'watermarks' });
    store.adoptWatermarks(typeof watermarks === 'object' ? watermarks : interrupt());
  }

  *#ask(id: string, sinceMs: number): Task<Losses | undefined> {
    const { client } = this.#deps;
    const losses =
      client.isConnected(id) && (yield* client.request<'losses'>(id, { kind: 'losses', sinceMs }));
    return typeof losses === 'object' ? losses : undefined;
  }

  /** Hints tell this node of its missed writes key by key, so they are worth waiting for. */
  *#askAfterHints(id: string, sinceMs: number): Task<Losses | undefined> {
    const { timers, clock } = this.#deps;
    for (let polls = 0; ; polls++) {
      const losses = yield* this.#ask(id, sinceMs);
      if (!losses?.hasHints) return losses;
      if (polls === HINT_WAIT.polls) return { ...losses, lostUntilMs: clock.nowMs() };
      yield* pause(timers, HINT_WAIT.intervalMs);
    }
  }

  /** Any member may have run a write, so all are asked. */
  *#findGap(fromMs: number): Task<Gap> {
    const { view, clock, progress, record } = this.#deps;
    const { peerIds } = view;
    const answers = yield* all(peerIds.map((id) => this.#askAfterHints(id, fromMs)));
    const times = peerIds.map((id, n) => {
      const answer = answers[n];
      if (answer !== undefined) record.unaskedMs.delete(id);
      return answer?.lostUntilMs ?? (view.isAlive(id) ? clock.nowMs() : 0);
    });
    // This node may itself have lost writes that it had acknowledged to their senders.
    const ownMs = progress.replicaState.mayHaveLostWrites ? this.#startMs : 0;
    const untilMs = Math.max(ownMs, ...times, ...record.unaskedMs.values());
    return { fromMs, untilMs, sharedWith: answers.flatMap((it) => it?.lostFor ?? []) };
  }

  *#findUnconfirmed(peer: string, offers: Uint8Array[], gap: Gap): Task<Uint8Array[]> {
    const { view, progress, client } = this.#deps;
    const doubtful = new Set(yield* selectEvicted(client.storeOf(peer).sendBatch, offers));
    const isWitness = (id: string): boolean =>
      id !== peer &&
      client.isConnected(id) &&
      !progress.peers.isCatchingUp(id) &&
      !gap.sharedWith.includes(id);
    for (const id of view.inSyncPeerIds.filter(isWitness)) {
      const held = [...doubtful].filter((it) => isAmong(view.groupsOf(keyOf(it))[0], id));
      const statuses = yield* executeAll(client.storeOf(id).sendBatch, offerFrame(held));
      for (const [n, it] of held.entries()) if (statuses[n] === OFFER.equal) doubtful.delete(it);
    }
    return [...doubtful];
  }
}
