/** The first commands of a client that connects to a single node as soon as its port is open. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { openClient } from '../support/openClient.js';
import type { RespClient } from '../support/respClient.js';
import { tempDir } from '../support/tempDir.js';
import { freePort } from './support/ports.js';
import { startServer } from './support/server.js';

const DURABLE = ['--unsharded-databases', '0', '--quota', '0=16mb:noeviction'];

async function connectEarly(port: number): Promise<RespClient> {
  for (; ; await sleep(1)) {
    const client = await openClient(port).catch(() => undefined);
    if (client !== undefined) return client;
  }
}

it.each([
  ['a durable database', [...DURABLE, '--threads', '2']],
  ['no I/O threads', ['--threads', '0']],
  ['itself to expect', ['--bootstrap-expect', '1']],
])('a node with %s refuses no command at its start and its restart', async (_, own) => {
  const port = await freePort();
  const flags = ['--resp-port', `${port}`, '--data-dir', tempDir(), '--fsync', 'always', ...own];
  let count = 0;
  for (let start = 0; start < 2; start++) {
    let isReady = false;
    const starting = startServer({ flags }).finally(() => {
      isReady = true;
    });
    onTestFinished(async () => void (await (await starting).stop('SIGKILL')));
    const client = await Promise.race([connectEarly(port), starting.then(() => openClient(port))]);
    do expect(await client.call('INCR', 'visits')).toBe(++count);
    while (!isReady);
    await (await starting).stop('SIGKILL');
  }
});
