import { expect, test } from 'vitest';
import { pause, suspend } from '../../../../src/base/task.js';
import { Failover, type FailoverDeps } from '../../../../src/cluster/masters/failover.js';
import { successorsAmong } from '../../../../src/cluster/repair/operations.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import { applyChange, type Change } from '../../../../src/topology/change.js';
import type { Topology } from '../../../../src/topology/topology.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { WORKING_LINKS } from '../../../support/workingLinks.js';
import { firstTopology, member } from '../support/clusters.js';

const KEYS = Array.from({ length: 100 }, (_, n) => Buffer.from(`k${n}`));

/** Starts node `a` after `changes`. `known` maps the latest version to that of its threads. */
function start(
  changes: readonly Change[],
  known: (version: number) => number,
  more: Partial<FailoverDeps> = {},
) {
  const two = firstTopology([member('a'), member('b')], 2);
  const first: Topology = { ...two, strategy: 'primary-replica' };
  const view = new ClusterView();
  view.identify('a', member('a').instanceId);
  view.setTopology(changes.reduce(applyChange, first));
  const timers = new ManualTimers();
  const rollbacks: { shouldContinue: () => boolean; done: (keys: number) => void }[] = [];
  const proposals: Change[] = [];
  const streamed: string[] = [];
  const failover = new Failover({
    view,
    timers,
    clock: timers,
    progress: ReplicationProgress.create(1),
    handover: {
      hasDeliveredTo: () => true,
      knowsState: () => true,
      canSucceed: () => false,
      isReachedBy: () => true,
      wait: undefined,
      setOwnState() {},
    },
    lease: { mayActAlone: false, actsAlone: false, wait: undefined, absentee: undefined },
    links: WORKING_LINKS,
    propose: (change) => void proposals.push(change),
    minThreadVersion: () => known(view.topology?.version ?? 0),
    catchUpGate: { hasRepairedFrom: () => false, missedSinceMs: new Map(), onCaughtUp() {} },
    operations: {
      catchUp: (source) => {
        streamed.push(source);
        return pause(timers, 0);
      },
      rollBack: (shouldContinue) => suspend((done) => rollbacks.push({ shouldContinue, done })),
    },
    log: { debug() {}, info() {}, warn() {}, error() {} },
    mayBeMissingWritesFrom: () => false,
    ...more,
  });
  failover.start();
  return { timers, rollbacks, failover, view, streamed, proposals };
}

/** The owner lists, primary first, that `a` rolls back against after `changes`. */
function successorsAfter(...changes: readonly Change[]): Set<string> {
  const { view } = start(changes, (version) => version);
  return new Set(KEYS.map((key) => successorsAmong(view.groupsOf(key)).join()));
}

const demote = (id: string, demoted = true) => ({ kind: 'setDemoted', id, demoted }) as const;
const admit = (id: string, weight = 1) =>
  ({ kind: 'admit', member: member(id, { weight }) }) as const;

test('a demoted node rolls back against previous owners, not new ones', () => {
  const joins = admit('c');
  expect(successorsAfter(joins, demote('a'))).toEqual(new Set(['b']));
  expect(successorsAfter(joins, demote('a'), demote('b'))).toEqual(new Set(['']));
});

test('rollback waits until all threads know of the demotion', () => {
  let lateBy = 1;
  const { timers, rollbacks, failover } = start([demote('a')], (version) => version - lateBy);
  timers.advance(1_000);
  expect(rollbacks).toHaveLength(0);
  lateBy = 0;
  timers.advance(100);
  expect(rollbacks).toHaveLength(1);
  failover.stop();
});

test('catch-up survives a promotion of another node, but not a demotion', () => {
  const steps = [admit('c'), { kind: 'commit', version: 2 }, demote('a'), demote('b')] as const;
  const { timers, rollbacks, failover, view, proposals } = start(steps, (version) => version);
  const learn = (change: Change): void =>
    view.setTopology(applyChange(view.topology as Topology, change));
  timers.advance(100);
  learn(demote('b', false));
  expect(rollbacks[0]?.shouldContinue()).toBe(true);
  rollbacks[0]?.done(0);
  timers.advance(100);
  expect(proposals).toEqual([{ ...demote('a', false), version: 6 }]);
  learn(demote('c'));
  timers.advance(100);
  expect(proposals).toHaveLength(1);
  failover.stop();
});

test('without an in-sync owner, catch-up waits for co-owners only', () => {
  const steps = [admit('d', 0), demote('a'), demote('b'), demote('d')];
  const { timers, failover, view, streamed } = start(steps, (version) => version);
  view.setDown(['b', 'd']);
  timers.advance(1_000);
  expect(streamed).toEqual([]);
  view.setDown(['d']);
  timers.advance(1_000);
  expect(streamed).toEqual(['b']);
  failover.stop();
});

test('a node that may have lost writes confirms no role until repaired', () => {
  let mayMissWrites = true;
  const { failover } = start([], (version) => version, {
    mayBeMissingWritesFrom: () => mayMissWrites,
  });
  expect(failover.ownDataWait()).toEqual({ waitsFor: 'repair', peer: 'b' });
  mayMissWrites = false;
  expect(failover.ownDataWait()).toBeUndefined();
});
