/**
 * What is in two files of a log, so that the first of them can be dropped before the second: of a
 * key, no file may hold a version older than the newest in those before it, unless it holds that
 * one, too.
 *
 * Threads publish independently of each other. Of two that wrote the same key, the log may find the
 * later change, and the earlier one only when it looks again. So before the last round of a file
 * takes what it has noticed, the feeds are looked at once more. What is there by now comes into the
 * next file, and whatever this one takes that is newer goes there, too.
 */
import type { FeedReader } from '../../store/feedReader.js';
import { RecordWalk } from '../format/record.js';

/** The records that a file shares with the next; see the top of this file. */
export class Overlap {
  readonly records: Uint8Array[] = [];
  /** The lowest version that the next file will have, for each key that is known to come. */
  readonly #coming = new Map<string, bigint>();
  /** The lowest of all: most records are older than that, and need not be looked up. */
  #lowest: bigint | undefined;
  readonly #walk = new RecordWalk();

  /**
   * Between the marks of a round and its taking of them. Nothing when there may be changes that
   * others see, but that are not published.
   */
  static among(feeds: readonly FeedReader[]): Overlap | undefined {
    const overlap = new Overlap();
    const settled = feeds.every((feed) => feed.peek(() => overlap.#expect(feed)));
    return settled ? overlap : undefined;
  }

  #expect(feed: FeedReader): void {
    const key = nameOf(feed.key());
    const version = feed.version();
    const known = this.#coming.get(key) ?? version;
    this.#coming.set(key, known < version ? known : version);
    if (this.#lowest === undefined || version < this.#lowest) this.#lowest = version;
  }

  /** Looks through records that the file takes, whole ones from `at` in `bytes`. */
  note(bytes: Uint8Array, at: number, length: number): void {
    if (this.#lowest === undefined) return;
    const walk = this.#walk;
    walk.reset(bytes, at, at + length);
    while (walk.next()) {
      const version = walk.version();
      if (version < this.#lowest) continue;
      const coming = this.#coming.get(nameOf(walk.key()));
      if (coming === undefined || version < coming) continue;
      this.records.push(bytes.slice(walk.at, walk.at + walk.size));
    }
  }
}

const nameOf = (key: Uint8Array): string => Buffer.from(key).toString('latin1');
