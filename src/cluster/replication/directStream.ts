/**
 * Sends a thread's writes to their other owners before the thread answers them, so that a crash of
 * the node loses none. It is a shortcut past the main thread's fan-out, which remains responsible.
 *
 *        taken           confirmed             position      head
 *   ───────┴─────────────────┴────────────────────┴───────────┴──   the thread's feed
 *            the owners have    sent; each turn      not sent
 *            applied these      awaits responses
 *
 * The fan-out frees confirmed records without reading them. It sends all others again, with its
 * queues, retries and hints, so this class keeps no copy and repeats nothing. After any trouble it
 * *leaves* the records so far to the fan-out, and confirms no later one until that has taken them.
 * A merge may arrive any number of times, so sending one twice does no harm.
 */

import type { Clock } from '../../base/clock.js';
import { databaseOf, isInMask } from '../../base/databases.js';
import type { Timers } from '../../base/timers.js';
import type { Confirm } from '../../pipeline/stage.js';
import type { WriteSink } from '../../pipeline/stages/handOver.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import type { FeedReader } from '../../store/feedReader.js';
import type { ClusterView } from '../../topology/view.js';
import { DIRECT_FRAME_BYTES, DirectLink, type DirectLinkDeps } from './directLink.js';
import { unhurriedFenceOf } from './epochFence.js';
import { hasReached } from './feedShares.js';
import { OwnerRoutes } from './ownerRoutes.js';
import { ProgressPoller } from './progressPoller.js';
import { encodeReplicatedWrite } from './replicatedWrite.js';
import type { ReplicationProgress } from './replicationProgress.js';

export type DirectLinks = Omit<DirectLinkDeps, 'view' | 'progress' | 'onResponses' | 'onDown'>;

export interface DirectStreamDeps {
  readonly view: ClusterView;
  readonly progress: ReplicationProgress;
  readonly clock: Clock;
  readonly timers: Timers;
  /** This thread's feed in each arena, for the consumer `peers`. */
  readonly feeds: readonly FeedReader[];
  /** The index of the first of them among the feeds of all lanes. */
  readonly firstFeedIndex: number;
  readonly direct?: DirectOptions | undefined;
}

/** Without these, the thread leaves all its writes to the fan-out, and waits for nothing. */
export interface DirectOptions {
  readonly links: DirectLinks;
  /** The oldest topology version under which this thread may have routed a write. */
  readonly topologyVersion: () => number;
  /** Whether other threads serve clients too, whose edits of a key only the fan-out can order. */
  readonly hasOtherWriters: boolean;
}

/** The writes of one `flush`. */
interface Turn {
  readonly id: number;
  /** The end of its records in each feed. */
  readonly positions: readonly number[];
  responsesDue: number;
}

/** A larger record would make every thread's buffers as large. */
const MAX_RECORD_BYTES = 4 * DIRECT_FRAME_BYTES;
const ID_MASK = 2 ** 30 - 1;

export class DirectStream implements WriteSink {
  readonly #deps: DirectStreamDeps;
  readonly #links = new Map<string, DirectLink>();
  readonly #routes: OwnerRoutes<readonly DirectLink[]>;
  /** Unconfirmed and oldest first, with consecutive ids. */
  #turns: Turn[] = [];
  #nextId = 0;
  #fence: { readonly version: number; readonly bytes: Uint8Array } | undefined;
  /** The positions that were last left to the fan-out, until it has taken them. */
  #left: readonly number[] | undefined;
  readonly #poller: ProgressPoller;
  readonly #waiters: { readonly positions: readonly number[]; readonly done: Confirm }[] = [];
  /** The state of the current turn: responses to expect, and the cause of a failure. */
  #responsesDue = 0;
  #lacksOwner = false;
  #needsFanOut = false;

  constructor(deps: DirectStreamDeps) {
    const { view } = deps;
    this.#deps = deps;
    this.#routes = new OwnerRoutes({ view, create: (ids) => this.#linksTo(ids) });
    this.#poller = new ProgressPoller({ ...deps, poll: () => this.#releaseWaiters() });
    view.onTopology(() => this.#onTopology());
  }

  #onTopology(): void {
    const { view } = this.#deps;
    this.#routes.clear();
    this.#fence = undefined;
    // These turns were routed by the previous topology.
    if (this.#turns.length > 0) this.#giveUp();
    for (const [id, link] of this.#links) {
      const member = view.memberOf(id);
      if (member?.host === link.member.host && member.port === link.member.port) continue;
      link.stop();
      this.#links.delete(id);
    }
  }

  /** A link is opened for the first write that its peer owns. */
  #linksTo(ids: readonly string[]): readonly DirectLink[] {
    const { view, progress, direct } = this.#deps;
    if (direct === undefined) return [];
    const onResponses = (responses: ResponseReader): void => this.#onResponses(responses);
    const onDown = (): void => this.#giveUp();
    const deps = { ...direct.links, view, progress, onResponses, onDown };
    return view.peers
      .filter(({ id }) => ids.includes(id))
      .map((member) => {
        const link = this.#links.get(member.id) ?? new DirectLink(deps, member);
        this.#links.set(member.id, link);
        return link;
      });
  }

  flush(done: Confirm): boolean {
    const { progress, feeds, direct, view } = this.#deps;
    if (!progress.shares.isOpen) return true;
    if (direct === undefined || view.mayHaveDiverged) {
      for (const feed of feeds) feed.skipTo(feed.head);
      this.#giveUp();
      return true;
    }
    this.#responsesDue = 0;
    this.#lacksOwner = this.#needsFanOut = false;
    const nowMs = this.#deps.clock.nowMs();
    for (let n = 0; n < feeds.length; n++) this.#read(n, nowMs);
    for (const link of this.#links.values()) if (link.count > 0) this.#send(link);
    const positions = feeds.map(({ position }) => position);
    if (this.#needsFanOut) return this.#awaitFanOut(positions, done);
    if (this.#lacksOwner) {
      this.#leave();
      progress.wakeIfAsleep();
      return true;
    }
    this.#turns.push({ id: this.#nextId, positions, responsesDue: this.#responsesDue });
    this.#nextId = (this.#nextId + 1) & ID_MASK;
    if (this.#responsesDue === 0) this.#confirm();
    if (progress.shares.readsAll) progress.wakeIfAsleep();
    return true;
  }

  #read(index: number, nowMs: number): void {
    const { feeds, view, progress, firstFeedIndex } = this.#deps;
    const feed = feeds[index] as FeedReader;
    // The fan-out frees records just before it sends them.
    if (
      feed.skipReleased() &&
      !hasReached(progress.shares.takenOf(firstFeedIndex + index), feed.position)
    )
      this.#needsFanOut = true;
    const { durable } = view;
    while (feed.next()) {
      if (feed.fromPeer) continue;
      if (!this.#maySend(feed)) {
        this.#needsFanOut = true;
        continue;
      }
      if (durable !== 0 && isInMask(durable, databaseOf(feed.memory, feed.keyAt, feed.valueAt)))
        continue;
      for (const link of this.#routes.of(feed)) this.#put(link, feed, nowMs);
    }
  }

  #maySend({ kind, isRenewal, valueLength }: FeedReader): boolean {
    if (valueLength > MAX_RECORD_BYTES || kind === 'clear' || kind === 'part') return false;
    // An edit must not overtake an earlier one that the fan-out has yet to send.
    const isOrdered = this.#deps.direct?.hasOtherWriters === false && !this.#needsFanOut;
    return kind !== 'edit' || isRenewal || isOrdered;
  }

  #put(link: DirectLink, feed: FeedReader, nowMs: number): void {
    if (!link.isUp) {
      // If the fan-out has a connection, it can still send the write before its answer.
      if (this.#deps.progress.canAcknowledge(link.member.id)) this.#needsFanOut = true;
      else this.#lacksOwner = true;
      return;
    }
    if (link.count === 0 && link.isSlow) {
      this.#lacksOwner = true;
      return;
    }
    const frame = link.begin(this.#currentFence(), this.#nextId);
    encodeReplicatedWrite(frame, this.#nextId, feed, nowMs);
    if (frame.at >= DIRECT_FRAME_BYTES) this.#send(link);
  }

  #currentFence(): Uint8Array {
    const { view, direct } = this.#deps;
    const version = direct?.topologyVersion() ?? 0;
    if (this.#fence?.version !== version)
      this.#fence = { version, bytes: unhurriedFenceOf(view, version) };
    return this.#fence.bytes;
  }

  #send(link: DirectLink): void {
    this.#responsesDue += link.count + Number(this.#deps.view.hasPrimaries);
    if (!link.send()) this.#lacksOwner = true;
  }

  #onResponses(responses: ResponseReader): void {
    while (responses.next()) {
      const turns = this.#turns;
      const turn = turns[(responses.id - (turns[0]?.id ?? 0)) & ID_MASK];
      if (turn === undefined) continue;
      if (isApplied(responses.status)) turn.responsesDue--;
      else this.#giveUp();
    }
    this.#confirm();
  }

  #confirm(): void {
    const { view, progress, firstFeedIndex } = this.#deps;
    const turns = this.#turns;
    const open = turns.findIndex(({ responsesDue }) => responsesDue > 0);
    const last = turns.splice(0, open < 0 ? turns.length : open).at(-1);
    if (this.#left !== undefined && this.#isTaken(this.#left)) this.#left = undefined;
    if (last === undefined || this.#left !== undefined) return;
    for (const [n, position] of last.positions.entries())
      progress.shares.confirm(firstFeedIndex + n, position, view.topology?.version ?? 0);
  }

  #isTaken(positions: readonly number[]): boolean {
    const { progress, firstFeedIndex } = this.#deps;
    const { shares } = progress;
    return positions.every((it, n) => hasReached(shares.takenOf(firstFeedIndex + n), it));
  }

  /** Makes the fan-out responsible for every record that this thread has read. */
  #leave(): void {
    const { progress, feeds, firstFeedIndex } = this.#deps;
    this.#turns = [];
    // The responses to a turn that was not completed must not count for the next.
    this.#nextId = (this.#nextId + 1) & ID_MASK;
    this.#left = feeds.map(({ position }) => position);
    for (const [n, position] of this.#left.entries())
      progress.shares.leave(firstFeedIndex + n, position);
  }

  #giveUp(): void {
    this.#leave();
    this.#deps.progress.wakeReplicator();
  }

  #awaitFanOut(positions: readonly number[], done: Confirm): false {
    this.#giveUp();
    // The poller checks at once, and `done` must not be called from here.
    if (this.#waiters.push({ positions, done }) === 1)
      this.#deps.timers.soon(() => this.#poller.start());
    return false;
  }

  /** Returns true if some answers still wait. */
  #releaseWaiters(): boolean {
    const { shares } = this.#deps.progress;
    const waiters = this.#waiters;
    const open = waiters.findIndex(({ positions }) => shares.isOpen && !this.#isTaken(positions));
    for (const { done } of waiters.splice(0, open < 0 ? waiters.length : open)) done(STATUS.OK);
    return waiters.length > 0;
  }

  stop(): void {
    this.#poller.stop();
    for (const link of this.#links.values()) link.stop();
  }
}

/** VERSION_MISMATCH answers the fence: the peer knows a later topology, with other owners. */
function isApplied(status: number): boolean {
  return status < FIRST_ERROR && status !== STATUS.BEHIND && status !== STATUS.VERSION_MISMATCH;
}
