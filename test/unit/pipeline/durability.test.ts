import { expect, test } from 'vitest';
import {
  FAILED,
  FULL,
  LOW_SPACE,
  RUNNING,
  readOnlyStatusFor,
  WalState,
  type WalStatus,
} from '../../../src/persistence/wal/walState.js';
import type { Request } from '../../../src/protocol/request.js';
import { responseMessage } from '../../../src/protocol/response.js';
import { OP_SET } from '../../../src/protocol/wire.js';
import { frameOf, get, set } from '../../e2e/support/rawSocket.js';
import { PipelineHarness, type RecordingSession } from '../../support/pipelineHarness.js';

const MIB = 1024 * 1024;

/** A pipeline whose log state is driven by the test. */
function open(fsync: 'always' | 'everysec' = 'always', maxPipelinedBytes = 64 * MIB) {
  const walState = WalState.create(fsync);
  const harness = new PipelineHarness(1, maxPipelinedBytes, MIB, { walState, secrets: [] });
  const send = (session: RecordingSession, ...requests: Request[]): void => {
    harness.pipeline.submit(session, frameOf(...requests));
    harness.timers.runUntilIdle();
  };
  /** Changes the status as the log thread would. */
  const setStatus = (state: WalStatus): void => {
    harness.store.rejectWrites(readOnlyStatusFor(state));
    walState.status = state;
  };
  return { harness, walState, send, setStatus };
}

const seen = (session: RecordingSession): [number, number][] =>
  session.responses.map(({ id, status }) => [id, status]);
/** Lets the waits on the log's progress resolve. */
// An overdue timer fires before the poll phase that delivers futex wake-ups; an immediate does not.
const tick = (): Promise<void> =>
  new Promise((resolve) => setTimeout(() => setImmediate(resolve), 5));

test('a write is acknowledged once its group commit is durable', async () => {
  const { harness, walState, send } = open();
  const session = harness.session();
  const { work } = walState;
  send(session, set(0, 'k', 'v'));
  expect(seen(session)).toEqual([]);
  expect([harness.pipeline.idle, harness.pipeline.done]).toEqual([true, false]);
  expect(walState.work).not.toBe(work);
  walState.markDurable(0);
  await tick();
  expect(seen(session)).toEqual([]);
  walState.markDurable(walState.beginCommit());
  await tick();
  expect(seen(session)).toEqual([[0, 0]]);
  expect(harness.pipeline.done).toBe(true);
});

test('a write stays held when the policy is relaxed, and asks for its sync', async () => {
  const { harness, walState, send } = open();
  const session = harness.session();
  send(session, set(0, 'k', 'v'));
  walState.takeSyncRequest();
  walState.fsync = 'never';
  await expect.poll(() => walState.takeSyncRequest()).toBe(true);
  send(session, get(1, 'k'));
  expect(seen(session)).toEqual([]);
  walState.markDurable(walState.beginCommit());
  await expect.poll(() => seen(session).length).toBe(2);
  send(session, set(2, 'k', 'w'));
  expect(seen(session).map(([id]) => id)).toEqual([0, 1, 2]);
});

test.each([
  ['always', 'never'],
  ['everysec', 'always'],
] as const)('a write that ran under %s and is released under %s waits', async (from, to) => {
  const { harness, walState, send } = open(from);
  const session = harness.session();
  send(harness.session(), set(0, 'k', 'v'));
  walState.fsync = to;
  // As from the stage that waits for replicas.
  harness.pipeline.respond(session, responseMessage({ id: 0, opcode: OP_SET, status: 0 }));
  expect(seen(session)).toEqual([]);
  walState.markDurable(walState.beginCommit());
  await expect.poll(() => seen(session)).toEqual([[0, 0]]);
});

test('a group commit that began before the write does not release it', async () => {
  const { harness, walState, send } = open();
  const session = harness.session();
  const earlier = walState.beginCommit();
  send(session, set(0, 'k', 'v'));
  walState.markDurable(earlier);
  await tick();
  expect(seen(session)).toEqual([]);
  walState.markDurable(walState.beginCommit());
  await tick();
  expect(seen(session)).toEqual([[0, 0]]);
});

test("reads are held only behind their own session's writes", async () => {
  const { harness, walState, send } = open();
  const [writer, reader] = [harness.session(), harness.session()];
  send(writer, set(0, 'k', 'v'), get(1, 'k'));
  send(reader, get(0, 'k'));
  send(writer, get(2, 'k'));
  expect(seen(reader)).toEqual([[0, 0]]);
  expect(seen(writer)).toEqual([]);
  walState.markDurable(walState.beginCommit());
  await tick();
  expect(seen(writer)).toEqual([
    [0, 0],
    [1, 0],
    [2, 0],
  ]);
});

test('a finished group commit is noticed while delivering other responses', () => {
  const { harness, walState, send } = open();
  const [writer, reader] = [harness.session(), harness.session()];
  send(writer, set(0, 'k', 'v'));
  walState.markDurable(walState.beginCommit());
  // Nothing was awaited, so the progress callback has not run.
  expect(seen(writer)).toEqual([]);
  send(reader, get(0, 'k'));
  expect(seen(writer)).toEqual([[0, 0]]);
  expect(seen(reader)).toEqual([[0, 0]]);
});

test('writes can wait for several group commits at once', async () => {
  const { harness, walState, send } = open();
  const sessions = Array.from({ length: 5 }, () => harness.session());
  const commits: number[] = [];
  sessions.forEach((session, n) => {
    send(session, set(n, 'k', 'v'));
    commits.push(walState.beginCommit());
  });
  for (const [n, commit] of commits.entries()) {
    walState.markDurable(commit);
    await tick();
    expect(sessions.map((session) => session.responses.length)).toEqual(
      sessions.map((_, other) => (other <= n ? 1 : 0)),
    );
  }
});

test('a session is paused when too many response bytes are held', async () => {
  const { harness, walState, send } = open('always', 2 * MIB);
  const session = harness.session();
  send(session, set(0, 'big', Buffer.alloc(MIB - 1000)));
  for (let n = 1; n <= 3; n++) send(session, get(n, 'big'));
  expect(session.isPaused).toBe(true);
  const { queue } = session.execution;
  send(session, get(9, 'big'));
  expect(queue.length).toBe(1);
  walState.markDurable(walState.beginCommit());
  await tick();
  expect(session.resumeCalls).toBe(1);
  harness.pipeline.resume(session);
  harness.timers.runUntilIdle();
  walState.markDurable(walState.beginCommit());
  await tick();
  expect(seen(session).map(([id]) => id)).toEqual([0, 1, 2, 3, 9]);
});

test('the held responses of a closed session are dropped', async () => {
  const { harness, walState, send } = open();
  const [closed, other] = [harness.session(), harness.session()];
  send(closed, set(0, 'k', 'v'));
  send(other, set(0, 'k', 'v'));
  harness.pipeline.close(closed);
  walState.markDurable(walState.beginCommit());
  await tick();
  expect([seen(closed), seen(other)]).toEqual([[], [[0, 0]]]);
  expect(harness.pipeline.done).toBe(true);
});

test('a log failure fails held and new writes, but not reads', async () => {
  const { harness, send, setStatus } = open();
  const session = harness.session();
  send(session, set(0, 'k', 'v'), get(1, 'k'));
  setStatus(FAILED);
  await tick();
  expect(seen(session)).toEqual([
    [0, 29],
    [1, 0],
  ]);
  send(session, set(2, 'k', 'w'), get(3, 'k'));
  expect(seen(session).slice(2)).toEqual([
    [2, 29],
    [3, 0],
  ]);
  expect(Buffer.from(session.responses[3]?.body ?? []).toString()).toBe('v');
});

test('a write accepted before space ran low is acknowledged once durable', async () => {
  const { harness, walState, send, setStatus } = open('always');
  const session = harness.session();
  send(session, set(0, 'k', 'v'));
  setStatus(LOW_SPACE);
  send(session, set(1, 'k', 'w'));
  await tick();
  expect(seen(session)).toEqual([]);
  walState.markDurable(walState.beginCommit());
  await tick();
  expect(seen(session)).toEqual([
    [0, 0],
    [1, 28],
  ]);
});

test.each(['always', 'everysec'] as const)(
  'writes are rejected while the disk is full (%s)',
  async (fsync) => {
    const { harness, walState, send, setStatus } = open(fsync);
    const session = harness.session();
    setStatus(FULL);
    send(session, set(0, 'k', 'v'), get(1, 'k'));
    expect(seen(session)).toEqual([
      [0, 28],
      [1, 1],
    ]);
    setStatus(RUNNING);
    send(session, set(2, 'k', 'v'));
    walState.markDurable(walState.beginCommit());
    await tick();
    expect(seen(session)[2]).toEqual([2, 0]);
  },
);

test('no response is held under everysec', () => {
  const { harness, send } = open('everysec');
  const session = harness.session();
  send(session, set(0, 'k', 'v'));
  expect(seen(session)).toEqual([[0, 0]]);
});

test('without an appender, a write wakes the log thread and waits for its commit', async () => {
  const { harness, walState, send } = open('everysec');
  harness.store.publish(true);
  const session = harness.session();
  const reader = harness.session();
  send(session, get(0, 'k'));
  expect(walState.work).toBe(0);
  send(session, set(1, 'k', 'v'));
  send(reader, get(0, 'k'));
  expect([walState.work, seen(session).length, seen(reader).length]).toEqual([1, 1, 1]);
  walState.markWritten(0, walState.beginCommit());
  walState.unlock();
  await tick();
  expect(seen(session).at(-1)).toEqual([1, 0]);
});
