/**
 * Copies the key and version of every write from the feeds to the change ring, on the main thread.
 * It records only while there are watchers, and for a while after the last, so that one can resume.
 * The backup of a durable database follows the same records.
 *
 * It has no tail of its own in the feeds, but shares that of replication. While the node
 * replicates, the replicator moves the tail and calls `record` first. Otherwise the recorder does.
 *
 * It shares the feeds' tail with replication, but has a consumer bit of its own, because that of
 * replication also makes deletes and expiry leave tombstones.
 */
import { keyOfClear } from '../../base/databases.js';
import type { Runtime } from '../../base/runtime.js';
import type { Timer } from '../../base/timers.js';
import { CHANGE_CLEAR, CHANGE_DELETE, CHANGE_SET } from '../../protocol/changes.js';
import { markCut } from '../../store/consistentCut.js';
import type { FeedReader } from '../../store/feedReader.js';
import type { Store } from '../../store/store.js';
import type { ChangeRing } from './changeRing.js';

export interface ChangeRecorderDeps extends Runtime {
  readonly store: Store;
  readonly ring: ChangeRing;
}

/** A purge is no change: the key has moved to another node. A lease is a `remove`. */
const KINDS = {
  put: CHANGE_SET,
  edit: CHANGE_SET,
  remove: CHANGE_DELETE,
  clear: CHANGE_CLEAR,
  purge: undefined,
  part: undefined,
};
/** The delay after a tick that found several changes. It lets more accumulate into one message. */
const BUSY_MS = 5;
/** Single changes are sent at once. After so many, one delay shows whether they are frequent. */
const MAX_UNDELAYED_TICKS = 16;
/** Bounds the delay of a write whose thread died before it could wake the recorder. */
const ASLEEP_MS = 500;
const STARTING_MS = 1;
/** How long recording continues after the last ticket. */
export const LINGER_MS = 60_000;

export class ChangeRecorder {
  readonly #deps: ChangeRecorderDeps;
  /** Ordered by lane, then by arena. Empty while not recording. */
  #feeds: readonly FeedReader[] = [];
  /** The lanes that may still be in a batch that began before the feeds were turned on. */
  #staleLanes: number[] = [];
  readonly #followers = new Set<(record: FeedReader) => void>();
  #timer: Timer | undefined;
  #isBusy = false;
  #isStopped = false;
  #ticket = 0;
  #ticketMs = Number.NEGATIVE_INFINITY;
  #notifiedHead = 0;
  /** The changes that were recorded since the readers were last notified. */
  #newChanges = 0;
  #undelayedTicks = 0;

  constructor(deps: ChangeRecorderDeps) {
    this.#deps = deps;
    this.#listen();
  }

  #listen(): void {
    const { writerWakeups } = this.#deps.ring;
    writerWakeups.waitAsync(writerWakeups.value, () => {
      if (this.#isStopped) return;
      this.#listen();
      if (!this.#isBusy) this.#tick();
    });
  }

  /** Passes each change and purge to `follower`, from `isComplete` until the result is called. */
  follow(follower: (record: FeedReader) => void): () => void {
    this.#followers.add(follower);
    this.#tick();
    return () => this.#followers.delete(follower);
  }

  /** Whether every write from now on is recorded. */
  get isComplete(): boolean {
    return this.#feeds.length > 0 && this.#staleLanes.length === 0;
  }

  /** Records all writes so far. Returns false if they are not whole transactions. */
  recordCut(): boolean {
    const isCut = this.isComplete && markCut(this.#feeds);
    for (const feedIndex of this.#feeds.keys()) this.record(feedIndex);
    return isCut;
  }

  /** Reads one feed to its head. */
  readonly record = (feedIndex: number): void => {
    const feed = this.#feeds[feedIndex];
    if (feed === undefined) return;
    const { ring } = this.#deps;
    const { head } = feed;
    if (feed.position === head) return;
    while (((head - feed.position) | 0) > 0 && feed.next()) {
      const kind = KINDS[feed.kind];
      if (feed.kind === 'part' || feed.isCheckpoint) continue;
      // A purge with an encoding is the record of a scan, and names no key.
      if (feed.kind === 'purge' && feed.encoding !== 0) continue;
      for (const follower of this.#followers) follower(feed);
      if (kind === undefined) continue;
      const key = kind === CHANGE_CLEAR ? keyOfClear(feed.encoding) : feed.key();
      ring.append(kind, feed.version(), key);
      this.#newChanges++;
    }
    ring.publish();
    ring.wakeIfAsleep();
  };

  #tick(): void {
    const { ring, store, clock } = this.#deps;
    const ticket = ring.lastTicket;
    const hasTickets = ticket !== this.#ticket;
    if (hasTickets) this.#ticketMs = clock.monotonicMs();
    const isFollowed = this.#followers.size > 0;
    if (!isFollowed && clock.monotonicMs() - this.#ticketMs >= LINGER_MS) {
      if (this.#feeds.length > 0) this.#stopRecording();
      return;
    }
    if (this.#feeds.length === 0) this.#startRecording();
    ring.sleepFlag.clear();
    this.#staleLanes = this.#staleLanes.filter((lane) => store.isInBatch(lane));
    const isReplicating = store.isPublishing('peers');
    for (const [feedIndex, feed] of this.#feeds.entries()) {
      this.record(feedIndex);
      if (!isReplicating) feed.release();
    }
    if (this.#staleLanes.length > 0) this.#schedule(STARTING_MS);
    else if (hasTickets || ring.head !== this.#notifiedHead) {
      this.#ticket = ticket;
      this.#notifiedHead = ring.head;
      ring.complete(ticket);
      ring.readerWakeups.notify();
      const isSparse = !hasTickets && this.#newChanges === 1;
      this.#newChanges = 0;
      if (isSparse && ++this.#undelayedTicks % MAX_UNDELAYED_TICKS !== 0) this.#sleep();
      else this.#schedule(BUSY_MS);
    } else this.#sleep();
  }

  /** Until the next write, unless one has come meanwhile. */
  #sleep(): void {
    this.#schedule(this.#deps.ring.sleepFlag.trySleep(this.#hasUnread) ? ASLEEP_MS : BUSY_MS);
  }

  readonly #hasUnread = (): boolean => this.#feeds.some(({ position, head }) => position !== head);

  #schedule(delayMs: number): void {
    this.#isBusy = delayMs !== ASLEEP_MS;
    this.#timer?.cancel();
    this.#timer = this.#deps.timers.after(delayMs, () => this.#tick()).unref();
  }

  #startRecording(): void {
    const { store, ring, random } = this.#deps;
    this.#feeds = store.openAllFeeds('watch');
    // An unused tail is stale. Moving it only afterwards would defer the writes in between.
    const unused = store.isPublishing('peers') ? [] : this.#feeds;
    for (const feed of unused) feed.skip();
    store.publish(true, 'watch');
    for (const feed of unused) feed.skip();
    this.#staleLanes = Array.from({ length: store.lanes }, (_, lane) => lane);
    ring.id = Buffer.from(random.bytes(BigUint64Array.BYTES_PER_ELEMENT)).readBigUInt64LE();
  }

  #stopRecording(): void {
    this.#timer?.cancel();
    this.#isBusy = false;
    this.#feeds = [];
    this.#deps.store.publish(false, 'watch');
  }

  stop(): void {
    this.#isStopped = true;
    this.#stopRecording();
    this.#deps.ring.wakeWriter();
  }
}
