/** The order of a Redis client's messages, among themselves and after the writes before them. */
import { setImmediate } from 'node:timers/promises';
import { beforeAll, describe, expect, it } from 'vitest';
import { seededRandom } from '../../src/base/random.js';
import { loadScriptEngine } from '../../src/redis/scripting/evalCommands.js';
import type { Strategy } from '../../src/topology/topology.js';
import { seed } from '../support/seed.js';
import { nightlyAfterFirst } from '../support/sets.js';
import { RespSocket } from './respSocket.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';

type Command = readonly string[];

const SET_AND_PUBLISH = "redis.call('set', KEYS[1], ARGV[1]) redis.call('publish', 'c', ARGV[1])";

// Loading takes real time, in which the simulated time of a test could run out.
beforeAll(loadScriptEngine);

/** Node a is the master of `key`, and b has a copy. Node d has none, but is in the zone of b. */
async function start(listenerId: string, strategy: Strategy = 'multi-master') {
  const zones = { a: 'x', b: 'y', c: 'z', d: 'y' };
  const cluster = new ScriptedCluster('abcd', { zones, flags: { strategy } });
  // The tests count round trips.
  cluster.world.network.conditions.jitterMs = 0;
  const listener = new RespSocket(cluster, listenerId);
  await listener.send(['subscribe', 'c']);
  await listener.send(['ssubscribe', 'c']);
  const heard = (): string[] =>
    [...listener.transcript.matchAll(/message\r\n\$1\r\nc\r\n\$\d+\r\n(\w+)/g)].map(
      (match) => match[1] as string,
    );
  /** Runs the cluster until `isDone`, and returns the time that has taken. */
  const runUntil = async (isDone: (ms: number) => boolean): Promise<number> => {
    let ms = 0;
    for (; !isDone(ms); ms++) {
      if (ms > 10 * SECOND_MS) throw new Error('the cluster has made no progress');
      await cluster.world.runAsync(1);
    }
    return ms;
  };
  return { cluster, key: cluster.keyWithOwners('a', 'b', 'c'), listener, heard, runUntil };
}

describe('with local reads', () => {
  /** Returns once the reads through the listener's node use a copy. */
  async function startReading(id: string, strategy?: Strategy) {
    const started = await start(id, strategy);
    const { cluster, key, runUntil } = started;
    const reader = new RespSocket(cluster, id);
    await reader.send(['readonly']);
    await new RespSocket(cluster, 'a').send(['set', key, '0']);
    const get = async () => (await reader.send(['get', key])).split(' ')[1];
    await get();
    await runUntil((ms) => ms === 100);
    return { ...started, reader, get };
  }

  const ANNOUNCEMENTS: ((key: string, value: string) => Command[])[] = [
    (key, value) => [
      ['set', key, value],
      ['publish', 'c', value],
    ],
    (key, value) => [
      ['set', key, value],
      ['spublish', 'c', value],
    ],
    (key, value) => [['multi'], ['set', key, value], ['publish', 'c', value], ['exec']],
    (key, value) => [['eval', SET_AND_PUBLISH, '1', key, value]],
  ];

  it.each(
    nightlyAfterFirst([
      ['multi-master', 'b'],
      ['multi-master', 'd'],
      ['primary-replica', 'b'],
      ['chain', 'd'],
    ]),
  )('under %s, %s reads the write that a message announces', async (strategy, id) => {
    const { cluster, key, heard, runUntil, get } = await startReading(id, strategy);
    const other = new RespSocket(cluster, 'a');
    let count = 0;
    for (const writer of [new RespSocket(cluster, 'a'), new RespSocket(cluster, 'c')]) {
      for (const announce of ANNOUNCEMENTS) {
        // After a write, the next ones are collected for some time before they are replicated.
        await other.send(['incr', `{${key}}other`]);
        await runUntil((ms) => ms === 1);
        writer.write(...announce(key, `${++count}`));
        await runUntil(() => heard().length === count);
        expect(await get()).toBe(`${count}`);
        await runUntil((ms) => ms === 30);
      }
    }
  });

  it('reads stay local during a stream of messages', async () => {
    const { cluster, key, reader, heard, runUntil } = await startReading('b');
    const writer = new RespSocket(cluster, 'a');
    for (let count = 1; count <= 20; count++) {
      writer.write(['set', key, `${count}`], ['publish', 'c', `${count}`]);
      await runUntil(() => heard().length === count);
      reader.write(['get', key]);
      // No simulated time passes, so no other node can have responded.
      cluster.world.run(0);
      await setImmediate();
      expect(reader.hasReply).toBe(true);
      expect(await reader.read()).toMatch(new RegExp(` ${count}$`));
    }
  });

  it('a copy that is cut off delays one message briefly, and is then not read', async () => {
    const { cluster, key, heard, runUntil, get } = await startReading('d');
    const writer = new RespSocket(cluster, 'a');
    cluster.cut('b', ['a']);
    await writer.send(['incr', key]);
    expect(await get()).toBe('0');
    for (const [count, maxMs] of [60, 5].entries()) {
      writer.write(['incr', key], ['publish', 'c', 'changed']);
      expect(await runUntil(() => heard().length > count)).toBeLessThan(maxMs);
      expect(await get()).toBe(`${count + 2}`);
    }
  });

  it('messages do not wait on a node whose clients have stopped reading copies', async () => {
    const { cluster, heard, runUntil } = await startReading('b');
    await runUntil((ms) => ms === 2 * SECOND_MS);
    cluster.cut('b', ['a']);
    new RespSocket(cluster, 'c').write(['publish', 'c', 'changed']);
    expect(await runUntil(() => heard().length > 0)).toBeLessThan(5);
  });
});

describe('in a pipeline', () => {
  const ROUND_TRIP_MS = 20;

  it('messages do not hold up the commands after them', async () => {
    const { cluster, key, heard, runUntil } = await start('b');
    const writer = new RespSocket(cluster, 'd');
    cluster.world.network.conditions.delayMs = ROUND_TRIP_MS / 2;
    const values = Array.from({ length: 50 }, (_, n) => `${n}`);
    const pairOf = (value: string): Command[] => [
      ['set', key, value],
      ['publish', 'c', value],
    ];
    writer.write(...values.flatMap(pairOf));
    const ms = await runUntil(() => writer.transcript === '+OK\r\n:1\r\n'.repeat(values.length));
    expect(Math.round(ms / ROUND_TRIP_MS)).toBe(2);
    expect(heard()).toEqual(values);
  });

  it('a message is sent although the command after it blocks', async () => {
    const { cluster, key, heard, runUntil } = await start('b');
    const writer = new RespSocket(cluster, 'd');
    writer.write(['set', key, '1'], ['publish', 'c', 'first'], ['blpop', 'empty', '0']);
    await runUntil(() => heard().length > 0);
    expect(heard()).toEqual(['first']);
  });

  it(`messages keep their order, and follow the earlier writes (SEED=${seed})`, async () => {
    // A listener on the writer's node gets a message before any other node could run a write.
    const { cluster, listener, heard, runUntil } = await start('d');
    const random = seededRandom(seed);
    const writer = new RespSocket(cluster, 'd');
    const keys = Array.from({ length: 12 }, (_, n) => `key:${n}`);
    const pick = (): string => keys[random.below(keys.length)] as string;
    /** For each message, the keys that were created since the message before it. */
    const created: string[][] = [];
    const latest: string[] = [];
    let keyCount = 0;
    const commands: Command[] = [];
    const create = (): string => {
      latest.push(`{${pick()}}${keyCount++}`);
      return latest.at(-1) as string;
    };
    const nextMessage = (): string => `${created.push(latest.splice(0)) - 1}`;
    const publish = (): Command[] => [['publish', 'c', nextMessage()]];
    const set = (): Command[] => [['set', create(), 'v']];
    const makers: (() => Command[])[] = [
      ...[publish, publish, publish, set, set, set],
      () => [['get', pick()]],
      () => [['mset', create(), 'v', create(), 'v']],
      () => [['multi'], ...set(), ['exec']],
      () => [['multi'], ...set(), ...publish(), ['exec']],
      // More messages than a connection may have on their way.
      () => (random.below(20) === 0 ? Array.from({ length: 300 }, publish).flat() : []),
    ];
    while (commands.length < 1500)
      commands.push(...(makers[random.below(makers.length)] as () => Command[])());
    const missing: string[] = [];
    let checked = 0;
    listener.onReply = () => {
      for (const count = heard().length; checked < count; checked++)
        missing.push(...(created[checked] ?? []).filter((it) => !cluster.nodesWith(it).length));
    };
    cluster.world.network.conditions.delayMs = 2;
    while (commands.length > 0) {
      writer.write(...commands.splice(0, 1 + random.below(60)));
      const pauseMs = random.below(10);
      await runUntil((ms) => ms === pauseMs);
    }
    await runUntil(() => checked === created.length);
    expect(heard()).toEqual(created.map((_, n) => `${n}`));
    expect(missing).toEqual([]);
  });

  it("a script's message does not overtake an earlier one that is held", async () => {
    const { cluster, key, heard, runUntil } = await start('b');
    const writer = new RespSocket(cluster, 'd');
    const ownKey = [...'0123456789'].find((it) => cluster.ownersOf(it)[0] === 'd') as string;
    for (const scriptKey of [key, ownKey]) {
      const script = ['eval', SET_AND_PUBLISH, '1', scriptKey, 'second'];
      // The node gets to know the script, so that the core could start it.
      await writer.send(script);
      await runUntil((ms) => ms === 20);
      for (const commands of [[script], [['multi'], script, ['exec']]]) {
        const before = heard().length;
        writer.write(['set', key, '1'], ['publish', 'c', 'first'], ...commands);
        await runUntil((ms) => ms === 50);
        expect(heard().slice(before)).toEqual(['first', 'second']);
      }
    }
  });
});
