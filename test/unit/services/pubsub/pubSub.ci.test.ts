/** One user's patterns and subscriptions, as other users see them. */
import { expect, test, vi } from 'vitest';
import { WorkBudget } from '../../../../src/base/workBudget.js';
import { COUNTER } from '../../../../src/pipeline/sharedState.js';
import { requestFrame } from '../../../../src/protocol/request.js';
import { OP_PUBLISH } from '../../../../src/protocol/wire.js';
import { CLIENT, type Principal } from '../../../../src/security/principal.js';
import { Broker } from '../../../../src/services/pubsub/broker.js';
import { PubSub } from '../../../../src/services/pubsub/pubSub.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';
import { principalOf } from '../../../support/principals.js';

const work = { maxWork: 5000, maxHeapBytes: 2 ** 20 };
/** Against `LONG`, each of these takes about 1400 units, and does not match. */
const costly = (n: number): string => `*${'a'.repeat(100)}${n}`;
const LONG = 'a'.repeat(1000);

function setUp(maxBackpressureBytes = 2 ** 20) {
  const { pipeline, timers, view, counters } = new PipelineHarness();
  const budgetFor = vi.spyOn(pipeline, 'budgetFor').mockImplementation(() => new WorkBudget(work));
  const pubSub = new PubSub({
    connect: new Broker().connect,
    counters,
    view,
    forwarder: undefined,
    limits: { work, maxBackpressureBytes },
    clock: timers,
    timers,
    pipeline: () => pipeline,
    onFailure: (error) => expect.unreachable(String(error)),
  });
  const subscribe = (principal: Principal, ...names: string[]) => {
    const subscriber = {
      payloads: [] as string[],
      principal: () => principal,
      isCountedLocally: () => false,
      send: ({ payload }: { payload: Uint8Array }) => {
        subscriber.payloads.push(Buffer.from(payload).toString());
      },
      disconnect: vi.fn(),
    };
    for (const name of names)
      pubSub.subscriptions.add(subscriber, name.includes('*') ? 'pattern' : 'channel', name);
    return subscriber;
  };
  const publish = (key: string, ...values: string[]): number[] => {
    const counts: number[] = [];
    for (const value of values)
      pubSub.publish(requestFrame({ id: 0, opcode: OP_PUBLISH, key, value }), (n) =>
        counts.push(...n),
      );
    return counts;
  };
  return { pubSub, timers, counters, budgetFor, subscribe, publish };
}

test('costly patterns wait for a turn, in order, while other users get their messages', () => {
  const { timers, subscribe, publish } = setUp();
  const eve = subscribe(principalOf('eve'), costly(0), 'a*', LONG);
  const ann = subscribe(principalOf('ann'), 'a*', LONG);
  const counts = publish(LONG, '1', '2');
  timers.tick();
  expect([ann.payloads.join(''), eve.payloads]).toEqual(['1122', []]);
  timers.runUntilIdle();
  expect([eve.payloads.join(''), counts]).toEqual(['1122', [4, 4]]);
});

test('patterns over the budget end only their own connection', () => {
  const { timers, counters, subscribe, publish } = setUp();
  const eve = subscribe(CLIENT, ...[0, 1, 2, 3].map(costly));
  const other = subscribe(CLIENT, 'a*');
  const counts = publish(LONG, '1');
  timers.runUntilIdle();
  expect(eve.disconnect).toHaveBeenCalledExactlyOnceWith(expect.stringContaining('max-work'));
  expect([other.payloads, counts, counters[COUNTER.refused_work]]).toEqual([['1'], [1], 1]);
});

test('a full backlog ends the connections of its user', () => {
  const { timers, subscribe, publish } = setUp(4000);
  const eve = subscribe(principalOf('eve'), costly(0));
  const ann = subscribe(principalOf('ann'), 'a*');
  const counts = publish(LONG, ...'1234');
  timers.runUntilIdle();
  expect(eve.disconnect).toHaveBeenCalledOnce();
  expect([ann.payloads.join(''), counts]).toEqual(['1234', [1, 1, 1, 1]]);
});

test('cheap patterns never wait, however many messages come at once', () => {
  const { timers, budgetFor, subscribe, publish } = setUp(4000);
  const ann = subscribe(principalOf('ann'), 'a*', '*b');
  publish('abc', ...Array<string>(5000).fill('x'));
  timers.runUntilIdle();
  expect([ann.payloads.length, budgetFor.mock.calls]).toEqual([5000, []]);
});

test('a batch that is slow to deliver lets the thread do other work, and keeps its order', () => {
  const { timers, subscribe, publish } = setUp();
  const ann = subscribe(CLIENT, 'a');
  subscribe(CLIENT, 'a').send = () => timers.advance(1);
  const counts = publish('a', ...'12345');
  timers.tick();
  expect([ann.payloads.join(''), counts]).toEqual(['12', []]);
  publish('a', '6');
  timers.runUntilIdle();
  expect([ann.payloads.join(''), counts]).toEqual(['123456', [2, 2, 2, 2, 2]]);
});

test('patterns are not compared with a channel that their user may not read', async () => {
  const { pubSub, timers, subscribe, publish } = setUp();
  const eve = subscribe(principalOf('eve', 'e:'), ...[0, 1, 2, 3].map(costly));
  subscribe(CLIENT, ...[0, 1, 2, 3].map((n) => `${LONG}x${n}`));
  publish(LONG, '1');
  const lists = [eve.principal(), CLIENT].map((by) => pubSub.list(by, 'channel', costly(9)));
  timers.runUntilIdle();
  expect(eve.disconnect).not.toHaveBeenCalled();
  expect(await Promise.allSettled(lists)).toMatchObject([
    { value: [] },
    { reason: { code: 'TOO_LARGE' } },
  ]);
});

test('the subscriptions of one user leave room for another', () => {
  const { pubSub, subscribe } = setUp();
  const { subscriptions } = pubSub;
  const [eve, name] = [principalOf('eve'), 'n'.repeat(2 ** 20)];
  while (subscriptions.hasRoom(subscribe(eve), 'channel', [name])) subscribe(eve, name);
  expect(subscriptions.count('channel', name, false)).toBe(59);
  expect(subscriptions.hasRoom(subscribe(principalOf('ann')), 'channel', [name])).toBe(true);
});
