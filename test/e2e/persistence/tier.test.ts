import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { afterEach, describe, expect, it } from 'vitest';
import type { Client } from '../../../src/client/index.js';
import { RespClient } from '../../support/respClient.js';
import { bySet } from '../../support/sets.js';
import { bytesIn, useTempDir } from '../../support/tempDir.js';
import { orlop } from '../support/cli.js';
import { httpRequest } from '../support/httpRequest.js';
import { SLOW_SUITE_LISTENERS } from '../support/listeners.js';
import { get, RawSocket } from '../support/rawSocket.js';
import { startServer, type TestServer } from '../support/server.js';
import { withClient } from '../support/withClient.js';

/** Two thirds of the keys do not fit in memory. */
const KEYS = bySet({ quick: 24_000, ci: 12_000, nightly: 24_000 });
const MEMORY_MB = (32 * KEYS) / 24_000;
const MEMORY = ['--memory', `${MEMORY_MB}mb`, '--max-value', '1mb', '--data-file-size', '4mb'];

const temp = useTempDir();
let server: TestServer;
afterEach(async () => {
  await server?.stop('SIGKILL');
});

const start = async (...flags: string[]): Promise<void> => {
  server = await startServer({
    flags: ['--data-dir', temp.dataDir, '--tier', 'ssd:256mb', ...MEMORY, ...flags],
  });
};

const valueFor = (n: number, round = 0): string => `${n}:${round}:`.padEnd(3000, `${n} `);

/** Stores keys and waits until they are logged. */
async function store(client: Client, from: number, count: number, round = 0): Promise<void> {
  const before = (await stats()).log.records;
  const keys = Array.from({ length: count }, (_, n) => from + n);
  await client.setMany(keys.map((n) => [`key ${n}`, valueFor(n, round)]));
  for (;;) {
    const { records } = (await stats()).log;
    if (records >= before + count) return;
    await wait(20);
  }
}

async function fill(client: Client): Promise<void> {
  for (let from = 0; from < KEYS; from += 500) await store(client, from, 500);
}

interface TierStats {
  readonly items: number;
  readonly bytes: number;
  readonly hits: number;
  readonly lost: number;
  readonly promoted: number;
  readonly reads: number;
}

interface Stats {
  readonly tier: TierStats;
  readonly items: { readonly count: number };
  readonly log: { readonly records: number };
}

async function stats(): Promise<Stats> {
  return JSON.parse((await httpRequest(`${server.httpUrl}/v1/stats`)).bytes.toString());
}

/** Counts the keys that are present and checks their values. */
async function count(client: Client, from = 0, to = KEYS, round = 0): Promise<number> {
  let found = 0;
  for (let at = from; at < to; at += 250) {
    const keys = Array.from({ length: Math.min(250, to - at) }, (_, n) => `key ${at + n}`);
    for (const [n, value] of (await client.getMany(keys)).entries()) {
      if (value === undefined) continue;
      expect(value).toBe(valueFor(at + n, round));
      found++;
    }
  }
  return found;
}

describe.each(SLOW_SUITE_LISTENERS)('the disk tier ($name)', ({ flags }) => {
  it('reads evicted values back and supports every command on them', async () => {
    await start(...flags, ...MEMORY);
    await withClient(server, async (client) => {
      await fill(client);
      expect((await stats()).tier.items).toBeGreaterThan(KEYS / 4);
      expect(await count(client)).toBe(KEYS);
      const { tier } = await stats();
      expect(tier.hits).toBeGreaterThan(KEYS / 4);
      expect(tier.promoted).toBeGreaterThan(KEYS / 8);
      expect(tier.lost).toBe(0);

      // Reading all other keys has demoted the first keys to disk again.
      const stored = await client.getWithMeta('key 5');
      expect(stored?.value).toBe(valueFor(5));
      expect(await client.set('key 10', 'new')).toBe(true);
      expect(await client.get('key 10')).toBe('new');
      expect(await client.set('key 11', 'x', { ifAbsent: true })).toBe(false);
      expect(await client.get('key 11')).toBe(valueFor(11));
      expect(await client.set('key 12', 'y', { ifVersion: 12n })).toBe(false);
      expect(await client.set('key 13', 'z', { ifPresent: true })).toBe(true);
      const old = await client.setWithMeta('key 14', 'newer', { returnOld: true });
      expect(old.old).toBe(valueFor(14));
      expect(await client.del('key 15')).toBe(true);
      expect(await client.get('key 15')).toBeUndefined();
      expect((await client.delWithMeta('key 16', { returnOld: true })).old).toBe(valueFor(16));
      expect(await client.touch('key 17', '1h')).toBe(true);
      expect(await client.get('key 17')).toBe(valueFor(17));
      expect(await client.touch('key 18', '1h')).toBe(true);
      expect((await client.getWithMeta('key 18'))?.ttlMs).toBeGreaterThan(3_500_000);
      await expect(client.incr('key 19')).rejects.toMatchObject({ code: 'NOT_A_NUMBER' });
      const keys = new Set<string>();
      for await (const key of client.scan({ prefix: 'key 3' })) keys.add(key);
      expect(keys.size).toBeGreaterThan(1111 * 0.9);
      expect(await client.touch('key 20', 1)).toBe(true);
      await expect.poll(() => client.get('key 20')).toBeUndefined();
      await client.clear();
      expect(await count(client)).toBe(0);
    });
  });
});

describe('the disk tier', () => {
  it('loses no value of a burst that is written and renewed', async () => {
    await start('--resp-port', '0', '--memory', '16mb', '--threads', '2');
    const value = 'x'.repeat(100_000);
    const renewed = [0, 1, 2, 3].map(async (writer) => {
      const client = await RespClient.connect(server.respPort);
      const keys = Array.from({ length: 175 }, (_, n) => `key ${writer} ${n}`);
      const renewals = keys.map((key) => ['EXPIRE', key, 1000]);
      await client.pipeline(keys.flatMap((key, n) => [['SET', key, value], renewals[n] ?? []]));
      const replies = await client.pipeline(renewals);
      await client.close();
      return replies.filter(({ text }) => text === '1').length;
    });
    expect(await Promise.all(renewed)).toEqual([175, 175, 175, 175]);
  });

  it('sends many large values to a slow reader @nightly', async () => {
    await start();
    const keys = Array.from({ length: 100 }, (_, n) => `key ${n}`);
    await withClient(server, async (client) => {
      for (const key of keys) await client.set(key, 'x'.repeat(1_000_000));
    });
    const socket = await RawSocket.connect(server.url);
    socket.stream.pause();
    for (const [n, key] of keys.entries()) socket.send(get(n, key));
    await wait(2000);
    socket.stream.resume();
    const found = (await socket.take(keys.length)).filter(({ body }) => body.length === 1_000_000);
    expect(found).toHaveLength(keys.length);
    socket.socket.terminate();
  });

  it('survives a restart and a crash, including a change of arena count @nightly', async () => {
    await start('--arenas', '2');
    await withClient(server, fill);
    for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
      await wait(1500);
      await server.stop(signal);
      await start();
      await withClient(server, async (client) => {
        expect(await count(client)).toBeGreaterThan(KEYS * 0.9);
        expect((await stats()).tier.hits).toBeGreaterThan(KEYS / 4);
        await client.del('key 3');
        expect(await client.get('key 3')).toBeUndefined();
      });
    }
  });

  it('never returns wrong values when its files are deleted or corrupted @nightly', async () => {
    await start();
    await withClient(server, async (client) => {
      await fill(client);
      const files = readdirSync(temp.dataDir)
        .filter((name) => name.endsWith('.orlop'))
        .sort();
      const [first = '', second = ''] = files;
      rmSync(join(temp.dataDir, first));
      const bytes = readFileSync(join(temp.dataDir, second));
      for (let at = 300; at < bytes.length; at += 777) bytes[at] = (bytes[at] ?? 0) ^ 0xff;
      writeFileSync(join(temp.dataDir, second), bytes);
      const found = await count(client);
      expect(found).toBeGreaterThan(KEYS / 2);
      expect(found).toBeLessThan(KEYS - 1500);
      expect((await stats()).tier.lost).toBeGreaterThan(1000);
      // Lost keys can be written again.
      expect(await client.set('key 0', valueFor(0, 1))).toBe(true);
      expect(await client.get('key 0')).toBe(valueFor(0, 1));
      const metrics = await (await fetch(`${server.httpUrl}/metrics`)).text();
      expect(metrics).toMatch(/^orlop_tier_lost_total [1-9]/m);
      expect(metrics).toMatch(/^orlop_tier_read_duration_seconds_count [1-9]/m);
    });
  });

  // The other tests cover the default policy, and the model tests all of them.
  const policies = bySet({ ci: ['lru'], nightly: ['lru', 'lfu', 'tinylfu', 'fifo'] });
  it.each(policies)('works with %s @nightly', async (policy) => {
    await start('--policy', policy);
    await withClient(server, async (client) => {
      await fill(client);
      expect(await count(client)).toBe(KEYS);
      const { tier } = await stats();
      expect(tier.hits).toBeGreaterThan(KEYS / 4);
      expect(tier.lost).toBe(0);
    });
  });

  it('is backed up without promoting items to memory @nightly', async () => {
    await start();
    await withClient(server, fill);
    const before = (await stats()).tier;
    const file = join(temp.dataDir, '..', 'all.orlop');
    const saved = await orlop(['backup', file, '--url', server.url, '--json']);
    expect(JSON.parse(saved.stdout).items).toBeGreaterThan(KEYS * 0.9);
    const { tier } = await stats();
    expect(tier.hits - before.hits).toBeGreaterThan(KEYS / 4);
    expect([tier.promoted, tier.items]).toEqual([before.promoted, before.items]);
  });

  it('bounds the data directory by the tier size plus the log of the memory @nightly', async () => {
    const [sizeBytes, memoryBytes] = [32 * 2 ** 20, 16 * 2 ** 20];
    await start('--tier', 'ssd:32mb', '--memory', '16mb');
    let peakBytes = 0;
    await withClient(server, async (client) => {
      for (let round = 0; round < 3; round++) {
        for (let from = 0; from < KEYS / 2; from += 250) {
          await store(client, from, 250, round);
          peakBytes = Math.max(peakBytes, bytesIn(temp.dataDir));
        }
      }
      await expect
        .poll(() => bytesIn(temp.dataDir))
        .toBeLessThan(0.9 * sizeBytes + 2.5 * memoryBytes + 8 * 2 ** 20);
      // The latest writes are retained, up to three fifths of the tier size plus the memory.
      const last = Math.floor((0.5 * sizeBytes) / 3100);
      expect(await count(client, KEYS / 2 - last, KEYS / 2, 2)).toBeGreaterThan(last * 0.9);
    });
    expect(peakBytes).toBeLessThan(2 * (sizeBytes + 2.5 * memoryBytes));
  });

  it('stays full and within its size with large values, across a restart @nightly', async () => {
    const limitBytes = 0.6 * 128 * 2 ** 20;
    const value = Buffer.alloc(500_000);
    const shares: number[] = [];
    for (const count of [400, 150]) {
      await start('--tier', 'ssd:128mb', '--threads', '2');
      await withClient(server, async (client) => {
        for (let n = 0; n < count; n++) {
          await client.set(`key ${shares.length}`, value);
          let now = await stats();
          while (now.log.records <= n) now = await stats();
          shares.push(now.tier.bytes / limitBytes);
        }
      });
      await server.stop();
    }
    // A restart recovers dropped values that are still in the log, until eviction resumes.
    expect(Math.max(...shares.slice(0, 400), ...shares.slice(470))).toBeLessThan(1.25);
    expect(Math.min(...shares.slice(300))).toBeGreaterThan(0.75);
  });

  it('requires a data directory', async () => {
    const refused = await orlop(['serve', '--port', '0', '--tier', 'ssd:1gb']);
    expect(refused).toMatchObject({ code: 2 });
    expect(refused.stderr).toContain('data-dir');
  });
});
