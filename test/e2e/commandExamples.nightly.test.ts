/** The examples of the command table, which `npm run bench -- commands` measures. */
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import {
  createFixtures,
  expand,
  fixturesOf,
  isFixture,
  parseExample,
} from '../../bench/commands/examples.js';
import { cycleWorkload } from '../../bench/commands/load.js';
import { withCleanup } from '../../bench/lib/cleanup.js';
import { seededRandom } from '../../src/base/random.js';
import { KEYSPACE_COMMANDS } from '../../src/redis/engine/commandTable.js';
import { keysOf } from '../../src/redis/engine/redisCommand.js';
import { RespClient } from '../support/respClient.js';
import { startServer, type TestServer } from './support/server.js';

const SIZE_COMMANDS = {
  string: 'STRLEN',
  hash: 'HLEN',
  list: 'LLEN',
  set: 'SCARD',
  zset: 'ZCARD',
  stream: 'XLEN',
};
let server: TestServer;
let client: RespClient;

beforeAll(async () => {
  server = await startServer({ flags: ['--resp-port', '0'] });
  client = await RespClient.connect(server.respPort, 2);
});
afterAll(async () => {
  client.close();
  await server.stop('SIGKILL');
});

function rowOf([first, second]: readonly string[]) {
  const names = [`${first}`, `${first}|${second}`].map((name) => name.toLowerCase());
  return KEYSPACE_COMMANDS.find(({ name }) => names.includes(name));
}

async function describeKey(key: string) {
  const type = (await client.call('TYPE', key)) as keyof typeof SIZE_COMMANDS | 'none';
  return { key, type, size: type === 'none' ? 0 : await client.call(SIZE_COMMANDS[type], key) };
}

describe.each(KEYSPACE_COMMANDS)('the example of $name', ({ name, example }) => {
  const cycle = parseExample(example);

  it('runs its command, and names fixtures as its keys and nowhere else', () => {
    expect(cycle.map((words) => rowOf(words)?.name)).toContain(name);
    for (const words of cycle) {
      const spec = rowOf(words)?.keys;
      const args = words.map((word) => Buffer.from(word));
      expect(spec && keysOf(spec, args).map(String)).toEqual(words.filter(isFixture));
    }
  });

  it('repeats without an error or a null, and keeps its data in a steady state', async () => {
    const describeKeys = async (names: readonly string[]) => {
      const keys = [];
      for (const fixture of names) keys.push(await describeKey(`${fixture}:${name}`));
      return keys;
    };
    const run = async (commands: readonly (readonly string[])[]): Promise<void> => {
      for (const words of commands) {
        const reply = await client.call(...words);
        expect([reply].flat(2).filter((it) => it === null || it instanceof Error)).toEqual([]);
      }
    };
    const all = fixturesOf(cycle);
    const existing = all.filter((fixture) => fixture !== 'other');
    const typesOf = async () => (await describeKeys(existing)).map(({ type }) => type);
    // A number's length varies with its value.
    const sized = all.filter((fixture) => fixture !== 'number');
    const commands = expand(cycle, name, seededRandom(1));

    await run(createFixtures(all, name));
    const types = await typesOf();
    await run(commands);
    const afterFirst = await describeKeys(sized);
    await run(commands);
    expect(await describeKeys(sized)).toEqual(afterFirst);
    expect(await typesOf()).toEqual(types);
    expect(types).not.toContain('none');
  });
});

describe('the load of an example', () => {
  const shape = { connections: 3, depth: 4, keys: 6, passes: 12 };
  const runOnce = (example: string): Promise<number> =>
    withCleanup(async (defer) => {
      const target = { port: server.respPort, isCluster: false };
      return (await cycleWorkload(parseExample(example), shape)(target, defer))(0);
    });

  it('counts commands, and deletes its keys', async () => {
    expect(await runOnce('RENAME string other; GET other; RENAME other string')).toBe(12);
    expect(await client.call('KEYS', '*:[0-9]')).toEqual([]);
  });

  it('fails on an error', async () => {
    await expect(runOnce('GET hash')).rejects.toThrow('replied WRONGTYPE');
  });
});
