/** Clocks that were an hour ahead and have been corrected, leaving versions from the future. */
import { expect, it } from 'vitest';
import { versionTimeMs } from '../../src/base/versionTime.js';
import { STATUS } from '../../src/protocol/status.js';
import {
  LEVEL_ALL,
  LEVEL_QUORUM,
  OP_CLEAR,
  OP_DELETE,
  OP_INCR,
  OP_SET,
} from '../../src/protocol/wire.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';

const HOUR_MS = 3_600_000;
const IDS = ['a', 'b', 'c'];

function setClocks({ world }: ScriptedCluster, ids: readonly string[], skewMs: number): void {
  for (const id of ids) world.host(id).skewMs = skewMs;
  world.run(5 * SECOND_MS);
}

/** Sends a request and waits for it. */
function call(cluster: ScriptedCluster, ...request: Parameters<ScriptedCluster['send']>) {
  const result = cluster.send(...request);
  cluster.world.run(200);
  return result.status;
}

/** A cluster in which `keys` were written while all clocks were ahead. */
function startCorrected(keys: readonly string[], ids = IDS): ScriptedCluster {
  const cluster = new ScriptedCluster(ids);
  setClocks(cluster, ids, HOUR_MS);
  for (const key of keys) {
    expect(call(cluster, 'a', key === 'counter' ? OP_INCR : OP_SET, key, LEVEL_ALL)).toBe(
      STATUS.OK,
    );
  }
  setClocks(cluster, ids, 0);
  return cluster;
}

function expectConverged(cluster: ScriptedCluster, key: string, ids = IDS): void {
  const [first, ...others] = ids.map((id) => cluster.node(id).peek(key));
  expect(versionTimeMs(first?.version ?? 0n)).toBeGreaterThan(
    cluster.world.host('a').clock.nowMs() + HOUR_MS / 2,
  );
  for (const other of others) expect(other).toEqual(first);
}

it('writes, deletes, counters and clears reach all owners after the correction', () => {
  const cluster = startCorrected(['set', 'deleted', 'counter', 'cleared']);
  expect(call(cluster, 'b', OP_SET, 'set', LEVEL_ALL)).toBe(STATUS.OK);
  expect(call(cluster, 'c', OP_DELETE, 'deleted', LEVEL_ALL)).toBe(STATUS.OK);
  expect(call(cluster, 'b', OP_INCR, 'counter', LEVEL_ALL)).toBe(STATUS.OK);
  for (const key of ['set', 'deleted', 'counter']) expectConverged(cluster, key);
  expect(cluster.nodesWith('deleted')).toEqual([]);
  for (const id of IDS) {
    call(cluster, id, OP_CLEAR, '');
    expect([cluster.nodesWith('cleared'), cluster.nodesWith('new')]).toEqual([[], []]);
    expect(call(cluster, id, OP_SET, 'new', LEVEL_ALL)).toBe(STATUS.OK);
  }
  expect(IDS.map((id) => cluster.node(id).clockIssue)).toEqual(IDS.map(() => undefined));
});

it('a clear on a node that never held a future version removes it from the owners', () => {
  const ids = [...IDS, 'd'];
  const cluster = startCorrected(['key'], ids);
  const outsider = ids.find((id) => !cluster.nodesWith('key').includes(id)) ?? '';
  expect(call(cluster, outsider, OP_CLEAR, '')).toBe(STATUS.OK);
  expect(cluster.nodesWith('key')).toEqual([]);
});

it('nodes that all restart after the correction accept writes to the affected keys', () => {
  const cluster = startCorrected(['key']);
  for (const id of IDS) cluster.start(id);
  cluster.world.run(5 * SECOND_MS);
  expect(call(cluster, 'b', OP_SET, 'key', LEVEL_ALL)).toBe(STATUS.OK);
  expectConverged(cluster, 'key');
});

it.each(['kept', 'lost'])('a node that was down meanwhile catches up, with hints %s', (hints) => {
  const cluster = new ScriptedCluster(IDS);
  cluster.world.host('c').crash(false);
  setClocks(cluster, ['a', 'b'], HOUR_MS);
  // More than the send queue holds.
  const keys = Array.from({ length: 50 }, (_, n) => `key${n}`);
  for (const key of keys) cluster.send('a', OP_SET, key);
  cluster.world.run(SECOND_MS);
  setClocks(cluster, ['a', 'b'], 0);
  for (const id of hints === 'kept' ? ['c'] : IDS) cluster.start(id);
  cluster.world.run(10 * SECOND_MS);
  for (const key of keys) expectConverged(cluster, key);
  expect(cluster.node('a').lag).toBe(0);
});

it('a node that joins after the correction receives the affected keys and their writes', () => {
  const cluster = startCorrected(['key'], ['a', 'b']);
  cluster.admit('c');
  cluster.start('c');
  cluster.commit();
  cluster.world.run(10 * SECOND_MS);
  expectConverged(cluster, 'key');
  expect(call(cluster, 'a', OP_SET, 'key', LEVEL_ALL)).toBe(STATUS.OK);
});

it.each([[['b', 'c']], [['b']]])('peers %j reject a wrong clock until it is corrected', (peers) => {
  const cluster = new ScriptedCluster(['a', ...peers]);
  // A node that starts with a wrong clock accepts writes until a peer has told it the time.
  cluster.world.host('a').skewMs = HOUR_MS;
  cluster.start('a');
  cluster.send('a', OP_SET, 'key');
  cluster.world.run(20 * SECOND_MS);
  expect(cluster.nodesWith('key')).toEqual(['a']);
  expect(cluster.node('b').clockIssue).toMatch(/rejects replicated writes/);
  setClocks(cluster, ['a'], 0);
  cluster.world.run(5 * SECOND_MS);
  expectConverged(cluster, 'key', ['a', ...peers]);
  expect(call(cluster, 'b', OP_DELETE, 'key', LEVEL_QUORUM)).toBe(STATUS.OK);
  expect([cluster.nodesWith('key'), cluster.node('b').clockIssue]).toEqual([[], undefined]);
});

it('a clock that stays ahead gains nothing from the correction of the other', () => {
  const cluster = new ScriptedCluster(['a', 'b']);
  setClocks(cluster, ['a', 'b'], HOUR_MS);
  call(cluster, 'a', OP_SET, 'before');
  cluster.world.run(SECOND_MS);
  cluster.world.host('b').skewMs = 0;
  for (let n = 0; n < 25; n++) call(cluster, 'a', OP_SET, `key${n}`);
  expect([cluster.nodesWith('before'), cluster.nodesWith('key24')]).toEqual([['a', 'b'], ['a']]);
});
