import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { mountOrlop } from '../../../src/adapters/unstorage.js';
import { freePorts } from '../../e2e/support/ports.js';
import {
  copyApplication,
  type Deployment,
  type Instance,
  runProgram,
  startInstance,
} from './deployment.js';

const NITRO = join(import.meta.dirname, 'node_modules', 'nitropack', 'dist', 'cli', 'index.mjs');

/** Sources: `storage` in dist/rollup/index.mjs, and dist/runtime/internal/cache.mjs. */
export function describeNitro(deployment: Deployment): void {
  const instances: Instance[] = [];

  beforeAll(async () => {
    const folder = copyApplication(join(import.meta.dirname, 'nitroSite'), 'nitro');
    // The build creates the driver, and has no ORLOP_URL.
    await runProgram(folder, [NITRO, 'build'], {});
    for (const port of await freePorts(2)) {
      const variables = { ORLOP_URL: deployment.urls.join(), HOST: '127.0.0.1', PORT: `${port}` };
      instances.push(await startInstance(folder, ['.output/server/index.mjs'], variables));
    }
  });

  afterAll(() => Promise.all(instances.map(({ stop }) => stop())));

  it.each([
    ['renewed', 'the ttl of the mount, because Nitro passes none', 2],
    ['expiring', 'the maxAge that Nitro passes with swr: false', 1],
  ])('shares the function %s through the configured driver, for %s', async (...row) => {
    const [name, , hours] = row;
    const call = async (at: number) => (await fetch(`${instances[at]?.url}/${name}`)).text();
    const result = await call(0);
    const key = `unstorage:nitro:functions:${name}:key.json`;
    const hoursLeft = async () => Math.round(((await deployment.first.ttl(key)) ?? 0) / 3_600_000);
    await expect.poll(hoursLeft).toBe(hours);
    expect(await call(1)).toBe(result);
  });

  it('reports a bad option of a mount, and closes its own client', async () => {
    const url = deployment.urls;
    await expect(mountOrlop({ url, timeoutMs: -1 }).getItem('key')).rejects.toThrow(/timeoutMs/);
    const driver = mountOrlop({ url, timeoutMs: 30_000 });
    expect(await driver.getItem('key')).toBeNull();
    await driver.dispose?.();
    await expect(driver.getItem('key')).rejects.toMatchObject({ code: 'CLOSED' });
  });
}
