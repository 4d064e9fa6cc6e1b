/**
 * Lets a thread that serves requests make a commit itself, so that the kernel has its writes before
 * it answers them, and no other thread has to wake up for that.
 *
 * It does so only where `write` is known to be a copy into the page cache. It leaves the commit to
 * the log thread during a sync, for which a file system may make writers wait, and after a slow or
 * failed write. The log thread also makes the commits that are large, that end a file, or that
 * have locations to record.
 */
import type { Clock } from '../../base/clock.js';
import { invariant } from '../../base/invariant.js';
import type { FeedReader } from '../../store/feedReader.js';
import type { Store } from '../../store/store.js';
import type { FileSink } from '../disk/device.js';
import type { DataKeys } from '../disk/encryption.js';
import { loadChecksum } from '../format/checksum.js';
import { LogFile } from '../format/logFile.js';
import { BUFFER_BYTES } from '../format/sharedLogFile.js';
import { copySpan, FeedCommit } from './feedCommit.js';
import type { PositionTable } from './positionTable.js';
import type { WalState } from './walState.js';

/** After a write that took this long, the log thread writes until one of its own is quick. */
export const SLOW_WRITE_MS = 20;
/** The rest of the buffer is for the headers of the blocks. */
const MAX_COMMIT_BYTES = BUFFER_BYTES - BUFFER_BYTES / 16;

/** With `locked`, the log makes progress when the other thread is done. */
export type AppendResult = 'written' | 'locked' | 'declined';

export interface AppenderDeps {
  readonly walState: WalState;
  readonly store: Pick<Store, 'durableDatabases' | 'openAllFeeds'>;
  readonly lane: number;
  readonly clock: Clock;
  readonly keys: DataKeys;
  /** Absent on a node that can never have peers. */
  readonly positions: PositionTable | undefined;
  /** The file that the log thread has opened. */
  readonly fileOf: (descriptor: number) => FileSink;
}

export class Appender {
  readonly #deps: AppenderDeps;
  readonly #feeds: readonly FeedReader[];
  readonly #commit: FeedCommit;
  #file: LogFile | undefined;

  constructor(deps: AppenderDeps) {
    this.#deps = deps;
    this.#feeds = deps.store.openAllFeeds();
    this.#commit = new FeedCommit(this.#feeds, deps.walState.activeFile, deps.positions);
    loadChecksum();
  }

  /** Writes the published records of all threads, if it can do so without waiting. */
  append(): AppendResult {
    const { walState, lane } = this.#deps;
    // Without the lock this is only a hint, which keeps the thread out of the log thread's way.
    if (walState.activeFile.get('limit') === 0) return 'declined';
    if (!walState.activeFile.tryLock(lane)) return 'locked';
    const result = this.#append() ? 'written' : 'declined';
    this.#commit.positions?.putBack();
    walState.unlock();
    return result;
  }

  #append(): boolean {
    const { walState, clock } = this.#deps;
    const active = walState.activeFile;
    const commit = this.#commit;
    if (active.get('limit') === 0) return false;
    const file = this.#resumeFile();
    const sequence = walState.beginCommit();
    commit.mark();
    if (!commit.isComplete || !this.#mayWrite(file)) return false;
    const startMs = clock.monotonicMs();
    this.#copyRecords(file);
    const isWritten = tryFlush(file);
    file.suspend();
    if (!isWritten || clock.monotonicMs() - startMs > SLOW_WRITE_MS) active.set('limit', 0);
    if (isWritten) walState.markWritten(active.get('changes'), sequence);
    return isWritten;
  }

  #resumeFile(): LogFile {
    const { walState, keys, fileOf } = this.#deps;
    const active = walState.activeFile;
    if (this.#file?.number !== active.file.number)
      this.#file = LogFile.attach(fileOf(active.get('descriptor')), active.file, keys);
    this.#file.resume();
    invariant(this.#file.pendingBytes === 0, 'only the log thread repeats a failed write');
    return this.#file;
  }

  #mayWrite(file: LogFile): boolean {
    const { walState, store } = this.#deps;
    const active = walState.activeFile;
    if (store.durableDatabases !== active.get('durableDatabases')) return false;
    let bytes = this.#commit.positions?.recordBytes ?? 0;
    for (const feed of this.#feeds) bytes += feed.pendingBytes;
    return bytes <= MAX_COMMIT_BYTES && file.length + bytes <= active.get('limit');
  }

  #copyRecords(file: LogFile): void {
    const { walState } = this.#deps;
    if (this.#commit.needsBatch) file.beginBatch();
    for (const feed of this.#feeds) {
      if (feed.position === feed.marked) continue;
      while (copySpan(feed, file, walState.activeFile)) walState.add('bytes', feed.spanBytes);
      feed.release();
    }
    this.#commit.end(file);
  }
}

/** The blocks stay in the shared buffer, so the log thread repeats the write and reports it. */
function tryFlush(file: LogFile): boolean {
  try {
    file.flush();
    return true;
  } catch {
    return false;
  }
}
