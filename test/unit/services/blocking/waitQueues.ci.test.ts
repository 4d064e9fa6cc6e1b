/** The queues of two lanes on one store, and the places of a peer's waiters. */
import { setImmediate } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { SessionMemory } from '../../../../src/pipeline/sessions/sessionMemory.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { TYPE_LIST, TYPE_SORTED_SET } from '../../../../src/protocol/wire.js';
import { CLIENT, PEER } from '../../../../src/security/principal.js';
import {
  RENEW_MS,
  turnRequest,
  WAITER_BYTES,
} from '../../../../src/services/blocking/peerWaiters.js';
import { TURN_MS, type Waiter, WaitQueues } from '../../../../src/services/blocking/waitQueues.js';
import { CallFixture, call } from '../../../support/callFixture.js';
import { replayLine, seed } from '../../../support/seed.js';

const FILE = 'test/unit/services/blocking/waitQueues.ci.test.ts';

async function start() {
  const node = await CallFixture.start();
  const own = node.waits.queues;
  const lane = node.store.openLane(1);
  const other = new WaitQueues({ ...node.waits.deps, lane });
  for (const queues of [own, other]) onTestFinished(() => queues.stop());
  /** The names of the waiters that have had a turn since it was last emptied. */
  const turns: string[] = [];
  const waiter = (name: string, key: string, type = TYPE_LIST): Waiter => ({
    key: Buffer.from(key),
    type,
    ticket: own.takeTicket(),
    onTurn: () => turns.push(name),
  });
  /** Takes all signals, without waiting for the wake-ups between threads. */
  const settle = async (): Promise<string[]> => {
    for (const queues of [own, other, own, other]) {
      queues.executed();
      await setImmediate();
    }
    return turns.splice(0);
  };
  return { node, own, other, waiter, settle };
}

it('gives each turn to the oldest waiter of any lane, while its key has the type', async () => {
  const { node, own, other, waiter, settle } = await start();
  const random = seededRandom(seed);
  const types = new Map<string, number>();
  const waiting: { name: string; key: string; it: Waiter; queues: WaitQueues; had: boolean }[] = [];
  for (let step = 0; step < 1500; step++) {
    const key = `key${random.below(4)}`;
    const type = random.below(2) === 0 ? TYPE_LIST : TYPE_SORTED_SET;
    const action = random.below(10);
    if (action < 4) {
      const queues = random.below(2) === 0 ? own : other;
      const added = { name: `${step}`, key, it: waiter(`${step}`, key, type), queues, had: false };
      waiting.push(added);
      queues.listen(added.it, null);
    } else if (action < 8) {
      for (const { queues, it } of waiting.splice(random.below(waiting.length + 1), 1))
        queues.leave(it);
    } else {
      node.run(call(`del ${key}`));
      types.delete(key);
      if (action === 9) node.run(call(type === TYPE_LIST ? `rpush ${key} a` : `zadd ${key} 1 a`));
      if (action === 9) types.set(key, type);
    }
    const due = [...types]
      .flatMap(
        ([key, type]) => waiting.find((one) => one.key === key && one.it.type === type) ?? [],
      )
      .filter(({ had }) => !had);
    expect((await settle()).sort(), replayLine(FILE)).toEqual(due.map(({ name }) => name).sort());
    for (const one of due) one.had = true;
  }
});

it('passes on a turn that is not used, and gives its place back to the late waiter', async () => {
  const { node, own, other, waiter, settle } = await start();
  const [late, second, third] = ['late', 'second', 'third'].map((name) => waiter(name, 'k')) as [
    Waiter,
    Waiter,
    Waiter,
  ];
  other.listen(late, null);
  for (const next of [second, third]) own.listen(next, null);
  node.run(call('rpush k a'));
  expect(await settle()).toEqual(['late']);
  node.timers.advance(TURN_MS - 1);
  expect(await settle()).toEqual([]);
  node.timers.advance(TURN_MS / 2);
  expect(await settle()).toEqual(['second']);
  node.run(call('del k'));
  other.listen(late, null);
  own.leave(second);
  node.run(call('rpush k a'));
  expect(await settle()).toEqual(['late']);
});

it('forgets the waiters of a thread that has died', async () => {
  const { node, own, other, waiter, settle } = await start();
  other.listen(waiter('dead', 'k'), null);
  own.listen(waiter('next', 'k'), null);
  node.run(call('rpush k a'));
  expect(await settle()).toEqual(['dead']);
  other.stop();
  node.lane.recoverLane(1, node.timers.nowMs());
  expect(await settle()).toEqual(['next']);
});

it('leaves other users a share of its tables, and finds keys while they are full', async () => {
  const { node, own, waiter, settle } = await start();
  const all: Waiter[] = [];
  const fill = (user: string | null): number => {
    const before = all.length;
    for (let next = waiter('', '0'); ; all.push(next)) {
      next = waiter(`${all.length}`, `{arena}${all.length}`);
      if (!own.listen(next, user)) return all.length - before;
    }
  };
  expect([fill('greedy'), fill('other'), fill(null)]).toEqual([23_040, 1440, 96]);
  expect(own.listen(waiter('same key', '{arena}0'), 'greedy')).toBe(true);
  const last = all.slice(-200).map(({ key }) => `${key}`);
  node.run(...last.map((key) => call(`rpush ${key} a`)));
  expect(await settle()).toHaveLength(200);
  for (const one of all.splice(1)) own.leave(one);
  expect(fill('greedy')).toBe(23_039);
});

it("keeps a peer's place while it is renewed, within the memory for waiting requests", async () => {
  const { node, own, waiter, settle } = await start();
  const [peer, client] = [node.session(PEER), node.session(CLIENT)];
  const limits = { connectionBytes: 1e9, waitingBytes: 5 * WAITER_BYTES };
  peer.memory = new SessionMemory(limits, node.timers, () => []);
  const [first, second, third] = ['1', '2', '3'].map((name) => waiter(name, 'k')) as [
    Waiter,
    Waiter,
    Waiter,
  ];
  const send = (one: Waiter, leaves = false, session = peer): number[] => {
    node.pipeline.submit(session, turnRequest(one.ticket, one, leaves));
    return session.responses.splice(0).map(({ status }) => status);
  };
  expect(send(first, false, client)).toEqual([STATUS.FORBIDDEN]);
  expect([first, second, third].map((one) => send(one))).toEqual([[], [], [STATUS.NO_SPACE]]);
  node.timers.advance(RENEW_MS);
  expect(send(second)).toEqual([STATUS.NOT_FOUND]);
  node.timers.advance(RENEW_MS);
  // The first has expired, which has made room.
  expect(send(third)).toEqual([STATUS.NOT_FOUND]);
  expect(send(third, true)).toEqual([STATUS.NOT_FOUND, STATUS.OK]);
  own.listen(waiter('local', 'k'), null);
  node.run(call('rpush k a'));
  expect(await settle()).toEqual([]);
  expect(peer.responses.map(({ status }) => status)).toEqual([STATUS.OK]);
  node.pipeline.close(peer);
  expect(await settle()).toEqual(['local']);
});
