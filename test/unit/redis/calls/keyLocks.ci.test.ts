/** A second lane's requests in the middle of a commit, and after a trap there. */

import { describe, expect, test } from 'vitest';
import type { Quota } from '../../../../src/base/databases.js';
import { DEFAULT_WORK_LIMITS } from '../../../../src/base/workBudget.js';
import { KEYSPACE_COMMANDS } from '../../../../src/redis/engine/commandTable.js';
import { Engine } from '../../../../src/redis/engine/engine.js';
import { fitsArity, keysOf } from '../../../../src/redis/engine/redisCommand.js';
import { MODE, OUTCOME } from '../../../../src/redis/engine/workspace.js';
import { markCut } from '../../../../src/store/consistentCut.js';
import { ExclusiveSection } from '../../../../src/store/exclusiveSection.js';
import { DONE, LaneTrap, WAIT } from '../../../../src/store/lane.js';
import { CallFixture, call } from '../../../support/callFixture.js';
import { argumentListsOf, fillCommand } from '../../../support/commandExamples.js';
import { encodeCommand } from '../../../support/respClient.js';
import { ALL_PERMISSIONS, MIB } from '../../../support/rig.js';
import { TestKeyspace } from '../../../support/testKeyspace.js';
import { encodeFrame, OP, type Request } from '../../../support/wire.js';

const DURABLE: Quota[] = [{ database: 0, bytes: 8 * MIB, mode: 'noeviction' }];
const HOST = { limits: undefined, isLocal: () => true, valueOnDisk: () => undefined };

/** Makes one attempt, and returns its outcome. */
function attempt(engine: Engine, nowMs: number, commands: string[][], mode = 0): number {
  engine.begin(HOST, mode, nowMs);
  try {
    for (const bytes of commands.map(encodeCommand)) {
      const alone = commands.length === 1 ? MODE.ALONE : 0;
      const outcome = engine.run(bytes, 0, bytes.length, MODE.WRITES | alone, 2 ** 30);
      if (outcome !== OUTCOME.DONE) return outcome;
    }
    return engine.commit(false);
  } finally {
    engine.end();
  }
}

/** `a` and `b` are in different arenas. `midway` runs once, between the writes of a commit. */
async function start(midway: (f: CallFixture) => void, quotas?: Quota[]) {
  const f = await CallFixture.start(undefined, quotas);
  const [a, b] = [f.keyIn(0), f.keyIn(1)];
  const commit = (commands: string[], mode = 0): number => {
    const tasks = [midway];
    f.before(1, 'commit', () => tasks.pop()?.(f));
    const words = commands.map((command) => command.split(' '));
    return attempt(f.engine, f.timers.nowMs(), words, mode);
  };
  return { f, a, b, commit };
}

const attemptOnOther = (f: CallFixture, ...commands: string[][]): number =>
  attempt(Engine.of(f.other.lane, f.store.geometry, DEFAULT_WORK_LIMITS), f.other.nowMs, commands);

describe('during a commit', () => {
  test('other keys can be read, written and committed', async () => {
    const outcomes: number[] = [];
    const { a, b, commit } = await start((f) => {
      f.other.set('x', '1');
      outcomes.push(attemptOnOther(f, ['mset', 'x', '2', 'y', '2', 'z', '2']));
      outcomes.push(attemptOnOther(f, ['mget', 'x', 'y']), Number(f.other.get('x')) - 2);
    });
    expect(commit([`set ${a} 1`, `set ${b} 1`])).toBe(OUTCOME.DONE);
    expect(outcomes).toEqual([OUTCOME.DONE, OUTCOME.DONE, 0]);
  });

  test('no Redis command succeeds on one of its keys, alone or in a transaction', async () => {
    const succeeded: string[] = [];
    let waits = 0;
    const { a, b, commit } = await start((f) => {
      for (const row of KEYSPACE_COMMANDS.filter(({ group }) => group !== 'scripting')) {
        for (const words of argumentListsOf(row.name, b)) {
          if (!fitsArity(row, words.length)) continue;
          const keys = keysOf(
            row.keys,
            words.map((word) => Buffer.from(word)),
          );
          if (String(keys[0]) !== b) continue;
          for (const commands of [[words], [words, words]]) {
            const outcome = attemptOnOther(f, ...commands);
            if (outcome === OUTCOME.DONE) succeeded.push(words.join(' '));
            if (outcome === OUTCOME.WAIT) waits++;
          }
        }
      }
    });
    expect(commit([`set ${a} 1`, `set ${b} 1`])).toBe(OUTCOME.DONE);
    expect(succeeded).toEqual([]);
    expect(waits).toBeGreaterThan(200);
  });

  test.each<[string, Omit<Request, 'key'>]>([
    ['GET', { op: OP.GET }],
    ['SET', { op: OP.SET, value: 'x' }],
    ['INCR', { op: OP.INCR }],
    ['DELETE', { op: OP.DELETE }],
    ['TOUCH', { op: OP.TOUCH }],
    ['MERGE', { op: OP.MERGE, value: 'x', version: 1n }],
    ['CLEAR', { op: OP.CLEAR }],
  ])('a native %s of a key that it has only read waits, however long', async (name, request) => {
    const results: number[] = [];
    const { f, a, b, commit } = await start(({ other }) => {
      const lane = other.lane.arenaLanes[0];
      const frame = encodeFrame([name === 'CLEAR' ? request : { ...request, key: `{${a}}read` }]);
      lane?.push(1, ALL_PERMISSIONS, other.nowMs, frame);
      for (const ms of [0, 2000, 4000]) results.push(lane?.execute(other.nowMs + ms) ?? DONE);
    });
    f.run(call(`set {${a}}read 1`));
    expect(commit([`get {${a}}read`, `set ${a} 1`, `set ${b} 1`])).toBe(OUTCOME.DONE);
    expect(results).toEqual([WAIT, WAIT, WAIT]);
    expect(f.other.lane.arenaLanes[0]?.execute(f.other.nowMs)).toBe(DONE);
  });
});

describe.each([
  ['a cache', undefined, 0],
  ['a durable database', DURABLE, 0],
  ['the exclusive section', DURABLE, MODE.EXCLUSIVE],
])('after a trap in a commit in %s', (_, quotas, mode) => {
  test('its keys stay locked, until lane recovery stores the rest', async () => {
    const trap = (): never => {
      throw new Error('a trap');
    };
    const { f, a, b, commit } = await start(trap, quotas);
    const [list, gone, kept] = ['list', 'gone', 'kept'].map((name) => `{${b}}${name}`);
    f.run(call(fillCommand('list', `${list}`, 1000), `mset ${gone} 1 ${kept} 1`));
    f.run(call(`lindex ${list} 5`));
    if (quotas) f.store.publish(true);
    const feeds = quotas ? f.store.openAllFeeds() : [];
    const section = new ExclusiveSection(f.lane);
    if (mode !== 0) expect(section.enter()).toBe('entered');
    const writes = [`incr ${a}`, `incr ${b}`, `rpush ${list} x`, `del ${gone}`, `expire ${kept} 9`];
    expect(() => commit(writes, mode)).toThrow(LaneTrap);
    section.leave();
    // The failed thread keeps running for a moment.
    expect(() => attempt(f.engine, f.timers.nowMs(), [['mset', a, '7', b, '7']])).toThrow();
    expect(attemptOnOther(f, ['get', b])).toBe(OUTCOME.WAIT);
    expect(markCut(feeds)).toBe(quotas === undefined);

    f.other.lane.recoverLane(0, f.other.nowMs);
    const reads = [`mget ${a} ${b} ${gone}`, `llen ${list}`, `ttl ${kept}`];
    const replies = new TestKeyspace(f.other).call(...reads).split('\r\n');
    expect(replies.join(' ')).toBe('*3 $1 1 $1 1 $-1 :1001 :9 ');
    expect(markCut(feeds)).toBe(true);
    expect(new ExclusiveSection(f.other.lane).enter()).toBe('entered');
  });
});

describe('with the memory full', () => {
  const VALUE = 'x'.repeat(8000);

  async function startFull(): Promise<CallFixture> {
    const f = await CallFixture.start();
    for (let n = 0; n < 10_000; n++) f.other.set(`{k}${n}`, VALUE);
    expect(f.store.stats().evicted.policy).toBeGreaterThan(0);
    return f;
  }

  test('only a commit that needs more than is free runs in the exclusive section', async () => {
    const f = await startFull();
    const arena = f.store.arenaOf(Buffer.from('k'));
    const read = ['get', '{k}unrelated'];
    const outcomes = new Set<number>();
    f.before(arena, 'commit', () => outcomes.add(attemptOnOther(f, read)));
    for (let n = 0; n < 100; n++)
      expect(f.run(call(`mset {k}a${n} ${VALUE} {k}b${n} ${VALUE}`))).toEqual(['+OK']);
    expect([...outcomes]).toEqual([OUTCOME.DONE]);
    const large = [0, 1, 2].map((n) => `setrange {k}large${n} 900000 x`);
    expect(f.runFor(50, [call(...large)])).toEqual([':900001 :900001 :900001']);
    expect([...outcomes]).toEqual([OUTCOME.DONE, OUTCOME.WAIT]);
    expect(attemptOnOther(f, read)).toBe(OUTCOME.DONE);
  });

  test('no commit begins that would have to wait for a lane which stays pinned', async () => {
    const f = await startFull();
    const other = Engine.of(f.other.lane, f.store.geometry, DEFAULT_WORK_LIMITS);
    const read = encodeCommand(['get', '{k}0']);
    other.begin(HOST, 0, f.other.nowMs);
    other.run(read, 0, read.length, 0, 2 ** 30);
    const keysOfRound = (n: number): string[] => [...'abcdefg'].map((name) => `{k}${name}${n}`);
    const mset = (n: number): number => {
      const pairs = keysOfRound(n).flatMap((key) => [key, VALUE]);
      return attempt(f.engine, f.timers.nowMs(), [['mset', ...pairs]]);
    };
    let round = 0;
    while (mset(round) === OUTCOME.DONE) round++;
    expect(mset(round)).toBe(OUTCOME.WAIT);
    expect(f.run(call(['exists', ...keysOfRound(round)]))).toEqual([':0']);
    other.end();
    expect(mset(round)).toBe(OUTCOME.DONE);
  });
});
