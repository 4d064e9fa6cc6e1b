/**
 * Lane ownership, shared by all threads of a cache. Each change is one atomic instruction, so a
 * thread may stop between any two.
 *
 *   a lane's word   its owner's thread number, or 0 if it is free, above the bit `ABANDONED`
 *   a lane's lock   the number of the thread that is recovering the lane, or 0
 *   last word       1 once the creating thread has closed the cache
 *
 * No call runs on an *abandoned* lane, and any thread may recover it under its lock. An owner
 * abandons its lane when a call has been interrupted, and uses it again once it is recovered.
 */
import { announceThread, hasExited, THIS_THREAD } from './threadPresence.js';

export const ABANDONED = 1;
const NO_THREAD = 0;

const ownerIn = (word: number): number => word >>> 1;

/** Maps lanes to their owners. */
export class LaneTable {
  readonly lanes: number;
  /** Starts with the words of the lanes. */
  readonly words: Int32Array<SharedArrayBuffer>;

  constructor(shared: SharedArrayBuffer) {
    this.words = new Int32Array(shared);
    this.lanes = (this.words.length - 1) / 2;
  }

  /** Creates a table of `lanes` free lanes. */
  static create(lanes: number): LaneTable {
    return new LaneTable(new SharedArrayBuffer((2 * lanes + 1) * Int32Array.BYTES_PER_ELEMENT));
  }

  /** Claims a free lane for this thread, which may be abandoned; undefined if there is none. */
  claim(): number | undefined {
    announceThread();
    for (let lane = 0; lane < this.lanes; lane++) {
      for (let word = this.#word(lane); ownerIn(word) === NO_THREAD; word = this.#word(lane)) {
        const claimed = (THIS_THREAD << 1) | word;
        if (Atomics.compareExchange(this.words, lane, word, claimed) === word) return lane;
      }
    }
    return undefined;
  }

  #word(lane: number): number {
    return Atomics.load(this.words, lane);
  }

  abandon(lane: number): void {
    Atomics.or(this.words, lane, ABANDONED);
  }

  /** Frees and abandons a lane of this thread, which also gives up any lock that it has left. */
  release(lane: number): void {
    Atomics.store(this.words, lane, ABANDONED);
    for (let lock = this.lanes; lock < 2 * this.lanes; lock++)
      Atomics.compareExchange(this.words, lock, THIS_THREAD, NO_THREAD);
  }

  /** Frees the locks of threads that have exited, and frees and abandons their selected lanes. */
  releaseExited(isSelected: (lane: number) => boolean = () => true): void {
    const { words, lanes } = this;
    for (let lane = 0; lane < lanes; lane++) {
      const holder = Atomics.load(words, lanes + lane);
      if (holder !== NO_THREAD && hasExited(holder))
        Atomics.compareExchange(words, lanes + lane, holder, NO_THREAD);
      const word = this.#word(lane);
      if (ownerIn(word) !== NO_THREAD && isSelected(lane) && hasExited(ownerIn(word)))
        Atomics.compareExchange(words, lane, word, ABANDONED);
    }
  }

  countOwned(): number {
    let owned = 0;
    for (let lane = 0; lane < this.lanes; lane++)
      if (ownerIn(this.#word(lane)) !== NO_THREAD) owned++;
    return owned;
  }

  /**
   * If the lane is abandoned, runs `recover` under its lock. Returns false if it remains abandoned,
   * because another thread has the lock or `recover` has returned false.
   */
  recoverWith(lane: number, recover: (hasOwner: boolean) => boolean): boolean {
    const { words } = this;
    const lock = this.lanes + lane;
    try {
      if ((this.#word(lane) & ABANDONED) === 0) return true;
      const holder = Atomics.compareExchange(words, lock, NO_THREAD, THIS_THREAD);
      // A lock of this thread is left from an interrupted attempt.
      if (holder !== NO_THREAD && holder !== THIS_THREAD) return false;
      if ((this.#word(lane) & ABANDONED) === 0) return true;
      if (!recover(ownerIn(this.#word(lane)) !== NO_THREAD)) return false;
      Atomics.and(words, lane, ~ABANDONED);
      return true;
    } finally {
      Atomics.compareExchange(words, lock, THIS_THREAD, NO_THREAD);
    }
  }

  /** A thread claims a lane and then reads this, so either it or the closing thread sees both. */
  get isClosed(): boolean {
    return Atomics.load(this.words, 2 * this.lanes) !== 0;
  }

  close(): void {
    Atomics.store(this.words, 2 * this.lanes, 1);
  }
}
