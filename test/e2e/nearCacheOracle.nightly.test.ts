/**
 * Near caches in other processes, through reconnects, silence, a join and a failover. This process
 * writes increasing numbers over HTTP, and notes when each was acknowledged, which tells how stale
 * every hit was.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, it } from 'vitest';
import { seededRandom } from '../../src/base/random.js';
import { replayLine, seed } from '../support/seed.js';
import { bySet } from '../support/sets.js';
import { TestCluster } from './support/testCluster.js';

const BOUND_MS = 2000;
const READERS = bySet({ quick: 2, nightly: 3 });
/** The least number of acknowledged writes in each phase. */
const WRITES = bySet({ quick: 150, nightly: 1500 });
const KEYS = Array.from({ length: 100 }, (_, n) => `counter:${n}`);
const CASES = bySet({
  quick: [['multi-master', 'frozen']],
  nightly: ['multi-master', 'primary-replica', 'chain'].flatMap((strategy) => [
    [strategy, 'frozen'],
    [strategy, 'killed'],
  ]),
});
const REPLAY = replayLine('test/e2e/nearCacheOracle.nightly.test.ts');

/** A reader's observations since its last report; `nearCacheReader.mjs` describes the fields. */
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
  /** The index of the node that has failed. */
  victim: number | undefined;
  readonly #cluster: TestCluster;
  readonly #history = new Map(KEYS.map((key) => [key, [] as { value: number; atMs: number }[]]));
  /** A write that failed may still be applied at any later time. */
  readonly #failed = new Set<number>();
  readonly #writing = new Set<string>();

  constructor(cluster: TestCluster) {
    this.#cluster = cluster;
  }

  /** Writes through a random node, unless a write of the key is pending. Never rejects. */
  async write(key: string): Promise<void> {
    if (this.#writing.has(key)) return;
    this.#writing.add(key);
    const value = ++this.lastValue;
    const nodes = [0, 1, 2].filter((n) => n !== this.victim);
    const node = nodes[this.random.below(nodes.length)] as number;
    // The bound counts from when the first owner has the write.
    const level = this.victim === undefined ? 'all' : 'quorum';
    const request =
      this.random.below(10) === 0
        ? this.#cluster.del(node, key, level)
        : this.#cluster.put(node, key, String(value), level);
    if ((await request.catch(() => 0)) === 204) {
      this.#history.get(key)?.push({ value, atMs: nowMs() });
      this.acknowledged++;
    } else this.#failed.add(value);
    this.#writing.delete(key);
  }

  /** The share of the keys that have an acknowledged write after that of `value`. */
  shareWrittenAfter(value: number): number {
    const last = [...this.#history.values()].map((writes) => writes.at(-1)?.value ?? 0);
    return last.filter((written) => written > value).length / KEYS.length;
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
async function runPhase(oracle: Oracle, fault?: Promise<unknown>, onWrite?: () => void) {
  const { lastValue, acknowledged } = oracle;
  const seen = readers.map((reader) => ({ reader, newValues: new Set<number>(), ownReads: 0 }));
  const isEnough = (): boolean =>
    oracle.acknowledged >= acknowledged + WRITES &&
    // More than the nodes that survive a failure are first owners of.
    oracle.shareWrittenAfter(lastValue) > 0.85 &&
    seen.every(({ newValues, ownReads }) => newValues.size >= WRITES / 5 && ownReads > 0);
  let isOver = false;
  const ended = Promise.allSettled([fault]).then(() => {
    isOver = true;
  });
  while (!isOver || !isEnough()) {
    // Fewer writes leave a joining node the CPU to start.
    const writes = isEnough() ? 5 : 25;
    for (let n = 0; n < writes; n++) {
      void oracle.write(KEYS[oracle.random.below(KEYS.length)] as string);
      onWrite?.();
      await sleep(250 / writes);
    }
    for (const state of seen) {
      const report = await reportOf(state.reader);
      for (const { value } of oracle.judge(report))
        if (value > lastValue) state.newValues.add(value);
      state.ownReads += report.ownReads.length;
    }
  }
  await Promise.all([ended, fault]);
}

/**
 * Waits until each reader has hits of a `share` of the keys, none of them stale. No later write
 * hides a lost invalidation, so its value is served until it exceeds the bound.
 */
async function settle(oracle: Oracle, share = 0.6): Promise<void> {
  for (const reader of readers) {
    for (let isSettled = false; !isSettled; ) {
      await sleep(100);
      const report = await reportOf(reader);
      const served = oracle.judge(report);
      const isCurrent = served.every(({ staleMs }) => staleMs < 0);
      // Without sockets, the faults would do nothing.
      isSettled = isCurrent && served.length > KEYS.length * share && report.sockets > 0;
    }
  }
}

afterEach(() => {
  for (const reader of readers.splice(0)) reader.kill('SIGKILL');
});

it.each(CASES)(
  'serves nothing beyond the bound through faults: %s, %s node',
  async (strategy, failure) => {
    const cluster = await TestCluster.start(['--replicas', '3', '--strategy', strategy]);
    await cluster.waitUntilRecovered();
    const urls = cluster.servers.map(({ url }) => url);
    const oracle = new Oracle(cluster);
    for (const key of KEYS) await oracle.write(key);
    for (let n = 0; n < READERS; n++) startReader(urls, n);
    await settle(oracle);

    await runPhase(oracle, undefined, () => {
      if (oracle.random.below(40) === 0) readers[oracle.random.below(READERS)]?.send('destroy');
    });
    await settle(oracle);

    // Any owner's report invalidates a key, so only the silence of all nodes tests the bound.
    for (const reader of readers) reader.send('pause');
    const resume = async (): Promise<void> => {
      await sleep(BOUND_MS + 1000);
      for (const reader of readers) reader.send('resume');
    };
    await runPhase(oracle, resume());
    await settle(oracle);

    await runPhase(oracle, cluster.addNode());
    await settle(oracle);

    oracle.victim = oracle.random.below(3);
    const victim = cluster.at(oracle.victim);
    await (failure === 'frozen' ? victim.freeze() : victim.stop('SIGKILL'));
    await runPhase(oracle);
    await settle(oracle, 0.3);
  },
);
