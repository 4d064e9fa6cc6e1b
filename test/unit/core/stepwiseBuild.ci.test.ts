/** The tree of a very large packed value is built in steps. */
import { expect, test } from 'vitest';
import { DEFAULT_WORK_LIMITS, MIN_MAX_WORK } from '../../../src/base/workBudget.js';
import { ReplyWriter } from '../../../src/protocol/resp/replyWriter.js';
import { TYPE_HASH, TYPE_LIST, TYPE_SET, TYPE_SORTED_SET } from '../../../src/protocol/wire.js';
import { W } from '../../../src/redis/engine/workspace.js';
import { loadScriptEngine } from '../../../src/redis/scripting/evalCommands.js';
import { MORE } from '../../../src/store/lane.js';
import type { StoreOptions } from '../../../src/store/store.js';
import { frameOf } from '../../e2e/support/rawSocket.js';
import { memoryOf } from '../../explorer/arenaMap.js';
import { auditArena } from '../../explorer/audit.js';
import { CallFixture, call } from '../../support/callFixture.js';
import { canonical, mergeOf, pack } from '../../support/collections.js';
import { describeKey } from '../../support/edits.js';
import { grow, mergeAll, partsOf } from '../../support/parts.js';
import type { RespCommand } from '../../support/respClient.js';
import { MIB, Rig } from '../../support/rig.js';
import { nightlyAfterFirst } from '../../support/sets.js';
import { TestKeyspace } from '../../support/testKeyspace.js';
import { borrowNumberedFrame, FLAG, OP, STATUS } from '../../support/wire.js';

const COUNT = 34_000;
/** In the units of the core. */
const STEP_WORK_MAX = 20_000;
const READ = 'orlop.elements k 0 0';

/** One element is longer than a page, and than the window in which a step reads. */
function packedOf(type: number, nameOf = (n: number) => `m${n}`): Uint8Array {
  const elements = Array.from({ length: COUNT }, (_, n) => ({
    member: Buffer.from(nameOf(n).padEnd(n === 999 ? 70_000 : 0)),
    ...(type === TYPE_HASH && { value: Buffer.from('v') }),
    ...(type === TYPE_SORTED_SET && { score: n }),
  }));
  return pack(type, elements);
}

const SET = packedOf(TYPE_SET);
const OTHER_SET = packedOf(TYPE_SET, (n) => `o${n}`);

function open(options: Partial<StoreOptions> = {}, type = TYPE_SET, value = SET): TestKeyspace {
  const keyspace = new TestKeyspace(new Rig({ memoryBytes: 32 * MIB, ...options }));
  keyspace.store('k', type, value);
  return keyspace;
}

const attempt = (keyspace: TestKeyspace, command: string | RespCommand = READ) =>
  keyspace.newAttempt(keyspace.prepare([command])).run(new ReplyWriter(2));
const audit = ({ arena }: Rig) => auditArena(memoryOf(arena), []);

/** Takes the remaining steps, on each lane in turn, and returns their number. */
function finish(...lanes: TestKeyspace[]): number {
  for (let steps = 0; steps < 1000; steps++) {
    const keyspace = lanes[steps % lanes.length] as TestKeyspace;
    const result = attempt(keyspace);
    expect(keyspace.engine.current.word(W.WORK)).toBeLessThan(STEP_WORK_MAX);
    if (result === STATUS.OK) return steps;
  }
  throw new Error('the build does not end');
}

test.each(nightlyAfterFirst([TYPE_HASH, TYPE_LIST, TYPE_SET, TYPE_SORTED_SET]))(
  'two lanes build a tree of the type %d, with its version and without records',
  (type) => {
    const value = packedOf(type);
    const keyspace = open({ lanes: 2, feedBytes: 4 * MIB }, type, value);
    const { rig } = keyspace;
    const versionOf = () =>
      rig.call({ op: OP.GET, key: 'k', encoding: type, flags: FLAG.WITH_META }).version;
    const version = versionOf() ?? expect.unreachable();
    const feeds = rig.store.openFeeds(0);
    rig.store.publish(true);
    expect(finish(keyspace, new TestKeyspace(rig.onLane(1)))).toBeGreaterThan(5);
    const read = keyspace.valueOf('k', type) as Uint8Array;
    expect(Buffer.compare(canonical(type, read), canonical(type, value))).toBe(0);
    expect([versionOf(), feeds.some((feed) => feed.next())]).toEqual([version, false]);
    expect([rig.store.stats().trees.built, audit(rig)]).toEqual([1, []]);
  },
);

test('a value that is not in pages is built in steps', () => {
  const keyspace = open({ memoryBytes: 128 * MIB, segmentBytes: 2 * MIB });
  expect(finish(keyspace)).toBeGreaterThan(5);
  expect(keyspace.run('smismember k m0 m33999 m34000')).toEqual([1, 1, 0]);
});

test.each(nightlyAfterFirst(['s3fifo', 'fifo', 'lru', 'lfu', 'tinylfu']))(
  'a full arena makes room for the steps under %s',
  (policy) => {
    const rig = new Rig({ policy });
    for (let n = 0; n < 3000; n++) rig.set(`${n}`, new Uint8Array(7000));
    const keyspace = new TestKeyspace(rig);
    keyspace.store('k', TYPE_SET, SET);
    finish(keyspace);
    expect([keyspace.run('sismember k m7'), audit(rig)]).toEqual([1, []]);
  },
);

test('a draft uses no quota, and the build ends even if it is evicted', () => {
  const quotas = [{ database: 0, bytes: 2 * MIB, mode: 'noeviction' as const }];
  const keyspace = open({ memoryBytes: 16 * MIB, policy: 'fifo', quotas });
  const usage = () => keyspace.rig.store.stats().databases[0];
  const before = usage();
  expect([attempt(keyspace), usage()]).toEqual(['building', before]);
  keyspace.database = 1;
  for (let n = 0; n < 3000; n++) keyspace.run('set', n, 'x'.repeat(7000));
  keyspace.database = 0;
  for (let result = attempt(keyspace); result !== STATUS.OK; result = attempt(keyspace))
    expect(result).not.toBe('building');
  expect([keyspace.run('sismember k m7'), usage()]).toEqual([1, before]);
});

test('a key that is overwritten during its build gets only its next tree at once', () => {
  const keyspace = open();
  expect(attempt(keyspace)).toBe('building');
  keyspace.store('k', TYPE_SET, OTHER_SET);
  expect([attempt(keyspace), keyspace.run('smismember k m1 o1')]).toEqual([STATUS.OK, [0, 1]]);
  keyspace.store('k', TYPE_SET, SET);
  expect(attempt(keyspace)).toBe('building');
  // An abandoned draft does not count as lost.
  keyspace.rig.nowMs += 11_000;
  expect(finish(keyspace)).toBeGreaterThan(5);
});

test('two values with one version are not mixed', () => {
  const replies = [
    [SET, OTHER_SET],
    [OTHER_SET, SET],
  ].map((values) => {
    const keyspace = new TestKeyspace();
    const version = BigInt(keyspace.rig.nowMs) << 22n;
    for (const value of values) {
      keyspace.rig.call({ op: OP.MERGE, key: 'k', encoding: TYPE_SET, value, version });
      attempt(keyspace);
    }
    return keyspace.run('smismember k m1 m2 m3 m4 m33999');
  });
  expect(new Set(replies.flat()).size).toBe(1);
});

test.each([
  ['a repeated member', () => packedOf(TYPE_SET, (n) => `m${n % (COUNT - 1)}`)],
  ['a cut element', () => SET.subarray(0, -1)],
  ['a missing element', () => SET.subarray(0, -7)],
])('a value with %s gets an error', (_, damaged) => {
  expect(open({}, TYPE_SET, damaged()).reply('sismember k m1')).toContain('corrupt');
});

test('parts replace the draft of a build, and no build replaces theirs', () => {
  const keyspace = open();
  const source = new Rig({ maxValueBytes: 16 * 1024 });
  source.nowMs += 5;
  grow(source, TYPE_SET, 'k', [0, 1000]);
  const parts = [...partsOf(source, 'k')];
  expect(attempt(keyspace)).toBe('building');
  mergeAll(keyspace.rig, parts.slice(0, 2));
  expect(describeKey(keyspace.rig, 'k')?.count).toBe(COUNT);
  mergeAll(keyspace.rig, parts.slice(2));
  expect(describeKey(keyspace.rig, 'k')?.count).toBe(1000);
});

test.each(['a', 'b', 'c'])('a transaction at %s takes effect once, with any budget', (other) => {
  const { rig } = open({ arenas: 3, memoryBytes: 48 * MIB });
  const keyspace = new TestKeyspace(rig, { ...DEFAULT_WORK_LIMITS, maxWork: MIN_MAX_WORK });
  const replies = keyspace.call('incr n', `sadd ${other} x`, `smove ${other} k x`, 'scard k');
  expect(replies).toBe(`:1\r\n:1\r\n:1\r\n:${COUNT + 1}\r\n`);
});

test('a costly script is not repeated for each step', async () => {
  await loadScriptEngine();
  const keyspace = open();
  const source = "for n = 1, 20000 do redis.call('incr', 'n') end redis.pcall('sadd', 'k', 'x')";
  let attempts = 1;
  while (attempt(keyspace, ['eval', source, 0]) === 'building') attempts++;
  expect([2, 3]).toContain(attempts);
  expect([keyspace.run('get n'), keyspace.run('scard k')]).toEqual(['20000', COUNT + 1]);
});

test('a replicated edit waits for its steps, however long they take', () => {
  const [master, replica] = [open({ feedBytes: 4 * MIB }), open({ feedBytes: 4 * MIB })];
  const feeds = master.rig.store.openFeeds(0);
  for (const { rig } of [master, replica]) rig.store.publish(true);
  master.run('sadd k x');
  const { rig } = replica;
  const frame = borrowNumberedFrame(feeds.filter((feed) => feed.next()).map(mergeOf));
  rig.lane.push(1, rig.permissions, rig.nowMs, frame);
  let steps = 0;
  for (; rig.lane.execute(rig.nowMs) === MORE; steps++) rig.nowMs += 2000;
  expect(steps).toBeGreaterThan(5);
  expect(replica.run('sismember k x')).toBe(1);
});

test('other sessions are served between the steps', async () => {
  const f = await CallFixture.start();
  f.other.set('k', SET, { encoding: TYPE_SET });
  const other = f.session();
  f.pipeline.submit(f.client, frameOf(call('sadd k x'), call('scard k')));
  for (let n = 0; n < 3; n++) f.timers.tick();
  f.pipeline.submit(other, frameOf(call('scard k')));
  f.timers.runUntilIdle();
  expect([f.runFor(0, [], other), f.run()]).toEqual([[`:${COUNT}`], [':1', `:${COUNT + 1}`]]);
});
