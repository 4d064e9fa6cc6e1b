import fc from 'fast-check';
import { expect, it } from 'vitest';
import { BULK_BYTES_PER_TICK, BulkReads } from '../../../../src/redis/port/bulkReads.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';
import { connect, newNode } from './support/localNode.js';

/** Readers that always have more, of which each reads once for each of its turns. */
function countTurns(sizes: readonly number[], isLinkFull: boolean, ms: number): number[] {
  const timers = new ManualTimers();
  const bulk = new BulkReads(timers, () => isLinkFull);
  const turns = sizes.map(() => 0);
  for (const [n, bytes] of sizes.entries()) {
    const read = (): void => {
      while (!bulk.mustWait(reader, bytes));
    };
    const reader = {
      onTurn: (): void => {
        turns[n] = (turns[n] ?? 0) + 1;
        timers.after(1, read);
      },
    };
    read();
  }
  for (let n = 0; n < ms; n++) {
    timers.runUntilIdle();
    timers.advance(1);
  }
  return turns;
}

it('gives every reader its turns, also while a link stays full', () => {
  const sizes = fc.array(fc.integer({ min: 16 * 1024, max: BULK_BYTES_PER_TICK }), {
    minLength: 2,
    maxLength: 20,
  });
  fc.assert(
    fc.property(sizes, (all) => {
      const turns = countTurns(all, true, 200);
      expect(Math.min(...turns)).toBeGreaterThan(0);
      expect(Math.min(...turns)).toBeLessThan(Math.min(...countTurns(all, false, 200)));
    }),
    { numRuns: 20 },
  );
});

it('lets one turn bring no more than a link can deliver', () => {
  const turns = countTurns(new Array(20).fill(BULK_BYTES_PER_TICK), true, 40);
  expect(turns.reduce((sum, it) => sum + it)).toBe(10);
});

it('answers all commands of many connections that send in bulk', async () => {
  const node = newNode(new PipelineHarness());
  node.pipeline.isLinkFull = () => true;
  const value = 'x'.repeat(1000);
  const sends = await Promise.all(Array.from({ length: 4 }, () => connect(node)));
  const commands = new Array(600).fill(`echo ${value}`);
  const replies = await Promise.all(sends.map((send) => send(...commands)));
  expect(replies.flat()).toEqual(new Array(4 * 600).fill(`$1000 ${value}`));
});
