/** Faults of UDP or TCP alone, of one direction, and of large packets. */
import { describe, expect, test } from 'vitest';
import { STATUS } from '../../src/protocol/status.js';
import { NAMESPACE_STRONG, OP_GET, OP_INCR, OP_SET } from '../../src/protocol/wire.js';
import { loadScriptEngine } from '../../src/redis/scripting/evalCommands.js';
import { nightlyAfterFirst } from '../support/sets.js';
import { Fleet } from './fleet.js';
import { type LinkFault, LinkFaults } from './linksScenario.js';
import { addressOf } from './memberNode.js';
import { type PathFault, SMALL_PACKET_BYTES } from './network.js';
import { testAllSeeds } from './seeds.js';
import { World } from './world.js';

const FAULTS: readonly LinkFault[] = [
  { protocol: 'TCP', extent: 'to a master' },
  { protocol: 'TCP', extent: 'from a master' },
  { protocol: 'large TCP packets', extent: 'from a master' },
  { protocol: 'UDP and TCP', extent: 'of a link of a master', restart: 'SIGTERM' },
  { protocol: 'UDP', extent: 'of all nodes', restart: 'SIGKILL' },
];

test.each(nightlyAfterFirst(FAULTS))(
  'writes go on after the loss of $protocol $extent',
  async (fault) => {
    await loadScriptEngine();
    const faults = new LinkFaults(new World(1), 3);
    for (const id of faults.cluster.members) await faults.cluster.start(id);
    await faults.run(fault);
  },
);

test.each(nightlyAfterFirst(['multi-master', 'primary-replica']))(
  'with one copy and %s, both ends of a broken link keep their keys, also after a restart',
  (strategy) => {
    const fleet = new Fleet('abc', { hasDataDir: true, strategy, settings: { replicas: 1 } });
    fleet.cut('a', 'b');
    const expectEdits = (): void => {
      fleet.world.run(10_000);
      for (const id of 'abc') {
        for (let n = 0; n < 12; n++)
          expect(fleet.send(id, { opcode: OP_INCR, key: `counter ${n}` })).toBe(STATUS.OK);
      }
      fleet.untilReady('a');
    };
    expectEdits();
    for (const downMs of [500, 6_000]) {
      fleet.kill('a');
      fleet.world.run(downMs);
      fleet.start('a');
      expectEdits();
    }
  },
);

test('with two copies, a broken link loses no edit, and blocks no other change of masters', () => {
  const fleet = new Fleet('abcd', { hasDataDir: true, settings: { replicas: 2 } });
  const { world } = fleet;
  const counters = new Map(Array.from({ length: 60 }, (_, n) => [`counter ${n}`, 0]));
  let failed = 0;
  const increment = (forMs: number): void => {
    for (const endMs = world.nowMs + forMs; world.nowMs < endMs; world.run(500))
      for (const key of counters.keys())
        fleet.node('c').send({ opcode: OP_INCR, key }, ({ status }) => {
          if (status === STATUS.OK) counters.set(key, (counters.get(key) ?? 0) + 1);
          else failed++;
        });
  };
  const [a, b] = [addressOf(world.host('a')), addressOf(world.host('b'))];
  world.network.fail('connections', a, b);
  world.network.fail('connections', b, a);
  increment(12_000);
  fleet.node('d').leave(() => fleet.kill('d'));
  increment(8_000);
  fleet.start('d');
  increment(8_000);
  world.network.heal();
  fleet.expectHealthy('abcd');
  expect(failed).toBe(0);
  for (const [key, count] of counters) {
    const master = fleet.node('c').view.masterOf(Buffer.from(key))?.id ?? '';
    expect(Number(fleet.node(master).peek(key).value), key).toBe(count);
  }
});

test('a link that keeps failing soon moves no role any more @nightly', () => {
  const fleet = new Fleet('abc');
  const { world } = fleet;
  const versions = Array.from({ length: 7 }, () => {
    world.network.fail('connections', addressOf(world.host('a')), addressOf(world.host('b')));
    world.run(7_000);
    world.network.heal();
    world.run(9_000);
    return fleet.node('c').view.topology?.version;
  });
  // The second wait, of 10 s, can end just before the link fails again. The third is twice as long.
  expect(new Set(versions.slice(2)).size).toBe(1);
  fleet.expectHealthy('abc');
});

test.each(
  nightlyAfterFirst<[PathFault, string]>([
    ['connections', 'ab'],
    ['connections', 'ab ba'],
    ['largeSegments', 'ab ac'],
    ['connections', 'ba ca'],
  ]),
)('strong keys are served when %s fail on the paths %s', (fault, paths) => {
  const fleet = new Fleet('abc');
  const address = (id = ''): string => addressOf(fleet.world.host(id));
  for (const [from, to] of paths.split(' '))
    fleet.world.network.fail(fault, address(from), address(to));
  fleet.world.run(10_000);
  const isOfOneLink = !paths.includes('c');
  for (const id of isOfOneLink ? 'abc' : 'bc')
    for (let n = 0; n < 30; n++) {
      const request = { namespace: NAMESPACE_STRONG, key: `key ${n}` };
      const value = 'v'.repeat(2 * SMALL_PACKET_BYTES);
      expect(fleet.send(id, { ...request, opcode: OP_SET, value }), id).toBe(STATUS.OK);
      expect(fleet.send(id, { ...request, opcode: OP_GET }), id).toBe(STATUS.OK);
    }
});

describe('random faults of paths @nightly', () => testAllSeeds('links'));

describe('the loss of a zone @nightly', () => testAllSeeds('zone'));
