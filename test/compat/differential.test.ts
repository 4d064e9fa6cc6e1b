/** Sends the same random commands to Orlop and to Redis 8.8, and compares replies and events. */
import { beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { seededRandom } from '../../src/base/random.js';
import { CONSISTENCY_LEVELS } from '../../src/protocol/consistencyLevel.js';
import { KEYSPACE_COMMANDS } from '../../src/redis/engine/commandTable.js';
import { JOINS } from '../../src/redis/port/splitBatch.js';
import { NO_FAULTS, SHARDED } from '../e2e/support/cluster.js';
import type { TestServer } from '../e2e/support/server.js';
import { startTemporaryServer } from '../e2e/support/temporaryServer.js';
import { TestCluster } from '../e2e/support/testCluster.js';
import { randomHyperLogLog } from '../support/hyperLogLogs.js';
import { openClient } from '../support/openClient.js';
import { startRedis } from '../support/redisServer.js';
import {
  encodeCommand,
  type RespArgument,
  RespClient,
  type RespCommand,
  type RespFrame,
} from '../support/respClient.js';
import { effort, replayLine, seed } from '../support/seed.js';
import { bySet, nightlyAfterFirst } from '../support/sets.js';
import { useTempDir } from '../support/tempDir.js';
import { waitFor } from '../support/waitFor.js';
import { Comparison, forRedis, nameOf } from './differential/comparison.js';
import {
  Draw,
  flatten,
  KEY_TYPES,
  type KeyType,
  LargeDraw,
  type Nested,
} from './differential/draw.js';
import { hasSameEvents, subscribeToEvents } from './differential/events.js';
import { STREAM_NAMES } from './differential/streamGenerators.js';
import { compareWaiters } from './differential/waiters.js';
import { drawCommands, keysIn } from './differential/workload.js';

const FILE = 'test/compat/differential.test.ts';
const COMMANDS = effort * bySet({ quick: 24_000, nightly: 400_000 });
const SMALL_COMMANDS = COMMANDS * bySet({ ci: 0.5, nightly: 1 });
const WAITER_STEPS = COMMANDS / 400;
/** A command that has not succeeded by then never does. */
const MAX_COMMANDS = 500_000;
const MAX_PIPELINE = 400;
/** Commands of one slot can take a round trip each, which counts towards the later deadlines. */
const MAX_CLUSTER_PIPELINE = 12;

/** Orlop behaves like Redis' compact encodings: a scan has one page, and -0 is stored as 0. */
const COMPACT = ['hash', 'set', 'zset'].flatMap((type) => [
  `--${type}-max-listpack-value`,
  '65536',
]);

/** Redis ends a blocking command at its next tick. */
const PROMPT_TIMEOUTS = ['--hz', '500'];

function show(command: RespCommand): string {
  const text = (it: RespCommand[number]): string =>
    it instanceof Uint8Array ? Buffer.from(it).toString('latin1') : String(it);
  return JSON.stringify(command.map(text)).replace(/x{20,}/g, ({ length }) => `<${length} x>`);
}

/** Like `RespClient.pipeline`, without invalidations. */
async function repliesOf(client: RespClient, commands: RespCommand[]): Promise<RespFrame[]> {
  client.socket.write(Buffer.concat(commands.map(encodeCommand)));
  const replies: RespFrame[] = [];
  while (replies.length < commands.length) {
    const frame = await client.read();
    if (frame.type !== '>') replies.push(frame);
  }
  return replies;
}

interface Run {
  readonly version: 2 | 3;
  readonly count: number;
  readonly hasTrees: boolean;
  /** With NOLOOP, the response to a call also lists its writes. */
  readonly isTracking?: boolean;
  /** With a value for `notify-keyspace-events`, the events are compared too. */
  readonly events?: string | false;
  /** In a cluster, the hash tags start with this number, which is unique to the run. */
  readonly tag?: string;
  /** Without a tag, the keys start with this number, which is unique to the connection. */
  readonly prefix?: string;
  /** Leaves out the commands that need their keys in one slot. */
  readonly isSpread?: boolean;
  /** See `Draw`. */
  readonly favorites?: readonly string[];
  /** The run goes on beyond `count` until each of these commands has succeeded. */
  readonly required?: readonly string[];
}

/** One connection to Orlop, and one to a Redis of its own. */
async function connectBoth(port: number, run: Omit<Run, 'count'>) {
  const { version, hasTrees, isTracking, events } = run;
  const redis = await startRedis([...COMPACT, ...PROMPT_TIMEOUTS]);
  onTestFinished(() => redis.stop());
  const orlop = await openClient(port, version);
  const reference = await RespClient.connect(redis.port, version);
  const takers = events
    ? await Promise.all([
        subscribeToEvents(port, orlop, events),
        subscribeToEvents(redis.port, reference, events),
      ])
    : undefined;
  if (isTracking) expect(await orlop.call('CLIENT', 'TRACKING', 'ON', 'NOLOOP')).toBe('OK');
  const comparison = new Comparison(hasTrees);
  /** The names of the commands that have succeeded. */
  const succeeded = new Set<string>();
  let sent = 0;
  const expectSameReplies = async (commands: RespCommand[]): Promise<void> => {
    const startMs = Date.now();
    const [actual, expected] = await Promise.all([
      repliesOf(orlop, commands),
      reference.pipeline(commands.map(forRedis)),
    ]);
    comparison.skewMs = Math.max(comparison.skewMs, Date.now() - startMs);
    for (const [at, command] of commands.entries()) {
      const [ours, theirs] = [actual[at] as RespFrame, expected[at] as RespFrame];
      if (theirs.type !== '-' && theirs.text !== 'QUEUED') succeeded.add(nameOf(command));
      if (comparison.isEqual(command, ours, theirs)) continue;
      const recent = commands.slice(Math.max(0, at - 8), at + 1).map(show);
      const replies = [`Orlop: ${show([ours.raw])}`, `Redis: ${show([theirs.raw])}`];
      expect.fail([`command ${sent + at}:`, ...recent, ...replies, replayLine(FILE)].join('\n'));
    }
    sent += commands.length;
  };
  /** For commands whose keys all have `tag`. */
  const expectSameEffects = async (commands: RespCommand[], tag: string): Promise<void> => {
    await expectSameReplies(takers ? commands.filter(hasSameEvents) : commands);
    if (takers === undefined) return;
    const [actual, expected] = await Promise.all([
      takers[0](tag, (command) => repliesOf(orlop, [command])),
      takers[1](tag, (command) => repliesOf(reference, [command])),
    ]);
    if (actual.join() === expected.join()) return;
    const at = Math.max(0, expected.findIndex((event, n) => event !== actual[n]) - 4);
    const keys = expected.slice(at, at + 8).map((event) => event.replace(/^__keyevent\S* /, ''));
    const related = commands.filter((command) => keys.some((key) => command.includes(key)));
    const message = [...related.map(show), replayLine(FILE)].join('\n');
    expect(actual.slice(at, at + 12), message).toEqual(expected.slice(at, at + 12));
  };
  return { expectSameReplies, expectSameEffects, succeeded, orlop, reference };
}

function maySpread(command: RespCommand): boolean {
  const name = String(command[0]).toLowerCase();
  if (['multi', 'exec', 'discard', 'watch'].includes(name)) return false;
  if (nameOf(command).startsWith('sort')) return false;
  return keysIn(command).length <= 1 || JOINS.has(name) || name === 'xread';
}

/** Returns the names of the commands that have succeeded. */
async function compare(port: number, run: Run): Promise<Set<string>> {
  const { version, count, hasTrees, tag, prefix } = run;
  const { expectSameEffects, succeeded } = await connectBoth(port, run);
  const random = seededRandom(seed + version + Number(tag ?? prefix ?? 0));
  const draw = new (hasTrees ? LargeDraw : Draw)(random);
  draw.favorites = run.favorites;
  const isIncomplete = () => run.required?.some((name) => !succeeded.has(name));
  for (let sent = 0; sent < count || (sent < MAX_COMMANDS && isIncomplete()); ) {
    const renews = sent === 0 || draw.chance(0.1);
    // Abandoned keys would fill the node, which would then evict others.
    if (renews && sent > 0) await expectSameEffects([['del', ...draw.keys]], draw.tag);
    // Another tag also means another master, which may be the node of the connection.
    if (renews) draw.renewKeys(tag ? `{${tag}.${sent}}` : prefix && `${prefix}.`);
    const commands = drawCommands(draw, draw.between(1, tag ? MAX_CLUSTER_PIPELINE : MAX_PIPELINE));
    await expectSameEffects(run.isSpread ? commands.filter(maySpread) : commands, draw.tag);
    sent += commands.length;
  }
  return succeeded;
}

async function startNode(...flags: string[]): Promise<TestServer> {
  return startTemporaryServer({ flags: ['--resp-port', '0', ...flags] });
}

it.each([
  ...nightlyAfterFirst([
    { version: 2, sizes: 'small', count: SMALL_COMMANDS },
    { version: 3, sizes: 'small', count: SMALL_COMMANDS, events: 'EA' },
  ]),
  { version: 3, sizes: 'around 4 KiB', count: COMMANDS / 3, events: 'EA' },
] as const)('replies like Redis in RESP$version, with collections $sizes', async (run) => {
  const node = await startNode();
  const required = KEYSPACE_COMMANDS.map(({ name }) => name.split('|')[0] as string);
  const hasTrees = run.sizes !== 'small';
  const succeeded = await compare(node.respPort, { ...run, hasTrees, required });
  expect(required.filter((name) => !succeeded.has(name))).toEqual([]);
});

it.each(
  nightlyAfterFirst([
    { arenas: 3, version: 3, hasTrees: true, events: 'EA' },
    { arenas: 1, version: 2, hasTrees: false },
  ] as const),
)('replies like Redis to stream commands in RESP$version, with $arenas arenas', async (run) => {
  const node = await startNode('--arenas', `${run.arenas}`);
  await compare(node.respPort, { ...run, count: SMALL_COMMANDS / 4, favorites: STREAM_NAMES });
});

it.each(nightlyAfterFirst([1, 3]))(
  'replies like Redis on four threads at once, with %i arenas',
  async (arenas) => {
    const { respPort } = await startNode('--threads', '4', '--arenas', `${arenas}`);
    const runs: Run[] = [
      { version: 2, hasTrees: false, count: SMALL_COMMANDS / 6 },
      { version: 2, hasTrees: true, count: SMALL_COMMANDS / 15 },
      { version: 3, hasTrees: false, count: SMALL_COMMANDS / 6, events: arenas > 1 && 'KEA' },
      { version: 3, hasTrees: true, count: SMALL_COMMANDS / 15, events: arenas > 1 && 'KEA' },
    ];
    await Promise.all(
      runs.map((run, n) => compare(respPort, { ...run, prefix: `${arenas}${n}0` })),
    );
    await compareWaiters([respPort], WAITER_STEPS, replayLine(FILE));
  },
);

it('counts like Redis as a HyperLogLog grows, and exchanges its values with Redis', async () => {
  const node = await startNode('--memory', '32mb', '--max-value', '1mb');
  const both = await connectBoth(node.respPort, { version: 3, hasTrees: false });
  const bytesIn = async (client: RespClient): Promise<Buffer> =>
    Buffer.from((await client.raw('GET', 'own')).replace(/^.*\r\n/, '').slice(0, -2), 'latin1');
  for (let added = 0; added < 300_000; ) {
    const length = 1 + Math.ceil(added / 8);
    const elements = Array.from({ length }, () => `${seed}:${added++}`.padEnd(added % 40, 'x'));
    await both.expectSameReplies([['pfadd', 'own', ...elements]]);
    // Redis has not yet stored the count in its value.
    const [ours, theirs] = [await bytesIn(both.orlop), await bytesIn(both.reference)];
    await both.orlop.call('SET', 'other', theirs);
    await both.reference.call('SET', 'other', ours);
    await both.expectSameReplies([
      ['pfcount', 'own'],
      ['pfcount', 'other'],
      ['pfcount', 'other', 'absent'],
      ['pfadd', 'other', ...elements.slice(0, 50)],
      ['pfadd', 'other', 'a', 'b', 'c'],
      ['pfmerge', 'other', 'own'],
      ['pfcount', 'other'],
    ]);
  }
  await both.expectSameReplies([['get', 'own']]);

  // These strings have several pages, and different lengths.
  const operators = ['and', 'or', 'xor', 'one', 'diff', 'diff1', 'andor'];
  const random = seededRandom(seed);
  for (let n = 0; n < 40; n++) {
    const bit = (): number => random.below(2 ** 22);
    const beforePage = 2 ** (12 + random.below(10)) - random.below(64);
    await both.expectSameReplies([
      ['setbit', 'bits', bit(), 1],
      ['bitfield', 'bits', 'incrby', 'i64', beforePage, -n, 'get', 'u63', beforePage - 9],
      ['bitfield_ro', 'bits', 'get', 'i64', beforePage + 1],
      ['bitop', 'not', 'inverse', 'bits'],
      ['bitpos', 'bits', 1, bit(), -1, 'bit'],
      ['bitpos', 'inverse', 0, bit(), bit(), 'bit'],
      ['bitop', 'one', 'mixed', 'bits', 'inverse', 'own'],
      ['digest', 'mixed'],
      ['setbit', `short ${n}`, beforePage, 1],
      ['bitop', operators[n % operators.length] as string, 'mixed', 'own', `short ${n}`, 'inverse'],
      ['digest', 'mixed'],
    ]);
  }
});

describe('a node with a disk tier', () => {
  const temp = useTempDir();
  const POOLS = COMMANDS / 300;
  const POOLS_PER_ROUND = 200;
  const FILLERS = Array.from({ length: 160 }, (_, n) => `filler:${n}`);

  /** Gives each key a value that is large enough for the tier, and too small for a tree. */
  function fill(draw: Draw): RespCommand[] {
    const members = (): RespArgument[] => ['x'.repeat(300), ...draw.some(() => draw.element())];
    const commands: Record<KeyType, (key: string) => Nested> = {
      string: (key) => ['set', key, 'x'.repeat(draw.between(300, 3000))],
      hash: (key) => ['hset', key, members().map((it) => [it, draw.between(0, 9)])],
      list: (key) => ['rpush', key, members()],
      set: (key) => ['sadd', key, members()],
      zset: (key) => ['zadd', key, members().map((it) => [draw.between(-8, 8), it])],
      stream: (key) => ['xadd', key, 1, members().map((it) => [it, it])],
    };
    const fills = KEY_TYPES.flatMap((type) =>
      draw.keys.filter((key) => key.startsWith(draw.tag + type)).map(commands[type]),
    );
    const sketch = randomHyperLogLog(draw.random);
    if (sketch.length >= 300) fills.push(['set', draw.keyFor('hll'), sketch]);
    return fills.map(flatten);
  }

  it('replies like Redis to commands whose values are on disk', async () => {
    const sizes = ['--memory', '32mb', '--max-value', '1mb', '--tier', 'ssd:256mb'];
    const node = await startNode('--data-dir', temp.dataDir, ...sizes);
    const stats = async () =>
      (await (await fetch(`${node.httpUrl}/v1/stats`)).json()) as {
        log: { records: number };
        tier: { items: number; hits: number };
      };
    const { expectSameReplies } = await connectBoth(node.respPort, { version: 3, hasTrees: false });
    const random = seededRandom(seed);
    const client = await openClient(node.respPort);
    for (let from = 0; from < POOLS; from += POOLS_PER_ROUND) {
      const draws = Array.from({ length: POOLS_PER_ROUND }, () => new Draw(random));
      for (const [n, draw] of draws.entries()) draw.renewKeys(`${from + n}.`);
      const fills = draws.flatMap(fill);
      const before = await stats();
      await expectSameReplies(fills);
      // A value is lost if it is evicted before it has reached the log.
      const logged = async () => (await stats()).log.records - before.log.records;
      await expect.poll(logged).toBeGreaterThanOrEqual(fills.length);
      // Keys that are read push out those that are not.
      for (const key of FILLERS)
        await client.pipeline([
          ['setrange', key, 256 * 1024, 'x'],
          ['getrange', key, 0, 0],
        ]);
      await client.call('del', ...FILLERS);
      expect((await stats()).tier.items).toBeGreaterThan(0.9 * fills.length);
      for (const draw of draws)
        await expectSameReplies([...drawCommands(draw, 25), ['del', ...draw.keys]]);
      expect((await stats()).tier.hits - before.tier.hits).toBeGreaterThan(3 * draws.length);
    }
  });
});

describe('a cluster', () => {
  const cluster = TestCluster.shared([...NO_FAULTS, '--resp-port', '0', ...SHARDED]);
  beforeAll(async () => {
    await cluster.waitUntilReady();
    // On a busy machine, a forwarded script could time out while its node loads the interpreter.
    for (const { respPort } of cluster.servers) {
      const client = await RespClient.connect(respPort);
      await waitFor(async () => expect(await client.call('EVAL', 'return 1', 0)).toBe(1));
      await client.close();
    }
  });
  const runs = CONSISTENCY_LEVELS.flatMap((level) =>
    [false, true].map((isTracking) => ({ level, isTracking })),
  ).map((run, n) => ({ ...run, n }));

  it.each(nightlyAfterFirst(runs))(
    'replies like Redis at $level, tracking: $isTracking',
    async (run) => {
      const { level, isTracking, n } = run;
      const { httpUrl, respPort } = cluster.at(n % 3);
      const body = JSON.stringify({ settings: { consistency: level } });
      const headers = { 'content-type': 'application/json' };
      const changed = await fetch(`${httpUrl}/v1/settings`, { method: 'POST', headers, body });
      expect(changed.status).toBe(200);
      // The last runs have them, since they stay on.
      const events = n >= runs.length - 2 && 'KEA';
      const common = { version: 3, isTracking, events } as const;
      await compare(respPort, { ...common, count: COMMANDS / 60, hasTrees: false, tag: `${n}0` });
      await compare(respPort, { ...common, count: COMMANDS / 300, hasTrees: true, tag: `${n}1` });
      // The events of different nodes have no order.
      const spread = { ...common, events: false, isSpread: true, prefix: `${n}3` } as const;
      await compare(respPort, { ...spread, count: COMMANDS / 30, hasTrees: false });
      const ports = cluster.servers.map((server) => server.respPort);
      if (!isTracking) await compareWaiters(ports, WAITER_STEPS / 3, replayLine(FILE), `${n}2`);
    },
  );
});
