/** A key that a scan has not listed, because its master has evicted it, never comes back. */
import { afterEach, expect, it } from 'vitest';
import { MIB } from '../../src/base/sizes.js';
import type { Command } from '../support/queue/transactions.js';
import { PAGE_BYTES } from '../support/replaced/deployment.js';
import { SimulatedDeployment } from './replacedScenario.js';
import { freeWorlds } from './world.js';

const SHAPE = { sizes: [3], replicas: 3, policy: 'lru', threads: 0, hintMemoryBytes: 16 * MIB };
const PAGES = Array.from({ length: 110 }, (_, n) => `page${n}`);

afterEach(freeWorlds);

/** The first node is small. It has evicted some of its keys, and has just been scanned. */
async function scanFullMaster(prefix = '') {
  const deployment = new SimulatedDeployment(1, { ...SHAPE, small: { region: 0, nodes: 1 } });
  const [master = '', via = ''] = deployment.regions.flat();
  const run = async <T>(change: Promise<T>): Promise<T> => {
    let isDone = false;
    void change.finally(() => {
      isDone = true;
    });
    while (!isDone) await deployment.sleep(10);
    return change;
  };
  const send = (command: Command) => run(deployment.command(via, command));
  const served = async (): Promise<string[]> => {
    const replies = await run(
      Promise.all(PAGES.map((it) => deployment.command(via, ['EXISTS', it]))),
    );
    expect(replies.filter((it) => it instanceof Error)).toEqual([]);
    return PAGES.filter((_, n) => replies[n] === 1);
  };
  const stabilize = async (): Promise<void> => {
    do await deployment.sleep(1_000);
    while (await deployment.findInstability());
  };
  await deployment.undo('stop', deployment.regions.flat());
  await stabilize();
  for (const key of PAGES) await send(['SET', key, 'p'.repeat(PAGE_BYTES)]);
  await deployment.sleep(1_000);
  const listed = PAGES.filter((key) => deployment.isOnMaster(via, key));
  expect(listed.length).toBeLessThan(PAGES.length);
  await run(deployment.scan(master, prefix));
  // A simulated node tells its peers of the scan at its next tick.
  await deployment.sleep(600);
  const isInDoubt = (key: string): boolean =>
    key.startsWith(prefix) && deployment.masterOf(via, key) === master;
  const others = PAGES.filter((key) => !isInDoubt(key));
  return { deployment, master, run, served, stabilize, listed, others };
}

it('an orderly stop of the master drops the unlisted copies, and no others', async () => {
  const { deployment, master, run, served, listed } = await scanFullMaster();
  await run(deployment.inject('stop', [master]));
  expect(await served()).toEqual(listed);
});

it('a crash of the master drops the copies that it was asked for, and no others', async () => {
  const { deployment, master, run, served, others } = await scanFullMaster('page1');
  expect(others.length).toBeLessThan(PAGES.length);
  await run(deployment.inject('kill', [master]));
  await deployment.sleep(deployment.failoverMs);
  expect(await served()).toEqual(others);
});

it('a link that breaks for a moment costs no listed key its copies', async () => {
  const { deployment, master, run, served, listed } = await scanFullMaster();
  for (let n = 0; n < 10; n++) {
    deployment.resetLinksTo(master);
    await deployment.sleep(100);
  }
  await deployment.sleep(5_000);
  await run(deployment.inject('kill', [master]));
  await deployment.sleep(deployment.failoverMs);
  expect(await served()).toEqual(listed);
});

it('a peer remembers the doubt through its own crash @nightly', async () => {
  const { deployment, master, run, served, listed } = await scanFullMaster();
  const nodes = deployment.regions.flat();
  await run(deployment.inject('kill', nodes));
  await run(
    deployment.undo(
      'kill',
      nodes.filter((id) => id !== master),
    ),
  );
  await deployment.sleep(5 * deployment.failoverMs);
  expect(listed).toEqual(expect.arrayContaining(await served()));
});

it.each(['wipe', 'join'])('no unlisted key returns with a %s @nightly', async (change) => {
  const { deployment, master, run, served, stabilize, listed } = await scanFullMaster();
  if (change === 'join') await run(deployment.addNode());
  else await run(deployment.inject('wipe', [master]).then(() => deployment.undo('wipe', [master])));
  await stabilize();
  expect(listed).toEqual(expect.arrayContaining(await served()));
});
