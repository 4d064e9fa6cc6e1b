/** Durable databases through long outages, lost data and restarts of all nodes. */
import { afterEach, beforeAll, expect, it } from 'vitest';
import type { Flags } from '../../src/config/layers.js';
import { FLAG_VERSION, OP_GET, OP_PURGE } from '../../src/protocol/wire.js';
import { loadScriptEngine } from '../../src/redis/scripting/evalCommands.js';
import { PEER } from '../../src/security/principal.js';
import { membersOf } from '../../src/topology/topology.js';
import { DEMOTION_MS, Fixture, ONE_QUEUE, QUEUE, QUEUE_KEY } from './durableFixture.js';
import { freeWorlds } from './world.js';

beforeAll(loadScriptEngine);
afterEach(() => freeWorlds());

/** Five nodes. Of the queue's owners, only `master` and `ahead` have its second job. */
async function withLaggingOwner(flags: Flags = {}) {
  const fixture = await Fixture.start(5, { ...ONE_QUEUE, ...flags });
  const { cluster } = fixture;
  const [master] = await fixture.roles();
  const owners = cluster.node(master).view.chainOf(QUEUE_KEY);
  const [, behind = '', ahead = ''] = owners.map(({ id }) => id);
  expect(await fixture.run(master, 'RPUSH jobs 1')).toBe('OK :1');
  await cluster.sleep(2_000);
  cluster.cutOff([behind], [master, ahead]);
  expect(await fixture.run(master, 'RPUSH jobs 2')).toBe('OK :2');
  const push = (): Promise<string> => fixture.run(behind, 'RPUSH jobs 3');
  const members = (): string[] => membersOf(cluster.node(behind).view.topology).map(({ id }) => id);
  return { fixture, cluster, master, behind, ahead, push, members };
}

it('replaces no owner that may have the only copy, and names them @nightly', async () => {
  const setup = await withLaggingOwner({ 'replace-after': '6s' });
  const { fixture, cluster, master, behind, ahead, push, members } = setup;
  cluster.heal();
  cluster.cutOff([master, ahead]);
  await cluster.sleep(3 * DEMOTION_MS);
  expect([await push(), members()]).toEqual(['NO_MASTER', cluster.members]);
  expect(cluster.node(behind).healthIssues().join()).toContain(
    `durable databases wait for ${[master, ahead].sort().join(', ')}, which may have the only copy`,
  );
  cluster.heal();
  await fixture.stabilize();
  expect(await push()).toBe('OK :3');
});

it('waits for removed owners until they are forgotten, and keeps the later writes', async () => {
  const { fixture, cluster, master, behind, ahead, push, members } = await withLaggingOwner();
  const { metadata } = cluster.node(behind).cluster;
  for (const id of [master, ahead]) await cluster.stop(id, 'SIGKILL');
  cluster.heal();
  await cluster.sleep(DEMOTION_MS);
  for (const id of [master, ahead]) metadata.propose({ kind: 'remove', id });
  await cluster.sleep(DEMOTION_MS);
  expect(await push()).toBe('NO_MASTER');
  for (const id of [master, ahead]) metadata.propose({ kind: 'forget', id });
  await cluster.sleep(DEMOTION_MS);
  expect([await push(), members().length]).toEqual(['OK :2', 3]);
  for (const id of [master, ahead]) await cluster.start(id);
  await fixture.stabilize();
  expect(await fixture.run(master, 'LINDEX jobs 1')).toMatch(/\n3$/);
});

it.each(['wipe', 'powerOff'] as const)(
  'does not count an owner after a %s, and waits for the one that has the write',
  async (fault) => {
    const { fixture, cluster, master, ahead, push } = await withLaggingOwner();
    await cluster.stop(master, 'SIGKILL');
    await cluster[fault](ahead);
    cluster.heal();
    await cluster.sleep(DEMOTION_MS);
    await cluster.start(ahead);
    await cluster.sleep(2 * DEMOTION_MS);
    expect(await push()).toBe('NO_MASTER');
    await cluster.start(master);
    await fixture.stabilize();
    expect(await push()).toBe('OK :3');
  },
);

it('goes on from the only copy that is left once all owners have answered, and warns', async () => {
  const { fixture, cluster, master, ahead, push } = await withLaggingOwner();
  for (const id of [master, ahead]) await cluster.wipe(id);
  cluster.heal();
  expect(cluster.logged.join()).not.toContain('has lost data');
  for (const id of [master, ahead]) await cluster.start(id);
  await fixture.stabilize();
  expect(await push()).toBe('OK :2');
  expect(cluster.logged.join()).toContain('has lost data');
});

it('counts an owner that was only killed, and goes on without the master @nightly', async () => {
  const { cluster, master, ahead, push } = await withLaggingOwner();
  for (const id of [master, ahead]) await cluster.stop(id, 'SIGKILL');
  cluster.heal();
  await cluster.sleep(DEMOTION_MS);
  await cluster.start(ahead);
  await cluster.sleep(2 * DEMOTION_MS);
  expect(await push()).toBe('OK :3');
});

it('counts an owner that has lost its disk again once it has caught up @nightly', async () => {
  const { fixture, cluster, master, ahead, push } = await withLaggingOwner();
  await cluster.wipe(ahead);
  cluster.heal();
  await cluster.start(ahead);
  await fixture.stabilize();
  await cluster.stop(master, 'SIGKILL');
  await cluster.sleep(DEMOTION_MS);
  expect(await push()).toBe('OK :3');
});

it('undoes no delete whose tombstone is gone, when all nodes restart', async () => {
  const { fixture, cluster, master, behind, ahead } = await withLaggingOwner();
  expect(await fixture.run(master, 'DEL jobs')).toBe('OK :1');
  // A purge drops the tombstone as an eviction does, and also from the log.
  for (const id of [master, ahead]) {
    const { version } = cluster.node(id).peek('jobs', QUEUE.database);
    const purge = { opcode: OP_PURGE, flags: FLAG_VERSION, key: 'jobs', version };
    expect(await fixture.send(id, purge, PEER)).toBe('OK');
  }
  await cluster.sleep(cluster.lagMs);
  for (const id of cluster.members) await cluster.stop(id, 'SIGKILL');
  cluster.heal();
  for (const id of cluster.members) await cluster.start(id);
  expect(cluster.node(master).peek('jobs', QUEUE.database).version).toBeFalsy();
  await fixture.stabilize();
  expect(await fixture.run(behind, 'LLEN jobs')).toBe('OK :0');
});

it('lets no successor that cannot hold a value serve the one before @nightly', async () => {
  const fixture = await Fixture.start(3, ONE_QUEUE);
  const { cluster } = fixture;
  const [master] = await fixture.roles();
  const owners = cluster.node(master).view.chainOf(QUEUE_KEY);
  const [, small = '', other = ''] = owners.map(({ id }) => id);
  const restart = async (flags: Flags): Promise<void> => {
    await cluster.stop(small, 'SIGKILL');
    await cluster.start(small, flags);
    await fixture.stabilize();
  };
  const read = async (via: string): Promise<string> =>
    (await fixture.send(via, { opcode: OP_GET, key: 'price' })).slice(0, 11);
  await restart({ 'max-value': '16kb' });
  expect(await fixture.set(master, 'price', 'old')).toBe('OK');
  await cluster.sleep(cluster.lagMs);
  expect(await fixture.set(master, 'price', 'new'.padEnd(100_000, '.'))).toBe('OK');
  await cluster.sleep(1_000);
  expect(cluster.node(master).durableIssue).toContain(`${small}: a value exceeds its max-value`);
  await cluster.stop(master, 'SIGKILL');
  await cluster.sleep(DEMOTION_MS);
  expect([await read(small), await read(other)]).toEqual(['UNAVAILABLE', 'UNAVAILABLE']);
  await cluster.start(master);
  await cluster.sleep(DEMOTION_MS);
  expect(cluster.node(small).durableIssue).toContain('because a value exceeds its max-value');
  await restart({ 'max-value': '512kb' });
  expect(await read(small)).toBe('OK new.....');
});

const RESTARTS = [
  { signal: 'SIGTERM', unsharded: undefined },
  { signal: 'SIGKILL', unsharded: '2' },
  { signal: 'SIGTERM', unsharded: '2' },
  { signal: 'SIGKILL', unsharded: undefined },
] as const;

it.each(RESTARTS)(
  'compares no keys after a $signal of all idle nodes, unsharded: $unsharded @nightly',
  async ({ signal, unsharded }) => {
    const fixture = await Fixture.start(3, { ...ONE_QUEUE, 'unsharded-databases': unsharded }, 2);
    const { cluster, workload } = fixture;
    const [via] = await fixture.roles();
    for (let n = 0; n < 20; n++) expect(await fixture.set(via, `key ${n}`)).toBe('OK');
    await cluster.sleep(1_000);
    let running = cluster.members.length;
    for (const id of cluster.members) void cluster.stop(id, signal).then(() => running--);
    await workload.waitWhile(() => (running > 0 ? 'a node is stopping' : undefined));
    const comparisons = (): number =>
      cluster.logged.filter((it) => it.includes(' the durable')).length;
    const before = comparisons();
    for (const id of cluster.members) await cluster.start(id);
    await fixture.stabilize();
    for (let n = 0; n < 20; n++) expect(await fixture.set(via, `key ${n}`)).toBe('OK');
    expect([before > 0, comparisons()]).toEqual([true, before]);
  },
);

it('has a successor roll back its own writes, also in a large list @nightly', async () => {
  const fixture = await Fixture.start(5, { ...ONE_QUEUE, 'max-value': '16kb' });
  const { cluster } = fixture;
  const [master] = await fixture.roles();
  const owners = cluster.node(master).view.chainOf(QUEUE_KEY);
  const [, second = '', third = ''] = owners.map(({ id }) => id);
  const element = 'v'.repeat(5_000);
  for (let n = 1; n <= 8; n++) await fixture.run(master, `RPUSH list ${element}`);
  await fixture.set(master, 'changed', 'old');
  await cluster.sleep(cluster.lagMs);
  cluster.cutOff([master]);
  const lines = [`RPUSH list ${element}`, 'SET changed new', 'SET added new'];
  await Promise.all(lines.map((line) => fixture.run(master, line)));
  await cluster.sleep(DEMOTION_MS);
  expect(await fixture.set(second, 'later')).toBe('OK');
  await cluster.stop(master, 'SIGKILL');
  cluster.heal();
  // While all owners are demoted, the first one takes over.
  for (const id of [third, second]) await cluster.stop(id, 'SIGKILL');
  await cluster.start(master);
  await cluster.sleep(DEMOTION_MS);
  await cluster.start(third);
  await cluster.sleep(DEMOTION_MS);
  expect(cluster.logged).toContain('copied the durable databases from a peer');
  await cluster.start(second);
  await fixture.stabilize();
  const keys = ['list', 'changed', 'added', 'later'];
  expect(await cluster.findDisagreement(QUEUE, keys)).toBeUndefined();
  expect(await fixture.run(master, 'LLEN list')).toBe('OK :8');
  expect(keys.slice(1).map((key) => fixture.copiesOf(key)[0])).toEqual(['old', '', 'v']);
});

it.each(['stop', 'wipe'])(
  'goes on writing to a large busy list after the %s of a replica @nightly',
  async (fault) => {
    const fixture = await Fixture.start(3, {
      quota: '2=16mb:noeviction',
      'max-value': '64kb',
      memory: '48mb',
    });
    const { cluster, workload } = fixture;
    const [master, replica] = await fixture.roles();
    const element = 'v'.repeat(20_000);
    const outcomes = new Set<string>();
    const send = (...commands: string[][]): void =>
      cluster.call(master, QUEUE, commands, (reply) => {
        outcomes.add(reply instanceof Error ? reply.message : 'acknowledged');
      });
    if (fault === 'wipe') await cluster.wipe(replica);
    else await cluster.stop(replica, 'SIGKILL');
    await cluster.sleep(DEMOTION_MS);
    for (let n = 0; n < 250; n++) {
      send(['RPUSH', 'list', element]);
      await cluster.sleep(50);
    }
    cluster.extraDelayMs = 30;
    await cluster.start(replica);
    const issues = new Set<string | undefined>();
    await workload.waitWhile(() => {
      send(['RPUSH', 'list', element], ['LTRIM', 'list', '1', '-1'], ['SET', 'value', element]);
      issues.add(cluster.node(master).durableIssue?.split(' ', 2).join(' '));
      return cluster.findInstability();
    });
    await cluster.sleep(2_000);
    expect([...outcomes, ...issues].filter(Boolean)).toEqual(['acknowledged', 'is copying']);
    expect(await cluster.findDisagreement(QUEUE, ['list', 'value'])).toBeUndefined();
  },
);

it.each(['successor', 'follower'])(
  'gives a %s a list that does not fit beside its older copy @nightly',
  async (role) => {
    const flags = { quota: '2=24mb:noeviction', 'max-value': '64kb', memory: '48mb' };
    const fixture = await Fixture.start(5, flags);
    const { cluster } = fixture;
    const owners = cluster.node((await fixture.roles())[0]).view.chainOf(QUEUE_KEY);
    const [first = '', second = '', third = ''] = owners.map(({ id }) => id);
    const push = `RPUSH list ${'v'.repeat(20_000)}`;
    cluster.logged.length = 0;
    for (let n = 1; n <= 500; n++) expect(await fixture.run(first, push)).toBe(`OK :${n}`);
    await cluster.stop(first, 'SIGKILL');
    await cluster.sleep(DEMOTION_MS);
    // These are more entries than an owner keeps.
    for (let n = 0; n < 400; n++) await fixture.run(second, n % 2 ? 'LPOP list' : push);
    // While all owners are demoted, the first one takes over.
    const restarted = role === 'successor' ? [third, second] : [];
    for (const id of restarted) await cluster.stop(id, 'SIGKILL');
    for (const id of [first, ...restarted]) {
      await cluster.start(id);
      await cluster.sleep(DEMOTION_MS);
    }
    await fixture.stabilize();
    const hasCopied = cluster.logged.includes('copied the durable databases from a peer');
    expect(hasCopied).toBe(role === 'successor');
    expect(await fixture.run(first, 'LLEN list')).toBe('OK :500');
    expect(await cluster.findDisagreement(QUEUE, ['list'])).toBeUndefined();
  },
);
