import { describe, expect, test } from 'vitest';
import { interrupt as interruptTask, suspend } from '../../../../src/base/task.js';
import { Rebalancer } from '../../../../src/cluster/rebalance/rebalancer.js';
import type { StreamRequest } from '../../../../src/cluster/repair/operations.js';
import type { Rpc, RpcHandler } from '../../../../src/cluster/transport/rpc.js';
import { applyChange, type Change } from '../../../../src/topology/change.js';
import type { Strategy, Topology } from '../../../../src/topology/topology.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { firstTopology, member } from '../support/clusters.js';

type Stream = StreamRequest & { done: (isComplete: boolean) => void };

const completeImmediately = ({ done }: Stream): void => done(true);

/** Rebalancers for the `owners` and the new member `c`. */
function rig(strategy: Strategy, replicas = 2, stream = completeImmediately, owners = ['a', 'b']) {
  const timers = new ManualTimers();
  const handlers = new Map<string, RpcHandler>();
  const committed: number[] = [];
  const streamed: string[] = [];
  let newest: Topology = {
    ...firstTopology(
      owners.map((id) => member(id)),
      replicas,
    ),
    strategy,
  };
  const views = new Map([...owners, 'c'].map((id) => [id, new ClusterView()]));
  const start = (id: string, boot = '0'): Rebalancer => {
    const view = views.get(id) as ClusterView;
    view.identify(id);
    const links: Rpc = {
      serve: (_, handler) => void handlers.set(id, handler),
      request: (to, _, body, __, callback) =>
        timers.soon(() => handlers.get(to)?.(id, body, (response) => callback(response))),
    };
    const rebalancer = new Rebalancer({
      view,
      rpc: links,
      timers,
      clock: timers,
      bootId: boot.repeat(16),
      *stream(options) {
        streamed.push(options.source);
        if (!(yield* suspend<boolean>((done) => stream({ ...options, done })))) interruptTask();
      },
      isRecovering: () => false,
      isController: () => id === 'a',
      commit: (version) => void committed.push(version),
      minThreadVersion: () => Number.POSITIVE_INFINITY,
      durable: () => undefined,
      onComplete: () => undefined,
      onStreamEvent: () => undefined,
      bytesPerSecond: 1,
    });
    rebalancer.start();
    return rebalancer;
  };
  const rebalancers = [...views.keys()].map((id) => start(id));
  /** Applies a change that all nodes except `unknownTo` learn. */
  const step = (change: Change, unknownTo: readonly string[] = []): void => {
    newest = applyChange(newest, change);
    for (const [id, view] of views) if (!unknownTo.includes(id)) view.setTopology(newest);
  };
  const pass = (seconds: number): void => {
    for (let half = 0; half < 2 * seconds; half++) {
      timers.advance(500);
      timers.runUntilIdle();
    }
  };
  step({ kind: 'admit', member: member('c') });
  return {
    start,
    step,
    pass,
    views,
    committed,
    streamed,
    rebalancers,
    newcomer: rebalancers.at(-1) as Rebalancer,
  };
}

describe('Rebalancer', () => {
  test('streams again after skipping a topology version', () => {
    const { step, pass, streamed, newcomer } = rig('multi-master');
    pass(5);
    expect([newcomer.report().complete, streamed.length]).toEqual([true, 2]);
    step({ kind: 'admit', member: member('a', { port: 7000 }) });
    expect(newcomer.report().complete).toBe(true);
    step({ kind: 'setWeight', id: 'c', weight: 0 }, ['c']);
    step({ kind: 'setWeight', id: 'c', weight: 1 });
    expect(newcomer.report().complete).toBe(false);
    pass(5);
    expect([newcomer.report().complete, streamed.length]).toEqual([true, 4]);
  });

  test('copies from one source alone, and then checks the others together', () => {
    const streams: Stream[] = [];
    const { pass, streamed } = rig('multi-master', 3, (it) => void streams.push(it), [
      'a',
      'b',
      'd',
    ]);
    pass(5);
    expect(streamed).toHaveLength(1);
    streams[0]?.done(true);
    expect(streamed.toSorted()).toEqual(['a', 'b', 'd']);
  });

  test('reports the same progress on every node', async () => {
    const { pass, rebalancers } = rig('multi-master', 2, ({ onStep }) => {
      onStep({ cursor: 1n, repaired: 3, bytes: 700 });
    });
    pass(5);
    const responses = rebalancers.map((it) => it.clusterProgress());
    pass(1);
    const progress = expect.objectContaining({ done: 0, items: 3, bytes: 700 });
    expect(await Promise.all(responses)).toEqual([progress, progress, progress]);
    expect(await rebalancers[0]?.clusterProgress(['c'])).toMatchObject({ bytes: 0 });
  });

  test('resumes from its cursor only if the source has not restarted', () => {
    const streams: Stream[] = [];
    const { start, pass, views } = rig('multi-master', 2, (options) => void streams.push(options));
    const interrupt = (boot: string): bigint | undefined => {
      streams.at(-1)?.onStep({ cursor: 7n, repaired: 0, bytes: 0 });
      streams.at(-1)?.done(false);
      views.get('c')?.setDown(['a', 'b']);
      pass(5);
      for (const id of ['a', 'b']) start(id, boot);
      views.get('c')?.setDown([]);
      pass(5);
      return streams.at(-1)?.cursor;
    };
    pass(5);
    expect([interrupt('0'), interrupt('1'), streams.at(-1)?.shouldContinue()]).toEqual([
      7n,
      0n,
      true,
    ]);
    for (const id of ['a', 'b']) start(id, '2');
    pass(1);
    expect(streams.at(-1)?.shouldContinue()).toBe(false);
  });

  test('waits for a down source that is handing over its partitions', () => {
    const { step, pass, views, committed } = rig('multi-master', 1);
    step({ kind: 'setWeight', id: 'b', weight: 0 });
    for (const view of views.values()) view.setDown(['b']);
    pass(5);
    expect(committed).toEqual([]);
    for (const view of views.values()) view.setDown([]);
    pass(5);
    expect(committed.length).toBeGreaterThan(0);
  });

  test('streams from a demoted master, which may be the last copy of a quorum write', () => {
    const { step, pass, streamed } = rig('primary-replica');
    step({ kind: 'setDemoted', id: 'a', demoted: true });
    pass(5);
    expect(streamed.sort()).toEqual(['a', 'b']);
  });

  test('in a chain, waits while no previous owner is in sync', () => {
    const { step, pass, committed, streamed } = rig('chain');
    step({ kind: 'setDemoted', id: 'a', demoted: true });
    step({ kind: 'setDemoted', id: 'b', demoted: true });
    pass(5);
    expect([streamed, committed]).toEqual([[], []]);
    step({ kind: 'setDemoted', id: 'b', demoted: false });
    pass(5);
    expect([streamed, committed.length > 0]).toEqual([['b'], true]);
  });
});
