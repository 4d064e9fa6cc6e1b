import { afterAll, beforeAll, expect, it } from 'vitest';
import { type RedisServer, startRedis } from '../support/redisServer.js';
import { RespClient } from '../support/respClient.js';
import { type RunScript, scriptRunner } from '../support/scripts.js';
import { SCRIPT_CORPUS } from './scriptCorpus.js';

const values = ['a', Uint8Array.of(0, 0xff, 0x80, 13, 10)];
let redis: RedisServer;
let run: RunScript;

beforeAll(async () => {
  [redis, run] = await Promise.all([startRedis(), scriptRunner()]);
}, 300_000);
afterAll(() => redis.stop());

it.each([2, 3] as const)(
  'scripts reply with the same bytes as in Redis (RESP%i)',
  async (version) => {
    const client = await RespClient.connect(redis.port, version);
    const differences = [];
    for (const script of SCRIPT_CORPUS) {
      await client.call('FLUSHALL');
      const expected = await client.raw('EVAL', script, 1, 'k', ...values);
      const actual = run(script, { keys: ['k'], values, version });
      if (actual !== expected) differences.push({ script, expected, actual });
    }
    await client.close();
    expect(differences).toEqual([]);
  },
);
