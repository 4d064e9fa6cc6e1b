/**
 * Compares the invalidations for a client's own commands, and their places, with those of Redis.
 */
import { expect, it, onTestFinished } from 'vitest';
import { startTemporaryServer } from '../e2e/support/temporaryServer.js';
import { openClient } from '../support/openClient.js';
import { startRedis } from '../support/redisServer.js';
import { encodeCommand, RespClient } from '../support/respClient.js';

const script = (...calls: string[]): string =>
  `eval ${calls.map((call) => `redis.call('${call.replaceAll(' ', "','")}')`).join('')} 1 K`;

const READS = ['get K', 'exists K', 'ttl K', 'hget K f', script('get K'), script('get other')];
const WRITES = [
  ...['set K 1', 'set K 2 nx', 'set K 3 xx', 'incr K', 'del K', 'getdel K', 'expire K 999'],
  ...['persist K', 'hset K f 1', 'hdel K f', 'hdel K none', 'rename K other'],
  ...[script('set K 1', 'get K'), script('get K', 'set K 1'), script('get K', 'del K')],
  script('set K 1', 'get K', 'set K 2'),
  ...['multi; set K 1; get K; exec', 'multi; get K; incr K; exec', 'watch K; multi; set K 1; exec'],
];
const SETUPS = ['del K', 'set K 0', 'hset K f 0 g 0'];
/** The last write shows whether the key is still tracked. */
const CASES = SETUPS.flatMap((setup) =>
  READS.flatMap((read) => WRITES.map((write) => `${setup}; ${read}; ${write}; set K end; ping`)),
);

/** The types of the replies, and the pushes among them, for each case. All are pipelined. */
async function transcriptsOf(port: number): Promise<string[]> {
  const client = await openClient(port, 3);
  await client.call('CLIENT', 'TRACKING', 'ON');
  const transcripts: string[] = [];
  for (const [n, text] of CASES.entries()) {
    const commands = text.replaceAll(/K|other/g, (name) => `${name}${n}`).split('; ');
    client.socket.write(Buffer.concat(commands.map((words) => encodeCommand(words.split(' ')))));
    let transcript = `${text}: `;
    for (let frame = await client.read(); frame.text !== 'PONG'; frame = await client.read())
      transcript += frame.type === '>' ? `(${frame.raw.split('\r\n').at(-2)})` : frame.type;
    // Redis repeats a push if one script changes a key twice and reads it in between.
    transcripts.push(transcript.replace(/(\(\w+\))\1/, '$1'));
  }
  return transcripts;
}

it('invalidates what Redis does, at the same places', async () => {
  const redis = await startRedis();
  onTestFinished(() => redis.stop());
  const node = await startTemporaryServer({ flags: ['--resp-port', '0'] });
  // The stream of changes may start late, which is a flush.
  await (await RespClient.connect(node.respPort)).call('CLIENT', 'TRACKING', 'ON');
  expect(await transcriptsOf(node.respPort)).toEqual(await transcriptsOf(redis.port));
});
