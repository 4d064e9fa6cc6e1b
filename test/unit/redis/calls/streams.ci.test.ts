/** Records, clocks and limits of streams, which the comparison with Redis cannot check. */
import { expect, it } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { TYPE_STREAM } from '../../../../src/protocol/wire.js';
import type { StoreOptions } from '../../../../src/store/store.js';
import { flatten, LargeDraw } from '../../../compat/differential/draw.js';
import { STREAM_GENERATORS, STREAM_NAMES } from '../../../compat/differential/streamGenerators.js';
import { mergeOf, pack, TINY_TREES } from '../../../support/collections.js';
import { storeCommand } from '../../../support/commandExamples.js';
import { MIB, Rig, START_MS } from '../../../support/rig.js';
import { replayLine, steadySeed } from '../../../support/seed.js';
import { bySet } from '../../../support/sets.js';
import { streamOf } from '../../../support/streamValues.js';
import { TestKeyspace } from '../../../support/testKeyspace.js';
import { OP, type Request } from '../../../support/wire.js';

const FILE = 'test/unit/redis/calls/streams.ci.test.ts';

function open(options: Partial<StoreOptions> = {}) {
  const rig = new Rig({ feedBytes: 4 * MIB, ...options });
  const feeds = rig.store.openFeeds(0);
  rig.store.publish(true);
  const takeRecords = (): Request[] =>
    feeds.flatMap((feed) => {
      const records = [];
      while (feed.next()) records.push(mergeOf(feed));
      feed.release();
      return records;
    });
  const keyspace = new TestKeyspace(rig);
  /** The bytes that a command writes to the log. */
  const bytesOf = (line: string): number => {
    takeRecords();
    expect(keyspace.reply(line)).not.toMatch(/^-/);
    return takeRecords().reduce((sum, { value }) => sum + (value?.length ?? 0), 0);
  };
  return { rig, keyspace, takeRecords, bytesOf };
}

it.each([
  ['tiny nodes', { treeShape: TINY_TREES }],
  ['three arenas', { arenas: 3, memoryBytes: 48 * MIB }],
])('a replica with another clock gets the same streams from the records, with %s', (_, options) => {
  const [master, replica] = [open(options), open(options)];
  const draw = new LargeDraw(seededRandom(steadySeed));
  const drawCommand = () => {
    const name = draw.pick(STREAM_NAMES);
    return flatten([name.split('|'), STREAM_GENERATORS[name]?.(draw) ?? []]);
  };
  let edits = 0;
  replica.rig.nowMs += 77_777;
  for (let step = 0; step < bySet({ quick: 3000, nightly: 100_000 }); step++) {
    master.rig.nowMs += draw.between(0, 400);
    if (draw.chance(0.2)) master.keyspace.call(...draw.some(drawCommand));
    else master.keyspace.reply(drawCommand());
    for (const record of master.takeRecords()) {
      // BEHIND would mean that the replica needs the whole value.
      expect(replica.rig.call(record).status, replayLine(FILE)).toBe(STATUS.OK);
      edits += Number(record.flags !== 0);
    }
    replica.takeRecords();
  }
  expect(edits).toBeGreaterThan(100);
  for (const key of draw.keys) {
    const info = ['xinfo', 'stream', key, 'full', 'count', 0];
    expect(replica.keyspace.reply(info), replayLine(FILE)).toBe(master.keyspace.reply(info));
  }
});

it('logs only the change of a long stream', () => {
  const { keyspace, bytesOf } = open({ memoryBytes: 64 * MIB, maxValueBytes: 2 * MIB });
  keyspace.reply(storeCommand('stream', 'k', 40_000));
  expect(bytesOf('xadd k * f v')).toBeLessThan(60);
  expect(bytesOf('xreadgroup group g c count 1000 streams k >')).toBeLessThan(80_000);
  for (const line of ['xack k g 7', 'xdel k 9', 'xtrim k maxlen 500', 'xgroup destroy k g'])
    expect(bytesOf(line), line).toBeLessThan(120);
  expect(keyspace.run('xlen k')).toBe(500);
});

it('stores the polls of an idle consumer once a second', () => {
  const { rig, keyspace, bytesOf } = open();
  keyspace.reply('xgroup create k g 0 mkstream');
  let writes = 0;
  for (let ms = 0; ms < 3000; ms += 10, rig.nowMs += 10)
    for (const id of '0>') writes += Number(bytesOf(`xreadgroup group g c streams k ${id}`) > 0);
  expect(writes).toBe(3);
  expect(keyspace.run('xinfo consumers k g')).toEqual([
    ['name', 'c', 'pending', 0, 'idle', 1000, 'inactive', -1],
  ]);
});

it('issues no lower id on a new master with a slower clock, even for a deleted stream', () => {
  const [master, replica] = [open(), open()];
  replica.rig.nowMs -= 60_000;
  const replicate = (): unknown => replica.rig.run(master.takeRecords());
  expect(master.keyspace.run('xadd k * f v')).toBe(`${START_MS}-0`);
  replicate();
  expect(replica.keyspace.run('xadd k * f v')).toBe(`${START_MS}-1`);
  master.rig.nowMs += 5;
  expect(master.keyspace.run('xadd other * f v')).toBe(`${START_MS + 5}-0`);
  master.rig.nowMs += 5;
  master.keyspace.run('del other');
  replicate();
  expect(replica.keyspace.run('xadd other * f v')).toBe(`${START_MS + 10}-0`);
});

it.each([
  ['a quota', { quotas: [{ database: 0, bytes: 300_000, mode: 'noeviction' }] }, undefined],
  ["a role's limit", {}, { maxValueBytes: 100_000 }],
  ["a tree's share of the arena", { memoryBytes: 6 * MIB, maxValueBytes: 100_000 }, undefined],
] as const)('consumers drain a stream that has reached %s', (_, options, limits) => {
  const { keyspace, takeRecords } = open(options);
  keyspace.limits = limits;
  keyspace.reply('xgroup create k g 0 mkstream');
  const add = (bytes: number, trim = ''): boolean => {
    takeRecords();
    return !keyspace.reply(`xadd k ${trim}* f ${'x'.repeat(bytes)}`).startsWith('-');
  };
  for (const bytes of [3000, 100, 1]) while (add(bytes));
  expect(keyspace.reply('xreadgroup group g c count 2 streams k >')).toMatch(/^\*1/);
  expect(keyspace.reply('xreadgroup group g c count 30 streams k >')).toMatch(/^\*1/);
  expect(keyspace.call('xautoclaim k g longer 0 0', 'xlen k')).toMatch(/^\*3/);
  expect([add(1), add(3000, 'maxlen 10 ')]).toEqual([false, true]);
});

it('refuses to restore a stream that is out of order or has no header', () => {
  const keyspace = new TestKeyspace();
  const elements = streamOf([Buffer.from('a'), Buffer.from('b')]);
  const restore = (it: typeof elements) =>
    keyspace.reply(['orlop.restore', 'k', TYPE_STREAM, 0, pack(TYPE_STREAM, it)]);
  for (const damaged of [
    elements.toReversed(),
    elements.toSpliced(-3, 1),
    [...elements, ...elements.slice(-1)],
  ])
    expect(restore(damaged)).toMatch(/corrupt/);
  expect([restore(elements), keyspace.run('xlen k')]).toEqual(['+OK\r\n', 2]);
  const value = pack(TYPE_STREAM, elements.slice(-2));
  keyspace.rig.call({ op: OP.SET, key: 'k', encoding: TYPE_STREAM, value });
  expect(keyspace.reply('xlen k')).toMatch(/corrupt/);
});
