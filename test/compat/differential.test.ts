/** Sends the same random commands to Orlop and to Redis 8.8, and compares every reply. */
import { expect, it, onTestFinished } from 'vitest';
import { seededRandom } from '../../src/base/random.js';
import { KEYSPACE_COMMANDS } from '../../src/redis/datatypes/commandTable.js';
import { startServer } from '../e2e/support/server.js';
import { startRedis } from '../support/redisServer.js';
import { RespClient, type RespCommand, type RespFrame } from '../support/respClient.js';
import { effort, replayLine, seed } from '../support/seed.js';
import { byTier } from '../support/tier.js';
import { Comparison, nameOf } from './differential/comparison.js';
import { Draw, LargeDraw } from './differential/draw.js';
import { drawCommands } from './differential/workload.js';

const FILE = 'test/compat/differential.test.ts';
const COMMANDS = effort * byTier({ quick: 100_000, nightly: 500_000 });
const MAX_PIPELINE = 400;

/** Orlop behaves like Redis' compact encodings: a scan has one page, and -0 is stored as 0. */
const COMPACT = ['hash', 'set', 'zset'].flatMap((type) => [
  `--${type}-max-listpack-value`,
  '65536',
]);

function show(command: RespCommand): string {
  const text = (it: RespCommand[number]): string =>
    it instanceof Uint8Array ? Buffer.from(it).toString('latin1') : String(it);
  return JSON.stringify(command.map(text)).replace(/x{20,}/g, ({ length }) => `<${length} x>`);
}

const RUNS = [
  { version: 2, sizes: 'small', count: COMMANDS },
  { version: 3, sizes: 'small', count: COMMANDS },
  { version: 3, sizes: 'around 4 KiB', count: COMMANDS / 4 },
] as const;

it.each(RUNS)('replies like Redis in RESP$version, with collections $sizes', async (run) => {
  const { version, sizes, count } = run;
  const hasTrees = sizes !== 'small';
  const redis = await startRedis(COMPACT);
  onTestFinished(() => redis.stop());
  const node = await startServer({ flags: ['--resp-port', '0'] });
  onTestFinished(async () => void (await node.stop('SIGKILL')));
  const orlop = await RespClient.connect(node.respPort, version);
  const reference = await RespClient.connect(redis.port, version);
  const draw = new (hasTrees ? LargeDraw : Draw)(seededRandom(seed + version));
  const comparison = new Comparison(hasTrees);
  const succeeded = new Set<string>();
  for (let sent = 0; sent < count; ) {
    const commands = drawCommands(draw, draw.between(1, MAX_PIPELINE));
    const startMs = Date.now();
    const [actual, expected] = await Promise.all([
      orlop.pipeline(commands),
      reference.pipeline(commands),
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
  }
  const names = KEYSPACE_COMMANDS.map(({ name }) => name.split('|')[0] as string);
  expect(names.filter((name) => !succeeded.has(name))).toEqual([]);
});
