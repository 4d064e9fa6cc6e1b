/** Runs the same stated behaviors of field expiry on Redis 8.8.0 and on Orlop. */
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { startServer } from '../e2e/support/server.js';
import { expectBehavior, FIELD_BEHAVIORS } from '../support/fieldBehaviors.js';
import { openClient } from '../support/openClient.js';
import { startRedis } from '../support/redisServer.js';
import { plainValue, RespClient } from '../support/respClient.js';
import { waitFor } from '../support/waitFor.js';
import { subscribeToEvents } from './differential/events.js';

async function startOrlop() {
  const node = await startServer({ flags: ['--resp-port', '0'] });
  return { port: node.respPort, stop: () => node.stop('SIGKILL') };
}

describe.each([
  ['Redis 8.8.0', () => startRedis()],
  ['Orlop', startOrlop],
])('%s', (_, start) => {
  let server: Awaited<ReturnType<typeof start>>;
  let client: RespClient;
  beforeAll(async () => {
    server = await start();
    client = await RespClient.connect(server.port, 3);
  });
  afterAll(async () => {
    await client.close();
    await server.stop();
  });

  // In a transaction, no time passes.
  it.each(Object.entries(FIELD_BEHAVIORS))('%s', (_title, steps) =>
    expectBehavior(steps, async (commands) => {
      const replies = await client.pipeline([['multi'], ...commands, ['exec']]);
      return replies.at(-1)?.items?.map(plainValue) ?? [];
    }),
  );

  it('raises hdel for a past time, one hexpired for fields due together, and del', async () => {
    const take = await subscribeToEvents(server.port, client, 'EA');
    await client.pipeline([
      ['hset', 'events', 'a', 1, 'b', 2, 'c', 3],
      ['hexpire', 'events', 0, 'fields', 1, 'a'],
      ['hpexpire', 'events', 50, 'fields', 2, 'b', 'c'],
    ]);
    const names: string[] = [];
    const collect = async (): Promise<string[]> => {
      const events = await take('events', (command) => client.pipeline([command]));
      names.push(...events.slice(0, -1).map((event) => event.replace(/.*:| .*/g, '')));
      return names;
    };
    await expect.poll(collect).toEqual(['hset', 'hdel', 'hexpire', 'hexpired', 'del']);
  });

  it('expiry invalidates a tracked key, and breaks WATCH', async () => {
    // After a stall, the field can expire before it is read.
    const reader = await waitFor(async () => {
      const opened = await openClient(server.port, 3);
      await opened.call('client', 'tracking', 'on');
      await client.call('hset', 'tracked', 'a', 1, 'b', 2);
      await client.call('hpexpire', 'tracked', 1000, 'fields', 1, 'a');
      const replies = await opened.pipeline([
        ['watch', 'tracked'],
        ['hget', 'tracked', 'a'],
      ]);
      expect(replies.map(plainValue)).toEqual(['OK', '1']);
      return opened;
    });
    expect(plainValue(await reader.read())).toEqual(['invalidate', ['tracked']]);
    expect((await reader.pipeline([['multi'], ['ping'], ['exec']])).map(plainValue)[2]).toBe(null);
  });
});
