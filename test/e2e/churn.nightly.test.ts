/**
 * Memory use of a node: initial RSS, and peak RSS under churn with mixed value sizes.
 * The churn runs for one minute in the nightly set, or for `CHURN_SECONDS`.
 */
import { readFileSync } from 'node:fs';
import { afterEach, expect, test } from 'vitest';
import { connect } from '../../src/client/index.js';
import { seed } from '../support/seed.js';
import { bySet } from '../support/sets.js';
import { startServer, type TestServer } from './support/server.js';

const MIB = 1024 * 1024;
const SECONDS = Number(process.env.CHURN_SECONDS ?? bySet({ ci: 3, nightly: 60 }));
/** Memory budget for the Node.js process, in addition to the arena. */
const PROCESS_BYTES = 150 * MIB;

let server: TestServer | undefined;

afterEach(async () => {
  await server?.stop();
  server = undefined;
});

function residentBytes(pid: number): number {
  const kib = /VmRSS:\s+(\d+) kB/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1];
  return Number(kib) * 1024;
}

/** Seeded generator (mulberry32), so that the printed seed reproduces a run. */
function random(seed: number): () => number {
  let state = seed;
  return () => {
    state = (state + 0x6d2b79f5) | 0;
    let t = Math.imul(state ^ (state >>> 15), 1 | state);
    t = (t + Math.imul(t ^ (t >>> 7), 61 | t)) ^ t;
    return ((t ^ (t >>> 14)) >>> 0) / 2 ** 32;
  };
}

/** Mostly small, sometimes large: 8 bytes to 1 MiB. */
function sizeOf(roll: number, next: () => number): number {
  if (roll < 0.9) return 8 + Math.floor(next() * 500);
  if (roll < 0.995) return 500 + Math.floor(next() * 8000);
  return 20_000 + Math.floor(next() * MIB);
}

test('a 1gb node starts with a small RSS', async () => {
  server = await startServer({ flags: ['--memory', '1gb', '--threads', '1'] });
  expect(residentBytes(server.pid)).toBeLessThan(PROCESS_BYTES);
  await server.stop();
});

test(`stays within its memory limit during ${SECONDS} s of churn`, async () => {
  const memoryBytes = 256 * MIB;
  const flags = ['--memory', '256mb', '--threads', '2', '--max-value', '16mb'];
  server = await startServer({ flags });
  const client = connect(server.url);
  const next = random(seed + 1);
  const blob = new Uint8Array(2 * MIB).fill(7);
  let peakBytes = 0;
  let written = 0;
  const deadlineMs = performance.now() + SECONDS * 1000;
  // A slow machine takes longer, because the memory must be overwritten twice.
  while (performance.now() < deadlineMs || written <= 2 * memoryBytes) {
    const work: Promise<unknown>[] = [];
    for (let n = 0; n < 200; n++) {
      const key = `key ${Math.floor(next() * 400_000)}`;
      const size = sizeOf(next(), next);
      written += size;
      const ttl = next() < 0.3 ? 1 + Math.floor(next() * 20_000) : undefined;
      if (next() < 0.1) work.push(client.del(key));
      else work.push(client.set(key, blob.subarray(0, size), ttl === undefined ? {} : { ttl }));
      if (next() < 0.5) work.push(client.get(`key ${Math.floor(next() * 400_000)}`));
    }
    await Promise.all(work);
    peakBytes = Math.max(peakBytes, residentBytes(server.pid));
  }
  await client.close();
  const mib = (bytes: number): string => (bytes / MIB).toFixed(0);
  const peak = `seed ${seed}: at most ${mib(peakBytes)} MiB resident, ${mib(written)} MiB written`;
  console.log(peak);
  expect(peakBytes, peak).toBeLessThanOrEqual(memoryBytes * 1.25 + PROCESS_BYTES);
});
