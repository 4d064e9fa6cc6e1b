/**
 * Reads the feeds of one arena so that each edit comes after the earlier writes of its key. Threads
 * that write one key publish in different feeds, and a replica can apply an edit only to the state
 * that it was made on.
 *
 * An edit takes a ticket after it has reserved its record and before it becomes visible, so a key's
 * tickets increase. Once the counter has been read and a feed marked, that feed has therefore
 * published every edit with a lower ticket, and every write that such an edit depends on. Each feed
 * is read up to its next edit, then the edit with the lowest ticket is taken, and so on.
 */

import { invariant } from '../../base/invariant.js';
import type { FeedReader } from '../../store/feedReader.js';

/** Maximum bytes read from one feed at a time, so that no feed starves the others. */
const READ_MAX_BYTES = 1024 * 1024;
const NO_TICKET = Number.POSITIVE_INFINITY;

interface Cursor {
  readonly feed: FeedReader;
  readBytes: number;
  /** The ticket of the edit that the feed has been read up to. */
  ticket: number;
  /** The feed's head when it was first marked after the counter had been read. */
  markedHead: number | undefined;
}

export class TicketOrder {
  /**
   * Whether the last `read` left records unread, because a thread is in the middle of a write or
   * their receiver has no room.
   */
  isBlocked = false;
  readonly #cursors: Cursor[];
  readonly #visit: (feed: FeedReader) => boolean;
  #hasRoom = true;
  /** The last reading of the counter. It is kept until its edits are read, so that none starves. */
  #endTicket = 0;

  /** `visit` gets each record of a local write, and returns whether it has room for another. */
  constructor(feeds: readonly FeedReader[], visit: (feed: FeedReader) => boolean) {
    this.#cursors = feeds.map((feed) => ({
      feed,
      readBytes: 0,
      ticket: NO_TICKET,
      markedHead: undefined,
    }));
    this.#visit = visit;
  }

  /** Reads the published records without releasing them. Returns true if a backlog remains. */
  read(hasRoom: boolean): boolean {
    this.isBlocked = false;
    // The feeds take turns at being first, because the room may suffice only for that one.
    if (hasRoom && !this.#hasRoom) this.#cursors.push(...this.#cursors.splice(0, 1));
    this.#hasRoom = hasRoom;
    for (const cursor of this.#cursors) {
      cursor.readBytes = 0;
      this.#readToEdit(cursor);
    }
    if (this.#readEdits() && this.#earliest().ticket !== NO_TICKET) {
      this.#readCounter();
      this.#readEdits();
    }
    if (this.#hasRoom) return this.#cursors.some(isOverBudget);
    this.isBlocked = this.#cursors.some(({ feed }) => feed.position !== feed.head);
    return false;
  }

  #readCounter(): void {
    this.#endTicket = this.#earliest().feed.nextTicket;
    for (const cursor of this.#cursors) cursor.markedHead = undefined;
  }

  /** Reads the edits below `#endTicket`. Returns false if some have to wait. */
  #readEdits(): boolean {
    for (let first = this.#earliest(); first.ticket < this.#endTicket; first = this.#earliest()) {
      const lagging = this.#cursors.find(mayHaveEarlierWrites);
      if (!this.#hasRoom || isOverBudget(lagging ?? first)) return false;
      if (lagging === undefined) this.#readEdit(first);
      else if (this.#mark(lagging)) this.#readToEdit(lagging);
      else return false;
    }
    return true;
  }

  #earliest(): Cursor {
    return this.#cursors.reduce(earlierOf);
  }

  #mark(cursor: Cursor): boolean {
    if (cursor.markedHead === undefined && cursor.feed.mark()) cursor.markedHead = cursor.feed.head;
    this.isBlocked = cursor.markedHead === undefined;
    return !this.isBlocked;
  }

  #readEdit(cursor: Cursor): void {
    const { feed } = cursor;
    feed.next();
    invariant(feed.kind === 'edit', 'a feed with a ticket has stopped at an edit');
    cursor.readBytes += feed.keyLength + feed.valueLength;
    this.#hasRoom = this.#visit(feed);
    this.#readToEdit(cursor);
  }

  #readToEdit(cursor: Cursor): void {
    const { feed } = cursor;
    cursor.ticket = NO_TICKET;
    while (this.#hasRoom && !isOverBudget(cursor) && feed.next()) {
      if (feed.kind === 'edit' && !feed.fromPeer) {
        cursor.ticket = feed.ticket();
        feed.unread();
        return;
      }
      cursor.readBytes += feed.keyLength + feed.valueLength;
      if (!feed.fromPeer) this.#hasRoom = this.#visit(feed);
    }
  }
}

const earlierOf = (a: Cursor, b: Cursor): Cursor => (b.ticket < a.ticket ? b : a);

const isOverBudget = ({ readBytes }: Cursor): boolean => readBytes >= READ_MAX_BYTES;

/** Whether unread records of a feed may precede the earliest edit that has been found. */
function mayHaveEarlierWrites({ feed, ticket, markedHead }: Cursor): boolean {
  if (ticket !== NO_TICKET) return false;
  if (markedHead === undefined) return true;
  // Positions wrap, so an old mark can appear to be ahead.
  return ((feed.position - markedHead) | 0) < 0 && feed.position !== feed.head;
}
