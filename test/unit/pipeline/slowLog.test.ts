import { describe, expect, test } from 'vitest';
import { HoldQueue } from '../../../src/pipeline/holdQueue.js';
import { responseMessage } from '../../../src/protocol/response.js';
import { OP_SCAN, OP_SET } from '../../../src/protocol/wire.js';
import { LOCAL_REPLICA } from '../../../src/security/principal.js';
import { frameOf, get, set } from '../../e2e/support/rawSocket.js';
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
    tick(SLOW_MS, frameOf(get(0, 'internal')), harness.session(LOCAL_REPLICA));
    expect(slowLog.entries).toEqual([]);
    tick(SLOW_MS, frameOf(get(0, 'a'), set(1, 'large', 'x'.repeat(99)), set(2, 'b', '')));
    tick(25, frameOf(set(0, 'c', 'x'.repeat(99)), { id: 1, opcode: OP_SCAN, key: 'p' }));
    expect(slowLog.entries).toMatchObject([
      { command: 'set', key: 'large', batch: 3, duration_ms: SLOW_MS, phase: 'execution' },
      { command: 'scan', key: 'p', duration_ms: 25 },
    ]);
    for (let n = 0; n < 200; n++) tick(SLOW_MS, frameOf(get(0, `k${n}`)));
    expect([slowLog.entries.length, slowLog.entries.at(-1)?.key]).toEqual([128, 'k199']);
  });
});

test('the slow log has the responses that were held for long', () => {
  const harness = new PipelineHarness();
  const queue = new HoldQueue(1000, () => false);
  const responses = responseMessage({ id: 0, opcode: OP_SET, status: 0 });
  for (const heldMs of [SLOW_MS - 1, 40]) {
    queue.push({ session: harness.session(), responses, closeCode: 0 });
    harness.timers.advance(heldMs);
    queue.release((entry) => entry.responses);
  }
  expect(harness.slowLog.entries).toMatchObject([
    { phase: 'commit', command: 'set', duration_ms: 40 },
  ]);
});
