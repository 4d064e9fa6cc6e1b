/** Hash fields that expire, on a store whose clock the test sets. */
import { describe, expect, it } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { TYPE_EXPIRING_HASH } from '../../../../src/protocol/wire.js';
import { mergeOf, TINY_TREES } from '../../../support/collections.js';
import { fillCommand } from '../../../support/commandExamples.js';
import { MIB, Rig } from '../../../support/rig.js';
import { effort, replayLine, seed } from '../../../support/seed.js';
import { TestKeyspace } from '../../../support/testKeyspace.js';
import { OP } from '../../../support/wire.js';

const FILE = 'test/unit/redis/engine/fieldExpiry.ci.test.ts';

function open(options: ConstructorParameters<typeof Rig>[0] = {}) {
  const rig = new Rig({ hasEvents: true, ...options });
  const keyspace = new TestKeyspace(rig);
  const due = (): string[] => {
    const names = new Set<string>();
    for (const lane of rig.lane.arenaLanes) {
      for (let isOver = false; !isOver; ) {
        const { keys, endsPass } = lane.listDueHashes(rig.nowMs);
        for (const key of keys) names.add(Buffer.from(key).toString());
        isOver = endsPass;
      }
    }
    return [...names].sort();
  };
  const sweep = (): void => {
    for (const key of due()) while (keyspace.call(['orlop.expirefields', key]) === ':1\r\n');
  };
  return { rig, keyspace, run: keyspace.run.bind(keyspace), due, sweep };
}

/** A store with a feed, and a function that applies its new records to another store. */
function withFeed(options: ConstructorParameters<typeof Rig>[0] = {}) {
  const master = open({ feedBytes: 4 * MIB, ...options });
  const feeds = master.rig.store.openFeeds(0, 'peers');
  master.rig.store.publish(true, 'peers');
  const copyTo = ({ rig }: { rig: Rig }): number[] =>
    feeds.flatMap((feed) => {
      const statuses: number[] = [];
      while (feed.next()) statuses.push(rig.call(mergeOf(feed)).status);
      feed.release();
      return statuses;
    });
  return { ...master, copyTo };
}

it('unlike Redis 8.8.0, HLEN, HSET and HDEL do not count a field that is not yet removed', () => {
  const { rig, run } = open();
  run('hset h kept 1');
  run('hsetex h px 10 fields 3 a 1 b 2 c 3');
  rig.nowMs += 9;
  expect([run('hlen h'), run('hpttl h fields 1 a')]).toEqual([4, [1]]);
  rig.nowMs += 1;
  expect([run('hlen h'), run('hdel h a'), run('hset h b 5 b 6')]).toEqual([1, 0, 1]);
});

it.each([3, 1000, 4000])('a hash whose %i fields have all expired is absent', (count) => {
  const { rig, keyspace, run } = open();
  const lines = ['exists h', 'type h', 'ttl h', 'get h', 'hgetall h', 'copy h other'];
  for (const write of ['hset h a 1', 'lpush h a', 'incr h', 'hsetex h ex 9 fields 1 a 1']) {
    for (const send of [keyspace.reply, keyspace.call]) {
      keyspace.reply('del h', fillCommand('expiring hash', 'h', count));
      // Without a command on its fields, even a large one stays packed.
      keyspace.reply('expire h 99999', 'rename h moved', 'rename moved h');
      rig.nowMs += 9_000_000;
      expect(lines.map((line) => run(line))).toEqual([0, 'none', -2, null, [], 0]);
      expect(
        rig.lane.arenaLanes[0]?.listKeys('direct', Buffer.of(), -1, 0, 10, rig.nowMs)?.body,
      ).toEqual(Buffer.of());
      expect(send.call(keyspace, write)).toBe(':1\r\n');
      expect(run('ttl h')).toBe(-1);
    }
  }
});

it('lists a hash when it is due, and less and less often while it stays so', () => {
  const { rig, run, due } = open();
  run('hsetex early px 100 fields 1 a 1');
  run('hsetex late px 60000 fields 1 a 1');
  const after = (ms: number): string[] => {
    rig.nowMs += ms;
    return due();
  };
  expect([after(99), after(1), after(900), after(899), after(1)]).toEqual([
    ...[[], ['early'], ['early']],
    ...[[], ['early']],
  ]);
  expect(after(60_000)).toEqual(['early', 'late']);
});

it('frees the memory of expired fields in bounded edits, also above the largest value', () => {
  const { rig, keyspace, run, sweep } = open({ memoryBytes: 64 * MIB, maxValueBytes: 64 * 1024 });
  for (let n = 0; n < 10; n++)
    keyspace.reply(fillCommand('hash', 'h', 1000).map((it) => it.replace('element', `${n}`)));
  expect(run('hexpire h 99 fields 1 0:0')).toEqual([1]);
  for (let n = 1; n < 10; n++) {
    const names = Array.from({ length: 1000 }, (_, at) => `${n}:${at}`);
    run('hpexpire', 'h', n, 'fields', names.length, ...names);
  }
  const before = run('memory usage h') as number;
  rig.nowMs += 10;
  expect(keyspace.call('orlop.expirefields h')).toBe(':1\r\n');
  sweep();
  expect(run('hlen h')).toBe(1000);
  expect(run('memory usage h')).toBeLessThan(before / 4);
});

it.each([
  [1, 'volatile'],
  [0, 'volatile'],
  [1, 'noeviction'],
  [0, 'noeviction'],
] as const)('a removal that leaves %i fields loses to a write in transit, %s', (left, mode) => {
  const quotas = [{ database: 0, bytes: MIB, mode }];
  const master = withFeed({ quotas });
  const other = withFeed({ quotas });
  master.run('hsetex h px 1000 fields 1 a 1');
  if (left > 0) master.run('hset h b 2');
  master.copyTo(other);
  other.rig.nowMs += 500;
  other.run('set h new');
  master.rig.nowMs += 1000;
  master.sweep();
  expect(master.copyTo(other)).toEqual([STATUS.EXISTS]);
  other.copyTo(master);
  expect([master.run('get h'), other.run('get h')]).toEqual(['new', 'new']);
});

it('as in Redis 8.8.0, HEXPIRE works when memory is full, and HSETEX does not', () => {
  const { keyspace, run } = open({ quotas: [{ database: 0, bytes: MIB, mode: 'noeviction' }] });
  keyspace.reply(fillCommand('hash', 'h', 100));
  for (let n = 0; keyspace.reply(['set', n, 'x'.repeat(200)]) === '+OK\r\n'; n++);
  expect(run('hexpire h 100 fields 1 element:0')).toEqual([1]);
  expect(run('hexpire h 100 fields 1 element:1')).toEqual([1]);
  expect(keyspace.reply('hsetex h ex 100 fields 1 new 1')).toBe('-NO_SPACE\r\n');
});

it('reveals values and deadlines only to a role that may read', () => {
  const { keyspace, run } = open();
  run('hsetex h ex 100 fields 1 a 1');
  keyspace.limits = { read: [] };
  expect([run('hexpire h 50 fields 1 a'), run('hsetex h keepttl fields 1 a 2')]).toEqual([[1], 1]);
  for (const line of ['httl h', 'hgetex h', 'hexpire h 9 gt', 'hexpire h 9 lt'])
    expect(keyspace.reply(`${line} fields 1 a`), line).toBe('-FORBIDDEN\r\n');
});

describe.each([1, 3])('with %i arenas', (arenas) => {
  it('agrees with a model, and a replica with another clock applies every record', () => {
    const options = { arenas, memoryBytes: arenas * 16 * MIB, treeShape: TINY_TREES };
    const master = withFeed(options);
    const replica = withFeed(options);
    replica.rig.nowMs += 3_600_000;
    const random = seededRandom(seed);
    const model = new Map<string, { value: string; deadline: number }>();
    const { rig, run } = master;
    const names = Array.from({ length: 30 }, (_, n) => `${n}`.padEnd(n === 7 ? 5000 : n, 'x'));
    run('rpush', 'ids', 'h');
    for (let step = 0; step < 600 * effort; step++) {
      const name = names[random.below(names.length)] as string;
      const value = `${step}`.padEnd(random.below(20) === 0 ? 6000 : 0, '.');
      const deadline = rig.nowMs + 1 + random.below(60);
      const old = model.get(name);
      const check = (reply: unknown, ...words: (string | number)[]): void =>
        expect(run(...words), `${words[0]} in step ${step}; ${replayLine(FILE)}`).toEqual(reply);
      const roll = random.below(10);
      if (roll < 5) {
        check(1, 'hsetex', 'h', 'pxat', deadline, 'fields', 1, name, value);
        model.set(name, { value, deadline });
      } else if (roll < 6) {
        check(old ? 0 : 1, 'hset', 'h', name, value);
        model.set(name, { value, deadline: Infinity });
      } else if (roll < 8) {
        check([old ? 1 : -2], 'hpexpireat', 'h', deadline, 'fields', 1, name);
        if (old) old.deadline = deadline;
      } else if (roll < 9) check(Number(model.delete(name)), 'hdel', 'h', name);
      else master.sweep();
      rig.nowMs += random.below(100) === 0 ? 60 : random.below(3);
      for (const [key, field] of model) if (field.deadline <= rig.nowMs) model.delete(key);
      const live = [...model.keys()].sort();
      const sorted = (reply: unknown) => (reply as string[]).toSorted();
      check(model.size, 'hlen', 'h');
      check(Math.min(model.size, 1), 'exists', 'h');
      check([model.get(name)?.value ?? null], 'sort', 'ids', 'by', 'none', 'get', `*->${name}`);
      expect(sorted(run('hkeys h'))).toEqual(live);
      expect(sorted(run('hrandfield h 99'))).toEqual(live);
      expect(sorted((run('hscan h 0 count 99 novalues') as unknown[])[1])).toEqual(live);
      expect(master.copyTo(replica).filter((status) => status !== STATUS.OK)).toEqual([]);
    }
    const [ours, theirs] = [master, replica].map(
      (it) => it.rig.call({ op: OP.GET, key: 'h', encoding: TYPE_EXPIRING_HASH }).value,
    );
    expect(theirs).toEqual(ours);
  });
});
