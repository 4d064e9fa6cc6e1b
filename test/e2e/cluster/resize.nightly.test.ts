/** `orlop config set memory` on a cluster under load. */
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { MIB } from '../../../src/base/sizes.js';
import { connect } from '../../../src/client/index.js';
import { tempDir } from '../../support/tempDir.js';
import { waitFor } from '../../support/waitFor.js';
import { orlop } from '../support/cli.js';
import { NO_FAULTS } from '../support/cluster.js';
import { TestCluster } from '../support/testCluster.js';

const VALUE = 'x'.repeat(8000);

it('memory is doubled and halved with no failed request and no lost durable key', async () => {
  const folder = tempDir();
  const cluster = await TestCluster.start((name) => [
    ...NO_FAULTS,
    ...['--memory', '64mb', '--memory-limit', '1gb', '--quota', '1=8mb:noeviction'],
    ...['--max-value', '1mb', '--data-dir', join(folder, name), '--fsync', 'never'],
  ]);
  await cluster.waitUntilReady();
  const open = (database: number) => {
    const urls = cluster.servers.map(({ url }) => url);
    const client = connect(urls, { database, timeoutMs: 60_000 });
    onTestFinished(() => client.close());
    return client;
  };
  const setMemory = (size: string) =>
    orlop(['config', 'set', 'memory', size, '--url', cluster.at(0).url, '--timeout', '60s']);
  const untilEach = (expected: object) =>
    waitFor(async () => {
      for (const { httpUrl } of cluster.servers)
        expect(await (await fetch(`${httpUrl}/v1/stats`)).json()).toMatchObject(expected);
    });

  const [cache, durable] = [open(0), open(1)];
  await waitFor(() => durable.set('first', 0));
  const keys: string[] = [];
  let isLoading = true;
  const load = (async () => {
    while (isLoading) {
      const key = `key:${keys.length}`;
      await cache.setMany(Array.from({ length: 50 }, (_, n) => [`${key}:${n}`, VALUE] as const));
      await Promise.all([cache.get(`${key}:0`), durable.set(key, key)]);
      keys.push(key);
    }
  })();
  /** Rejects as soon as a request fails. */
  const underLoad = (task: Promise<unknown>) => Promise.race([task, load]);

  // A stalled node responds too late, and the command says so.
  const resize = (size: string) =>
    waitFor(async () => expect(await setMemory(size)).toMatchObject({ code: 0, stderr: '' }));

  await underLoad(resize('128mb'));
  await underLoad(untilEach({ items: { count: expect.toSatisfy((count) => count > 10_000) } }));
  await underLoad(resize('32mb'));
  await underLoad(untilEach({ memory: { store_bytes: 32 * MIB } }));
  isLoading = false;
  await load;
  expect((await setMemory('2gb')).stderr).toContain('does not fit in the memory limit of 1gb');
  expect((await setMemory('12mb')).stderr).toContain('the quotas add up to 8mb');

  await cluster.stop('SIGKILL');
  await cluster.launchAll();
  await untilEach({ memory: { store_bytes: 32 * MIB } });
  const restarted = open(1);
  await waitFor(async () => expect(await restarted.getMany(keys)).toEqual(keys));
});
