/** `--threads` is in effect with the default listener. `testVersions` runs it on each Node. */
import { expect, it } from 'vitest';
import { HAS_NATIVE } from '../e2e/support/listeners.js';
import { get, RawSocket, set } from '../e2e/support/rawSocket.js';
import { startTemporaryServer } from '../e2e/support/temporaryServer.js';

it('two I/O threads share the connections and the store', async () => {
  const environment = { ORLOP_FAULT_INJECTION: '1', ORLOP_LISTENER: 'auto' };
  const server = await startTemporaryServer({ flags: ['--threads', '2'], environment });
  const stats = await (await fetch(`${server.httpUrl}/v1/stats`)).json();
  expect(stats).toMatchObject({
    server: { node: process.version },
    settings: { listener: HAS_NATIVE ? 'native' : 'portable', threads: 2 },
  });

  // Consecutive connections go to different threads, so the failure of one closes exactly one.
  const sockets = [await RawSocket.connect(server.url), await RawSocket.connect(server.url)];
  for (const [n, socket] of sockets.entries()) await socket.request(set(1, `key${n}`, `by ${n}`));
  process.kill(server.pid, 'SIGUSR2');
  const lost = await Promise.race(sockets.map(({ closed }, n) => closed.then(() => n)));
  const response = await sockets[1 - lost]?.request(get(2, `key${lost}`));
  expect(Buffer.from(response?.body ?? []).toString()).toBe(`by ${lost}`);
});
