/** A command that changes only the expiry, on a node that has missed another node's write. */
import { describe, expect, it } from 'vitest';
import { ignore } from '../../src/base/ignore.js';
import { versionTimeMs } from '../../src/base/versionTime.js';
import type { Request } from '../../src/protocol/request.js';
import { STATUS } from '../../src/protocol/status.js';
import * as wire from '../../src/protocol/wire.js';
import { callRequest } from '../support/calls.js';
import { nightlyAfterFirst } from '../support/sets.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';

type Command = Omit<Request, 'id'>;

const IDS = ['a', 'b', 'c'];
const CONVERGE_MS = 8 * SECOND_MS;
const HOUR_MS = 3600 * SECOND_MS;

const call = (...commands: (string | string[])[]): Command => callRequest(0, commands);
const set = (key: string, value: string): Command => ({
  opcode: wire.OP_SET,
  flags: wire.FLAG_TTL,
  ttlMs: HOUR_MS,
  key,
  value,
});
const touch = (key: string, ttlMs?: number): Command =>
  ttlMs === undefined
    ? { opcode: wire.OP_TOUCH, key }
    : { opcode: wire.OP_TOUCH, flags: wire.FLAG_TTL, ttlMs, key };

/** Sends a command that must succeed. Real time passes too, because calls load their code. */
async function run(cluster: ScriptedCluster, id: string, command: Command): Promise<void> {
  let outcome: string | undefined;
  cluster.node(id).send(command, (response) => {
    outcome = `${response.status} ${Buffer.from(response.body())}`;
  });
  const step = (): string | undefined => {
    for (let ms = 0; outcome === undefined && ms < 20; ms++) cluster.world.run(1);
    return outcome;
  };
  await expect.poll(step, { interval: 5 }).toBeDefined();
  expect(outcome).toMatch(/^0 (?!-|:0)/);
}

/** Node a is the master of the key, and goes on editing it when it is cut off. */
function start() {
  const cluster = new ScriptedCluster(IDS, { flags: { 'on-lost-majority': 'continue' } });
  const key = `{${cluster.keyWithOwners(...IDS)}}`;
  const split = (): void => {
    cluster.world.run(50);
    cluster.cut('a', ['b', 'c']);
    cluster.setDown(['b', 'c']);
    cluster.setFailed(['a']);
  };
  const heal = (): void => {
    cluster.world.network.heal();
    cluster.setFailed([]);
    cluster.world.run(CONVERGE_MS);
  };
  const values = (): string[] => IDS.map((id) => cluster.node(id).peek(key).value);
  return { cluster, key, split, heal, values };
}

describe.each(
  nightlyAfterFirst<[string, (key: string) => Command]>([
    ['touch', (key) => touch(key, HOUR_MS)],
    ['EXPIRE', (key) => call(['expire', key, '100'])],
    ['PERSIST', (key) => call(['persist', key])],
    ['GETEX', (key) => call(['getex', key, 'EX', '100'])],
    ['a call with two keys', (key) => call(['pexpire', key, '100000'], ['set', `${key}2`, 'v'])],
    ['a script', (key) => call(['eval', "return redis.call('expire', KEYS[1], 100)", '1', key])],
  ]),
)('%s', (_, touchOf) => {
  it('is replicated, but loses to a delete or write that its node has missed', async () => {
    const { cluster, key, split, heal, values } = start();
    await run(cluster, 'a', set(key, 'old'));
    const { version } = cluster.node('a').peek(key);
    await run(cluster, 'a', touchOf(key));
    cluster.world.run(50);
    const touched = cluster.node('b').peek(key);
    expect(touched.value).toBe('old');
    expect(touched.version).toBeGreaterThan(version);
    expect(versionTimeMs(touched.version)).toBe(versionTimeMs(version));
    for (const [write, value] of [
      [{ opcode: wire.OP_DELETE, key }, ''],
      [set(key, 'new'), 'new'],
    ] as const) {
      await run(cluster, 'a', set(key, 'old'));
      split();
      await run(cluster, 'b', { ...write, level: wire.LEVEL_QUORUM });
      cluster.world.run(50);
      await run(cluster, 'a', touchOf(key));
      heal();
      expect(values()).toEqual([value, value, value]);
    }
  });
});

it('EXPIRE does not bring back a collection, but a write of one does', async () => {
  const { cluster, key, split, heal } = start();
  for (const [commands, nodes] of [
    [[['expire', key, '100']], []],
    [
      [
        ['hset', key, 'g', '2'],
        ['expire', key, '100'],
      ],
      IDS,
    ],
  ] as [string[][], string[]][]) {
    await run(cluster, 'a', call(['hset', key, 'f', '1']));
    split();
    await run(cluster, 'b', { opcode: wire.OP_DELETE, key });
    cluster.world.run(50);
    await run(cluster, 'a', call(...commands));
    heal();
    expect(cluster.nodesWith(key)).toEqual(nodes);
  }
});

it('a call changes the expiry in its own database, and in no other', async () => {
  const { cluster, key } = start();
  await run(cluster, 'a', { ...set(key, 'value'), database: 1 });
  await run(cluster, 'a', { ...call(['persist', key]), database: 1 });
  cluster.world.run(50);
  const isPersistent = "return redis.call('ttl', KEYS[1]) == -1 and 1 or 0";
  await run(cluster, 'a', { ...call(['eval', isPersistent, '1', key]), database: 1 });
  expect(cluster.nodesWith(key)).toEqual([]);
});

it('many touches lose to a delete by a clock that is behind the value', () => {
  const { cluster, key, split, heal } = start();
  cluster.world.host('b').skewMs = -400;
  cluster.call('a', set(key, 'old'));
  split();
  expect(cluster.call('b', { opcode: wire.OP_DELETE, key }).status).toBe(STATUS.OK);
  cluster.callAll('a', new Array(1000).fill(touch(key, HOUR_MS)));
  heal();
  expect(cluster.nodesWith(key)).toEqual([]);
});

it.each(nightlyAfterFirst([1, 2]))(
  'a later expiry wins over more renewals, after %i writes at once',
  (writes) => {
    const { cluster, key, split, heal } = start();
    cluster.callAll('a', new Array(writes).fill(set(key, 'session')));
    split();
    cluster.callAll('a', new Array(5).fill(touch(key, HOUR_MS)));
    cluster.world.run(3 * SECOND_MS);
    expect(cluster.call('b', touch(key, SECOND_MS)).status).toBe(STATUS.OK);
    cluster.world.run(2 * SECOND_MS);
    heal();
    expect(cluster.nodesWith(key)).toEqual([]);
  },
);

it.each(nightlyAfterFirst([1, 2]))(
  'a touch days later loses to a delete right after %i writes at once',
  (writes) => {
    const { cluster, key, split } = start();
    cluster.world.host('b').skewMs = -400;
    cluster.callAll('a', new Array(writes).fill({ opcode: wire.OP_SET, key, value: 'old' }));
    split();
    expect(cluster.call('b', { opcode: wire.OP_DELETE, key }).status).toBe(STATUS.OK);
    const deleted = cluster.node('b').peek(key).version;
    cluster.world.host('a').skewMs = 1000 * 24 * HOUR_MS;
    expect(cluster.call('a', touch(key)).status).toBe(STATUS.OK);
    expect(cluster.node('a').peek(key).version).toBeLessThan(deleted);
  },
);

it('a touch does not undo a clear', () => {
  const { cluster, key, split, heal } = start();
  cluster.call('a', set(key, 'old'));
  split();
  expect(cluster.call('b', { opcode: wire.OP_CLEAR }).status).toBe(STATUS.OK);
  cluster.world.run(50);
  expect(cluster.call('a', touch(key)).status).toBe(STATUS.OK);
  heal();
  expect(cluster.nodesWith(key)).toEqual([]);
});

it.each([
  [100, 3 * HOUR_MS],
  [2 * HOUR_MS, 3 * HOUR_MS],
  [2 * HOUR_MS, undefined],
])(
  'of simultaneous touches on two nodes, for %s and %s ms, repair keeps the longer',
  (shortMs, longMs) => {
    const { cluster, key, split, heal } = start();
    cluster.call('a', set(key, 'old'));
    split();
    cluster.node('a').send(touch(key, shortMs), ignore);
    cluster.node('b').send(touch(key, longMs), ignore);
    cluster.world.run(SECOND_MS);
    // A restart loses the queued writes.
    for (const id of IDS) cluster.start(id);
    heal();
    const hours: unknown[] = [];
    for (const id of IDS) {
      cluster
        .node(id)
        .send({ opcode: wire.OP_GET, flags: wire.FLAG_WITH_META, key }, (response) => {
          const ttlMs = response.ttlMs();
          hours.push([response.status, ttlMs && Math.round(ttlMs / HOUR_MS)]);
        });
    }
    cluster.world.run(SECOND_MS);
    expect(hours).toEqual(IDS.map(() => [STATUS.OK, longMs && 3]));
  },
);
