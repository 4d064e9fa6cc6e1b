/** SCAN and DBSIZE on a real store, with the main thread's part on the same thread. */
import { describe, expect, test } from 'vitest';
import { ClusterScan } from '../../../../src/admin/diagnostics/clusterScan.js';
import type { NodePage } from '../../../../src/admin/diagnostics/nodeScan.js';
import { clearTarget } from '../../../../src/base/databases.js';
import { withResolvers } from '../../../../src/base/promises.js';
import { DEFAULT_MAX_WORK } from '../../../../src/base/workBudget.js';
import type { Request } from '../../../../src/protocol/request.js';
import type { Reply } from '../../../../src/protocol/resp/reply.js';
import { ReplyWriter } from '../../../../src/protocol/resp/replyWriter.js';
import { FLAG_TTL, OP_CLEAR, OP_DELETE, OP_SET } from '../../../../src/protocol/wire.js';
import { DATABASE_COMMANDS } from '../../../../src/redis/port/admin/databaseCommands.js';
import type { ConnectionState } from '../../../../src/redis/port/connectionState.js';
import { CLIENT } from '../../../../src/security/principal.js';
import { Sweeper } from '../../../../src/store/sweeper.js';
import { frameOf } from '../../../e2e/support/rawSocket.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';
import { parseFrame, plainValue, type RespFrame } from '../../../support/respClient.js';
import { nightlyAfterFirst } from '../../../support/sets.js';
import { firstTopology, member } from '../../cluster/support/clusters.js';

const namesOf = (count: number, length = 0): string[] =>
  Array.from({ length: count }, (_, n) => `key:${n}`.padEnd(length, '.')).sort();

function createNode(arenas: number, call = async (): Promise<NodePage | undefined> => undefined) {
  const harness = new PipelineHarness(arenas);
  const { pipeline, timers, view, lane, store } = harness;
  const keyList = new ClusterScan({
    view,
    clock: timers,
    incompleteReason: () => undefined,
    lane,
    rpc: () => ({ call, callAll: async () => new Map() }),
    runId: store.runId,
    maxWork: () => DEFAULT_MAX_WORK,
    send(request, callback) {
      pipeline.callLocal(request, callback);
      queueMicrotask(() => timers.runUntilIdle());
    },
  });
  /** `stepMs` passes between two readings of the thread's clock. */
  const state = { hops: 0, stepMs: 0, monotonicMs: 0 };
  const handleAdmin = (name: string, request: never) => {
    state.hops++;
    return name === 'respScanPlan' ? keyList.plan() : keyList.fetch(request);
  };
  const monotonicMs = (): number => {
    state.monotonicMs += state.stepMs;
    return state.monotonicMs;
  };
  const clock = { nowMs: () => timers.nowMs(), monotonicMs };
  const guard = (work: () => void): void => work();
  const host = { thread: { pipeline, view, lane, clock, handleAdmin, guard }, hasPeers: false };
  const start = (text: string, database = 0) => {
    const client = { host, database, principal: CLIENT } as unknown as ConnectionState;
    const words = text.split(' ');
    const args = words.map((word) => Buffer.from(word));
    return DATABASE_COMMANDS.find(({ name }) => name === words[0])?.run(client, args);
  };
  const run = async (text: string, database = 0) => {
    const ticks = setInterval(() => timers.runUntilIdle(), 0);
    return Promise.resolve(start(text, database)).finally(() => clearInterval(ticks));
  };
  const scanAll = async (options: string, beforePage = (): void => {}): Promise<string[]> => {
    const found: string[] = [];
    let cursor = '0';
    do {
      beforePage();
      const writer = new ReplyWriter(2);
      writer.write((await run(`scan ${cursor} ${options}`)) as Reply);
      const frame = parseFrame(Buffer.from(writer.frame()).toString('latin1')) as RespFrame;
      const [next, keys] = plainValue(frame) as [string, string[]];
      found.push(...keys);
      cursor = next;
    } while (cursor !== '0');
    return found.sort();
  };
  const send = (keys: readonly (string | undefined)[], request: Partial<Request>): void => {
    const session = harness.session();
    for (const key of keys)
      pipeline.submit(session, frameOf({ id: 0, opcode: OP_SET, key, ...request } as never));
    timers.runUntilIdle();
  };
  return { ...harness, state, keyList, start, run, scanAll, send };
}

describe.each(nightlyAfterFirst([3, 1]))('with %i arenas', (arenas) => {
  test.each([
    [5000, 0, 'COUNT 1'],
    [5000, 0, 'COUNT 1000'],
    [60, 60_000, 'COUNT 1000'],
  ])(
    'SCAN lists %i keys of %i bytes once with %s, on its thread',
    async (count, bytes, options) => {
      const { send, scanAll, state } = createNode(arenas);
      send(namesOf(count, bytes), { value: 'v' });
      send(['other'], { value: 'v', database: 1 });
      expect(await scanAll(options)).toEqual(namesOf(count, bytes));
      // The plan, and the page that had to wait for it.
      expect(state.hops).toBe(2);
    },
  );

  test('SCAN lists each key once if the pages alternate between the two threads', async () => {
    const { send, scanAll, state } = createNode(arenas);
    send(namesOf(20_000), { value: 'v' });
    // The plan expires at every other page.
    const wait = (): void => {
      state.monotonicMs += 600;
    };
    expect(await scanAll('COUNT 100', wait)).toEqual(namesOf(20_000));
  });

  test('DBSIZE scans only until a clear is swept, and counts expired keys until then', async () => {
    const { send, start, run, timers, lane } = createNode(arenas);
    const sweeper = new Sweeper(lane, timers, timers, (error) => expect.fail(String(error)));
    send(namesOf(3000), { value: 'v' });
    send(namesOf(20), { value: 'v', database: 2 });
    send(namesOf(5), { opcode: OP_DELETE });
    expect([0, 1, 2].map((database) => start('dbsize', database))).toEqual([2995, 0, 20]);
    send([undefined], { opcode: OP_CLEAR, encoding: clearTarget(2) });
    send(['new'], { value: 'v', database: 2, flags: FLAG_TTL, ttlMs: 1000 });
    expect([await run('dbsize'), await run('dbsize', 2)]).toEqual([2995, 1]);
    sweeper.start();
    timers.advance(100);
    expect([start('dbsize'), start('dbsize', 2)]).toEqual([2995, 1]);
    timers.advance(13_000);
    expect(start('dbsize', 2)).toBe(0);
    sweeper.stop();
  });
});

test('the pages of all connections wait for turns once they have taken a millisecond', async () => {
  const { send, start, run, state, timers } = createNode(1);
  send(namesOf(100), { value: 'v' });
  await run('scan 0');
  state.stepMs = 0.3;
  const outcomes = Array.from({ length: 5 }, () => start('scan 0'));
  expect(outcomes.map((it) => it instanceof Promise)).toEqual([false, false, true, true, true]);
  timers.runUntilIdle();
  expect(await outcomes[4]).toEqual(outcomes[0]);
  expect(start('scan 0')).toEqual(outcomes[0]);
});

test('a member serves one page of each user at a time, also after a failure', async () => {
  const calls: ReturnType<typeof withResolvers<undefined>>[] = [];
  const { keyList, view } = createNode(1, () => {
    calls.push(withResolvers());
    return calls.at(-1)?.promise as Promise<undefined>;
  });
  view.identify('a');
  view.setTopology(firstTopology([member('a'), member('b')]));
  const place = { version: 1, skipped: [], node: 'b', run: '', position: '0' };
  const request = { ...place, database: 0, prefix: '', limit: 1 };
  const [first] = ['ann', 'ann', 'ann', 'bob'].map((user) => keyList.fetch({ ...request, user }));
  const settle = () => new Promise(setImmediate);
  await settle();
  expect(calls).toHaveLength(2);
  calls[0]?.reject(new Error('failed'));
  await expect(first).rejects.toThrow('failed');
  await settle();
  expect(calls).toHaveLength(3);
});
