import type { Random } from '../../src/base/random.js';
import type { Scheduler } from './scheduler.js';

/** Range of the sync latency, in milliseconds. */
const SYNC_MS = { min: 0.1, max: 4 };
/** Probability that a write in flight during a crash still reaches the disk. */
const UNSYNCED_SURVIVAL_RATE = 0.1;

interface Write {
  readonly name: string;
  readonly bytes: Uint8Array;
}

/** The disk of a simulated host. It holds small files that are replaced atomically. */
export class Disk {
  /** Added to the time of each write. */
  latencyMs = 0;
  /** While set, the cluster state cannot be saved. */
  isFull = false;
  readonly #scheduler: Scheduler;
  readonly #random: Random;
  readonly #files = new Map<string, Uint8Array>();
  readonly #inFlight = new Set<Write>();

  constructor(scheduler: Scheduler, random: Random) {
    this.#scheduler = scheduler;
    this.#random = random;
  }

  /** Returns the durable contents of a file. */
  read(name: string): Uint8Array | undefined {
    return this.#files.get(name);
  }

  /** Replaces a file and calls `done` once the write is durable. */
  write(name: string, bytes: Uint8Array, done: () => void): void {
    const write = { name, bytes: Uint8Array.from(bytes) };
    this.#inFlight.add(write);
    const delayMs = SYNC_MS.min + this.#random.fraction() * (SYNC_MS.max - SYNC_MS.min);
    this.#scheduler.at(this.#scheduler.nowMs + this.latencyMs + delayMs, () => {
      if (!this.#inFlight.delete(write)) return;
      this.#files.set(name, write.bytes);
      done();
    });
  }

  /** Returns a function that puts the durable files back as they are now. */
  snapshot(): () => void {
    const files = new Map(this.#files);
    return () => {
      this.#files.clear();
      for (const [name, bytes] of files) this.#files.set(name, bytes);
    };
  }

  /** Drops most unsynced writes. With `wipe`, erases all files. */
  crash(wipe: boolean): void {
    for (const { name, bytes } of this.#inFlight) {
      if (this.#random.fraction() < UNSYNCED_SURVIVAL_RATE) this.#files.set(name, bytes);
    }
    this.#inFlight.clear();
    if (wipe) this.#files.clear();
  }
}
