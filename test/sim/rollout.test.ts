/** Replacing, restarting and losing members, with all cluster modules and default settings. */
import { afterEach, describe, expect, it } from 'vitest';
import { clearTarget } from '../../src/base/databases.js';
import type { Flags } from '../../src/config/layers.js';
import { STATUS } from '../../src/protocol/status.js';
import {
  LEVEL_QUORUM,
  NAMESPACE_STRONG,
  OP_CLEAR,
  OP_DELETE,
  OP_GET,
  OP_SCAN,
  OP_SET,
} from '../../src/protocol/wire.js';
import type { Strategy, Topology } from '../../src/topology/topology.js';
import { bySet, nightlyAfterFirst } from '../support/sets.js';
import { Fleet, type FleetOptions, KEYS_PER_WRITE, STEP_MS } from './fleet.js';
import { addressOf } from './memberNode.js';
import { freeWorlds } from './world.js';

const SEEDS = Array.from({ length: bySet({ ci: 1, nightly: 4 }) }, (_, n) => n + 1);

afterEach(freeWorlds);

describe.each(SEEDS)('with seed %i', (seed) => {
  it.each<FleetOptions>(
    nightlyAfterFirst([
      { hasDataDir: false },
      { hasDataDir: true },
      { hasDataDir: false, strategy: 'primary-replica' },
    ]),
  )('a rollout with new names keeps all keys while datagrams are lost: %o', (options) => {
    const fleet = new Fleet('mno', { ...options, seed, hasStrongKeys: true });
    fleet.world.network.conditions.loss = 0.05;
    // The new nodes have the lower ids, so the controller has not seen the old ones leave.
    for (const [fresh = '', old = ''] of ['cm', 'bn', 'ao']) {
      fleet.start(fresh);
      fleet.untilReady(fresh);
      expect(fleet.missingOn(fresh)).toEqual([]);
      fleet.stop(old);
      fleet.write();
    }
    fleet.expectHealthy('abc');
  });

  it.each(nightlyAfterFirst<Strategy>(['multi-master', 'chain']))(
    'two nodes without data directories restart in turn: %s',
    (strategy) => {
      const fleet = new Fleet('ab', { strategy, seed, hasStrongKeys: true });
      for (const id of 'ba') {
        fleet.stop(id);
        fleet.start(id, 'ab');
        fleet.untilReady(id);
        expect(fleet.missingOn(id)).toEqual([]);
      }
      fleet.expectHealthy('ab');
    },
  );

  it('a majority of the seeds restarts together and rejoins its cluster', () => {
    const fleet = new Fleet('abc', { seed, hasStrongKeys: true });
    fleet.start('d');
    fleet.expectHealthy('abcd');
    fleet.stop('ab');
    expect(fleet.membersOn('c')).toBe('cd');
    const { cluster } = fleet.node('c').view.topology as Topology;
    for (const id of 'ab') fleet.start(id, 'abc');
    fleet.expectHealthy('abcd');
    expect(fleet.node('a').view.topology?.cluster).toBe(cluster);
  });

  it('all seeds restart together and form no cluster beside the other members', () => {
    const fleet = new Fleet('abc', { seed });
    for (const id of 'de') fleet.start(id, 'abc');
    fleet.expectHealthy('abcde');
    const kept = new Set([...'de'].flatMap((id) => fleet.storedOn(id)));
    const { cluster } = fleet.node('d').view.topology as Topology;
    for (const id of 'abc') fleet.stop(id);
    fleet.world.run(45_000);
    for (const id of 'abc') fleet.start(id, 'abc');
    fleet.forgetKeysExcept(kept);
    fleet.expectHealthy('abcde');
    expect(fleet.node('a').view.topology?.cluster).toBe(cluster);
  });
});

describe('a node that enters a cluster', () => {
  const clear = (fleet: Fleet, id: string, encoding = 0): void => {
    expect(fleet.send(id, { opcode: OP_CLEAR, encoding })).toBe(STATUS.OK);
    fleet.world.run(100);
  };
  const enter = {
    'cluster add': (fleet: Fleet) =>
      fleet.node('a').cluster.joinService.addNode(addressOf(fleet.world.host('d'))),
    '--join': (fleet: Fleet) => {
      fleet.kill('d');
      fleet.start('d', 'abc');
    },
  };
  const ways = ['cluster add', '--join'] as const;
  /** The node responds to `cluster add` from a promise. */
  async function run(fleet: Fleet, ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= STEP_MS) await fleet.during(STEP_MS, async () => {});
  }

  it.each(
    nightlyAfterFirst<[(typeof ways)[number], Strategy, number]>([
      ['cluster add', 'multi-master', 0],
      ...nightlyAfterFirst<[(typeof ways)[number], Strategy, number]>([
        ['--join', 'multi-master', clearTarget(0)],
        ['cluster add', 'chain', clearTarget(0)],
        ['--join', 'primary-replica', 0],
      ]),
    ]),
  )('by %s under %s, its own clear of target %i ends', async (way, strategy, target) => {
    const fleet = new Fleet('abc', { hasDataDir: true, strategy });
    fleet.start('d', 'd');
    fleet.untilReady('d');
    expect(fleet.send('d', { opcode: OP_SET, key: 'tried', value: 'v' })).toBe(STATUS.OK);
    clear(fleet, 'd', target);
    void enter[way](fleet);
    await run(fleet, 2_000);
    fleet.expectHealthy('abcd');
    for (const id of 'abcd') expect(fleet.node(id).peek('tried').value).toBe('');
  });

  const set = (fleet: Fleet, id: string, key: string) =>
    fleet.send(id, { opcode: OP_SET, key, value: 'own' });

  it.each(nightlyAfterFirst(ways))('by %s, it stays out while it has a key', async (way) => {
    const fleet = new Fleet('abc', { hasDataDir: true });
    fleet.start('d', 'd');
    fleet.untilReady('d');
    fleet.send('d', { opcode: OP_SET, database: 5, key: 'old', value: 'v' });
    const refusal = enter[way](fleet);
    await run(fleet, 10_000);
    expect([fleet.membersOn('a'), fleet.membersOn('d')]).toEqual(['abc', 'd']);
    const reason = (await refusal) ?? fleet.node('d').cluster.controller.waitReason;
    expect(reason).toMatch(/keys in database 5.*orlop backup/);
    expect(fleet.send('d', { opcode: OP_GET, database: 5, key: 'old' })).toBe(STATUS.OK);

    clear(fleet, 'd', clearTarget(5));
    if (way === 'cluster add') void enter[way](fleet);
    await run(fleet, 2_000);
    fleet.expectHealthy('abcd');
  });

  it.each(nightlyAfterFirst(ways))(
    "by %s, its tombstones delete none of the cluster's keys",
    async (way) => {
      const fleet = new Fleet('abc', { hasDataDir: true });
      for (const id of 'de') fleet.start(id, 'd');
      fleet.untilReady('e');
      fleet.until('e is leaving', () => fleet.node('e').cluster.decommission.start() === undefined);
      fleet.until('e has left', () => fleet.membersOn('d') === 'd');
      fleet.kill('e');
      for (const key of fleet.storedOn('a')) fleet.send('d', { opcode: OP_DELETE, key });
      void enter[way](fleet);
      await run(fleet, 2_000);
      fleet.expectHealthy('abcd');
    },
  );

  it('takes no write between the check and its admission, also after a restart', () => {
    const fleet = new Fleet('abc', { hasDataDir: true });
    fleet.start('d', 'd');
    fleet.untilReady('d');
    for (const id of 'bc') fleet.kill(id);
    void enter['cluster add'](fleet);
    fleet.world.run(5_000);
    expect(set(fleet, 'd', 'key 0')).toBe(STATUS.UNAVAILABLE);
    fleet.kill('d');
    fleet.start('d', 'd');
    expect(set(fleet, 'd', 'key 0')).toBe(STATUS.UNAVAILABLE);
    for (const id of 'bc') fleet.start(id, 'abc');
    fleet.expectHealthy('abcd');
    expect(set(fleet, 'd', 'new')).toBe(STATUS.OK);
  });

  it('stays out if a write arrives during the check', () => {
    const fleet = new Fleet('a');
    fleet.start('d', 'd');
    fleet.untilReady('d');
    const results: unknown[] = [];
    const node = fleet.node('d');
    node.send({ opcode: OP_SET, key: 'k', value: 'v' }, ({ status }) => results.push(status));
    node.cluster.controller.requireEmpty((refusal) => results.push(refusal));
    fleet.world.run(100);
    expect(results).toEqual([STATUS.OK, expect.stringContaining('the node has keys')]);
    expect(set(fleet, 'd', 'k')).toBe(STATUS.OK);
  });

  it('returns with its keys if it was a member, and has lost only its cluster state', () => {
    const fleet = new Fleet('abc', { hasDataDir: true });
    fleet.loseClusterState('c');
    fleet.start('c', 'abc');
    fleet.expectHealthy('abc');
  });

  it('bootstraps with empty nodes, but not with another that has keys', () => {
    const fleet = new Fleet('a', { hasDataDir: true });
    fleet.start('b', 'b');
    fleet.untilReady('b');
    expect(set(fleet, 'b', 'key 0')).toBe(STATUS.OK);
    for (const id of 'ab') fleet.loseClusterState(id);
    for (const id of 'ab') fleet.start(id, 'ab');
    fleet.world.run(10_000);
    expect(fleet.node('a').cluster.controller.waitReason).toContain('a, b each have keys');
    for (const id of 'ab') fleet.kill(id);
    for (const id of 'ca') fleet.start(id, 'ac');
    fleet.expectHealthy('ac');
  });

  it('is joined by its seed instead, if only the seed is empty', () => {
    const fleet = new Fleet('d', { hasDataDir: true });
    fleet.start('a', 'a');
    fleet.kill('d');
    fleet.start('d', 'a');
    fleet.expectHealthy('ad');
  });

  it('keeps serving its keys if it has no seeds, and a newer cluster finds it', () => {
    const fleet = new Fleet('d');
    for (const id of 'ab') fleet.start(id, 'a');
    fleet.untilReady('b');
    fleet.start('c', 'abd');
    fleet.world.run(15_000);
    expect(fleet.node('d').cluster.controller.waitReason).toContain('the node has keys');
    fleet.write('d');
    expect(fleet.storedOn('d')).toHaveLength(2 * KEYS_PER_WRITE);
  });

  describe.each(nightlyAfterFirst(['ab', 'abc']))('as the restarted first node of %s', (ids) => {
    function restartOutOfReach(): Fleet {
      const fleet = new Fleet('a');
      for (const id of ids.slice(1)) fleet.start(id, 'a');
      fleet.expectHealthy(ids);
      fleet.stop('a');
      fleet.world.network.conditions.loss = 1;
      fleet.start('a', 'a');
      return fleet;
    }

    it('returns with the sets of its first seconds', () => {
      const fleet = restartOutOfReach();
      fleet.until('a takes a set', () => set(fleet, 'a', 'early') === STATUS.OK);
      fleet.world.network.conditions.loss = 0;
      fleet.expectHealthy(ids);
      fleet.until('b has it', () => fleet.node('b').peek('early').value === 'own');
    });

    it('returns without its keys if it is found late', () => {
      const fleet = restartOutOfReach();
      fleet.world.run(10_000);
      expect(set(fleet, 'a', 'key 0')).toBe(STATUS.OK);
      fleet.world.network.conditions.loss = 0;
      fleet.expectHealthy(ids);
    });
  });
});

describe('a node with a cluster key and no seeds', () => {
  const key = { 'cluster-key': Buffer.alloc(32, 7).toString('base64') };
  const write = { opcode: OP_SET, namespace: NAMESPACE_STRONG, key: 'k', value: 'v' };
  const { OK, NOT_BOOTSTRAPPED } = STATUS;

  it.each<[string, Flags, boolean, number]>([
    ['refuses strong keys', key, false, NOT_BOOTSTRAPPED],
    ['serves them if it is told to bootstrap', { ...key, 'bootstrap-expect': '1' }, false, OK],
    ['serves them with a data directory', key, true, OK],
    ['differs from one without a key', {}, false, OK],
  ])('%s', (_, settings, hasDataDir, status) => {
    const fleet = new Fleet('a', { hasDataDir });
    fleet.start('d', 'd', settings);
    fleet.untilReady('d');
    expect(fleet.send('d', write)).toBe(status);
    expect(fleet.send('d', { ...write, namespace: 0 })).toBe(OK);
  });

  it('serves them once others have joined it, and not when it returns out of their reach', () => {
    const fleet = new Fleet('z');
    fleet.start('a', 'a', key);
    for (const id of 'bc') fleet.start(id, 'a', key);
    fleet.until('it serves strong keys', () => fleet.send('a', write) === OK);
    fleet.until('all have joined', () => fleet.membersOn('a') === 'abc');
    for (const id of 'bc') fleet.untilReady(id);
    fleet.kill('a');
    fleet.world.network.conditions.loss = 1;
    fleet.start('a', 'a', key);
    fleet.world.run(30_000);
    expect(fleet.send('a', write)).toBe(NOT_BOOTSTRAPPED);
    fleet.world.network.conditions.loss = 0;
    fleet.until(
      'it has rejoined',
      () => fleet.send('a', { ...write, opcode: OP_GET, value: '' }) === OK,
    );
  });
});

describe('a member that gossip has not met yet', () => {
  const refusal = (id: string): string => `this node has not heard from ${id} yet`;

  it('is not taken for dead just after it was added', async () => {
    const fleet = new Fleet('a');
    fleet.start('b', 'b');
    fleet.untilReady('b');
    const { gossip, joinService } = fleet.node('a').cluster;
    void joinService.addNode(addressOf(fleet.world.host('b')));
    fleet.until('b is a member', () => fleet.membersOn('a') === 'ab');
    expect(gossip.member('b')).toBeUndefined();
    const admin = fleet.adminOn('a');
    const remove = () => fleet.during(5_000, () => admin.removeNode('b', true));
    await expect(remove()).rejects.toThrow(refusal('b'));

    await remove();
    fleet.until('b has left', () => fleet.membersOn('a') === 'a');
  });

  it('does not count as dead before a long failure timeout has passed', () => {
    const fleet = new Fleet('abc', { hasDataDir: true });
    for (const id of 'abc') fleet.kill(id);
    for (const id of 'ab') fleet.start(id, 'abc', { 'failure-timeout': '30s' });
    const { controller } = fleet.node('a').cluster;
    fleet.world.run(25_000);
    expect(controller.undiscoveredMembers).toEqual(['c']);
    fleet.world.run(10_000);
    expect(controller.undiscoveredMembers).toEqual([]);
  });

  it('can be given up once a restarted node has had time to find it', async () => {
    const fleet = new Fleet('abc', { hasDataDir: true });
    for (const id of 'abc') fleet.kill(id);
    for (const id of 'ab') fleet.start(id, 'abc');
    fleet.world.run(3_000);
    const admin = fleet.adminOn('a');
    const remove = () => admin.removeNode('c', true);
    const forget = () => admin.removeNode('c', false);
    const replace = () => admin.changeNode({ id: 'b', replaces: 'c' });
    const recover = () => admin.recover({ lost: ['c'] });
    const reset = () => admin.resetShards({ shard: 'all' });
    for (const giveUp of [remove, forget, replace, recover, reset])
      await expect(fleet.during(2_000, giveUp)).rejects.toThrow(refusal('c'));

    fleet.world.run(15_000);
    expect(await fleet.during(5_000, remove)).toMatchObject({ isDone: true });
    expect(fleet.membersOn('b')).toBe('ab');
  });
});

it('refuses to remove a member that turns out to be alive', async () => {
  const fleet = new Fleet('abc');
  const { network } = fleet.world;
  const { view } = fleet.node('a');
  fleet.cut('a', 'bc');
  fleet.until('a takes c for dead', () => !view.isAlive('c') && !view.isAlive('b'));
  const removal = fleet.during(5_000, () => {
    const result = fleet.adminOn('a').removeNode('c', true);
    fleet.kill('b');
    network.heal();
    return result;
  });
  await expect(removal).rejects.toThrow('c has turned out to be alive');
  expect(fleet.membersOn('a')).toBe('abc');
});

it('a node that cannot finish leaving says what it waits for', async () => {
  const fleet = new Fleet('abcde', { hasDataDir: true });
  const leave = () => fleet.during(2_000, () => fleet.adminOn('a').removeNode('b', true));
  fleet.kill('e');
  fleet.until('e is down', () => !fleet.node('b').view.isAlive('e'));
  await leave();
  fleet.world.run(20_000);
  const message = expect.stringMatching(/; it now waits for .* \(down: e\)$/);
  expect(await leave()).toMatchObject({ isDone: false, document: { message } });
  fleet.start('e');
  fleet.until('b has left', () => fleet.membersOn('a') === 'acde');
});

it('a restart with a data directory moves no data', () => {
  const fleet = new Fleet('abcd', { hasDataDir: true, hasStrongKeys: true });
  const { topology } = fleet.node('b').view;
  fleet.stop('a');
  fleet.world.run(20_000);
  fleet.write();
  fleet.start('a', 'abcd');
  fleet.expectHealthy('abcd');
  expect(fleet.node('b').view.topology).toMatchObject({
    epoch: topology?.epoch,
    target: topology?.target,
  });
});

it('a node that is its only seed stays a member, and so rejoins after a restart', () => {
  const fleet = new Fleet('a', { hasStrongKeys: true });
  for (const id of 'bc') fleet.start(id, 'a');
  fleet.expectHealthy('abc');
  fleet.stop('a');
  fleet.start('a', 'a');
  fleet.until('a has a topology', () => fleet.membersOn('a') !== undefined);
  expect(fleet.membersOn('a')).toBe('a');
  const read = { opcode: OP_GET, key: 'key 0' };
  expect(fleet.send('a', { ...read, level: LEVEL_QUORUM })).toBeOneOf([
    STATUS.OK,
    STATUS.UNAVAILABLE,
  ]);
  expect(fleet.send('a', { ...read, namespace: NAMESPACE_STRONG })).not.toBe(STATUS.NOT_FOUND);
  fleet.expectHealthy('abc');
});

it('a single node serves level one at once after its start, and the rest a little later', () => {
  const fleet = new Fleet('a');
  const write = { opcode: OP_SET, key: 'key', value: 'value' };
  for (const stricter of [{ level: LEVEL_QUORUM }, { namespace: NAMESPACE_STRONG }]) {
    fleet.kill('a');
    fleet.start('a', 'a');
    fleet.until('a has a topology', () => fleet.membersOn('a') !== undefined);
    expect([fleet.send('a', write), fleet.node('a').isReady]).toEqual([STATUS.OK, false]);
    expect(fleet.send('a', { ...write, ...stricter })).toBe(STATUS.OK);
    expect(fleet.node('a').isReady).toBe(true);
  }
});

it('of two nodes, the one without other seeds resigns, and is found again', () => {
  const fleet = new Fleet('a', { hasStrongKeys: true });
  fleet.start('b', 'a');
  fleet.expectHealthy('ab');
  fleet.stop('a');
  fleet.start('a', 'a');
  fleet.expectHealthy('ab');
});

it('of two nodes, the one without other seeds stays a member if it is no seed either', () => {
  const fleet = new Fleet('a', { hasStrongKeys: true });
  fleet.start('b', 'a');
  fleet.expectHealthy('ab');
  fleet.start('c', 'b');
  fleet.expectHealthy('abc');
  fleet.stop('b');
  fleet.world.run(10_000);
  expect(fleet.membersOn('a')).toBe('ac');
  fleet.stop('a');
  fleet.start('a', 'a');
  fleet.world.run(10_000);
  expect(fleet.membersOn('c')).toBe('ac');
  const read = { opcode: OP_GET, namespace: NAMESPACE_STRONG, key: 'key 0' };
  expect(fleet.send('a', read)).toBe(STATUS.UNAVAILABLE);
});

it('a node rejects scans while it is recovering or has no majority', () => {
  const fleet = new Fleet('abc');
  const scan = (): number | undefined => fleet.send('a', { opcode: OP_SCAN });
  fleet.kill('a');
  fleet.start('a', 'abc');
  expect(scan()).toBe(STATUS.UNAVAILABLE);
  fleet.until('a has a topology', () => fleet.membersOn('a') !== undefined);
  expect(scan()).toBe(STATUS.UNAVAILABLE);
  fleet.untilReady('a');
  expect(scan()).toBe(STATUS.OK);
  for (const id of 'bc') fleet.kill(id);
  fleet.until('a is in a minority', () => fleet.node('a').view.isInMinority);
  expect(scan()).toBe(STATUS.UNAVAILABLE);
});

it.each(nightlyAfterFirst<Strategy>(['multi-master', 'primary-replica']))(
  'a forced recovery supersedes a majority that was only partitioned: %s',
  (strategy) => {
    const fleet = new Fleet('abc', { hasDataDir: true, strategy });
    const { world } = fleet;
    fleet.cut('a', 'bc');
    fleet.recover('a', 'bc');
    fleet.node('b').cluster.metadata.propose({ kind: 'remove', id: 'a' });
    fleet.until('each side is on its own', () => fleet.membersOn('c') === 'bc');
    fleet.write();
    world.network.heal();
    fleet.expectHealthy('abc');
  },
);

it('a node that joins under the name of one that has left is not demoted for that', () => {
  const fleet = new Fleet('abcd');
  fleet.node('d').cluster.decommission.start();
  fleet.until('d has left', () => fleet.membersOn('a') === 'abc');
  fleet.stop('d');
  const { view } = fleet.node('a');
  const demoted: string[] = [];
  let isAdmitted = false;
  view.onTopology(() => {
    if (view.memberOf('d')?.demoted) demoted.push('d');
    if (isAdmitted || view.memberOf('d') === undefined) return;
    isAdmitted = true;
    // The controller decides before it has heard from the new process.
    fleet.world.host('d').pause(1_200);
  });
  fleet.start('d');
  fleet.expectHealthy('abcd');
  expect(demoted).toEqual([]);
});
