import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { readRequests, totalsOf } from '../../../src/pipeline/requestStats/requestStats.js';
import { COUNTER } from '../../../src/pipeline/sharedState.js';
import type { Stage } from '../../../src/pipeline/stage.js';
import { STATUS } from '../../../src/protocol/status.js';
import { OP_SCAN } from '../../../src/protocol/wire.js';
import { frameOf, get, set } from '../../e2e/support/rawSocket.js';
import { PipelineHarness, type RecordingSession } from '../../support/pipelineHarness.js';
import { bySet, nightlyAfterFirst } from '../../support/sets.js';

const MIB = 1024 * 1024;
const ids = (session: RecordingSession): number[] => session.responses.map(({ id }) => id);
const upTo = (count: number): number[] => Array.from({ length: count }, (_, id) => id);

describe.each([1, 3])('the executor with %i arenas', (arenas) => {
  test("executes a tick's frames as one batch and responds per session", () => {
    const harness = new PipelineHarness(arenas);
    const [a, b] = [harness.session(), harness.session()];
    harness.pipeline.submit(a, frameOf(set(0, 'a', '1'), get(1, 'a')));
    harness.pipeline.submit(b, frameOf(get(0, 'a'), get(1, 'b')));
    harness.pipeline.submit(a, frameOf(get(2, 'b')));
    expect(a.responses).toEqual([]);
    expect(harness.timers.tick()).toBe(1);
    expect(a.responses.map(({ status }) => status)).toEqual([0, 0, 1]);
    expect(b.responses.map(({ status }) => status)).toEqual([0, 1]);
    expect(harness.counters[COUNTER.batches]).toBe(1);
    expect(harness.pipeline.idle).toBe(true);
    expect(harness.timers.tick()).toBe(0);
  });

  test('copies submitted frames', () => {
    const harness = new PipelineHarness(arenas);
    const session = harness.session();
    const frame = frameOf(set(0, 'key', 'value'));
    harness.pipeline.submit(session, frame);
    frame.fill(0xff);
    harness.timers.runUntilIdle();
    expect(session.responses.map(({ status }) => status)).toEqual([0]);
    expect(session.closeCodes).toEqual([]);
  });

  test('continues over several ticks when responses exceed the outbox', () => {
    const harness = new PipelineHarness(arenas);
    const session = harness.session();
    const other = harness.session();
    harness.pipeline.submit(session, frameOf(set(0, 'big', Buffer.alloc(MIB, 1))));
    harness.timers.runUntilIdle();
    session.responses.length = 0;
    harness.pipeline.submit(session, frameOf(...upTo(20).map((id) => get(id, 'big'))));
    harness.pipeline.submit(other, frameOf(get(0, 'none')));
    harness.timers.tick();
    const early = session.responses.length;
    expect(early).toBeGreaterThan(0);
    expect(early).toBeLessThan(20);
    harness.timers.runUntilIdle();
    expect(ids(session)).toEqual(upTo(20));
    expect(ids(other)).toEqual([0]);
  });

  test('serves other sessions between scans and enforces deadlines', () => {
    const harness = new PipelineHarness(arenas);
    const [greedy, second, other] = [harness.session(), harness.session(), harness.session()];
    // A scan of an empty database costs next to nothing.
    const keys = upTo(30_000).map((id) => set(id, `key ${id}`, ''));
    for (let at = 0; at < keys.length; at += 1000)
      harness.pipeline.submit(harness.session(), frameOf(...keys.slice(at, at + 1000)));
    harness.timers.runUntilIdle();
    const scans = upTo(60).map((id) => ({ id, opcode: OP_SCAN, key: 'none', limit: 10_000 }));
    harness.pipeline.submit(greedy, frameOf(...scans, { ...set(60, 'late', ''), deadlineMs: 500 }));
    harness.pipeline.submit(second, frameOf(...scans));
    harness.timers.tick();
    harness.pipeline.submit(other, frameOf(get(0, 'k')));
    for (let ticks = 0; ticks < 4; ticks++) harness.timers.tick();
    expect(other.responses.length).toBe(1);
    for (const { responses } of [greedy, second]) {
      expect(responses.length).toBeGreaterThan(0);
      expect(responses.length).toBeLessThan(60);
    }
    harness.timers.advance(501);
    harness.timers.runUntilIdle();
    expect(ids(greedy)).toEqual(upTo(61));
    expect(ids(second)).toEqual(upTo(60));
    expect(greedy.responses.at(-1)?.status).toBe(STATUS.TIMEOUT);
  });

  test('executes at once when the inbox is full', () => {
    const harness = new PipelineHarness(arenas);
    const session = harness.session();
    const frame = frameOf(set(0, 'k', Buffer.alloc(MIB)));
    for (let n = 0; n < 8; n++) harness.pipeline.submit(session, frame);
    expect(session.responses.length).toBeGreaterThan(0);
    harness.timers.runUntilIdle();
    expect(session.responses.length).toBe(8);
  });

  test('pauses a backpressured session and serves the others', () => {
    const harness = new PipelineHarness(arenas);
    const [slow, other] = [harness.session(), harness.session()];
    harness.pipeline.submit(other, frameOf(set(0, 'big', Buffer.alloc(MIB, 1))));
    harness.timers.runUntilIdle();
    other.responses.length = 0;
    slow.capacity = 1;
    for (const id of upTo(10)) {
      harness.pipeline.submit(slow, frameOf(get(id, 'big')));
      harness.pipeline.submit(other, frameOf(get(id, 'big')));
    }
    harness.timers.runUntilIdle();
    expect(ids(other)).toEqual(upTo(10));
    expect(slow.responses.length).toBe(1);
    expect(harness.pipeline.idle).toBe(true);
    slow.capacity = Number.POSITIVE_INFINITY;
    harness.pipeline.resume(slow);
    harness.timers.runUntilIdle();
    expect(ids(slow)).toEqual(upTo(10));
  });

  test('reroutes the queued frames of a paused session', () => {
    const harness = new PipelineHarness(arenas);
    const slow = harness.session();
    slow.capacity = 1;
    harness.pipeline.submit(slow, frameOf(get(0, 'k')));
    harness.timers.runUntilIdle();
    for (const id of [1, 2, 3]) harness.pipeline.submit(slow, frameOf(set(id, `k${id}`, 'v')));
    harness.pipeline.use(
      (): Stage => ({
        request: (_, frame) => (Buffer.from(frame).includes('k2') ? undefined : frame),
      }),
    );
    harness.pipeline.reroute();
    slow.capacity = Number.POSITIVE_INFINITY;
    harness.pipeline.resume(slow);
    harness.timers.runUntilIdle();
    expect(ids(slow)).toEqual([0, 1, 3]);
  });

  test('reports overflow when a session queues too many bytes', () => {
    const harness = new PipelineHarness(arenas, 1000);
    const slow = harness.session();
    slow.capacity = 1;
    harness.pipeline.submit(slow, frameOf(get(0, 'k')));
    harness.timers.runUntilIdle();
    for (let n = 0; n < 40; n++) harness.pipeline.submit(slow, frameOf(get(n, 'k')));
    expect(slow.overflowed).toBe(0);
    for (let n = 0; n < 10; n++) harness.pipeline.submit(slow, frameOf(get(n, 'k')));
    expect(slow.overflowed).toBeGreaterThan(0);
  });

  test("executes a closed session's frames before reusing its slot", () => {
    const harness = new PipelineHarness(arenas);
    const closed = harness.session();
    const { slot } = closed.execution;
    harness.pipeline.submit(closed, frameOf(set(0, 'last', 'words')));
    harness.pipeline.close(closed);
    const next = harness.session();
    expect(next.execution.slot).not.toBe(slot);
    harness.pipeline.submit(next, frameOf(get(7, 'nothing')));
    harness.timers.runUntilIdle();
    expect(closed.responses).toEqual([]);
    expect(ids(next)).toEqual([7]);
    const third = harness.session();
    expect(third.execution.slot).toBe(slot);
    harness.pipeline.submit(third, frameOf(get(0, 'last')));
    harness.timers.runUntilIdle();
    expect(third.responses[0]?.status).toBe(0);
  });

  test('delivers the close code of a malformed frame', () => {
    const harness = new PipelineHarness(arenas);
    const session = harness.session();
    harness.pipeline.submit(session, Buffer.concat([frameOf(get(1, 'k')), Buffer.from([1, 2, 3])]));
    harness.timers.runUntilIdle();
    expect(ids(session)).toEqual([1]);
    expect(session.closeCodes).toEqual([4400]);
  });

  test("records a tick's latency once per request", () => {
    const harness = new PipelineHarness(arenas);
    const session = harness.session();
    harness.pipeline.submit(session, frameOf(set(0, 'k', 'v'), get(1, 'k'), get(2, 'k')));
    harness.timers.runUntilIdle();
    const histograms = totalsOf(readRequests(harness.shared)).latency.buckets;
    expect(histograms.reduce((sum, count) => sum + count, 0)).toBe(3);
  });

  test('stops permanently when the core fails', () => {
    const harness = new PipelineHarness(arenas);
    const session = harness.session();
    harness.lane.execute = () => {
      throw new Error('trap');
    };
    harness.pipeline.submit(session, frameOf(get(0, 'k')));
    harness.timers.runUntilIdle();
    expect(harness.failures).toEqual([new Error('trap')]);
    harness.pipeline.submit(session, frameOf(get(1, 'k')));
    harness.timers.runUntilIdle();
    expect(harness.failures.length).toBe(1);
    expect(session.responses).toEqual([]);
  });
});

const step = fc.oneof(
  {
    weight: 8,
    arbitrary: fc.record({ kind: fc.constant('send'), index: fc.nat(3), count: fc.nat(6) }),
  },
  {
    weight: 2,
    arbitrary: fc.record({ kind: fc.constant('stall'), index: fc.nat(3), count: fc.nat(2) }),
  },
  {
    weight: 3,
    arbitrary: fc.record({ kind: fc.constant('resume'), index: fc.nat(3), count: fc.nat(3) }),
  },
  {
    weight: 4,
    arbitrary: fc.record({ kind: fc.constant('tick'), index: fc.nat(3), count: fc.nat(2) }),
  },
);

test.each(nightlyAfterFirst([3, 1]))(
  'with %i arenas, all responses arrive in order under any backpressure',
  (arenas) => {
    const check = fc.property(fc.array(step, { minLength: 20, maxLength: 80 }), (steps) => {
      const harness = new PipelineHarness(arenas);
      const sessions = upTo(4).map(() => harness.session());
      const sent = [0, 0, 0, 0];
      const first = harness.session();
      harness.pipeline.submit(first, frameOf(set(0, 'big', Buffer.alloc(MIB / 2))));
      harness.timers.runUntilIdle();
      for (const { kind, index, count } of steps) {
        const session = sessions[index];
        if (session === undefined) continue;
        if (kind === 'stall') session.capacity = count + 1;
        else if (kind === 'tick') for (let n = 0; n <= count; n++) harness.timers.tick();
        else if (kind === 'resume') {
          session.capacity = Number.POSITIVE_INFINITY;
          harness.pipeline.resume(session);
        } else {
          const requests = upTo(count).map(() => {
            const id = sent[index] ?? 0;
            sent[index] = id + 1;
            return get(id, id % 2 === 0 ? 'big' : 'none');
          });
          if (requests.length > 0) harness.pipeline.submit(session, frameOf(...requests));
        }
      }
      for (const session of sessions) {
        session.capacity = Number.POSITIVE_INFINITY;
        harness.pipeline.resume(session);
      }
      harness.timers.runUntilIdle();
      // Order is guaranteed per key: even ids read one key, odd ids the other.
      const byKey = (all: number[]) => [0, 1].map((rest) => all.filter((id) => id % 2 === rest));
      const got = sessions.map((session) => byKey(ids(session)));
      expect(got).toEqual(sent.map((count) => byKey(upTo(count))));
      if (arenas === 1) expect(sessions.map(ids)).toEqual(sent.map(upTo));
      expect(harness.failures).toEqual([]);
    });
    fc.assert(check, { numRuns: bySet({ quick: 15, nightly: 100 }) });
  },
);
