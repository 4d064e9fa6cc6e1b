/** Rollback of a demoted primary's divergent writes, on the release core. */
import { expect, test } from 'vitest';
import { attempt } from '../../../../../src/base/task.js';
import {
  type RollbackDeps,
  rollBackDivergentWrites,
} from '../../../../../src/cluster/repair/rejoin/rollback.js';
import { TYPE_LIST } from '../../../../../src/protocol/wire.js';
import { describeKey } from '../../../../support/edits.js';
import { grow } from '../../../../support/parts.js';
import { FIRST_VERSION, resultOf, TestReplica } from '../../../../support/testReplica.js';

/** The former primary `a`, the new primary `b`, and the replica `c`. */
function threeNodes(recovering = '') {
  const [a, b, c] = [new TestReplica(), new TestReplica(), new TestReplica()];
  const rollBack = async () => {
    const deps: RollbackDeps = {
      stats: a.stats,
      clock: a.clock,
      sendLocal: a.send,
      progress: { peers: { isRecovering: (id) => id === recovering } },
      client: { storeOf: (id) => (id === 'b' ? b : c).link },
    };
    const request = { successorsOf: () => ['b', 'c'], shouldContinue: () => true };
    let rolledBack = 0;
    function* run() {
      rolledBack = yield* rollBackDivergentWrites(deps, {
        ...request,
        primary: 'b',
        selection: {},
      });
    }
    return { complete: await resultOf(attempt(run())), rolledBack };
  };
  return { a, b, c, rollBack };
}

test("rolls back writes that no successor has to the primary's state", async () => {
  const { a, b, c, rollBack } = threeNodes();
  for (const side of [a, b, c]) side.merge('old', FIRST_VERSION);
  a.merge('old', FIRST_VERSION + 5n);
  a.merge('new', FIRST_VERSION + 6n);
  expect(await rollBack()).toEqual({ complete: true, rolledBack: 2 });
  expect(a.rig.get('old')).toBe(`old ${FIRST_VERSION}`);
  expect(a.rig.get('new')).toBeUndefined();
});

test('keeps a write that a replica has, even if the primary does not', async () => {
  const { a, c, rollBack } = threeNodes();
  for (const side of [a, c]) side.merge('acknowledged', FIRST_VERSION);
  expect(await rollBack()).toEqual({ complete: true, rolledBack: 0 });
  expect(a.rig.get('acknowledged')).toBe(`acknowledged ${FIRST_VERSION}`);
});

test('keeps a write that a recovering successor may have lost', async () => {
  const { a, rollBack } = threeNodes('b');
  a.merge('acknowledged', FIRST_VERSION);
  expect(await rollBack()).toEqual({ complete: true, rolledBack: 0 });
  expect(a.rig.get('acknowledged')).toBe(`acknowledged ${FIRST_VERSION}`);
});

test('rolls back nothing while a successor does not respond', async () => {
  const { a, c, rollBack } = threeNodes();
  a.merge('new', FIRST_VERSION);
  c.shouldDrop = () => true;
  expect(await rollBack()).toEqual({ complete: false, rolledBack: 0 });
  expect(a.versionOf('new')).toBe(FIRST_VERSION);
});

test("replaces an expired divergent write with the primary's value", async () => {
  const { a, b, rollBack } = threeNodes();
  b.rig.set('key', 'theirs', { ttlMs: 60_000 });
  a.rig.nowMs += 5;
  a.rig.set('key', 'own', { ttlMs: 10 });
  a.rig.nowMs += 10;
  expect(await rollBack()).toEqual({ complete: true, rolledBack: 1 });
  expect(a.rig.get('key')).toBe('theirs');
});

test("copies the primary's absolute expiry, whatever the clocks", async () => {
  const { a, b, rollBack } = threeNodes();
  b.rig.set('key', 'theirs', { ttlMs: 60_000 });
  a.rig.nowMs += 300;
  a.rig.set('key', 'own');
  expect(await rollBack()).toEqual({ complete: true, rolledBack: 1 });
  expect(a.expiryOf('key')).toBe(b.expiryOf('key'));
});

test("copies the primary's list in parts if it exceeds the largest value", async () => {
  const { a, b, rollBack } = threeNodes();
  grow(b.rig, TYPE_LIST, 'key', [0, 1200], 1000);
  a.rig.nowMs += 300;
  a.rig.set('key', 'own');
  expect(await rollBack()).toEqual({ complete: true, rolledBack: 1 });
  expect(describeKey(a.rig, 'key')?.count).toBe(1200);
});
