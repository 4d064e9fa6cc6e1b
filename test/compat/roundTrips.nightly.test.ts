/** Export, import, backup and restore keep the values that random commands have built. */
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { seededRandom } from '../../src/base/random.js';
import { KIB } from '../../src/base/sizes.js';
import { MAX_TTL_MS } from '../../src/protocol/wire.js';
import { keyspaceCommandOf } from '../../src/redis/engine/commandTable.js';
import { orlop } from '../e2e/support/cli.js';
import { startServer } from '../e2e/support/server.js';
import { bytesOf, Inputs, KEY_NAMES } from '../model/support/redisFuzz/inputs.js';
import { openClient } from '../support/openClient.js';
import { startRedis } from '../support/redisServer.js';
import type { RespClient, RespCommand, RespFrame } from '../support/respClient.js';
import { effort, replayLine, seed } from '../support/seed.js';
import { bySet } from '../support/sets.js';
import { tempDir } from '../support/tempDir.js';
import { Draw, KEY_TYPES, LargeDraw } from './differential/draw.js';
import { STREAM_NAMES } from './differential/streamGenerators.js';
import { drawCommands } from './differential/workload.js';

const REPLAY = replayLine('test/compat/roundTrips.nightly.test.ts');
/** In each, every source of commands runs a batch, and its keys are then copied. */
const ROUNDS = effort * bySet({ quick: 8, nightly: 100 });
const BATCH_COMMANDS = 300;
/** An import sets relative TTLs, and lowers the longest ones. */
const IMPORT_TOLERANCE_MS = 60_000;

/** Removes the deadlines that could pass during the test. */
const KEEP_KEY = `local key, hour = KEYS[1], 3600000
  if redis.call('pttl', key) < hour then redis.call('persist', key) end
  if redis.call('type', key).ok ~= 'hash' then return end
  for _, field in ipairs(redis.call('hkeys', key)) do
    if redis.call('hpttl', key, 'fields', 1, field)[1] < hour then
      redis.call('hpersist', key, 'fields', 1, field)
    end
  end`;

/** Random commands seldom build these: counters of 64 bits, and groups ahead of their stream. */
const RARE_STREAMS = `XADD full 1 f v; XSETID full 1 ENTRIESADDED 9223372036854775807
  XGROUP CREATE full g 0 ENTRIESREAD 9007199254740993
  XCLAIM full g c 0 1 FORCE RETRYCOUNT 9007199254740993; XADD full 2 f v
  XADD reset 9 f v; XGROUP CREATE reset g 0; XREADGROUP GROUP g c STREAMS reset >
  XTRIM reset MAXLEN 0; XSETID reset 1 ENTRIESADDED 0; COPY reset refilled; XADD refilled 2 f v`;

interface Source {
  readonly keys: readonly string[];
  batch(): RespCommand[];
}

function differentialSource(draw: Draw, tag: string, favorites?: readonly string[]): Source {
  draw.renewKeys(tag);
  draw.favorites = favorites;
  const keys = draw.keys.filter((key) => !favorites || key.includes('stream'));
  return { keys, batch: () => drawCommands(draw, BATCH_COMMANDS) };
}

/** In a transaction, no command waits. One that is too large would close the connection. */
function fuzzerSource(inputs: Inputs): Source {
  const batch = (): RespCommand[] =>
    Array.from({ length: 2 * BATCH_COMMANDS }, () => inputs.command().map(bytesOf))
      .filter((command) => keyspaceCommandOf(command)?.category === 'write')
      .filter((command) => command.length < 1000 && Buffer.concat(command).length < 512 * KIB)
      .flatMap((command) => [['MULTI'], command, ['EXEC']]);
  return { keys: KEY_NAMES, batch };
}

const textsOf = ({ items = [] }: RespFrame): string[] => items.map(({ text }) => `${text}`);

async function keysOf(client: RespClient): Promise<Buffer[]> {
  return (await client.pipeline([['KEYS', '*']])).flatMap(textsOf).map(bytesOf);
}

async function fill(client: RespClient): Promise<void> {
  const rare = await client.pipeline(RARE_STREAMS.split(/; |\n */).map((it) => it.split(' ')));
  expect(rare.filter(({ type }) => type === '-')).toEqual([]);
  const random = seededRandom(seed);
  const sources = [
    differentialSource(new Draw(random), 'small:'),
    differentialSource(new LargeDraw(random), 'large:'),
    differentialSource(new Draw(random), 'short:', STREAM_NAMES),
    differentialSource(new LargeDraw(random), 'long:', STREAM_NAMES),
    fuzzerSource(new Inputs(random, 16 * KIB, false)),
  ];
  for (let round = 0; round < ROUNDS; round++) {
    for (const { keys, batch } of sources) {
      await client.pipeline(batch());
      // Some keys start again, because a stream at the highest id takes no more entries.
      const keep = (key: string) => [random.below(4) ? 'COPY' : 'RENAME', key, `${round}:${key}`];
      await client.pipeline(keys.map(keep));
    }
  }
  await client.pipeline((await keysOf(client)).map((key) => ['EVAL', KEEP_KEY, 1, key]));
}

async function readValue(client: RespClient, key: Buffer, type: string): Promise<string[]> {
  const read = async (name: string, ...rest: RespCommand) =>
    (await client.pipeline([[name, key, ...rest]]))[0] as RespFrame;
  if (type === 'string') return [(await read('GET')).raw];
  if (type === 'list') return textsOf(await read('LRANGE', 0, -1));
  if (type === 'set') return textsOf(await read('SMEMBERS')).sort();
  // Redis does not always write a score in its shortest form.
  if (type === 'zset')
    return textsOf(await read('ZRANGE', 0, -1, 'WITHSCORES')).map((text, at) =>
      at % 2 === 0 || text.includes('inf') ? text : `${Number(text)}`,
    );
  if (type === 'hash') {
    const fields = textsOf(await read('HKEYS')).sort();
    const names = fields.map(bytesOf);
    const deadlines = await read('HPEXPIRETIME', 'FIELDS', names.length, ...names);
    return [...fields, ...textsOf(await read('HMGET', ...names)), ...textsOf(deadlines)];
  }
  const info = await client.raw('XINFO', 'STREAM', key, 'FULL', 'COUNT', 0);
  // No command sets the times of a consumer.
  return info.replace(/(radix-\S+|idmp-\S+|seen-time|active-time)\s+:\S+/g, '').split('\r\n');
}

interface Item {
  readonly type: string;
  readonly value: readonly string[];
  readonly expiryMs: number;
}

async function readItems(client: RespClient): Promise<Map<string, Item>> {
  const items = new Map<string, Item>();
  for (const key of await keysOf(client)) {
    const type = `${await client.call('TYPE', key)}`;
    const expiryMs = Number(await client.call('PEXPIRETIME', key));
    const value = await readValue(client, key, type);
    items.set(key.toString('latin1'), { type, value, expiryMs });
  }
  return items;
}

it('keeps random values through an export, an import, and a backup and its restore', async () => {
  const flags = ['--resp-port', '0', '--memory', '256mb', '--arenas', '2', '--max-value', '256kb'];
  const [server, node] = await Promise.all([startRedis(), startServer({ flags })]);
  onTestFinished(async () => void (await Promise.all([server.stop(), node.stop('SIGKILL')])));
  const [redis, port] = [await openClient(server.port), await openClient(node.respPort)];
  await fill(port);
  const items = await readItems(port);
  const types = new Set([...items.values()].map(({ type }) => type));
  expect(types, REPLAY).toEqual(new Set(KEY_TYPES));

  const run = async (...args: string[]) => {
    const { code, stdout, stderr } = await orlop([...args, '--url', node.url, '--timeout', '30s']);
    expect(code, `${args[0]}: ${stdout}${stderr}${REPLAY}`).toBe(0);
    return stdout;
  };
  const copy = async (command: string) =>
    JSON.parse(await run(command, server.url, '--json', '--list-skipped'));
  const expectItems = async (client: RespClient, step: string, toleranceMs = 0) => {
    const copies = await readItems(client);
    const lastMs = toleranceMs > 0 ? Date.now() + 0.9 * MAX_TTL_MS : Infinity;
    for (const [key, { expiryMs, ...item }] of items) {
      const message = `${key.slice(0, 60)} after the ${step}; ${REPLAY}`;
      const { expiryMs: copyMs = 0, ...copied } = copies.get(key) ?? {};
      expect(copied, message).toEqual(item);
      const differenceMs = Math.min(copyMs, lastMs) - Math.min(expiryMs, lastMs);
      expect(Math.abs(differenceMs), message).toBeLessThanOrEqual(toleranceMs);
    }
    expect(copies.size, REPLAY).toBe(items.size);
  };

  const file = join(tempDir(), 'backup.orlop');
  await run('backup', file);
  await copy('export');
  await expectItems(redis, 'export');
  expect((await copy('export')).skipped, REPLAY).toEqual({ 'already in Redis': items.size });
  await port.call('FLUSHALL');
  await run('restore', file);
  await expectItems(port, 'restore');
  await port.call('FLUSHALL');
  await copy('import');
  await expectItems(port, 'import', IMPORT_TOLERANCE_MS);
});
