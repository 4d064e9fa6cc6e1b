import { expect, test } from 'vitest';
import { Standing, type StandingDeps } from '../../../../src/cluster/rebalance/standing.js';
import type { ShedOrder } from '../../../../src/cluster/repair/hauling.js';
import { applied, type Change } from '../../../../src/cluster/topology/change.js';
import type { Configuration } from '../../../../src/cluster/topology/configuration.js';
import { ClusterView } from '../../../../src/cluster/topology/view.js';
import type { LinkHandler, Links } from '../../../../src/cluster/transport/rpc.js';
import { HandTimers } from '../../../support/handTimers.js';
import { founding, member } from '../support/clusters.js';

const KEYS = Array.from({ length: 100 }, (_, n) => Buffer.from(`k${n}`));
const alone: Links = { serve: () => undefined, request: () => undefined };

/** The node `a` after some steps, of which its threads know those up to a number. */
function start(
  changes: readonly Change[],
  known: (number: number) => number,
  more: Partial<StandingDeps> = {},
) {
  const two = founding([member('a'), member('b')], 2);
  const first: Configuration = { ...two, strategy: 'primary-replica' };
  const view = new ClusterView();
  view.identify('a');
  view.learn(changes.reduce(applied, first));
  const timers = new HandTimers();
  const orders: ShedOrder[] = [];
  const hauled: string[] = [];
  const standing = new Standing({
    view,
    timers,
    links: alone,
    topic: 6,
    known: () => known(view.configuration?.number ?? 0),
    hasDelivered: () => true,
    isMember: () => true,
    isSteward: () => false,
    haul: ({ source, done }) => {
      hauled.push(source);
      done({ complete: true, cursor: 0n });
    },
    shed: (order) => void orders.push(order),
    told: () => undefined,
    mayLackFrom: () => false,
    ...more,
  });
  standing.start();
  return { timers, orders, standing, view, hauled };
}

/** Whom `a` goes by when it sheds, after these steps, the leader of a key first. */
function successorsAfter(...changes: readonly Change[]): Set<string> {
  const { timers, orders, standing } = start(changes, (number) => number);
  timers.pass(100);
  standing.stop();
  return new Set(KEYS.map((key) => (orders[0] as ShedOrder).successorsOf(key).join()));
}

const pass = (id: string, passedOver = true) => ({ kind: 'pass', id, passedOver }) as const;
const admit = (id: string, weight = 1) =>
  ({ kind: 'admit', member: member(id, { weight }) }) as const;

test('who was passed over sheds against who has its keys, and not who gets them', () => {
  const joins = admit('c');
  expect(successorsAfter(joins, pass('a'))).toEqual(new Set(['b']));
  expect(successorsAfter(joins, pass('a'), pass('b'))).toEqual(new Set(['']));
});

test('it does not shed while threads of its own may still take changes', () => {
  let lateBy = 1;
  const { timers, orders, standing } = start([pass('a')], (number) => number - lateBy);
  timers.pass(1_000);
  expect(orders).toHaveLength(0);
  lateBy = 0;
  timers.pass(100);
  expect(orders).toHaveLength(1);
  standing.stop();
});

test('what it has done holds when others are back, and not when one is passed over', () => {
  const steps = [admit('c'), { kind: 'settle', number: 2 }, pass('a'), pass('b')] as const;
  const { timers, orders, standing, view } = start(steps, (number) => number);
  const learn = (change: Change): void =>
    view.learn(applied(view.configuration as Configuration, change));
  timers.pass(100);
  learn(pass('b', false));
  expect(orders[0]?.goesOn()).toBe(true);
  orders[0]?.done({ complete: true, shed: 0 });
  expect(standing.hasCaughtUp('a')).toBe(true);
  learn(pass('c'));
  expect(standing.hasCaughtUp('a')).toBe(false);
  standing.stop();
});

test('it waits for those who own with it what nobody leads, and for nobody else', () => {
  const steps = [admit('d', 0), pass('a'), pass('b'), pass('d')];
  const { timers, standing, view, hauled } = start(steps, (number) => number);
  view.setAway(['b', 'd']);
  timers.pass(1_000);
  expect(hauled).toEqual([]);
  view.setAway(['d']);
  timers.pass(1_000);
  expect(hauled).toEqual(['b']);
  standing.stop();
});

test('who may have lost the end of its log takes up no role before it has made up for it', () => {
  let response: LinkHandler | undefined;
  let mayLack = true;
  // The other one says just what this one would.
  const links: Links = {
    serve: (_, handler) => {
      response = handler;
    },
    request: (to, _, body, __, settle) => response?.(to, body, settle),
  };
  const { timers, view } = start([], (number) => number, { links, mayLackFrom: () => mayLack });
  const isConfirmedSoon = (): boolean => {
    for (let look = 0; look < 5; look++) timers.pass(100);
    return view.isConfirmed;
  };
  expect(isConfirmedSoon()).toBe(false);
  mayLack = false;
  expect(isConfirmedSoon()).toBe(true);
});
