/** Durable databases in planned changes and chosen faults. `queueScenario.ts` has random ones. */
import { afterEach, beforeAll, describe, expect, it } from 'vitest';
import { clearTarget, isInMask, storedKey } from '../../src/base/databases.js';
import { ignore } from '../../src/base/ignore.js';
import { statusName } from '../../src/protocol/status.js';
import * as wire from '../../src/protocol/wire.js';
import { loadScriptEngine } from '../../src/redis/scripting/evalCommands.js';
import { PEER } from '../../src/security/principal.js';
import type { Topology } from '../../src/topology/topology.js';
import { callRequest } from '../support/calls.js';
import { editCall } from '../support/collections.js';
import { nightlyAfterFirst } from '../support/sets.js';
import { DEMOTION_MS, Fixture, ONE_QUEUE, QUEUE, QUEUE_KEY } from './durableFixture.js';
import { freeWorlds } from './world.js';

const FLUSH = { opcode: wire.OP_CLEAR, encoding: clearTarget(QUEUE.database) };
const ROLES = nightlyAfterFirst(['successor', 'follower']);

beforeAll(loadScriptEngine);
afterEach(() => freeWorlds());

describe('no request fails', () => {
  const setups = [
    { strategy: 'multi-master', size: 3 },
    { strategy: 'multi-master', size: 2 },
    { strategy: 'primary-replica', size: 3 },
    { strategy: 'chain', size: 3 },
  ];
  it.each(nightlyAfterFirst(setups))(
    'in a rolling restart of $size, $strategy',
    async ({ strategy, size }) => {
      const fixture = await Fixture.start(size, { ...ONE_QUEUE, strategy }, 2);
      for (const id of fixture.cluster.members) await fixture.restartUnderLoad(id);
      await fixture.expectNoFailure();
    },
  );

  it('if a master hangs for more than a second while it hands its keys back', async () => {
    const fixture = await Fixture.start(3, ONE_QUEUE, 2);
    const { cluster, workload, world } = fixture;
    const [master, other] = await fixture.roles();
    await cluster.stop(master, 'SIGKILL');
    const { view } = cluster.node(other);
    await workload.waitWhile(() => (view.isInSync(master) ? 'it is not demoted' : undefined));
    expect(await fixture.set(other, 'k')).toBe('OK');
    const interim = (await cluster.masterOf(QUEUE, other)) ?? '';
    let result: string | undefined;
    cluster.onTopology = (id) => {
      if (id !== master || !cluster.node(id).view.isInSync(id)) return;
      cluster.onTopology = ignore;
      const request = { opcode: wire.OP_INCR, database: QUEUE.database, key: 'n' };
      cluster.node(interim).send(request, ({ status }) => {
        result = statusName(status);
      });
      world.host(interim).pause(1_500);
    };
    await cluster.start(master);
    await workload.waitWhile(() => (result ? undefined : 'there is no response'));
    expect(result).toBe('OK');
  });

  const strategies = nightlyAfterFirst(['multi-master', 'primary-replica', 'chain']);
  it.each(strategies)(
    'while one node grows to four and then leaves, %s @nightly',
    async (strategy) => {
      const fixture = await Fixture.start(1, { strategy });
      const { cluster, workload, world } = fixture;
      const [first = ''] = cluster.members;
      await workload.work(3_000);
      for (let n = 0; n < 3; n++) await fixture.startUnderLoad(world.addHost().id);
      await fixture.expectNoFailure();
      cluster.node(first).cluster.metadata.propose({ kind: 'setWeight', id: first, weight: 0 });
      await workload.work(500);
      await fixture.expectNoFailure();
      await cluster.stop(first, 'SIGKILL');
      await workload.check();
    },
  );

  it.each(strategies)(
    'from two copies to three and back, with restarts, %s @nightly',
    async (strategy) => {
      const fixture = await Fixture.start(3, { ...ONE_QUEUE, strategy, replicas: '2' });
      const [master, other] = await fixture.roles();
      const { view, cluster } = fixture.cluster.node(other);
      for (const replicas of [3, 2]) {
        await fixture.workload.work(600);
        cluster.metadata.propose({ kind: 'setReplicas', replicas });
        await fixture.workload.work(200);
        expect(view.topology?.previous).toBeDefined();
        await fixture.restartUnderLoad(master);
        await fixture.expectNoFailure();
        expect(view.chainOf(QUEUE_KEY)).toHaveLength(replicas);
      }
    },
  );

  it('while a rolling restart adds the quota, and status names who lacks it @nightly', async () => {
    const fixture = await Fixture.start(3, { quota: '2=4mb' });
    const [a, b, c] = await fixture.roles();
    for (const id of [a, b]) await fixture.restartUnderLoad(id, ONE_QUEUE);
    await fixture.workload.work(2_000);
    expect(fixture.cluster.node(a).healthIssues()).toEqual([
      `${c} may evict keys of durable database 2: give it a noeviction quota`,
    ]);
    await fixture.restartUnderLoad(c, ONE_QUEUE);
    await fixture.expectNoFailure();
  });

  it('while ranges split @nightly', async () => {
    const flags = { ...ONE_QUEUE, partitioner: 'range', 'unsharded-databases': undefined };
    const fixture = await Fixture.start(4, flags);
    const [via] = await fixture.roles();
    let count = 0;
    for (const from of [[0xff], [0xff, 2], [0xff, 2, 0x6d]]) {
      fixture.cluster
        .node(via)
        .cluster.metadata.propose({ kind: 'split', from: Uint8Array.from(from) });
      await fixture.workload.waitWhile(async () => {
        expect(await fixture.send(via, { opcode: wire.OP_INCR, key: 'n' })).toMatch(/^OK/);
        count++;
        return fixture.cluster.node(via).view.previousPlacement && 'a range is migrating';
      });
    }
    expect(await fixture.send(via, { opcode: wire.OP_GET, key: 'n' })).toBe(`OK ${count}`);
  });
});

it('has no node of a new cluster say that it is ready before the master takes writes', async () => {
  const { cluster, workload } = new Fixture(3, ONE_QUEUE, 0);
  cluster.extraDelayMs = 300;
  for (const id of cluster.members) await cluster.start(id);
  const nodes = cluster.members.map((id) => cluster.node(id));
  await workload.waitWhile(() => (nodes.some((it) => it.isReady) ? undefined : 'none is ready'));
  expect(nodes.filter(({ takesDurableWrites }) => takesDurableWrites)).toHaveLength(3);
});

it('rolls back what a master wrote when it was cut off, which then serves only reads', async () => {
  const fixture = await Fixture.start(3, ONE_QUEUE);
  const [master, other] = await fixture.roles();
  const keys = ['changed', 'deleted', 'kept'];
  for (const key of keys) expect(await fixture.set(other, key, 'old')).toBe('OK');
  fixture.cluster.cutOff([master]);
  const results = await Promise.all([
    fixture.set(master, 'changed'),
    fixture.set(master, 'added'),
    fixture.send(master, { opcode: wire.OP_DELETE, key: 'deleted' }),
  ]);
  expect(new Set(results)).toEqual(new Set(['OUTCOME_UNKNOWN']));
  expect(await fixture.set(master, 'kept')).toBe('NO_MASTER');
  expect(await fixture.send(master, FLUSH)).toBe('NO_MASTER');
  expect(await fixture.send(master, { opcode: wire.OP_GET, key: 'kept' })).toBe('OK old');
  fixture.cluster.heal();
  await fixture.stabilize();
  expect(new Set(keys.flatMap((key) => fixture.copiesOf(key)))).toEqual(new Set(['old']));
  expect(fixture.copiesOf('added')).toEqual(['', '', '']);
  expect(await fixture.cluster.findDisagreement(QUEUE, keys)).toBeUndefined();
});

it('rolls back an edit of a list above the largest value', async () => {
  const fixture = await Fixture.start(3, { ...ONE_QUEUE, 'max-value': '16kb' });
  const [master, other] = await fixture.roles();
  const push = editCall(wire.TYPE_LIST, 'list', [
    { kind: 'pushRight', member: Buffer.alloc(5000) },
  ]);
  for (let n = 1; n <= 10; n++)
    expect(await fixture.send(other, { ...push, level: wire.LEVEL_ALL })).toContain(`OK :${n}`);
  const before = fixture.copiesOf('list');
  fixture.cluster.cutOff([master]);
  expect(await fixture.send(master, push)).toBe('OUTCOME_UNKNOWN');
  await fixture.cluster.sleep(DEMOTION_MS);
  fixture.cluster.heal();
  await fixture.stabilize();
  expect(fixture.copiesOf('list')).toEqual(before);
  expect(await fixture.cluster.findDisagreement(QUEUE, ['list'])).toBeUndefined();
});

it('agrees on hashes from which two masters have removed different expired fields', async () => {
  const fixture = await Fixture.start(3, { ...ONE_QUEUE, 'max-value': '16kb' });
  const { cluster } = fixture;
  const [master, other] = await fixture.roles();
  const sizes = { packed: 1, tree: 2_000, oversized: 8_000 };
  const keys = Object.keys(sizes);
  for (const [key, size] of Object.entries(sizes))
    for (const ttlMs of [1e6, 2e6, 3e6, 1_000, DEMOTION_MS]) {
      const line = `HSETEX ${key} PX ${ttlMs} FIELDS 1 ${ttlMs} ${'v'.repeat(size)}`;
      expect(await fixture.run(other, line)).toBe('OK :1');
    }
  const sweep = (via: string) =>
    Promise.all(keys.map((key) => fixture.run(via, `ORLOP.EXPIREFIELDS ${key}`)));
  await cluster.sleep(1_000);
  cluster.cutOff([master]);
  expect(await sweep(master)).toEqual(keys.map(() => 'OUTCOME_UNKNOWN'));
  await cluster.sleep(DEMOTION_MS);
  expect(await sweep(other)).toEqual(keys.map(() => 'OK :0'));
  cluster.heal();
  await fixture.stabilize();
  expect(await cluster.findDisagreement(QUEUE, keys)).toBeUndefined();
  for (const key of keys) expect(await fixture.run(master, `HLEN ${key}`)).toBe('OK :3');
});

it('in a cache, a successor with a slower clock gives higher ids than the lost ones', async () => {
  const fixture = await Fixture.start(3, { quota: '2=4mb', 'max-skew': '10s' });
  const { cluster, world } = fixture;
  const [master, other] = await fixture.roles();
  world.host(master).skewMs = 8_000;
  await cluster.sleep(DEMOTION_MS);
  await fixture.stabilize();
  const add = async (via: string): Promise<number> =>
    Number(/(\d+)-\d+$/.exec(await fixture.run(via, 'XADD s * f v'))?.[1]);
  cluster.cutOff([master]);
  await cluster.sleep(1_000);
  const lostMs = await add(master);
  await cluster.stop(master, 'SIGKILL');
  let nextMs = Number.NaN;
  await fixture.workload.waitWhile(async () => {
    nextMs = await add(other);
    return Number.isNaN(nextMs) ? 'there is no successor' : undefined;
  });
  expect(await fixture.run(other, 'XLEN s')).toBe('OK :1');
  expect(nextMs).toBeGreaterThan(lostMs);
});

it('does not wait for a frozen replica, except at level all', async () => {
  const fixture = await Fixture.start(3, ONE_QUEUE);
  const [master, other, frozen] = await fixture.roles();
  expect(await fixture.set(other, 'a', 'v', wire.LEVEL_ALL)).toBe('OK');
  expect(fixture.copiesOf('a')).toEqual(['v', 'v', 'v']);
  await fixture.cluster.freeze(frozen);
  expect(await fixture.set(other, 'b')).toBe('OK');
  expect(fixture.cluster.node(master).view.down).toEqual([]);
  expect(await fixture.set(master, 'c', 'v', wire.LEVEL_ALL)).toBe('OUTCOME_UNKNOWN');
});

it('replicates a write of the cache as soon beside a busy durable database', async () => {
  const fixture = await Fixture.start(3, ONE_QUEUE);
  const { cluster } = fixture;
  const [master, replica] = await fixture.roles();
  const delayOf = async (key: string): Promise<number> => {
    const startMs = cluster.nowMs;
    cluster.node(master).send({ opcode: wire.OP_SET, key, value: 'v' }, ignore);
    while (cluster.node(replica).peek(key).value === '') await cluster.sleep(1);
    return cluster.nowMs - startMs;
  };
  await cluster.sleep(2_000);
  const idleMs = await delayOf('idle');
  for (let writes = 30; writes < 35; writes++) {
    for (let n = 0; n < writes; n++) {
      cluster.call(master, QUEUE, [['INCR', 'n']], ignore);
      await cluster.sleep(10);
    }
    expect(await delayOf(`busy ${writes}`)).toBeLessThan(idleMs + 10);
  }
});

it('gives a returning owner a clear and more keys than a batch holds', async () => {
  const fixture = await Fixture.start(3, ONE_QUEUE);
  const [master, other] = await fixture.roles();
  await fixture.set(other, 'cleared');
  await fixture.cluster.stop(master, 'SIGKILL');
  await fixture.cluster.sleep(DEMOTION_MS);
  expect(await fixture.send(other, FLUSH)).toBe('OK');
  const keys = Array.from({ length: 8 }, (_, n) => `large ${n}`);
  for (const key of keys) expect(await fixture.set(other, key, key.repeat(40_000))).toBe('OK');
  await fixture.cluster.start(master);
  await fixture.stabilize();
  expect(fixture.copiesOf('cleared')).toEqual(['', '', '']);
  expect(await fixture.cluster.findDisagreement(QUEUE, keys)).toBeUndefined();
});

it.each(ROLES)('a %s that lacks much never holds a part', async (role) => {
  const fixture = await Fixture.start(3, ONE_QUEUE);
  const { cluster, workload } = fixture;
  const [master] = await fixture.roles();
  const [, ...others] = cluster
    .node(master)
    .view.chainOf(QUEUE_KEY)
    .map(({ id }) => id);
  const [behind = '', ahead = ''] = role === 'successor' ? others : others.reverse();
  const keys = Array.from({ length: 26 }, (_, n) => `large ${n}`);
  const countAt = (id: string): number =>
    keys.filter((key) => cluster.node(id).peek(key, QUEUE.database).value !== '').length;
  cluster.cutOff([master], [behind]);
  const transaction = keys.map((key) => ['SETRANGE', key, '120000', 'v']);
  cluster.call(master, QUEUE, transaction, ignore);
  await workload.waitWhile(() => (countAt(ahead) < keys.length ? 'a key is missing' : undefined));
  await cluster.stop(master, 'SIGKILL');
  expect(countAt(behind)).toBe(0);
  for (let ms = 0; ms < DEMOTION_MS && countAt(behind) === 0; ms += 2) await cluster.sleep(2);
  await cluster.stop(ahead, 'SIGKILL');
  await cluster.sleep(1_000);
  expect(countAt(behind)).toBe(keys.length);
});

it.each(ROLES)('a %s resolves ties between regions', async (role) => {
  const fixture = await Fixture.start(3, ONE_QUEUE);
  const { cluster } = fixture;
  const [master] = await fixture.roles();
  const behind = cluster.node(master).view.chainOf(QUEUE_KEY)[1]?.id ?? '';
  // Each key is named after what decides its tie.
  const losers = { expiry: 'remote EX 1000', length: 'short', bytes: 'nearby' };
  const keys = Object.keys(losers);
  for (const [key, value] of Object.entries(losers))
    await fixture.run(master, `SET ${key} ${value}`);
  await cluster.sleep(cluster.lagMs);
  cluster.cutOff([master], [behind]);
  for (const key of keys) {
    const { version } = cluster.node(behind).peek(key, QUEUE.database);
    const merge = { opcode: wire.OP_MERGE, flags: wire.FLAG_VERSION, version, key };
    expect(await fixture.send(master, { ...merge, value: 'remote' }, PEER)).toBe('OK');
  }
  // More than the owners keep of the stream.
  for (let n = 0; n < 10; n++) await fixture.set(master, 'large', 'v'.repeat(450_000));
  if (role === 'successor') await cluster.stop(master, 'SIGKILL');
  else cluster.heal();
  await cluster.sleep(2 * DEMOTION_MS);
  expect(new Set(keys.flatMap((key) => fixture.copiesOf(key)))).toEqual(new Set(['remote']));
  expect(await fixture.run(behind, 'TTL expiry')).toBe('OK :-1');
});

it('catches an owner up while a large list is edited', async () => {
  const fixture = await Fixture.start(3, ONE_QUEUE);
  const { cluster, workload } = fixture;
  const [master, replica] = await fixture.roles();
  await cluster.stop(replica, 'SIGKILL');
  await cluster.sleep(DEMOTION_MS);
  for (let n = 0; n < 6; n++) await fixture.set(master, `large ${n}`, 'v'.repeat(300_000));
  // Over a fast link, the copy could begin and end between two edits.
  cluster.extraDelayMs = cluster.stepMs;
  await cluster.start(replica);
  const problems = new Set<unknown>();
  let count = 0;
  await workload.waitWhile(() => {
    const commands = [
      ['RPUSH', 'list', `${count++}`.padEnd(4_000)],
      ['LTRIM', 'list', '-20', '-1'],
      ['SET', 'value', `${count}`.padEnd(70_000)],
    ];
    cluster.call(master, QUEUE, commands, (reply) => reply instanceof Error && problems.add(reply));
    problems.add(cluster.node(master).durableIssue?.split(':')[0]);
    return cluster.findInstability();
  });
  await cluster.sleep(2_000);
  expect([...problems].filter(Boolean)).toEqual([`is copying durable databases to ${replica}`]);
  expect(await cluster.findDisagreement(QUEUE, ['list', 'value', 'large 0'])).toBeUndefined();
});

it('reports how far a catch-up is with a list above the largest value', async () => {
  const fixture = await Fixture.start(3, { ...ONE_QUEUE, 'max-value': '64kb' });
  const { cluster, workload } = fixture;
  const [master, replica] = await fixture.roles();
  await cluster.wipe(replica);
  await cluster.sleep(DEMOTION_MS);
  for (let n = 0; n < 10; n++) {
    cluster.call(master, QUEUE, [['RPUSH', 'list', `${n}`.padEnd(50_000)]], ignore);
    await cluster.sleep(200);
  }
  await cluster.start(replica);
  const issues = new Set<string | undefined>();
  await workload.waitWhile(() => {
    issues.add(cluster.node(master).durableIssue);
    return cluster.findInstability();
  });
  const halfway = `to ${replica}: [3-7]\\d % of the large collections, about \\d+ s left`;
  expect([...issues].join()).toMatch(new RegExp(halfway));
  expect(await cluster.findDisagreement(QUEUE, ['list'])).toBeUndefined();
});

it('copies to a new owner at the rate limit, which holds up no write', async () => {
  const fixture = await Fixture.start(1, { ...ONE_QUEUE, 'rebalance-rate': '64kb' });
  const { cluster, world } = fixture;
  const [first] = await fixture.roles();
  const keys = Array.from({ length: 3_000 }, (_, n) => `key ${n}`);
  const sizeOf = (n: number): number => (n % 300 === 0 ? 30_000 : 200);
  for (const [n, key] of keys.entries())
    cluster.call(first, QUEUE, [['SET', key, key.padEnd(sizeOf(n))]], ignore);
  await cluster.sleep(1_000);
  await cluster.start(world.addHost().id);
  for (let n = 0; n < 20; n++) {
    await cluster.sleep(400);
    expect(await fixture.set(first, 'busy', 'v'.repeat(100_000))).toBe('OK');
  }
  expect(cluster.node(first).durableIssue).toMatch(/^is copying/);
  await fixture.stabilize();
  expect(await cluster.findDisagreement(QUEUE, [...keys, 'busy'])).toBeUndefined();
});

it('lets an owner that is catching up return before another one stops', async () => {
  const fixture = await Fixture.start(3, ONE_QUEUE);
  const { cluster, workload } = fixture;
  const [master, second, third] = await fixture.roles();
  const { view } = cluster.node(second);
  await cluster.stop(third, 'SIGKILL');
  await cluster.sleep(DEMOTION_MS);
  await cluster.start(third);
  await workload.waitWhile(() => (view.isAlive(third) ? undefined : `${third} is down`));
  expect(view.isInSync(third)).toBe(false);
  void cluster.stop(second, 'SIGTERM');
  await workload.waitWhile(() => (view.isDemoted ? undefined : `${second} is in sync`));
  expect(view.isInSync(third)).toBe(true);
  expect(await fixture.set(master, 'k')).toBe('OK');
});

it('acknowledges the writes in flight when a demotion leaves too few owners in sync', async () => {
  const fixture = await Fixture.start(5, ONE_QUEUE);
  const { cluster } = fixture;
  const [master] = await fixture.roles();
  const { view } = cluster.node(master);
  const [, second = '', third = ''] = view.chainOf(QUEUE_KEY).map(({ id }) => id);
  await cluster.stop(third, 'SIGKILL');
  await cluster.sleep(DEMOTION_MS);
  void cluster.stop(second, 'SIGTERM');
  const errors = new Set<string>();
  for (let ms = 0; ms < DEMOTION_MS && view.isInSync(second); ms += 2) {
    cluster.call(master, QUEUE, [['INCR', 'n']], (reply) => {
      if (reply instanceof Error) errors.add(reply.message.split(' ')[0] ?? '');
    });
    await cluster.sleep(2);
  }
  await cluster.sleep(DEMOTION_MS);
  expect([...errors]).not.toContain('OUTCOME_UNKNOWN');
});

it('passes the merge of a restore or a remote cluster through the master', async () => {
  const fixture = await Fixture.start(3, ONE_QUEUE);
  const [, replica] = await fixture.roles();
  const merge = {
    opcode: wire.OP_MERGE,
    flags: wire.FLAG_VERSION,
    version: 7n,
    key: 'k',
    value: 'v',
  };
  expect(await fixture.send(replica, merge)).toBe('FORBIDDEN');
  expect(await fixture.send(replica, merge, PEER)).toBe('OK');
  await fixture.cluster.sleep(fixture.cluster.lagMs);
  expect(fixture.copiesOf('k')).toEqual(['v', 'v', 'v']);
});

it('keeps the merge of a key whose delete the master has forgotten', async () => {
  const fixture = await Fixture.start(3, ONE_QUEUE);
  const { cluster, world } = fixture;
  const [master, , restarted] = await fixture.roles();
  await fixture.set(master, 'k');
  const { version = 0n } = cluster.node(master).peek('k', QUEUE.database);
  expect(await fixture.run(master, 'DEL k')).toBe('OK :1');
  await cluster.sleep(cluster.lagMs);
  for (const host of world.hosts.values()) host.skewMs = 25 * 3_600_000;
  await cluster.sleep(DEMOTION_MS);
  for (const id of cluster.members) cluster.node(id).sweep();
  // This node loads the tombstone again.
  await cluster.stop(restarted, 'SIGKILL');
  await cluster.start(restarted);
  await fixture.stabilize();
  const merge = { opcode: wire.OP_MERGE, flags: wire.FLAG_VERSION, version, key: 'k', value: 'v' };
  expect(await fixture.send(master, merge, PEER)).toBe('OK');
  await cluster.sleep(cluster.lagMs);
  expect(fixture.copiesOf('k')).toEqual(['v', 'v', 'v']);
  for (const id of cluster.members) await cluster.stop(id, 'SIGKILL');
  for (const id of cluster.members) await cluster.start(id);
  expect(fixture.copiesOf('k')).toEqual(['v', 'v', 'v']);
});

it('waits for a majority of the owners, says so, and goes on with any', async () => {
  const fixture = await Fixture.start(5, ONE_QUEUE);
  const { cluster } = fixture;
  const [master] = await fixture.roles();
  const owners = cluster.node(master).view.chainOf(QUEUE_KEY);
  const [, second = '', third = ''] = owners.map(({ id }) => id);
  for (const id of [third, master]) {
    expect(await fixture.set(second, id)).toBe('OK');
    await cluster.stop(id, 'SIGKILL');
    await cluster.sleep(DEMOTION_MS);
  }
  expect(await fixture.set(second, 'k')).toBe('NO_MASTER');
  expect(cluster.node(second).durableIssue).toBe(
    `refuses writes to durable databases while it waits for ${[master, third].sort().join(', ')}`,
  );
  await cluster.start(third);
  await cluster.sleep(DEMOTION_MS);
  expect(await fixture.set(second, 'k')).toBe('OK');
  expect(await fixture.send(third, { opcode: wire.OP_GET, key: master })).toBe('OK v');
});

describe('a database that becomes unsharded', () => {
  const SHARDED = { 'unsharded-databases': undefined, replicas: '2' };

  function begin({ cluster, world }: Fixture, via: string, database: number): void {
    const node = cluster.node(via);
    node.cluster.metadata.propose({ kind: 'beginUnsharding', databases: 1 << database });
    while (node.view.topology?.target.resharding === undefined) world.run(1);
  }

  it.each(nightlyAfterFirst(['multi-master', 'primary-replica', 'chain']))(
    'refuses or keeps each racing write, %s',
    async (strategy) => {
      const fixture = await Fixture.start(3, { ...SHARDED, quota: undefined, strategy }, 2);
      const { cluster, world } = fixture;
      const [a, b] = await fixture.roles();
      const outcomes = new Set<boolean>();
      // A write starts every 2 ms, from before or after the first phase.
      for (const [database, leadMs] of [0, 6, 12, 40].entries()) {
        const written: string[] = [];
        const { view, cluster: services } = cluster.node(a);
        services.metadata.propose({ kind: 'beginUnsharding', databases: 1 << database });
        world.run(leadMs);
        for (let n = 0; n < 100; n++) {
          const key = `k${n}`;
          const set = { opcode: wire.OP_SET, key, value: 'v' };
          const request = { ...(n % 2 ? set : callRequest(0, [['SET', key, 'v']])), database };
          cluster.node(cluster.members[n % 3] as string).send(request, ({ status }) => {
            if (statusName(status) === 'OK') written.push(key);
          });
          await cluster.sleep(2);
        }
        await fixture.stabilize();
        outcomes.add(isInMask(view.unsharded, database));
        expect(written).not.toEqual([]);
        for (const key of written)
          expect(await fixture.send(b, { opcode: wire.OP_GET, database, key })).toBe('OK v');
      }
      expect(outcomes).toEqual(new Set([false, true]));
    },
  );

  it('stays sharded, and takes writes again, if the controller fails', async () => {
    const fixture = await Fixture.start(3, { ...SHARDED, quota: undefined });
    const [controller = '', other = ''] = fixture.cluster.members;
    begin(fixture, other, 2);
    await fixture.cluster.stop(controller, 'SIGKILL');
    const { view } = fixture.cluster.node(other);
    await fixture.workload.waitWhile(() => view.topology?.target.resharding?.toString());
    await fixture.cluster.sleep(100);
    expect([view.unsharded, await fixture.set(other, 'k')]).toEqual([0, 'OK']);
  });

  it('is durable at once, if it was before @nightly', async () => {
    const fixture = await Fixture.start(3, SHARDED, 2);
    const [a] = await fixture.roles();
    await fixture.set(a, 'old');
    await fixture.send(a, { opcode: wire.OP_DELETE, key: 'old' });
    begin(fixture, a, 2);
    await fixture.stabilize();
    await fixture.cluster.sleep(100);
    await fixture.workload.work(500);
    await fixture.expectNoFailure();
    await fixture.cluster.stop((await fixture.roles())[0], 'SIGKILL');
    await fixture.cluster.sleep(DEMOTION_MS);
    await fixture.workload.check();
  });
});

describe('a database that becomes sharded', () => {
  const KEYS = Array.from({ length: 30 }, (_, n) => `k${n}`);

  function propose({ cluster }: Fixture) {
    const node = cluster.node(cluster.members[0] as string);
    node.cluster.metadata.propose({ kind: 'beginSharding', databases: 1 << 2 });
    return node.view;
  }

  it('takes durable writes once the members have confirmed the outcome', async () => {
    const fixture = await Fixture.start(3, {}, 1);
    const { cluster } = fixture;
    const [via = ''] = cluster.members;
    for (const key of KEYS) await fixture.set(via, key);
    const view = propose(fixture);
    while (view.unsharded !== 0) await cluster.sleep(1);
    let isConfirmed = false;
    const { resharding } = cluster.node(via).cluster;
    void resharding.check(view.topology as Topology, 0).finally(() => (isConfirmed = true));
    while (!isConfirmed) await cluster.sleep(1);
    const statuses: string[] = [];
    for (const key of KEYS)
      cluster.node(via).send({ opcode: wire.OP_SET, database: 2, key, value: 'v' }, (response) => {
        statuses.push(statusName(response.status));
      });
    await cluster.sleep(50);
    expect(statuses).toEqual(KEYS.map(() => 'OK'));
  });

  it.each([
    ['a cache', undefined],
    ['a durable database @nightly', ONE_QUEUE.quota],
    ['a durable database beside a sharded one @nightly', '2=2mb:noeviction,3=2mb:noeviction'],
  ])('keeps each racing increment of %s, also through a crash', async (_, quota) => {
    const fixture = await Fixture.start(3, { quota }, 1);
    const { cluster } = fixture;
    const [master, other] = await fixture.roles();
    const counts = KEYS.map(() => 0);
    const statuses = new Set<string>();
    let view: ReturnType<typeof propose> | undefined;
    for (let n = 0, left = 150; left > 0; n++) {
      if (n === 60) view = propose(fixture);
      if (view?.unsharded === 0) left--;
      const at = n % KEYS.length;
      const request = { ...callRequest(0, [['INCR', KEYS[at] as string]]), database: 2 };
      cluster.node(cluster.members[(n % 4) % 3] as string).send(request, ({ status }) => {
        statuses.add(statusName(status));
        if (statusName(status) === 'OK') counts[at] = (counts[at] ?? 0) + 1;
      });
      expect(n).toBeLessThan(2000);
      await cluster.sleep(2);
    }
    await fixture.stabilize();
    await cluster.sleep(500);
    expect([...statuses].sort()).toEqual(['OK', 'UNAVAILABLE']);
    const mastersOf = (key: string) => view?.masterOf(storedKey(2, Buffer.from(key)))?.id;
    expect(new Set(KEYS.map(mastersOf)).size).toBe(3);
    await cluster.stop(master, 'SIGKILL');
    await cluster.sleep(DEMOTION_MS);
    for (const [at, key] of KEYS.entries())
      expect(await fixture.run(other, `INCR ${key}`)).toBe(`OK :${(counts[at] ?? 0) + 1}`);
  });

  it('must be empty if some member lacks its keys', async () => {
    const fixture = await Fixture.start(3, { quota: undefined, replicas: '2' });
    const [master] = await fixture.roles();
    const shard = async (): Promise<number> => {
      const view = propose(fixture);
      // The votes are promises, which settle only between the steps.
      for (let n = 0; n < 10; n++) await fixture.cluster.sleep(100);
      return view.unsharded;
    };
    await fixture.set(master, 'k');
    expect(await shard()).toBe(1 << 2);
    await fixture.send(master, { opcode: wire.OP_DELETE, key: 'k' });
    await fixture.cluster.sleep(500);
    expect([await shard(), await fixture.set(master, 'k')]).toEqual([0, 'OK']);
  });
});
