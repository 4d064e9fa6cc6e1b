/**
 * The end of the log's active file, in memory that all threads share. The thread that holds the
 * lock may append to the file: the log thread, or a thread that is about to answer its own writes
 * (`appender.ts`). All other fields are read and written under the lock.
 *
 *   0 lock i32 | 4 wanted i32 | 8 the `TERMS`, f64 each | `SharedLogFile` | `LoggedPositions`
 */
import { SHARED_FILE_BYTES, SharedLogFile } from '../format/sharedLogFile.js';
import { LOGGED_POSITIONS_BYTES, LoggedPositions } from './positionLog.js';

const LOCK = 0;
const WANTED = 1;
const FREE = 0;
const LOG_THREAD = -1;

const TERMS = [
  /** The length up to which serving threads may extend the file; 0 while they may not write. */
  'limit',
  'descriptor',
  /** The mask of durable databases that the manifest has. */
  'durableDatabases',
  /** The mask of the databases whose keys the log leaves out. It is set once, before any write. */
  'skippedDatabases',
  /** The `changeSequence` and the `commitSequence` of the last cut that the file has. */
  'changes',
  'commits',
] as const;

type Term = (typeof TERMS)[number];

const TERMS_AT = 8;
const FILE_AT = TERMS_AT + 8 * TERMS.length;
const POSITIONS_AT = FILE_AT + SHARED_FILE_BYTES;
const INDEX = Object.fromEntries(TERMS.map((name, at) => [name, at])) as Record<Term, number>;

export const ACTIVE_FILE_BYTES = POSITIONS_AT + LOGGED_POSITIONS_BYTES;

export class ActiveFile {
  readonly file: SharedLogFile;
  readonly positions: LoggedPositions;
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #terms: Float64Array<SharedArrayBuffer>;

  constructor(buffer: SharedArrayBuffer, at: number) {
    this.#words = new Int32Array(buffer, at, 2);
    this.#terms = new Float64Array(buffer, at + TERMS_AT, TERMS.length);
    this.file = new SharedLogFile(buffer, at + FILE_AT);
    const logged = Buffer.from(buffer, at + POSITIONS_AT, LOGGED_POSITIONS_BYTES);
    this.positions = new LoggedPositions(logged);
  }

  get(name: Term): number {
    return this.#terms[INDEX[name]] as number;
  }

  set(name: Term, value: number): void {
    this.#terms[INDEX[name]] = value;
  }

  /** Never waits. The log thread goes first, because its commit has every thread's writes too. */
  tryLock(lane: number): boolean {
    if (Atomics.load(this.#words, WANTED) !== 0) return false;
    return Atomics.compareExchange(this.#words, LOCK, FREE, lane + 1) === FREE;
  }

  /** Blocks the log thread until it has the lock. */
  lock(): void {
    const words = this.#words;
    Atomics.store(words, WANTED, 1);
    for (let holder: number; ; Atomics.wait(words, LOCK, holder)) {
      holder = Atomics.compareExchange(words, LOCK, FREE, LOG_THREAD);
      if (holder === FREE) break;
    }
    Atomics.store(words, WANTED, 0);
  }

  unlock(): void {
    Atomics.store(this.#words, LOCK, FREE);
    if (Atomics.load(this.#words, WANTED) !== 0) Atomics.notify(this.#words, LOCK);
  }

  isLockedBy(lane: number): boolean {
    return Atomics.load(this.#words, LOCK) === lane + 1;
  }
}
