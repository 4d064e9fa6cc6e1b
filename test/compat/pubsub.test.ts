/** The pub/sub commands get the same bytes from Orlop as from Redis. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { startServer, type TestServer } from '../e2e/support/server.js';
import { type RedisServer, startRedis } from '../support/redisServer.js';
import { encodeCommand, RespClient } from '../support/respClient.js';

let orlop: TestServer;
let redis: RedisServer;

beforeAll(async () => {
  redis = await startRedis();
  orlop = await startServer({ flags: ['--resp-port', '0', '--threads', '2'] });
});

afterAll(() => Promise.all([orlop?.stop(), redis?.stop()]));

/** Each step is the connection, then commands. A reply with several names has no defined order. */
const STEPS = [
  'a UNSUBSCRIBE; PUNSUBSCRIBE; SUNSUBSCRIBE; UNSUBSCRIBE x y',
  'a SUBSCRIBE; PSUBSCRIBE; SSUBSCRIBE; PUBLISH x; SPUBLISH x y z',
  'b PUBSUB; PUBSUB nothing; PUBSUB NUMPAT x; PUBSUB CHANNELS x y; pubsub shardchannels x y',
  'b PUBSUB CHANNELS; PUBSUB NUMSUB; PUBSUB SHARDNUMSUB; PUBSUB NUMPAT; PUBLISH one lost',
  'b PUBSUB HELP x',
  'a SUBSCRIBE one two one; PSUBSCRIBE o* [^a]?e; SSUBSCRIBE one',
  'a GET k; PUBSUB NUMPAT; NOTHING; PING; PING x; PUNSUBSCRIBE [^a]?e',
  'b PUBLISH one é; PUBLISH other 2; SPUBLISH one 3; SPUBLISH other 4; PUBLISH two ',
  'a PING',
  'b PUBSUB CHANNELS t*; PUBSUB SHARDCHANNELS; PUBSUB NUMSUB one x one; PUBSUB SHARDNUMSUB one two',
  'b PSUBSCRIBE o*; PUBSUB NUMPAT; PUBLISH own 1; PUNSUBSCRIBE',
  'a PUBLISH two own; PING',
  'a UNSUBSCRIBE two x; UNSUBSCRIBE; UNSUBSCRIBE; PUNSUBSCRIBE; GET k; SUNSUBSCRIBE; GET k',
  'a SUBSCRIBE ',
  'b PUBLISH  empty; MULTI; SET k 1; PUBLISH  queued; DEL k; EXEC',
  'a RESET; GET k',
  'b PUBSUB CHANNELS; MULTI; SUBSCRIBE one; EXEC; UNSUBSCRIBE',
  'b MULTI; SUBSCRIBE one two; UNSUBSCRIBE two; EXEC; UNSUBSCRIBE',
  'b MULTI; SSUBSCRIBE one; SUNSUBSCRIBE one; EXEC',
];

async function transcript(port: number, version: 2 | 3): Promise<string[]> {
  const [a, b] = [await RespClient.connect(port, version), await RespClient.connect(port, version)];
  const lines: string[] = [];
  for (const step of STEPS) {
    const client = step.startsWith('a') ? a : b;
    const commands = [...step.slice(2).split('; '), 'PING end-of-step'];
    client.socket.write(Buffer.concat(commands.map((text) => encodeCommand(text.split(' ')))));
    lines.push(step);
    while (!lines.at(-1)?.includes('end-of-step')) lines.push((await client.read()).raw);
  }
  await Promise.all([a.close(), b.close()]);
  return lines;
}

it.each([2, 3] as const)('replies like Redis in RESP%i', async (version) => {
  expect(await transcript(orlop.respPort, version)).toEqual(await transcript(redis.port, version));
});
