import { setImmediate as settle } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';
import {
  BATCH_BYTES,
  CLOSE_TIMEOUT_MS,
  LogOutput,
  QUEUE_BYTES,
  RETRY_MS,
  RejectedError,
} from '../../../src/node/logging/logOutput.js';
import { ManualTimers } from '../../support/manualTimers.js';

const LINE_BYTES = 1024;
/** Has two-byte characters, so that a limit in characters would be noticed. */
const line = (index: number): string => `${String(index).padStart(23)}${'é'.repeat(500)}\n`;
const lines = (from: number, count: number): string[] =>
  Array.from({ length: count }, (_, at) => line(from + at));

/** An output whose sink takes lines at once, stalls until `release`, or fails. */
class Rig {
  mode: 'up' | 'stalled' | Error = 'up';
  release = (): void => {};
  isSinkClosed = false;
  readonly batches: (readonly string[])[] = [];
  readonly reports: string[] = [];
  readonly timers = new ManualTimers();
  readonly output = new LogOutput({
    timers: this.timers,
    onFailure: (reason) => this.reports.push(reason),
    onRecovery: () => this.reports.push('recovered'),
    sink: {
      write: (batch) => {
        if (this.mode instanceof Error) return Promise.reject(this.mode);
        this.batches.push([...batch]);
        if (this.mode === 'up') return undefined;
        return new Promise((resolve) => (this.release = resolve));
      },
      close: () => (this.isSinkClosed = true),
    },
  });

  write(all: readonly string[]): void {
    for (const text of all) this.output.write(text);
  }

  async advance(spanMs: number): Promise<void> {
    await settle();
    this.timers.advance(spanMs);
    await settle();
    this.timers.runUntilIdle();
  }
}

describe('a log output', () => {
  it('hands each line to a ready sink before it returns', () => {
    const rig = new Rig();
    rig.write(['a', 'b']);
    expect(rig.batches).toEqual([['a'], ['b']]);
  });

  it.each(['stalled', new Error('down')] as const)(
    'keeps the newest lines and counts the others while the sink is %s',
    async (mode) => {
      const rig = new Rig();
      const kept = QUEUE_BYTES / LINE_BYTES;
      rig.mode = mode;
      rig.write(lines(0, 1 + 500 + kept));
      await rig.advance(RETRY_MS);
      expect(rig.output.dropped).toBe(500);
      rig.mode = 'up';
      rig.release();
      await rig.advance(RETRY_MS);
      expect(rig.batches.flat()).toEqual([line(0), ...lines(501, kept)]);
      expect(Math.max(...rig.batches.map(({ length }) => length))).toBe(BATCH_BYTES / LINE_BYTES);
      expect(rig.reports).toEqual(['the queue is full', 'recovered']);
    },
  );

  it('retries on its timer and not for each line, and reports one failure', async () => {
    const rig = new Rig();
    rig.mode = new Error('down');
    rig.write(['a']);
    for (let retry = 0; retry < 3; retry++) await rig.advance(RETRY_MS);
    rig.mode = 'up';
    rig.write(['b']);
    expect(rig.batches).toEqual([]);
    await rig.advance(RETRY_MS);
    expect(rig.batches).toEqual([['a'], ['b']]);
    expect([rig.output.dropped, rig.reports]).toEqual([0, ['down', 'recovered']]);
  });

  it('counts a rejected batch, and recovers only when a later one is accepted', async () => {
    const rig = new Rig();
    rig.mode = new RejectedError('refused');
    rig.write(['a', 'b', 'c']);
    for (let retry = 0; retry < 3; retry++) await rig.advance(RETRY_MS);
    expect([rig.output.dropped, rig.reports]).toEqual([3, ['refused']]);
    rig.mode = 'up';
    rig.write(['d']);
    await rig.advance(0);
    expect([rig.batches, rig.reports]).toEqual([[['d']], ['refused', 'recovered']]);
  });

  it('tries once more when it is closed, without waiting for the retry', async () => {
    const rig = new Rig();
    rig.mode = new Error('down');
    rig.write(['a', 'b']);
    await rig.advance(0);
    rig.mode = 'up';
    await rig.output.close();
    rig.write(['too late']);
    expect([rig.batches.flat(), rig.isSinkClosed]).toEqual([['a', 'b'], true]);
  });

  it('closes without waiting if the sink is still down', async () => {
    const rig = new Rig();
    rig.mode = new Error('down');
    rig.write(['a']);
    await rig.advance(0);
    await rig.output.close();
    await rig.advance(RETRY_MS);
    expect([rig.isSinkClosed, rig.timers.fired]).toEqual([true, 0]);
  });

  it('waits for a stalled sink until the timeout when it is closed', async () => {
    const rig = new Rig();
    rig.mode = 'stalled';
    rig.write(['a']);
    void rig.output.close();
    await rig.advance(CLOSE_TIMEOUT_MS - 1);
    expect(rig.isSinkClosed).toBe(false);
    await rig.advance(1);
    expect(rig.isSinkClosed).toBe(true);
  });
});
