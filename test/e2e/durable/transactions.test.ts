import { expect, it, onTestFinished } from 'vitest';
import { RespClient } from '../../support/respClient.js';
import { bySet } from '../../support/sets.js';
import { upTo } from '../../support/stores.js';
import { tempDir } from '../../support/tempDir.js';
import { startServer } from '../support/server.js';

const JOBS = bySet({ ci: 600, nightly: 2000 });
const ADD_JOB = `
  local id = redis.call('incr', 'last')
  redis.call('set', 'job:' .. id, ARGV[1])
  redis.call('rpush', 'waiting', id)
  return id`;

it('a kill loses no acknowledged job or move of a durable database, and tears none', async () => {
  const sizes = ['--threads', '2', '--arenas', '3', '--quota', '0=12mb:noeviction'];
  const flags = ['--resp-port', '0', '--data-dir', tempDir(), '--fsync', 'never', ...sizes];
  let server = await startServer({ flags });
  onTestFinished(async () => void (await server.stop('SIGKILL')));
  const acknowledged = { added: 0, moved: 0 };
  const repeat = async (name: keyof typeof acknowledged, ...command: string[]) => {
    const client = await RespClient.connect(server.respPort);
    for (;;) {
      const id = Number(await client.call(...command));
      acknowledged[name] = Math.max(acknowledged[name], id);
    }
  };
  const clients = Promise.allSettled([
    ...upTo(6).map(() => repeat('added', 'EVAL', ADD_JOB, '0', 'x'.repeat(100))),
    ...upTo(2).map(() => repeat('moved', 'BLMOVE', 'waiting', 'active', 'LEFT', 'RIGHT', '0')),
  ]);
  await expect.poll(() => acknowledged.added).toBeGreaterThan(JOBS);
  await server.stop('SIGKILL');
  await clients;

  server = await startServer({ flags });
  const client = await RespClient.connect(server.respPort);
  const list = async (key: string) => (await client.call('LRANGE', key, 0, -1)) as string[];
  const last = Number(await client.call('GET', 'last'));
  const active = await list('active');
  expect(last).toBeGreaterThanOrEqual(acknowledged.added);
  expect(active.length).toBeGreaterThanOrEqual(acknowledged.moved);
  expect([...active, ...(await list('waiting'))]).toEqual(upTo(last).map((n) => `${n + 1}`));
  expect(await client.call('EXISTS', ...upTo(last + 10).map((n) => `job:${n}`))).toBe(last);
});
