/** Planned changes of a cluster fail no request of the native client, for any kind of data. */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../src/client/index.js';
import { tempDir } from '../../support/tempDir.js';
import { orlop } from '../support/cli.js';
import { TestCluster } from '../support/testCluster.js';

const folder = tempDir();
const PAUSE_MS = 50;
const KEYS = 4;

/** Increments counters of each kind until the result is called, which returns what went wrong. */
function startLoad(cluster: TestCluster): () => Promise<string[]> {
  const urls = cluster.servers.map(({ url }) => url);
  const cache = connect(urls, { timeoutMs: 30_000 });
  const durable = connect(urls, { timeoutMs: 30_000, database: 2 });
  const problems: string[] = [];
  let isRunning = true;
  const loops = Object.entries({ cache, durable, strong: cache.strong }).flatMap(([kind, keys]) =>
    Array.from({ length: KEYS }, async (_, key) => {
      for (let count = 1; isRunning; count++) {
        const result = await keys.incr(`counter ${key}`).catch((error: unknown) => error);
        if (result !== count) return void problems.push(`${kind} ${count}: ${result}`);
        await sleep(PAUSE_MS);
      }
    }),
  );
  const stop = async (): Promise<string[]> => {
    isRunning = false;
    await Promise.all(loops);
    await Promise.all([cache.close(), durable.close()]);
    return problems;
  };
  onTestFinished(async () => void (await stop()));
  return stop;
}

const flagsOf = (name: string): string[] => [
  ...['--data-dir', join(folder, name), '--strong-shards', '3'],
  ...['--quota', '2=4mb:noeviction', '--unsharded-databases', '2'],
];

it('in a rolling restart, a join and a leave', async () => {
  const cluster = await TestCluster.start(flagsOf);
  await cluster.waitUntilReady();
  const stopLoad = startLoad(cluster);
  for (const n of [0, 1, 2]) {
    await cluster.at(n).stop('SIGTERM');
    await cluster.launch(n);
    await cluster.waitUntilReady([n]);
  }
  await cluster.addNode();
  await cluster.waitUntilReady();
  const leave = ['cluster', 'leave', '--url', cluster.at(0).url, '--timeout', '30s'];
  expect(await orlop(leave)).toMatchObject({ code: 0 });
  expect((await cluster.at(0).exited).code).toBe(0);
  await cluster.waitForTopology([1, 2, 3]);
  expect(await stopLoad()).toEqual([]);
});
