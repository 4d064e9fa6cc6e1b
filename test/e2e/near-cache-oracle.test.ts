/**
 * Near caches in other processes, under random writes and faults. This process writes increasing
 * numbers and notes when each was acknowledged, which tells how stale every hit was.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, it } from 'vitest';
import { seededRandom } from '../../src/base/random.js';
import { type Client, connect } from '../../src/client/index.js';
import { replayLine, seed } from '../support/seed.js';
import { byTier } from '../support/tier.js';
import { stopClusters, TestCluster } from './support/testCluster.js';

const BOUND_MS = 2000;
const READERS = byTier({ quick: 2, nightly: 3 });
/** Per phase. With one write in 10 ms, an invalidation that is lost outlasts the bound. */
const WRITES = byTier({ quick: 250, nightly: 1500 });
const KEYS = Array.from({ length: 200 }, (_, n) => `counter:${n}`);
const STRATEGIES = byTier({
  quick: ['multi-master'],
  nightly: ['multi-master', 'primary-replica', 'chain'],
});
const REPLAY = replayLine('test/e2e/near-cache-oracle.test.ts');

interface Report {
  readonly hits: Record<string, Record<string, number>>;
  readonly ownReads: readonly (readonly [written: number, read: number | null])[];
  readonly sockets: number;
}

const nowMs = (): number => Number(process.hrtime.bigint()) / 1e6;

class Oracle {
  readonly random = seededRandom(seed);
  acknowledged = 0;
  readonly #client: Client;
  readonly #history = new Map(KEYS.map((key) => [key, [] as { value: number; atMs: number }[]]));
  readonly #writing = new Set<string>();
  #value = 0;

  constructor(client: Client) {
    this.#client = client;
  }

  async writeRandomKey(): Promise<void> {
    const key = KEYS[this.random.below(KEYS.length)] as string;
    if (this.#writing.has(key)) return;
    this.#writing.add(key);
    const value = ++this.#value;
    const options = { level: 'quorum', timeoutMs: 1000 } as const;
    try {
      if (this.random.below(10) === 0) await this.#client.del(key, options);
      else await this.#client.set(key, value, options);
      this.#history.get(key)?.push({ value, atMs: nowMs() });
      this.acknowledged++;
    } catch {
      // A write that failed obliges no reader.
    }
    this.#writing.delete(key);
  }

  /** For how long each value had been replaced when it was last served; negative if it was not. */
  stalenessOf({ hits }: Report): { key: string; value: string; staleMs: number }[] {
    return Object.entries(hits).flatMap(([key, values]) =>
      Object.entries(values).map(([value, readMs]) => {
        const newer = this.#history.get(key)?.find((write) => write.value > Number(value));
        return { key, value, staleMs: readMs - (newer?.atMs ?? Number.POSITIVE_INFINITY) };
      }),
    );
  }
}

const readers: ChildProcess[] = [];
let writer: Client | undefined;

function startReader(urls: readonly string[], n: number): void {
  const clientUrl = new URL('../../dist/src/client/index.js', import.meta.url).href;
  const ownKeys = Array.from({ length: 12 }, (_, key) => `own:${n}:${key}`);
  const job = JSON.stringify({ clientUrl, urls, keys: KEYS, ownKeys });
  readers.push(fork(new URL('./support/nearCacheReader.mjs', import.meta.url), [job]));
}

async function reportOf(reader: ChildProcess): Promise<Report> {
  reader.send('report');
  return (await once(reader, 'message'))[0];
}

/**
 * Writes until `fault` is over and every reader has had hits and own writes since, and calls
 * `onWrite` with each write. Fails on the first read beyond the bound.
 */
async function runPhase(oracle: Oracle, fault?: Promise<void>, onWrite?: () => void) {
  const goal = oracle.acknowledged + WRITES;
  const waiting = new Set(readers);
  let isOver = fault === undefined;
  const ended = fault?.finally(() => {
    isOver = true;
  });
  ended?.catch(() => {});
  while (waiting.size > 0) {
    const isLast = isOver && oracle.acknowledged >= goal;
    for (let n = 0; n < 25; n++) {
      void oracle.writeRandomKey();
      onWrite?.();
      await sleep(10);
    }
    for (const reader of readers) {
      const report = await reportOf(reader);
      const served = oracle.stalenessOf(report);
      const tooOld = served.filter(({ staleMs }) => staleMs > BOUND_MS);
      expect(tooOld, REPLAY).toEqual([]);
      const wrong = report.ownReads.filter(([written, read]) => read !== written);
      expect(wrong, REPLAY).toEqual([]);
      // Otherwise the reader could not be disconnected.
      const isActive = report.sockets > 0 && report.ownReads.length > 0;
      if (isLast && isActive && served.length > KEYS.length / 3) waiting.delete(reader);
    }
  }
  await ended;
}

afterEach(async () => {
  for (const reader of readers.splice(0)) reader.kill('SIGKILL');
  await writer?.close({ drainMs: 1 });
  await stopClusters();
});

it.each(STRATEGIES)(
  'serves nothing beyond the bound through reconnects, a join and a failover: %s',
  async (strategy) => {
    const cluster = await TestCluster.start(['--replicas', '3', '--strategy', strategy]);
    await cluster.waitUntilRecovered();
    const urls = cluster.servers.map(({ url }) => url);
    writer = connect(urls);
    await writer.setMany(
      KEYS.map((key) => [key, 0]),
      { level: 'all' },
    );
    const oracle = new Oracle(writer);
    for (let n = 0; n < READERS; n++) startReader(urls, n);

    await runPhase(oracle, undefined, () => {
      if (oracle.random.below(25) === 0) readers[oracle.random.below(READERS)]?.send('disconnect');
    });
    // A new topology empties the near caches, which would hide what a reconnect has lost.
    await runPhase(oracle);
    await runPhase(oracle, cluster.addNode());
    // A frozen node keeps its connections open, so the readers learn nothing from their sockets.
    const victim = cluster.at(oracle.random.below(3));
    await victim.freeze();
    await runPhase(oracle, sleep(2 * BOUND_MS));
  },
);
