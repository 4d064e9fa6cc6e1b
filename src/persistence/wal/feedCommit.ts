/** The steps of a commit that are the same on the log thread and on a thread that serves. */
import { databaseOf, isInMask } from '../../base/databases.js';
import { commitSequence, takeCut } from '../../store/consistentCut.js';
import type { FeedReader } from '../../store/feedReader.js';
import { copyShared } from '../../store/sharedMemoryCopy.js';
import type { LogFile } from '../format/logFile.js';
import { RecordCursor } from '../format/record.js';
import type { ActiveFile } from './activeFile.js';
import { PositionLog } from './positionLog.js';
import type { PositionTable } from './positionTable.js';

/** About as long as a running thread takes to store a transaction. */
const ATTEMPTS = 100;

export class FeedCommit {
  /** Whether the marks are a cut, and include every write that was visible before `mark`. */
  isComplete = true;
  /** The `changeSequence` at the marks, if they are a cut. */
  changes: number | undefined;
  /** Absent on a node that can never have peers. */
  readonly positions: PositionLog | undefined;
  #commits = 0;
  readonly #feeds: readonly FeedReader[];
  readonly #active: ActiveFile;

  constructor(feeds: readonly FeedReader[], active: ActiveFile, table: PositionTable | undefined) {
    this.#feeds = feeds;
    this.#active = active;
    this.positions = table && new PositionLog(table, active.positions);
  }

  /** Marks the records that no thread has logged yet, and reads the positions at those marks. */
  mark(): void {
    const feeds = this.#feeds;
    let isPublished = true;
    for (const feed of feeds) {
      feed.skipToTail();
      if (!feed.mark()) isPublished = false;
    }
    this.changes = undefined;
    for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
      const commits = commitSequence(feeds);
      if (commits === undefined) continue;
      const changes = takeCut(feeds, this.positions?.capture);
      if (commitSequence(feeds) !== commits) continue;
      this.changes = changes;
      this.#commits = commits;
      break;
    }
    this.isComplete = isPublished && this.changes !== undefined;
  }

  /** Whether the marked records may include some of a transaction or of a durable database. */
  get needsBatch(): boolean {
    const active = this.#active;
    return this.changes !== active.get('changes') || this.#commits !== active.get('commits');
  }

  /** Follows the marked records. If they end at a cut, adds its positions and ends the batch. */
  end(file: LogFile): void {
    if (this.changes === undefined) return;
    const positions = this.positions?.takeRecord();
    if (positions !== undefined) file.add(positions);
    file.endBatch();
    this.#active.set('changes', this.changes);
    this.#active.set('commits', this.#commits);
  }
}

const cursor = new RecordCursor();

/** Removes the keys of a mask of databases from some records, in place. Returns the length left. */
export function dropDatabases(mask: number, bytes: Uint8Array, at = 0, end = bytes.length): number {
  if (mask === 0) return end - at;
  let to = at;
  for (cursor.reset(bytes, at, end); cursor.next(); ) {
    const database = databaseOf(bytes, cursor.keyAt, cursor.valueAt);
    if (cursor.kind !== 'clear' && isInMask(mask, database)) continue;
    bytes.copyWithin(to, cursor.at, cursor.at + cursor.size);
    to += cursor.size;
  }
  if (cursor.problem !== undefined)
    throw new Error(`invalid record in the change feed: ${cursor.problem}`);
  return to - at;
}

/** Copies the next marked records of a feed into the file's buffer. False if none are left. */
export function copySpan(feed: FeedReader, file: LogFile, active: ActiveFile): boolean {
  if (!feed.nextSpan(file.blockFreeBytes)) return false;
  const { spanAt, spanBytes } = feed;
  const at = file.reserve(spanBytes);
  copyShared(file.bytes, at, feed.memory, spanAt, spanAt + spanBytes);
  const skipped = active.get('skippedDatabases');
  file.appendReserved(dropDatabases(skipped, file.bytes, at, at + spanBytes));
  return true;
}
