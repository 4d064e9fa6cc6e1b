/**
 * The fan-out's side of the threads' direct streams (`directStream.ts`). It moves the fan-out's
 * readers past the records that need no sending, and tells when the fan-out must read the others.
 */
import type { FeedReader } from '../../store/feedReader.js';
import { ACK_DELAY_MS } from './directLink.js';
import type { NodeContext } from './nodeContext.js';

export interface SentRecordsDeps extends Pick<NodeContext, 'clock' | 'view' | 'progress'> {
  readonly feeds: readonly FeedReader[];
  /** Whether the current record belongs to a database that has a stream of its own. */
  readonly isDurable: (feed: FeedReader) => boolean;
  /** Remote clusters get every write from the main thread. */
  readonly remotes?: { put(feed: FeedReader, nowMs: number): void } | undefined;
}

/** The records of a feed are sent again if none of them is confirmed for this long. */
const MAX_STALL_MS = 5 * ACK_DELAY_MS;

export class SentRecords {
  /** Whether the last `skipConfirmed` has found a feed with records, and could skip none. */
  isStalled = false;
  readonly #deps: SentRecordsDeps;
  /** For each feed, the position of its first unconfirmed write, and when that was first seen. */
  readonly #stalls: ({ readonly position: number; readonly sinceMs: number } | undefined)[] = [];
  #isOverdue = false;

  constructor(deps: SentRecordsDeps) {
    this.#deps = deps;
  }

  /** Whether a thread has given up on records that the fan-out has not read. */
  get hasLeftRecords(): boolean {
    const { feeds, progress } = this.#deps;
    return feeds.some((feed, feedIndex) => isUnread(feed, progress.shares.leftOf(feedIndex)));
  }

  /** As of the last `skipConfirmed`. */
  get needsReading(): boolean {
    return this.#isOverdue || this.hasLeftRecords;
  }

  skipConfirmed(): void {
    const { feeds, view, progress, clock } = this.#deps;
    const nowMs = clock.monotonicMs();
    const version = view.topology?.version ?? -1;
    this.isStalled = this.#isOverdue = false;
    for (const [feedIndex, feed] of feeds.entries()) {
      const confirmed = progress.shares.takeConfirmed(feedIndex, version);
      const isConfirmed = confirmed !== undefined && isUnread(feed, confirmed);
      if (isConfirmed) this.#skipTo(feed, confirmed);
      if (!this.#findOwnWrite(feed)) {
        this.#stalls[feedIndex] = undefined;
        continue;
      }
      const { position } = feed;
      const earlier = this.#stalls[feedIndex];
      const stall = earlier?.position === position ? earlier : { position, sinceMs: nowMs };
      this.#stalls[feedIndex] = stall;
      this.isStalled ||= !isConfirmed;
      this.#isOverdue ||= nowMs - stall.sinceMs >= MAX_STALL_MS;
      this.#isOverdue ||= feed.isHalfUnread;
    }
  }

  /** The fan-out has read all feeds, so none waits for a confirmation. */
  onRead(): void {
    this.isStalled = false;
  }

  #skipTo(feed: FeedReader, position: number): void {
    const { remotes, clock } = this.#deps;
    const nowMs = clock.nowMs();
    while (remotes !== undefined && feed.position !== position && feed.next())
      if (!feed.fromPeer) remotes.put(feed, nowMs);
    feed.skipTo(position);
  }

  /** Stops before the next record that the fan-out would send. Returns false if there is none. */
  #findOwnWrite(feed: FeedReader): boolean {
    const { isDurable, remotes } = this.#deps;
    feed.markHead();
    while (feed.nextMarked()) {
      if (feed.fromPeer) continue;
      if (feed.kind !== 'clear' && remotes === undefined && isDurable(feed)) continue;
      feed.unread();
      return true;
    }
    return false;
  }
}

/** Whether `end` is the end of a record that the reader has yet to read. */
function isUnread({ position, head }: FeedReader, end: number): boolean {
  return end !== position && (end - position) >>> 0 <= (head - position) >>> 0;
}
