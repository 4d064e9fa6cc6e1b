import { describe, expect, test } from 'vitest';
import { Mover } from '../../../../src/cluster/rebalance/mover.js';
import type { HaulOrder } from '../../../../src/cluster/repair/hauling.js';
import { applied, type Change } from '../../../../src/cluster/topology/change.js';
import type { Configuration, Strategy } from '../../../../src/cluster/topology/configuration.js';
import { ClusterView } from '../../../../src/cluster/topology/view.js';
import type { LinkHandler, Links } from '../../../../src/cluster/transport/rpc.js';
import { HandTimers } from '../../../support/handTimers.js';
import { founding, member } from '../support/clusters.js';

const atOnce = ({ done }: HaulOrder): void => done({ complete: true, cursor: 0n });

/** The movers of `a`, `b` and `c`, which is new. */
function rig(strategy: Strategy, replicas = 2, haul = atOnce) {
  const timers = new HandTimers();
  const handlers = new Map<string, LinkHandler>();
  const settled: number[] = [];
  const hauled: string[] = [];
  let newest: Configuration = { ...founding([member('a'), member('b')], replicas), strategy };
  const views = new Map(['a', 'b', 'c'].map((id) => [id, new ClusterView()]));
  const start = (id: string, boot = '0'): Mover => {
    const view = views.get(id) as ClusterView;
    view.identify(id);
    const links: Links = {
      serve: (_, handler) => void handlers.set(id, handler),
      request: (to, _, body, __, settle) =>
        timers.soon(() => handlers.get(to)?.(id, body, (response) => settle(response))),
    };
    const mover = new Mover({
      view,
      links,
      timers,
      clock: timers,
      topic: 4,
      boot: boot.repeat(16),
      haul: (order) => {
        hauled.push(order.source);
        haul(order);
      },
      isLacking: () => false,
      isSteward: () => id === 'a',
      settle: (number) => void settled.push(number),
      told: () => undefined,
      bytesPerSecond: 1,
    });
    mover.start();
    return mover;
  };
  const movers = [...views.keys()].map((id) => start(id));
  /** Makes a step, which all but some learn. */
  const step = (change: Change, unknownTo: readonly string[] = []): void => {
    newest = applied(newest, change);
    for (const [id, view] of views) if (!unknownTo.includes(id)) view.learn(newest);
  };
  const pass = (seconds: number): void => {
    for (let half = 0; half < 2 * seconds; half++) {
      timers.pass(500);
      timers.settle();
    }
  };
  step({ kind: 'admit', member: member('c') });
  return { start, step, pass, views, settled, hauled, newcomer: movers[2] as Mover };
}

describe('a mover', () => {
  test('hauls again after a step that it missed: its partitions may have been elsewhere', () => {
    const { step, pass, hauled, newcomer } = rig('multi-master');
    pass(5);
    expect([newcomer.report().arrived, hauled.length]).toEqual([true, 2]);
    step({ kind: 'admit', member: member('a', { port: 7000 }) });
    expect(newcomer.report().arrived).toBe(true);
    step({ kind: 'weigh', id: 'c', weight: 0 }, ['c']);
    step({ kind: 'weigh', id: 'c', weight: 1 });
    expect(newcomer.report().arrived).toBe(false);
    pass(5);
    expect([newcomer.report().arrived, hauled.length]).toEqual([true, 4]);
  });

  test('goes on where it was only with the same run of a source: cursors hold for one', () => {
    const orders: HaulOrder[] = [];
    const { start, pass, views } = rig('multi-master', 2, (order) => void orders.push(order));
    const interrupt = (boot: string): bigint | undefined => {
      orders.at(-1)?.onPage({ cursor: 7n, repaired: 0, bytes: 0 });
      orders.at(-1)?.done({ complete: false, cursor: 7n });
      views.get('c')?.setAway(['a', 'b']);
      pass(5);
      for (const id of ['a', 'b']) start(id, boot);
      views.get('c')?.setAway([]);
      pass(5);
      return orders.at(-1)?.cursor;
    };
    pass(5);
    expect([interrupt('0'), interrupt('1'), orders.at(-1)?.goesOn()]).toEqual([7n, 0n, true]);
    for (const id of ['a', 'b']) start(id, '2');
    pass(1);
    expect(orders.at(-1)?.goesOn()).toBe(false);
  });

  test('waits for who gives up its share and is silent', () => {
    const { step, pass, views, settled } = rig('multi-master', 1);
    step({ kind: 'weigh', id: 'b', weight: 0 });
    for (const view of views.values()) view.setAway(['b']);
    pass(5);
    expect(settled).toEqual([]);
    for (const view of views.values()) view.setAway([]);
    pass(5);
    expect(settled.length).toBeGreaterThan(0);
  });

  test('waits for old owners of which none is in good standing', () => {
    const { step, pass, settled, hauled } = rig('primary-replica');
    step({ kind: 'pass', id: 'a', passedOver: true });
    step({ kind: 'pass', id: 'b', passedOver: true });
    pass(5);
    expect([hauled, settled]).toEqual([[], []]);
    step({ kind: 'pass', id: 'b', passedOver: false });
    pass(5);
    expect([hauled, settled.length > 0]).toEqual([['b'], true]);
  });
});
