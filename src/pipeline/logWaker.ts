/**
 * Wakes the log thread early under heavy writes. With a disk tier, an evicted value stays readable
 * only if the log has already written it, and the log otherwise only polls when no response waits
 * for it.
 */

import type { WalState } from '../persistence/wal/walState.js';
import type { StoreLane } from '../store/lane.js';

/** The log is woken each time a thread has appended this many bytes to its feeds. */
export const WAKE_BYTES = 64 * 1024;

export class LogWaker {
  readonly #arenaLanes: StoreLane['arenaLanes'];
  readonly #walState: Pick<WalState, 'wake'>;
  /** Each arena's feed position when the log was last woken. */
  readonly #heads: Uint32Array;

  constructor({ arenaLanes }: Pick<StoreLane, 'arenaLanes'>, walState: Pick<WalState, 'wake'>) {
    this.#arenaLanes = arenaLanes;
    this.#walState = walState;
    this.#heads = Uint32Array.from(arenaLanes, ({ feedHead }) => feedHead);
  }

  /** Called after each call of the core. */
  wakeIfNeeded(): void {
    let bytes = 0;
    this.#arenaLanes.forEach(({ feedHead }, arena) => {
      bytes += (feedHead - (this.#heads[arena] ?? 0)) >>> 0;
    });
    if (bytes < WAKE_BYTES) return;
    this.#arenaLanes.forEach(({ feedHead }, arena) => {
      this.#heads[arena] = feedHead;
    });
    this.#walState.wake();
  }
}
