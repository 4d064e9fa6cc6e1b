/**
 * The pipeline stage that wakes a sleeping consumer of the feeds, the data log or the replicator,
 * when this thread has published a write. Reads wake nothing. See `SleepFlag` for the protocol.
 */
import type { StoreLane } from '../../store/lane.js';
import type { Stage } from '../stage.js';

export class FeedWaker implements Stage {
  readonly #arenaLanes: StoreLane['arenaLanes'];
  readonly #wake: () => void;
  readonly #minBytes: number;
  #published: number;

  /** Calls `wake` each time the thread has appended another `minBytes` to its feeds. */
  constructor({ arenaLanes }: Pick<StoreLane, 'arenaLanes'>, wake: () => void, minBytes = 1) {
    this.#arenaLanes = arenaLanes;
    this.#wake = wake;
    this.#minBytes = minBytes;
    this.#published = this.#publishedBytes();
  }

  executed(): void {
    const published = this.#publishedBytes();
    if ((published - this.#published) >>> 0 < this.#minBytes) return;
    this.#published = published;
    this.#wake();
  }

  /** Modulo 2^32, which is more than one call of the core can publish. */
  #publishedBytes(): number {
    let bytes = 0;
    for (const { feedHead } of this.#arenaLanes) bytes = (bytes + feedHead) | 0;
    return bytes;
  }
}
