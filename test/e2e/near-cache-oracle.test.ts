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
/** The least number of acknowledged writes in each phase. */
const WRITES = byTier({ quick: 150, nightly: 1500 });
const KEYS = Array.from({ length: 100 }, (_, n) => `counter:${n}`);
const CASES = byTier({
  quick: [['multi-master', 'frozen']],
  nightly: ['multi-master', 'primary-replica', 'chain'].flatMap((strategy) => [
    [strategy, 'frozen'],
    [strategy, 'killed'],
  ]),
});
const REPLAY = replayLine('test/e2e/near-cache-oracle.test.ts');

/** What a reader saw since its last report; `nearCacheReader.mjs` describes the fields. */
interface Report {
  readonly hits: Record<string, Record<string, number>>;
  readonly ownReads: readonly (readonly [written: number, read: number | null])[];
  readonly sockets: number;
}

/** `staleMs` is for how long the value had been replaced; negative if it was not. */
interface Hit {
  readonly key: string;
  readonly value: number;
  readonly staleMs: number;
}

const nowMs = (): number => Number(process.hrtime.bigint()) / 1e6;

class Oracle {
  readonly random = seededRandom(seed);
  acknowledged = 0;
  lastValue = 0;
  readonly #client: Client;
  readonly #history = new Map(KEYS.map((key) => [key, [] as { value: number; atMs: number }[]]));
  /** A write that failed may still be applied at any later time. */
  readonly #failed = new Set<number>();
  readonly #writing = new Map<string, Promise<void>>();

  constructor(client: Client) {
    this.#client = client;
  }

  writeRandomKey(): void {
    const key = KEYS[this.random.below(KEYS.length)] as string;
    if (!this.#writing.has(key)) this.#writing.set(key, this.#write(key, ++this.lastValue));
  }

  async #write(key: string, value: number): Promise<void> {
    const options = { level: 'quorum', timeoutMs: 500 } as const;
    try {
      if (this.random.below(10) === 0) await this.#client.del(key, options);
      else await this.#client.set(key, value, options);
      this.#history.get(key)?.push({ value, atMs: nowMs() });
      this.acknowledged++;
    } catch {
      this.#failed.add(value);
    }
    this.#writing.delete(key);
  }

  async drain(): Promise<void> {
    await Promise.all(this.#writing.values());
  }

  /** Fails if a read broke a guarantee. */
  judge({ hits, ownReads }: Report): Hit[] {
    const served = Object.entries(hits)
      .flatMap(([key, values]) =>
        Object.entries(values).map(([text, readMs]) => {
          const value = Number(text);
          const newer = this.#history.get(key)?.find((write) => write.value > value);
          return { key, value, staleMs: readMs - (newer?.atMs ?? Number.POSITIVE_INFINITY) };
        }),
      )
      .filter(({ value }) => !this.#failed.has(value));
    const tooOld = served.filter(({ staleMs }) => staleMs > BOUND_MS);
    expect(tooOld, `hits beyond the bound; ${REPLAY}`).toEqual([]);
    const wrong = ownReads.filter(([written, read]) => read !== written);
    expect(wrong, `reads that missed an own write; ${REPLAY}`).toEqual([]);
    return served;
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
 * Writes until `fault` is over and each reader has read its own writes and had hits of new values.
 * Calls `onWrite` with each write.
 */
async function write(oracle: Oracle, fault?: Promise<unknown>, onWrite?: () => void) {
  const { lastValue, acknowledged } = oracle;
  const seen = readers.map((reader) => ({ reader, newValues: new Set<number>(), ownReads: 0 }));
  const isEnough = (): boolean =>
    oracle.acknowledged >= acknowledged + WRITES &&
    seen.every(({ newValues, ownReads }) => newValues.size >= WRITES / 5 && ownReads > 0);
  let isOver = false;
  const ended = Promise.allSettled([fault]).then(() => {
    isOver = true;
  });
  while (!isOver || !isEnough()) {
    for (let n = 0; n < 25; n++) {
      oracle.writeRandomKey();
      onWrite?.();
      await sleep(10);
    }
    for (const state of seen) {
      const report = await reportOf(state.reader);
      for (const { value } of oracle.judge(report))
        if (value > lastValue) state.newValues.add(value);
      state.ownReads += report.ownReads.length;
    }
  }
  await Promise.all([ended, fault, oracle.drain()]);
}

/**
 * Waits until each reader has hits of a `share` of the keys, none of them stale. No later write
 * hides a lost invalidation, so its value is served until it exceeds the bound.
 */
async function settle(oracle: Oracle, share = 0.7): Promise<void> {
  for (const reader of readers) {
    for (let isSettled = false; !isSettled; ) {
      await sleep(100);
      const report = await reportOf(reader);
      const served = oracle.judge(report);
      const isCurrent = served.every(({ staleMs }) => staleMs < 0);
      // Without sockets, `disconnect` would do nothing.
      isSettled = isCurrent && served.length > KEYS.length * share && report.sockets > 0;
    }
  }
}

afterEach(async () => {
  for (const reader of readers.splice(0)) reader.kill('SIGKILL');
  await writer?.close({ drainMs: 1 });
  await stopClusters();
});

it.each(CASES)(
  'serves nothing beyond the bound through reconnects, a join and a failover: %s, %s node',
  async (strategy, failure) => {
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
    await settle(oracle);

    await write(oracle, undefined, () => {
      if (oracle.random.below(40) === 0) readers[oracle.random.below(READERS)]?.send('disconnect');
    });
    await settle(oracle);

    await write(oracle, cluster.addNode());
    await settle(oracle);

    // A frozen node keeps its connections open, so the readers learn nothing from their sockets.
    const victim = cluster.at(oracle.random.below(3));
    await (failure === 'frozen' ? victim.freeze() : victim.stop('SIGKILL'));
    await write(oracle, sleep(BOUND_MS));
    await settle(oracle, 0.3);
  },
);
