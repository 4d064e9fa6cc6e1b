/** Hands a thread's writes to the data log: by a commit of its own, or of the log thread. */
import type { Appender } from '../../persistence/wal/appender.js';
import { ABANDONED, type WalState } from '../../persistence/wal/walState.js';
import { STATUS } from '../../protocol/status.js';
import type { Confirm } from '../stage.js';
import type { WriteSink } from './handOver.js';

export class LogSink implements WriteSink {
  readonly #walState: WalState;
  readonly #appender: Pick<Appender, 'append'> | undefined;
  /** Oldest first, each with the commit that will have its writes. */
  readonly #waiters: { readonly sequence: number; readonly done: Confirm }[] = [];
  /** Whether another thread was in a commit, which may have begun too early for the waiters. */
  #wasLocked = false;
  #isWatching = false;

  /** Without an `appender`, the log thread makes all commits. */
  constructor(walState: WalState, appender: Pick<Appender, 'append'> | undefined) {
    this.#walState = walState;
    this.#appender = appender;
  }

  flush(done: Confirm): boolean {
    const walState = this.#walState;
    // Under `always`, the answers wait for a sync anyway.
    if (walState.fsync === 'always' || walState.status === ABANDONED) return true;
    const { progress } = walState;
    const sequence = walState.syncSequence();
    if (this.#commit()) return true;
    this.#waiters.push({ sequence, done });
    // A log that has failed makes no more progress.
    this.#watch(walState.writeFailure === undefined ? progress : progress - 1);
    return false;
  }

  /** Like `flush`, for a caller that watches the log itself. */
  commit(): void {
    if (this.#appender?.append() !== 'written') this.#walState.wake();
  }

  /** Returns true if it has written all records. If not, the log will make progress. */
  #commit(): boolean {
    const result = this.#appender?.append() ?? 'declined';
    this.#wasLocked = result === 'locked';
    if (result === 'declined') this.#walState.wake();
    return result === 'written';
  }

  #watch(progress: number): void {
    if (this.#isWatching) return;
    this.#isWatching = true;
    this.#walState.onProgress(progress, this.#onProgress);
  }

  readonly #onProgress = (): void => {
    const walState = this.#walState;
    const waiters = this.#waiters;
    const { progress } = walState;
    const last = waiters.at(-1);
    if (this.#wasLocked && last && !walState.isCommitWritten(last.sequence)) this.#commit();
    for (let first = waiters[0]; first !== undefined; first = waiters[0]) {
      const isWritten = walState.isCommitWritten(first.sequence) || walState.status === ABANDONED;
      const status = isWritten ? STATUS.OK : walState.writeFailure;
      if (status === undefined) break;
      waiters.shift();
      first.done(status, 'disk');
    }
    this.#isWatching = false;
    if (waiters.length > 0) this.#watch(progress);
  };
}
