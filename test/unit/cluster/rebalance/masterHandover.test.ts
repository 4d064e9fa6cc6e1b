import { describe, expect, test } from 'vitest';
import {
  MasterHandover,
  NO_HANDOVER_MESSAGE,
} from '../../../../src/cluster/rebalance/masterHandover.js';
import { ReplicationProgress } from '../../../../src/cluster/replication/replicationProgress.js';
import type { RpcHandler } from '../../../../src/cluster/transport/rpc.js';
import { applyChange, type Change } from '../../../../src/topology/change.js';
import type { Strategy, Topology } from '../../../../src/topology/topology.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { SILENT_LOG } from '../../../sim/dataNode.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { firstTopology, member } from '../support/clusters.js';

const KEYS = Array.from({ length: 200 }, (_, n) => Buffer.from(`key ${n}`));

class Node {
  readonly view = new ClusterView();
  readonly progress = ReplicationProgress.create(1);
  readonly handover: MasterHandover;
  readonly warnings: unknown[] = [];
  /** Whether its writes reach its peers. */
  delivers = true;
  /** The generation at which one of its threads is stuck. */
  stuckAt = Number.POSITIVE_INFINITY;
  handler: RpcHandler | undefined;

  constructor(id: string, timers: ManualTimers) {
    const { view, progress } = this;
    view.identify(id);
    for (const peer of 'abc') progress.setConnected(progress.allocateRow(peer) ?? 0, true);
    this.handover = new MasterHandover({
      view,
      progress,
      timers,
      clock: timers,
      log: { ...SILENT_LOG, warn: (...args: unknown[]) => void this.warnings.push(args) },
      minThreadGeneration: () => Math.min(view.generation, this.stuckAt),
      hasDelivered: () => this.delivers,
      catchUpGate: { isReturning: true, restart: () => progress.replicaState.setCatchingUp(true) },
    });
  }

  setCatchingUp(isCatchingUp: boolean): void {
    this.progress.replicaState.setCatchingUp(isCatchingUp);
    this.handover.refresh();
  }
}

/** Three owners of all keys. Those of `key` are a, b and c in this order. */
function rig(strategy: Strategy = 'multi-master') {
  const timers = new ManualTimers();
  const nodes = new Map([...'abc'].map((id) => [id, new Node(id, timers)]));
  /** Pairs of nodes that cannot reach each other, such as `ab`. */
  const cuts = new Set<string>();
  const topology = { ...firstTopology([...'abc'].map((id) => member(id))), strategy };
  for (const [id, node] of nodes) {
    node.view.setTopology(topology);
    node.handover.start({
      serve: (_, handler) => {
        node.handler = handler;
      },
      request: (to, _, body, timeoutMs, callback) => {
        if (cuts.has([id, to].sort().join(''))) timers.after(timeoutMs, () => callback(undefined));
        else timers.after(1, () => nodes.get(to)?.handler?.(id, body, callback));
      },
    });
  }
  const [a, b, c] = [...nodes.values()] as [Node, Node, Node];
  const keyOf = (owners: string): Buffer =>
    KEYS.find((it) => `${a.view.route(it).map(({ id }) => id)}` === `${[...owners]}`) as Buffer;
  const key = keyOf('abc');
  const masters = (of = key): string =>
    [...nodes]
      .flatMap(([id, { view }]) =>
        view.masterOf(of)?.id === id && view.hasTakenOver(of) ? [id] : [],
      )
      .join('');
  /** Returns each state of `masters` on the way. */
  const run = (forMs: number): string[] => {
    const states = [masters()];
    for (let ms = 0; ms < forMs; ms++) {
      timers.advance(1);
      if (masters() !== states.at(-1)) states.push(masters());
    }
    return states;
  };
  const change = (it: Change): void => {
    const next = applyChange(a.view.topology as Topology, it);
    for (const { view } of nodes.values()) view.setTopology(next);
  };
  run(200);
  return { a, b, c, cuts, timers, keyOf, masters, run, change };
}

test('a key has no master until the previous one has delivered, and others keep theirs', () => {
  const { a, b, keyOf, masters, run } = rig();
  const keptKey = keyOf('bac');
  a.delivers = false;
  a.setCatchingUp(true);
  expect([run(5_000), masters(keptKey)]).toEqual([[''], 'b']);
  a.delivers = true;
  expect([run(1_000), b.warnings]).toEqual([['', 'b'], []]);
  a.setCatchingUp(false);
  expect([run(200), a.warnings]).toEqual([['b', 'a'], []]);
});

test('peers follow the state of a member, also while its rank stays the same', () => {
  const { a, b, run } = rig();
  const seen = (): boolean[] => {
    run(1_000);
    return [b.progress.isPeerCatchingUp('a'), b.progress.isPeerRecovering('a')];
  };
  a.setCatchingUp(true);
  expect(seen()).toEqual([true, false]);
  a.progress.replicaState.setLostWrites(true);
  expect(seen()).toEqual([true, true]);
  a.progress.replicaState.setLostWrites(false);
  a.setCatchingUp(false);
  expect(seen()).toEqual([false, false]);
  // As after a restart without data, of which only the failed link tells.
  a.progress.replicaState.setLostWrites(true);
  b.progress.setConnected(b.progress.rowOf('a') ?? 0, false);
  b.handover.refresh();
  expect(seen()).toEqual([true, true]);
});

test('the next master waits for all threads of the previous one', () => {
  const { a, run } = rig();
  a.stuckAt = a.view.generation;
  a.setCatchingUp(true);
  expect(run(20_000)).toEqual(['']);
  a.stuckAt = Number.POSITIVE_INFINITY;
  expect(run(1_000)).toEqual(['', 'b']);
});

test('writes that never arrive hold a key up for ten seconds, and cause a warning', () => {
  const { a, b, run } = rig();
  a.delivers = false;
  a.setCatchingUp(true);
  expect(run(9_900)).toEqual(['']);
  expect([run(1_000), b.warnings]).toEqual([
    ['', 'b'],
    [[{ previous: ['a'] }, NO_HANDOVER_MESSAGE]],
  ]);
});

test('an unreachable node delays a hand-over between two others by two seconds', () => {
  const { a, cuts, run } = rig();
  cuts.add('bc');
  a.setCatchingUp(true);
  expect([run(1_900), run(1_000)]).toEqual([[''], ['', 'b']]);
});

test('no timer runs once all nodes agree', () => {
  const { timers, run } = rig();
  const { fired } = timers;
  run(5_000);
  expect(timers.fired).toBe(fired);
});

describe('when the master is declared dead', () => {
  test('the next one waits until the others know that too, and warns', () => {
    const { b, c, cuts, run } = rig();
    cuts.add('ab').add('ac');
    b.view.setDown(['a']);
    expect(run(500)).toEqual(['a']);
    c.view.setDown(['a']);
    expect(run(500)).toEqual(['a', 'ab']);
    expect(b.warnings).toEqual([[{ previous: ['a'] }, NO_HANDOVER_MESSAGE]]);
  });

  test('its peers pass it over until it has been told, and has caught up', () => {
    const { a, b, c, cuts, keyOf, run } = rig();
    const key = keyOf('abc');
    cuts.add('ab').add('ac');
    for (const down of [['a'], []]) {
      for (const { view } of [b, c]) view.setDown(down);
      run(1_000);
      expect([b, c].map(({ view }) => view.masterOf(key)?.id)).toEqual(['b', 'b']);
    }
    cuts.clear();
    expect([run(2_000), a.progress.replicaState.isCatchingUp]).toEqual([['ab', 'b'], true]);
    a.setCatchingUp(false);
    expect(run(200)).toEqual(['b', 'a']);
  });

  test('it is still told after its peers were in a minority for a moment', () => {
    const { a, b, c, cuts, run } = rig();
    cuts.add('ab').add('ac');
    for (const { view } of [b, c]) view.setDown(['a']);
    run(1_000);
    for (const down of [['a', 'c'], []]) b.view.setDown(down);
    for (const down of [['a', 'b'], []]) c.view.setDown(down);
    cuts.clear();
    run(2_000);
    const catchingUp = [a, b, c].map(({ progress }) => progress.replicaState.isCatchingUp);
    expect(catchingUp).toEqual([true, false, false]);
  });

  test('its own declarations in the minority make no other node catch up', () => {
    const { a, b, c, run } = rig();
    for (const down of [['b'], ['b', 'c'], ['c'], []]) a.view.setDown(down);
    run(1_000);
    expect([b, c].map(({ progress }) => progress.replicaState.isCatchingUp)).toEqual([
      false,
      false,
    ]);
  });
});

describe('a node that stops', () => {
  test('waits until the others serve its keys', () => {
    const { a, masters, run } = rig();
    const ends: string[] = [];
    a.delivers = false;
    a.handover.stepDown(5_000, expect.fail, () => ends.push(masters()));
    run(1_000);
    a.delivers = true;
    run(10_000);
    expect(ends).toEqual(['b']);
  });

  test('gives up at its timeout', () => {
    const { a, run } = rig();
    let isDone = false;
    a.delivers = false;
    a.handover.stepDown(1_000, expect.fail, () => {
      isDone = true;
    });
    run(1_000);
    expect(isDone).toBe(true);
  });

  test('under primary-replica, is demoted only after it has delivered', () => {
    const { a, b, c, change, run } = rig('primary-replica');
    const events: string[] = [];
    const confirm = (): void => {
      for (const { view } of [a, b, c]) view.confirm();
      run(1_000);
    };
    const demote = (): void => {
      events.push('demoted');
      change({ kind: 'setDemoted', id: 'a', demoted: true });
    };
    a.delivers = false;
    a.handover.stepDown(5_000, demote, () => events.push('done'));
    confirm();
    expect(events).toEqual([]);
    a.delivers = true;
    run(1_000);
    expect(events).toEqual(['demoted']);
    confirm();
    expect(events).toEqual(['demoted', 'done']);
  });

  test('under primary-replica, keeps its roles if most members would be gone', () => {
    const { a, b, c, run } = rig('primary-replica');
    let isDone = false;
    for (const { view } of [a, b, c]) view.confirm();
    a.view.setDown(['c']);
    a.handover.stepDown(5_000, expect.fail, () => {
      isDone = true;
    });
    run(200);
    expect([isDone, a.handover.isStopping]).toEqual([true, false]);
  });
});
