import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { Outbox, type OutboxBatch } from '../../../../src/cluster/replication/outbox.js';

const record = (n: number, length = 10): Uint8Array => new Uint8Array(length).fill(n);

describe('Outbox', () => {
  test('sends at most one window until the peer acknowledges', () => {
    const outbox = new Outbox({ window: 25, capacity: 1000 });
    for (let n = 1; n <= 5; n++) expect(outbox.add(record(n))).toBe(n);
    expect(outbox.take(15)).toEqual({ first: 1, records: [record(1)] });
    expect(outbox.take(100)).toEqual({ first: 2, records: [record(2)] });
    expect(outbox.take(100)).toBeUndefined();
    outbox.acknowledge(3);
    expect(outbox.take(100)).toEqual({ first: 3, records: [record(3), record(4)] });
    expect([outbox.lag, outbox.bytes, outbox.end]).toEqual([3, 30, 6]);
  });

  test('sends a record larger than the window on its own', () => {
    const outbox = new Outbox({ window: 25, capacity: 1000 });
    outbox.add(record(1, 90));
    outbox.add(record(2));
    expect(outbox.take(50)?.records.length).toBe(1);
    expect(outbox.take(50)).toBeUndefined();
    outbox.acknowledge(2);
    expect(outbox.take(50)?.first).toBe(2);
  });

  test('resends unacknowledged records and returns dropped ones', () => {
    const outbox = new Outbox({ window: 100, capacity: 35 });
    for (let n = 1; n <= 3; n++) outbox.add(record(n));
    outbox.take(100);
    outbox.acknowledge(2);
    outbox.rewind();
    expect(outbox.take(100)).toEqual({ first: 2, records: [record(2), record(3)] });
    for (let n = 4; n <= 8; n++) outbox.add(record(n));
    expect(outbox.takeDropped()).toEqual([2, 3, 4, 5].map((n) => record(n)));
    expect(outbox.bytes).toBe(30);
    outbox.rewind();
    expect(outbox.take(100)?.first).toBe(6);
    outbox.acknowledge(100);
    expect(outbox.lag).toBe(3);
  });
});

/** Returns the records applied over a link that loses, duplicates and delays batches. */
function delivered(seed: number, count: number): number[] {
  const random = seededRandom(seed);
  const outbox = new Outbox({ window: 60, capacity: 1e9 });
  const applied: number[] = [];
  let link: OutboxBatch[] = [];
  for (let n = 0; applied.length < count; ) {
    const roll = random.below(10);
    if (roll < 3 && n < count) outbox.add(record(++n % 256));
    const batch = roll < 5 ? outbox.take(1 + random.below(50)) : undefined;
    if (batch !== undefined) link.push(batch);
    if (roll === 9) {
      link = [];
      outbox.rewind();
    }
    const at = random.below(link.length + 1);
    const some = link[at];
    if (some === undefined) continue;
    if (random.below(3) > 0) link.splice(at, 1);
    for (const [n, one] of some.records.entries()) {
      if (some.first + n === applied.length + 1) applied.push(one[0] as number);
    }
    if (random.below(2) > 0) outbox.acknowledge(applied.length + 1);
  }
  return applied;
}

describe('Outbox over an unreliable link', () => {
  test('delivers all records in order', () => {
    fc.assert(
      fc.property(fc.integer(), fc.integer({ min: 1, max: 300 }), (seed, count) => {
        const expected = Array.from({ length: count }, (_, n) => (n + 1) % 256);
        expect(delivered(seed, count)).toEqual(expected);
      }),
      { numRuns: 100 },
    );
  });
});
