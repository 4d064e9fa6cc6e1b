import { describe, expect, test } from 'vitest';
import { ThreadDelays } from '../../../src/pipeline/monitoring/threadDelays.js';
import { HoldQueue } from '../../../src/pipeline/stages/holdQueue.js';
import { requestFrame } from '../../../src/protocol/request.js';
import { OP_SCAN } from '../../../src/protocol/wire.js';
import { PEER } from '../../../src/security/principal.js';
import { frameOf, get, set } from '../../e2e/support/rawSocket.js';
import { ManualTimers } from '../../support/manualTimers.js';
import { PipelineHarness, SLOW_MS } from '../../support/pipelineHarness.js';

describe.each([1, 3])('the slow log with %i arenas', (arenas) => {
  test('has the most expensive request of each slow tick', () => {
    const harness = new PipelineHarness(arenas);
    const { pipeline, timers, slowLog } = harness;
    const tick = (durationMs: number, frame: Uint8Array, session = harness.session()): void => {
      pipeline.submit(session, frame);
      timers.advance(durationMs);
      timers.runUntilIdle();
    };
    tick(SLOW_MS - 1, frameOf(set(0, 'fast', 'x'.repeat(999))));
    tick(SLOW_MS, frameOf(get(0, 'internal')), harness.session(PEER));
    expect(slowLog.entries).toEqual([]);
    tick(SLOW_MS, frameOf(get(0, 'a'), set(1, 'large', 'x'.repeat(99)), set(2, 'b', '')));
    tick(25, frameOf(set(0, 'c', 'x'.repeat(99)), { id: 1, opcode: OP_SCAN, key: 'p' }));
    expect(slowLog.entries).toMatchObject([
      { command: 'set', key: 'large', batch: 3, duration_ms: SLOW_MS, waited_for: 'none' },
      // With several arenas, the response to a scan is a message of its own.
      ...(arenas > 1 ? [{ command: 'set', key: 'c' }] : []),
      { command: 'scan', key: 'p', duration_ms: 25 },
    ]);
    for (let n = 0; n < 200; n++) tick(SLOW_MS, frameOf(get(0, `k${n}`)));
    expect([slowLog.entries.length, slowLog.entries.at(-1)?.key]).toEqual([128, 'k199']);
  });
});

test('the slow log names a request that was held for long, with its database', () => {
  const harness = new PipelineHarness();
  const { pipeline, timers, slowLog } = harness;
  const queue = pipeline.use((next) => {
    const held = new HoldQueue(1000, next);
    return {
      held,
      response(session, responses) {
        held.push({ session, responses: responses.slice(), closeCode: 0 });
        return false;
      },
    };
  }).held;
  for (const heldMs of [SLOW_MS - 1, 40]) {
    pipeline.submit(harness.session(), requestFrame({ ...set(0, 'held', ''), database: 3 }));
    timers.runUntilIdle();
    timers.advance(heldMs);
    queue.release((entry) => entry.responses);
  }
  expect(slowLog.entries).toMatchObject([
    { protocol: 'websocket', command: 'set', key: '\xff\x03held', duration_ms: 40 },
  ]);
  expect(slowLog.entries[0]?.waited_for).toBe('peer');
});

test('the slow log blames a turn of another client, or a blocked write, but no own turn', () => {
  const harness = new PipelineHarness();
  const { pipeline, timers, slowLog } = harness;
  const [own, other] = [harness.session(), harness.session()];
  for (const block of [
    () => pipeline.turns.charge('user', other, 30),
    () => {
      pipeline.turns.charge('user', own, 30);
      own.waitedFor = 'disk';
    },
    () => pipeline.turns.charge('user', other, 10),
    () => pipeline.recordDiskStall(30),
  ]) {
    pipeline.submit(own, frameOf(get(0, 'a')));
    timers.advance(30);
    block();
    timers.runUntilIdle();
  }
  const causes = slowLog.entries.map(({ waited_for }) => waited_for);
  expect(causes).toEqual(['other_client', 'none', 'none', 'disk']);
  expect(slowLog.entries[0]?.other_client).toBe(other.label);
});

test('a thread has waited for a core only if that was during the request', () => {
  const timers = new ManualTimers();
  let runDelayMs = 0;
  const delays = new ThreadDelays(timers, () => runDelayMs);
  const causeOf = (beforeMs: number, duringMs: number): string => {
    runDelayMs += beforeMs;
    const arrivalMs = timers.monotonicMs();
    delays.onArrival(arrivalMs);
    timers.advance(40);
    runDelayMs += duringMs;
    delays.onArrival(timers.monotonicMs());
    timers.advance(10);
    return delays.causeOf(arrivalMs, { label: 'a', waitedFor: 'disk' }, true).waited_for;
  };
  expect([causeOf(0, 30), causeOf(500, 0), causeOf(0, 20)]).toEqual(['cpu', 'disk', 'disk']);
});
