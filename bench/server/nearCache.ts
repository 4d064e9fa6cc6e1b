/**
 * The near cache on a three-node cluster: the time of a hit, against a pipelined remote read and an
 * `lru-cache` hit, and the time that a write takes to invalidate another client's entry.
 */
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { LRUCache } from 'lru-cache';
import { newLatencies, percentilesOf, TICKS_PER_MS } from '../../src/cli/bench/latencies.js';
import type { Client } from '../../src/client/index.js';
import { ORLOP } from '../lib/binaries.js';
import { OrlopCluster } from '../lib/deployment/orlop.js';
import { cpuRow, median, medianRatio, type Row, table, usText } from '../lib/report.js';
import type { Settings } from '../lib/settings.js';

const KEYS = Array.from({ length: 1000 }, (_, n) => `near:${n}`);
/** Reads between two turns of the event loop, in which heartbeats arrive. */
const PASSES = 20;
const TIMEOUT_MS = 30_000;

const VALUES: Readonly<Record<string, (n: number) => NonNullable<unknown>>> = {
  string: (n) => String(n).padStart(100, 'v'),
  object: (n) => ({ id: n, name: `user ${n}`, email: `${n}@example.org`, roles: ['read'] }),
};

type Read = (key: string) => unknown;
/** Reads every key once, and returns how many were found. */
type Pass = () => number | Promise<number>;

const awaited = (read: Read) => async () => {
  let found = 0;
  for (const key of KEYS) if ((await read(key)) !== undefined) found++;
  return found;
};

const synchronous = (read: Read) => () => {
  let found = 0;
  for (const key of KEYS) if (read(key) !== undefined) found++;
  return found;
};

const pipelined = (client: Client) => async () => {
  const values = await Promise.all(KEYS.map((key) => client.get(key)));
  return values.filter((value) => value !== undefined).length;
};

/** Returns the elapsed nanoseconds per read. */
async function measure(pass: Pass, durationMs: number): Promise<number> {
  let elapsedMs = 0;
  let reads = 0;
  while (elapsedMs < durationMs) {
    await nextTurn();
    const startMs = performance.now();
    for (let n = 0; n < PASSES; n++) {
      if ((await pass()) !== KEYS.length) throw new Error('a key is missing');
    }
    elapsedMs += performance.now() - startMs;
    reads += PASSES * KEYS.length;
  }
  return (elapsedMs * 1e6) / reads;
}

const missesOf = (client: Client): number => client.nearCache?.misses ?? Number.NaN;

/** Reads the keys until all are hits, also after the replicas have reported the last writes. */
async function warm(near: Client, keys: readonly string[], pauseMs: number): Promise<void> {
  const deadlineMs = performance.now() + TIMEOUT_MS;
  for (let misses = -1; misses !== missesOf(near); ) {
    if (performance.now() > deadlineMs) throw new Error('the near cache does not fill');
    misses = missesOf(near);
    await sleep(pauseMs);
    await near.getMany(keys);
  }
}

async function benchHits(near: Client, remote: Client, settings: Settings): Promise<Row[]> {
  const rows: Row[] = [];
  for (const [kind, valueOfKey] of Object.entries(VALUES)) {
    const lru = new LRUCache<string, NonNullable<unknown>>({ max: KEYS.length });
    for (const [n, key] of KEYS.entries()) lru.set(key, valueOfKey(n));
    await remote.setMany(lru.entries(), { level: 'all' });
    await warm(near, KEYS, 100);
    const contender = (system: string, name: string, pass: Pass) => {
      return { system, name, pass, samples: [] as number[] };
    };
    const readNear: Read = (key) => near.get(key);
    const readLru: Read = (key) => lru.get(key);
    const hit = contender('orlop', 'near cache hit', awaited(readNear));
    const contenders = [
      hit,
      contender('orlop', 'pipelined remote read', pipelined(remote)),
      contender('lru-cache', 'lru-cache hit, awaited', awaited(readLru)),
      contender('lru-cache', 'lru-cache hit, synchronous', synchronous(readLru)),
    ];
    const missesBefore = missesOf(near);
    // The contenders alternate, after one round of warm-up.
    for (let round = 0; round <= settings.rounds; round++) {
      for (const { pass, samples } of contenders) {
        const ns = await measure(pass, settings.measuredMs / contenders.length);
        if (round > 0) samples.push(ns);
      }
    }
    const lines = contenders.map(({ system, name, samples }) => {
      rows.push(cpuRow(system, `${name}, ${kind}`, median(samples)));
      const ratio = medianRatio(hit.samples, samples);
      return [name, median(samples).toFixed(0), ratio.toFixed(2)];
    });
    settings.print(table([`${kind} values`, 'ns per read', 'hit / this'], lines));
    settings.print(`near cache misses while measuring: ${missesOf(near) - missesBefore}`);
  }
  return rows;
}

/** Times each write from its call until the other client, which has the key cached, returns it. */
async function benchInvalidation(near: Client, remote: Client, settings: Settings): Promise<Row> {
  const latencies = newLatencies();
  const durationMs = settings.measuredMs * settings.rounds;
  const endMs = performance.now() + durationMs;
  for (let n = 0; performance.now() < endMs; n++) {
    const key = KEYS[n % KEYS.length] as string;
    // The pause varies, so that the writes do not fall into step with the batches of the nodes.
    await warm(near, [key], 1 + (n % 11));
    const startMs = performance.now();
    await remote.set(key, n);
    while ((await near.get(key)) !== n) {
      if (performance.now() - startMs > TIMEOUT_MS) throw new Error('a write was not reported');
      await sleep(1);
    }
    latencies.recordValue(Math.ceil((performance.now() - startMs) * TICKS_PER_MS));
  }
  const percentiles = percentilesOf(latencies);
  const { p50Us, p99Us } = percentiles;
  const line = [String(latencies.totalCount), usText(p50Us), usText(p99Us)];
  settings.print(table(['invalidations', 'p50 µs', 'p99 µs'], [line]));
  const opsPerSecond = (latencies.totalCount * 1000) / durationMs;
  const row = { system: 'orlop', scenario: 'near cache invalidation', opsPerSecond };
  return { ...row, ...percentiles, cpuUsPerOp: null, driverCpu: null };
}

export async function benchNearCache(settings: Settings): Promise<Row[]> {
  const cluster = await new OrlopCluster(ORLOP, {}, settings.defer).start();
  const near = cluster.connect({ nearCache: { maxItems: 2 * KEYS.length } });
  const remote = cluster.connect();
  const rows = await benchHits(near, remote, settings);
  return [...rows, await benchInvalidation(near, remote, settings)];
}
