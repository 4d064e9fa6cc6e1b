import { expect, it } from 'vitest';
import { storedKey } from '../../../../src/base/databases.js';
import { TYPE_SET, TYPE_TAGGED } from '../../../../src/protocol/wire.js';
import {
  SAMPLE_EVENT,
  type SampledRequest,
  SampleReader,
} from '../../../../src/store/curve/sampleReader.js';
import { describeBuilds } from '../../../support/builds.js';
import { edit, transact } from '../../../support/edits.js';
import type { Rig } from '../../../support/rig.js';
import { bytesOf, FLAG, OP, type Request } from '../../../support/wire.js';

const { HIT, MISS, WRITE, DELETE } = SAMPLE_EVENT;
/** With the key `k` and the value `v`. */
const ITEM_BYTES = 20;

function sample(rig: Rig, rate = 1): { reader: SampleReader; take: () => SampledRequest[] } {
  const reader = new SampleReader(rig.arena);
  reader.setRate(rate);
  const take = (): SampledRequest[] => {
    const requests: SampledRequest[] = [];
    reader.drain(reader.capacity, (request) => requests.push({ ...request }));
    return requests;
  };
  return { reader, take };
}

const gets = (count: number): Request[] =>
  Array.from({ length: count }, (_, n) => ({ op: OP.GET, key: `key:${n}` }));

describeBuilds('the sample of keys', (open) => {
  it('has the events of the core', () => {
    const { arena } = open();
    for (const [name, event] of Object.entries(SAMPLE_EVENT))
      expect(arena.constant(`SAMPLE_${name}`)).toBe(event);
  });

  const newer = 1n << 63n;
  it.each<[string, Request, number | undefined, number | undefined]>([
    ['a GET', { op: OP.GET }, HIT, MISS],
    ['a GET off the fast path', { op: OP.GET, level: 1 }, HIT, MISS],
    ['a quorum read', { op: OP.GET, flags: FLAG.PEEK, version: 1n }, HIT, MISS],
    ['a peek of repair', { op: OP.GET, flags: FLAG.PEEK }, undefined, undefined],
    ['an inspection', { op: OP.GET, flags: FLAG.INSPECT }, undefined, undefined],
    ['a SET', { op: OP.SET, value: 'w' }, WRITE, WRITE],
    ['a SET off the fast path', { op: OP.SET, value: 'w', level: 1 }, WRITE, WRITE],
    ['a merge', { op: OP.MERGE, value: 'w', version: newer }, WRITE, WRITE],
    ['a tombstone', { op: OP.MERGE, flags: FLAG.TOMBSTONE, version: newer }, DELETE, DELETE],
    ['a DELETE', { op: OP.DELETE }, DELETE, DELETE],
    ['a TOUCH', { op: OP.TOUCH, ttlMs: 5 }, WRITE, undefined],
    ['a LEASE', { op: OP.LEASE, ttlMs: 5 }, undefined, undefined],
    ['an invalid request', { op: OP.DELETE, value: 'w' }, undefined, undefined],
  ])('records %s of a present and of an absent key', (_, request, ...events) => {
    const rig = open();
    rig.set('k', 'v');
    const { reader, take } = sample(rig);
    rig.run(['k', 'absent'].map((key) => ({ ...request, key })));
    expect(take().map(({ event }) => event)).toEqual(events.filter((event) => event !== undefined));
    const reads = Number(events[0] === HIT);
    expect([reader.takeCount('hits'), reader.takeCount('misses')]).toEqual([reads, reads]);
  });

  it('leaves out the reads of tags, and counts an invalid tagged entry as a miss', () => {
    const rig = open();
    rig.set('k', 'v');
    rig.set('orlop:tag:t', 'token');
    const { reader, take } = sample(rig);
    const read = (key: string, flags = 0) => ({ op: OP.GET, key, flags, encoding: TYPE_TAGGED });
    rig.run([read('k'), read('orlop:tag:t'), read('orlop:tag:absent')]);
    expect([take().length, reader.takeCount('hits'), reader.takeCount('misses')]).toEqual([
      1, 1, 0,
    ]);
    rig.run([read('k', FLAG.NO_VALUE)]);
    expect([reader.takeCount('hits'), reader.takeCount('misses')]).toEqual([-1, 1]);
  });

  it.each([
    ['orlop.elements', [HIT, MISS]],
    ['orlop.inspect', []],
  ])('records %s of a present and of an absent key', (command, events) => {
    const rig = open();
    edit(rig, TYPE_SET, 'k', [{ kind: 'put', member: bytesOf('m') }]);
    const { reader, take } = sample(rig);
    for (const key of ['k', 'absent']) transact(rig, key, (name) => [[command, name, 0, 0]]);
    expect(take().map(({ event }) => event)).toEqual(events);
    const reads = events.length / 2;
    expect([reader.takeCount('hits'), reader.takeCount('misses')]).toEqual([reads, reads]);
  });

  it('keeps the order of all lanes, and has the database, size and original TTL', () => {
    const rig = open({ lanes: 2 });
    const other = rig.onLane(1);
    const { take } = sample(rig);
    const key = storedKey(3, bytesOf('k'));
    rig.get(key);
    other.set(key, 'v', { ttlMs: 1000 });
    rig.nowMs += 400;
    rig.get(key);
    const requests = take();
    const item = { database: 3, id: requests[0]?.id, bytes: ITEM_BYTES + 2, ttlMs: 1000 };
    const stored = { ...item, name: '', timeMs: rig.nowMs + 600 };
    expect(requests).toEqual([
      { ...item, event: MISS, bytes: 0, ttlMs: 0, name: 'k', timeMs: rig.nowMs - 400 },
      { ...stored, event: WRITE },
      { ...stored, event: HIT },
    ]);
  });

  it('has the whole size of a large value and of a large collection', () => {
    const rig = open();
    const { take } = sample(rig);
    rig.set('k', new Uint8Array(300_000));
    const members = Array.from({ length: 500 }, (_, n) => bytesOf(String(n).padStart(100)));
    for (const member of members) edit(rig, TYPE_SET, 's', [{ kind: 'put', member }]);
    const sizes = take().map(({ bytes }) => bytes);
    expect(sizes[0]).toBeGreaterThan(300_000);
    expect(sizes.at(-1)).toBeGreaterThan(50_000);
  });

  it('selects the same share of the keys each time, and counts all reads', () => {
    const rig = open();
    const { reader, take } = sample(rig, 0.1);
    rig.run(gets(2000));
    const first = take();
    rig.run(gets(2000));
    expect(take()).toEqual(first);
    expect(Math.abs(first.length - 200)).toBeLessThan(50);
    expect(reader.takeCount('misses')).toBe(4000);
  });

  it('records only the start of a run of equal requests', () => {
    const rig = open();
    const { take } = sample(rig);
    rig.run(new Array(100).fill({ op: OP.GET, key: 'hot' }));
    expect(take()).toHaveLength(4);
  });

  it('overwrites the records that are not read in time, and reports their number', () => {
    const rig = open();
    const { reader } = sample(rig);
    rig.run(gets(reader.capacity + 10));
    let visited = 0;
    expect(reader.drain(Number.POSITIVE_INFINITY, () => visited++)).toBe(reader.capacity + 10);
    expect(visited).toBe(reader.capacity);
  });
});
