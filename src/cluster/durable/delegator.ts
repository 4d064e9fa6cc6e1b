/**
 * The main thread's side of the delegation (`shared/delegation.ts`). It leaves the stream to the
 * serving threads while it is *steady*: this node serves all its partitions, and all their owners
 * are in sync and linked. The main thread recalls it for everything else, such as a catch-up.
 *
 * A recall waits for no thread. The sender goes on delivering the entries that it has made, and the
 * master's new ones queue behind those. If it fails at that or stays silent, the follower is
 * unlinked. Its new claim then voids the sender's batches, and it catches up as after any failure.
 */
import { invariant } from '../../base/invariant.js';
import type { FeedReader } from '../../store/feedReader.js';
import { DELIVERED, type Delegation, MAX_DELEGATED_BYTES } from '../shared/delegation.js';
import { ROWS_MAX } from '../shared/forwardedWrites.js';
import type { StreamContext } from './context.js';
import type { CutReader } from './cutReader.js';
import type { EntryStream } from './entryStream.js';
import { BATCH_TIMEOUT_MS, type Follower } from './follower.js';

export interface DelegatorDeps extends Pick<StreamContext, 'clock' | 'view' | 'progress'> {
  readonly master: EntryStream;
  readonly feeds: readonly FeedReader[];
  readonly reader: () => CutReader;
}

/** A sender that has taken no cut this long after it was asked to loses the stream. */
const MAX_CUT_DELAY_MS = 250;
/** How long the master waits for the last entries of a sender that has not noticed its recall. */
const SILENT_SENDER_MS = 1_000;

export class Delegator {
  /** Whether the master's `cutRound` and reader are out of date, and it must not use them. */
  isDelegated = false;
  readonly #deps: DelegatorDeps;
  readonly #shared: Delegation;
  #isSteady = false;
  #isCutting = false;
  #grants = 0;
  /** The followers of the latest grant, by row. */
  #followers: readonly Follower[] = [];
  #request: { readonly round: number; readonly atMs: number } | undefined;
  #recalledAtMs = 0;

  constructor(deps: DelegatorDeps) {
    this.#deps = deps;
    this.#shared = deps.progress.delegation;
  }

  get isSteady(): boolean {
    return this.#isSteady;
  }

  /** Must be set to false before the topology, a claim or a link changes for a serving thread. */
  set isSteady(isSteady: boolean) {
    this.#isSteady = isSteady && this.#deps.view.peers.length <= ROWS_MAX;
    if (!this.#isSteady) this.#shared.withdrawGrant();
  }

  /** Whether a follower has yet to acknowledge entries of any thread. */
  get isSending(): boolean {
    return this.isDelegated ? this.#shared.isSending : this.#deps.master.isSending();
  }

  /** Delegates the stream if it is steady, and the master holds no record and no entry. */
  delegateIfAtRest(): void {
    const { master, view, reader } = this.#deps;
    if (this.isDelegated || this.#isCutting || !this.#isSteady) return;
    if (master.isSending() || reader().hasRecords) return;
    if (this.#shared.grant === 0) {
      this.#followers = view.peerIds.map(master.followerOf);
      const claims = this.#followers.map(({ claimId }) => claimId);
      this.#shared.setGrant(++this.#grants, view.topology?.version ?? 0, claims);
    }
    this.#shared.open(reader().markOf(master.cutRound));
    this.isDelegated = true;
    this.#request = undefined;
  }

  /** Asks the sender for a cut. Returns false if the master has to take it instead. */
  requestCut(): boolean {
    const { clock, progress, feeds } = this.#deps;
    const shared = this.#shared;
    if (!this.isDelegated || shared.grant === 0 || shared.isRecalled || !shared.isSending)
      return false;
    const nowMs = clock.monotonicMs();
    if (this.#request === undefined || shared.cutRound >= this.#request.round)
      this.#request = { round: progress.round + 1, atMs: nowMs };
    if (nowMs - this.#request.atMs >= MAX_CUT_DELAY_MS) return false;
    if (this.#followers.some((_, row) => shared.undeliveredOf(row) < DELIVERED)) return false;
    // The sender may itself be waiting for room in its feed, which only a reader can make.
    if (feeds.some((it, n) => it.bytesAfter(shared.positionOf(n)) > MAX_DELEGATED_BYTES))
      return false;
    shared.cutRequests.notify();
    return true;
  }

  /** Recalls the stream, and has the master take a cut. Returns false if none is possible now. */
  cut(): boolean {
    const { master, reader } = this.#deps;
    if (this.isDelegated) {
      if (!this.#shared.recall()) return false;
      this.isDelegated = false;
      this.#adopt();
    }
    // The end of the sender's entries counts as an acknowledgement, which would delegate again.
    this.#isCutting = true;
    this.#checkLastEntries();
    invariant(this.#shared.isRecalled, 'no serving thread can cut while the master does');
    const isCut = master.replicate(reader());
    this.#isCutting = false;
    return isCut;
  }

  /** Continues from the last cut of a serving thread. */
  #adopt(): void {
    const { master, reader, progress, clock } = this.#deps;
    const shared = this.#shared;
    const { mark } = shared;
    invariant(!master.isSending(), 'the master makes no entry while the stream is delegated');
    reader().continueFrom(mark);
    master.cutRound = mark.round;
    this.#recalledAtMs = clock.monotonicMs();
    const rounds = this.#followers.map((_, row) => Math.abs(shared.undeliveredOf(row)));
    const firstOpenRound = progress.durable.committedRound + 1;
    for (const [row, round] of rounds.entries())
      if (round !== DELIVERED) this.#followers[row]?.awaitSender(Math.min(round, firstOpenRound));
    // Only the sender knows which partitions its open entries belong to.
    if (firstOpenRound <= mark.round) master.awaitQuorums(firstOpenRound, master.sets.keys());
    if (rounds.some((round) => round !== DELIVERED)) shared.cutRequests.notify();
  }

  #checkLastEntries(): void {
    const shared = this.#shared;
    for (const [row, follower] of this.#followers.entries()) {
      if (!follower.awaitsSender) continue;
      const round = shared.undeliveredOf(row);
      const limitMs = shared.sender === undefined ? BATCH_TIMEOUT_MS : SILENT_SENDER_MS;
      const isLate = this.#deps.clock.monotonicMs() - this.#recalledAtMs >= limitMs;
      if (round === DELIVERED) follower.onSenderDone();
      else if (round < DELIVERED || isLate) follower.unlinkAll();
    }
  }

  /** The latest round up to which a follower has all entries, whichever thread has made them. */
  deliveredRound(follower: Follower): number {
    const { awaitedRound, missedRound } = follower;
    const cutRound = this.isDelegated ? this.#shared.cutRound : this.#deps.master.cutRound;
    const row = this.isDelegated ? this.#followers.indexOf(follower) : -1;
    const undelivered = row < 0 ? DELIVERED : Math.abs(this.#shared.undeliveredOf(row));
    const senderRound = undelivered === DELIVERED ? cutRound : undelivered - 1;
    return Math.min(cutRound, senderRound, awaitedRound - 1, missedRound - 1);
  }
}
