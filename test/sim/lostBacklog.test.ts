/** No replaced value is left in either region after an outage in which the members have changed. */
import { afterEach, expect, it } from 'vitest';
import { KIB } from '../../src/base/sizes.js';
import type { Flags } from '../../src/config/layers.js';
import type { Command } from '../support/queue/transactions.js';
import { STRINGS } from '../support/replaced/clients.js';
import { PAGE_BYTES } from '../support/replaced/deployment.js';
import type { RespValue } from '../support/respClient.js';
import { SimulatedDeployment } from './replacedScenario.js';
import { freeWorlds } from './world.js';

const SHAPE = { policy: 'lru', threads: 0, hintMemoryBytes: 100 * KIB };
const PAGES = Array.from({ length: 150 }, (_, n) => `{${n % 6}}page${n}`);
const PAGE = 'p'.repeat(PAGE_BYTES);

afterEach(freeWorlds);

/** Both regions have the value `old` for all keys. The far one has one node, and is cut off. */
async function startOutage(size: number, flags: Flags = {}) {
  const deployment = new SimulatedDeployment(1, {
    ...SHAPE,
    sizes: [size, 1],
    replicas: size,
    flags,
  });
  const [[near = ''] = [], [far = ''] = []] = deployment.regions;
  const waitWhile = async (findReason: () => Promise<string | undefined>): Promise<void> => {
    await deployment.sleep(1_000);
    for (let n = 0; n < 600 && (await findReason()); n++) await deployment.sleep(100);
    expect(await findReason()).toBeUndefined();
  };
  const stabilize = () => waitWhile(() => deployment.findInstability());
  const synchronize = () => waitWhile(() => deployment.findRegionLag());
  /** Returns the distinct replies. */
  const send = async (via: string, commandOf: (key: string) => Command, keys = STRINGS) => {
    const replies: Promise<RespValue>[] = [];
    for (const key of keys) {
      replies.push(deployment.command(via, commandOf(key)));
      await deployment.sleep(10);
    }
    await deployment.sleep(deployment.lagMs);
    return [...new Set(await Promise.all(replies))];
  };
  const read = (via: string) => send(via, (key) => ['GET', key]);
  const heal = () => deployment.undo('cut', [far]).then(synchronize);

  await deployment.undo('stop', deployment.regions.flat());
  await stabilize();
  await send(near, (key) => ['SET', key, 'old']);
  await synchronize();
  expect(await read(far)).toEqual(['old']);
  await deployment.inject('cut', [far]);
  await deployment.sleep(7_000);
  return { deployment, near, far, stabilize, send, read, heal };
}

it('a new node removes the values that lost writes of its partitions have replaced', async () => {
  const { deployment, near, far, stabilize, send, read, heal } = await startOutage(1);
  await send(near, (key) => ['SET', key, 'new']);
  await send(near, (key) => ['SET', key, PAGE], PAGES);
  expect(await read(near)).toEqual([null]);
  // By then the queue has turned into hints, which have no room for it.
  await deployment.sleep(61_000);
  await deployment.addNode();
  await deployment.inject('cut', [far]);
  await stabilize();
  await heal();
  expect(await read(far)).not.toContain('old');
});

it('a renewal after a takeover undoes no earlier delete of a durable key @nightly', async () => {
  const { deployment, near, far, stabilize, send, read, heal } = await startOutage(3, {
    quota: '0=256kb:noeviction',
  });
  expect(await send(far, (key) => ['DEL', key])).toEqual([1]);
  await deployment.inject('kill', [near]);
  await deployment.undo('kill', [near]);
  await stabilize();
  expect(await send(near, (key) => ['EXPIRE', key, '3600'])).toEqual([1]);
  await heal();
  expect([await read(near), await read(far)]).toEqual([[null], [null]]);
});
