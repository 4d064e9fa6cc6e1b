import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { Outbox } from '../../../../src/cluster/replication/outbox.js';

type Queued = { readonly bytes: Uint8Array };
type Sent = [position: number, record: Queued | undefined];

const record = (n: number, length = 10): Queued => ({ bytes: new Uint8Array(length).fill(n) });

/** Takes all records that the window allows. */
function takeAll(outbox: Outbox<Queued>): Sent[] {
  const sent: Sent[] = [];
  for (let at = outbox.take(); at !== undefined; at = outbox.take()) sent.push([at, outbox.at(at)]);
  return sent;
}

const numbered = (...positions: number[]): Sent[] => positions.map((n) => [n, record(n)]);

describe('Outbox', () => {
  test('sends at most one window until the peer acknowledges', () => {
    const outbox = new Outbox<Queued>({ window: 25, capacity: 1000 });
    for (let n = 1; n <= 5; n++) expect(outbox.add(record(n))).toEqual([]);
    expect(takeAll(outbox)).toEqual(numbered(1, 2));
    expect(outbox.take()).toBeUndefined();
    expect([outbox.shift(), outbox.shift()]).toEqual([record(1), record(2)]);
    expect(takeAll(outbox)).toEqual(numbered(3, 4));
    expect([outbox.lag, outbox.bytes, outbox.end]).toEqual([3, 30, 6]);
  });

  test('sends a record larger than the window on its own', () => {
    const outbox = new Outbox<Queued>({ window: 25, capacity: 1000 });
    outbox.add(record(1, 90));
    outbox.add(record(2));
    expect(takeAll(outbox)).toEqual([[1, record(1, 90)]]);
    outbox.shift();
    expect(outbox.take()).toBe(2);
  });

  test('resends unacknowledged records and returns dropped ones', () => {
    const outbox = new Outbox<Queued>({ window: 100, capacity: 35 });
    for (let n = 1; n <= 3; n++) outbox.add(record(n));
    takeAll(outbox);
    outbox.shift();
    outbox.rewind();
    expect(takeAll(outbox)).toEqual(numbered(2, 3));
    const dropped = [4, 5, 6, 7, 8].flatMap((n) => outbox.add(record(n)));
    expect(dropped).toEqual([2, 3, 4, 5].map((n) => record(n)));
    expect(outbox.bytes).toBe(30);
    outbox.rewind();
    expect(outbox.take()).toBe(6);
    expect([outbox.at(5), outbox.at(9)]).toEqual([undefined, undefined]);
    expect(outbox.dropAll()).toEqual([6, 7, 8].map((n) => record(n)));
    expect([outbox.lag, outbox.bytes, outbox.end]).toEqual([0, 0, 9]);
  });
});

/** Returns the records applied over a link that loses, duplicates and delays them. */
function delivered(seed: number, count: number): number[] {
  const random = seededRandom(seed);
  const outbox = new Outbox<Queued>({ window: 60, capacity: 1e9 });
  const applied: number[] = [];
  let link: Sent[] = [];
  for (let n = 0; applied.length < count; ) {
    const roll = random.below(10);
    if (roll < 3 && n < count) outbox.add(record(++n % 256));
    const position = roll < 5 ? outbox.take() : undefined;
    if (position !== undefined) link.push([position, outbox.at(position)]);
    if (roll === 9) {
      link = [];
      outbox.rewind();
    }
    const at = random.below(link.length + 1);
    const some = link[at];
    if (some === undefined) continue;
    if (random.below(3) > 0) link.splice(at, 1);
    if (some[0] === applied.length + 1) applied.push(some[1]?.bytes[0] as number);
    if (random.below(2) > 0) while (outbox.base <= applied.length) outbox.shift();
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
