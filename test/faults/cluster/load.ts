/**
 * Closed-loop load with 90 % reads and a 1 s timeout. Half of the writes create a new key, so that
 * a later overwrite cannot mask a lost write.
 */
import { setTimeout as wait } from 'node:timers/promises';
import type { Random } from '../../../src/base/random.js';
import { type Client, type ConsistencyLevel, OrlopError } from '../../../src/client/index.js';
import type { Histories, History } from './history.js';
import type { Nodes } from './nodes.js';
import type { Results } from './results.js';

export const TIMEOUT_MS = 1_000;
const WRITE_FRACTION = 0.1;
const NEW_KEY_FRACTION = 0.5;
const PAUSE_MS = { min: 4, max: 14 };
const BODY = 'x'.repeat(90);
const SECOND_MS = 1_000;

export interface Failure {
  readonly operation: string;
  readonly atMs: number;
  readonly reason: string;
}

export interface LoadDeps {
  readonly nodes: Pick<Nodes, 'noMaster'>;
  readonly client: Client;
  readonly level: ConsistencyLevel;
  readonly callers: number;
  /** Multiplies the pauses between calls. Default: 1. */
  readonly pauseFactor?: number | undefined;
  readonly histories: Histories;
  readonly results: Results;
  readonly random: Random;
}

/** Starts on construction and runs until `stop`. */
export class Load {
  /** Successful calls in each second since the start. */
  readonly perSecond: number[] = [];
  readonly failures: Failure[] = [];
  calls = 0;
  /** The calls that have succeeded since the last failure. */
  streak = 0;
  readonly #deps: LoadDeps;
  readonly #startMs = performance.now();
  readonly #keys: string[] = [];
  #nextKey = 0;
  #stopped = false;
  readonly #callers: Promise<unknown>;

  constructor(deps: LoadDeps) {
    this.#deps = deps;
    const callers = Array.from({ length: deps.callers }, () => this.#work());
    this.#callers = Promise.all(callers);
  }

  get elapsedMs(): number {
    return performance.now() - this.#startMs;
  }

  get #nowMs(): number {
    return Math.round(this.elapsedMs);
  }

  /** Resolves when all in-flight calls have finished. */
  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#callers;
  }

  async #work(): Promise<void> {
    const { random, pauseFactor = 1 } = this.#deps;
    const own: string[] = [];
    while (!this.#stopped) {
      const writes = own.length === 0 || random.fraction() < WRITE_FRACTION;
      await (writes ? this.#write(own) : this.#read());
      await wait(pauseFactor * (PAUSE_MS.min + random.fraction() * (PAUSE_MS.max - PAUSE_MS.min)));
    }
  }

  #pickKey(own: string[]): string {
    const { random, level } = this.#deps;
    if (own.length > 0 && random.fraction() >= NEW_KEY_FRACTION)
      return own[random.below(own.length)] ?? '';
    const key = `${level}/${this.#nextKey++}`;
    own.push(key);
    return key;
  }

  async #write(own: string[]): Promise<void> {
    const { client, level, histories, results } = this.#deps;
    const key = this.#pickKey(own);
    const history = histories.of(key);
    const value = `${key} ${this.calls} ${BODY}`;
    history.send(value);
    await this.#call('set', async () => {
      try {
        const { version } = await client.setWithMeta(key, value, { level });
        if (!history.hasAck) this.#keys.push(key);
        history.acknowledge(version ?? 0n, level);
        results.acked++;
      } catch (error) {
        if (error instanceof OrlopError && error.outcome === 'none') {
          history.reject(value, `${error.code}: ${error.message}, at ${this.#nowMs} ms`);
        }
        throw error;
      }
    });
  }

  async #read(): Promise<void> {
    const { client, level, histories, random } = this.#deps;
    const key = this.#keys[random.below(Math.max(1, this.#keys.length))];
    if (key === undefined) return;
    const history = histories.of(key);
    const minVersion = level === 'one' ? 0n : history.quorumVersion;
    await this.#call('get', async () => {
      const found = await client.getWithMeta<string>(key, { level });
      this.#checkRead(history, found?.version ?? 0n, found?.value, minVersion);
    });
  }

  #checkRead(
    history: History,
    version: bigint,
    value: string | undefined,
    minVersion: bigint,
  ): void {
    const { results, level } = this.#deps;
    const verdict = history.checkRead({ version, value }, minVersion);
    if (verdict === 'ok') return;
    if (verdict === 'stale') results.stale++;
    const reason = verdict === 'phantom' ? `: ${history.explainPhantom(value)}` : '';
    results.problems.push(
      `${history.key} at ${level} after ${this.#nowMs} ms is ${verdict}${reason}`,
    );
  }

  async #call(operation: string, work: () => Promise<void>): Promise<void> {
    this.calls++;
    const sentMs = performance.now();
    try {
      await work();
      this.streak++;
      const second = Math.floor(this.elapsedMs / SECOND_MS);
      this.perSecond[second] = (this.perSecond[second] ?? 0) + 1;
    } catch (error) {
      this.streak = 0;
      const { code, message, outcome } = error as OrlopError;
      if (code === 'NO_MASTER') this.#deps.nodes.noMaster.judge(undefined, sentMs, message);
      const reason = `${code}, ${outcome}: ${message}`;
      const atMs = this.#nowMs;
      this.failures.push({ operation: `${operation} at ${this.#deps.level}`, atMs, reason });
    }
  }
}
