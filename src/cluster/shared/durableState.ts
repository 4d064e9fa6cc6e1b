/**
 * The state of the durable databases that the threads of a node share (`../durable/`). The pages of
 * a node without such a database are never written.
 */
import { SLOTS } from '../../base/slot.js';
import type { Wakeups } from './wakeups.js';

/** The requests that a partition's master can serve. Each level includes those before it. */
export const SERVES = { nothing: 0, reads: 1, writes: 2 } as const;

/**
 * Whether a node takes writes in all partitions that it is the master of. It is `stalled` once it
 * has not for longer than a hand-over takes.
 */
export const PHASE = { changing: 0, steady: 1, stalled: 2 } as const;

/** The size of the `PartitionLogs`. It covers the usual lag between two owners many times. */
const LOG_BYTES = 4 * 1024 * 1024;
const HEADER_BYTES = 64;
export const DURABLE_STATE_BYTES = HEADER_BYTES + SLOTS + LOG_BYTES;

const COMMITTED_ROUND = 0;
const LOST_ROUND = 1;
const SETTLED_VERSION = 2;
const PHASE_WORD = 6;
const STARTING_WORD = 7;

/** Only the main thread writes, except to `logMemory` and to the rounds. */
export class DurableState {
  readonly logMemory: Uint8Array<SharedArrayBuffer>;
  readonly #longs: BigUint64Array<SharedArrayBuffer>;
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #serves: Uint8Array<SharedArrayBuffer>;
  readonly #wakeups: Wakeups;

  constructor(buffer: SharedArrayBuffer, at: number, wakeups: Wakeups) {
    this.#wakeups = wakeups;
    this.#longs = new BigUint64Array(buffer, at, HEADER_BYTES / 8);
    this.#words = new Int32Array(buffer, at, HEADER_BYTES / 4);
    this.#serves = new Uint8Array(buffer, at + HEADER_BYTES, SLOTS);
    this.logMemory = new Uint8Array(buffer, at + HEADER_BYTES + SLOTS, LOG_BYTES);
  }

  /** The fate of the writes that began in `firstRound` or later, and ended before `endRound`. */
  verdictOn(firstRound: number, endRound: number): 'met' | 'pending' | 'lost' {
    // In this order, because the committed round passes the writes that are lost.
    const isPassed = Atomics.load(this.#longs, COMMITTED_ROUND) >= endRound;
    if (Atomics.load(this.#longs, LOST_ROUND) > firstRound) return 'lost';
    return isPassed ? 'met' : 'pending';
  }

  /** Each write from before this round is on a quorum, or has been reported with `markLost`. */
  get committedRound(): number {
    return Number(Atomics.load(this.#longs, COMMITTED_ROUND));
  }

  /** After a recall of the stream, the main thread and the last sender both count quorums. */
  raiseCommittedRound(round: number): void {
    if (this.#raise(COMMITTED_ROUND, BigInt(round))) this.#wakeups.notifyAck();
  }

  #raise(index: number, round: bigint): boolean {
    for (;;) {
      const before = Atomics.load(this.#longs, index);
      if (before >= round) return false;
      if (Atomics.compareExchange(this.#longs, index, before, round) === before) return true;
    }
  }

  /** Some write from before this round may never reach a quorum. */
  markLost(round: number): void {
    this.#raise(LOST_ROUND, BigInt(round));
  }

  /** The latest topology version, once this node has given up the roles of earlier ones; else 0. */
  get settledVersion(): number {
    return Number(Atomics.load(this.#longs, SETTLED_VERSION));
  }

  set settledVersion(version: number) {
    Atomics.store(this.#longs, SETTLED_VERSION, BigInt(version));
  }

  get phase(): number {
    return Atomics.load(this.#words, PHASE_WORD);
  }

  set phase(phase: number) {
    Atomics.store(this.#words, PHASE_WORD, phase);
  }

  /** Whether this node has not yet seen all masters take writes since its start. */
  get isStarting(): boolean {
    return Atomics.load(this.#words, STARTING_WORD) !== 0;
  }

  set isStarting(isStarting: boolean) {
    Atomics.store(this.#words, STARTING_WORD, Number(isStarting));
  }

  /** One of `SERVES`. */
  serves(partition: number): number {
    return Atomics.load(this.#serves, partition);
  }

  setServes(partition: number, level: number): void {
    Atomics.store(this.#serves, partition, level);
  }
}
