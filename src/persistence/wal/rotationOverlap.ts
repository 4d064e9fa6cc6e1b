/**
 * Preserves the file order invariant across a rotation. Compaction drops older files first, so a
 * file must not hold an older version of a key than an earlier file does, unless it also holds the
 * newer version.
 *
 * Threads publish independently, so if two write the same key, the log may see the newer write one
 * commit before the older one. Therefore the last commit of a file peeks at the feeds again after
 * marking them. Records published after the mark will go into the next file, so any newer record
 * for the same key in this commit is duplicated there.
 */
import type { FeedReader } from '../../store/feedReader.js';
import { RecordCursor } from '../format/record.js';

/** Collects the records that must be repeated in the next file. */
export class RotationOverlap {
  readonly records: Uint8Array[] = [];
  /** For each key known to be bound for the next file, its lowest version there. */
  readonly #upcoming = new Map<string, bigint>();
  /** Minimum over `#upcoming`. Most records are older and skip the map lookup. */
  #minVersion: bigint | undefined;
  readonly #cursor = new RecordCursor();

  /**
   * Call after marking the feeds and before draining them. Returns undefined if a write may be
   * visible but not yet published.
   */
  static capture(feeds: readonly FeedReader[]): RotationOverlap | undefined {
    const overlap = new RotationOverlap();
    const allPublished = feeds.every((feed) => feed.peek(() => overlap.#addUpcoming(feed)));
    return allPublished ? overlap : undefined;
  }

  #addUpcoming(feed: FeedReader): void {
    const key = keyString(feed.key());
    const version = feed.version();
    const known = this.#upcoming.get(key) ?? version;
    this.#upcoming.set(key, known < version ? known : version);
    if (this.#minVersion === undefined || version < this.#minVersion) this.#minVersion = version;
  }

  /** Examines the complete records in `bytes[at, at + length)`, just added to the current file. */
  examine(bytes: Uint8Array, at: number, length: number): void {
    if (this.#minVersion === undefined) return;
    const cursor = this.#cursor;
    cursor.reset(bytes, at, at + length);
    while (cursor.next()) {
      const version = cursor.version();
      if (version < this.#minVersion) continue;
      const upcoming = this.#upcoming.get(keyString(cursor.key()));
      if (upcoming === undefined || version < upcoming) continue;
      this.records.push(bytes.slice(cursor.at, cursor.at + cursor.size));
    }
  }
}

const keyString = (key: Uint8Array): string => Buffer.from(key).toString('latin1');
