/** The concurrent callers of a strong workload, and keys that cover all shards. */
import { setTimeout as wait } from 'node:timers/promises';
import { messageOf } from '../../../../src/base/errors.js';
import { slotOf } from '../../../../src/base/slot.js';
import { type Client, OrlopError } from '../../../../src/client/index.js';
import type { Results } from '../results.js';

/** The default of `--strong-shards`. */
const SHARDS = 8;
const TICK_MS = 100;
/** The errors that a fault may cause. Any other is a bug. */
const EXPECTED_CODES = [
  'UNAVAILABLE',
  'OUTCOME_UNKNOWN',
  'TIMEOUT',
  'DISCONNECTED',
  'SHUTTING_DOWN',
];

function tagOf(shard: number): string {
  let n = 0;
  while (slotOf(Buffer.from(`{${n}}`)) % SHARDS !== shard) n++;
  return `{${n}}`;
}

/** A hash tag for each shard, so that the fault of any leader affects some keys. */
export const TAGS = Array.from({ length: SHARDS }, (_, shard) => tagOf(shard));

export interface NamedClient {
  readonly name: string;
  readonly client: Client;
}

/** Counts a failed call, and returns whether it may have been applied. */
export function mayBeApplied(error: unknown, results: Results): boolean {
  results.failed++;
  if (!(error instanceof OrlopError)) throw error;
  if (!EXPECTED_CODES.includes(error.code))
    results.problems.push(`unexpected error ${error.code}: ${error.message}`);
  return error.outcome === 'unknown';
}

/** Runs steps in loops. All wake at the same instants, so that a light load still overlaps. */
export class Callers {
  readonly #results: Results;
  readonly #loops: Promise<void>[] = [];
  readonly #tickMs: number;
  #isStopped = false;

  constructor(results: Results, tickMs = TICK_MS) {
    this.#results = results;
    this.#tickMs = tickMs;
  }

  /** `step` gets the number of the tick, which is the same for all loops. */
  add(step: (tick: number) => Promise<unknown>): void {
    const loop = async (): Promise<void> => {
      while (!this.#isStopped) {
        const tick = Math.floor(performance.now() / this.#tickMs) + 1;
        await wait(tick * this.#tickMs - performance.now());
        await step(tick);
      }
    };
    this.#loops.push(loop().catch((error) => void this.#results.problems.push(messageOf(error))));
  }

  /** Resolves when all steps in progress have finished. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#loops);
  }
}
