import { once } from 'node:events';
import { createServer, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setImmediate } from 'node:timers/promises';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { classifyError } from '../../../src/cli/failure.js';
import { type Chunks, streamFromNode } from '../../../src/cli/nodeHttp.js';
import { newShell } from './support/fakeNode.js';

const TIMEOUT_MS = 1000;

let server: Server;
let reply: ServerResponse;
let chunks: Chunks;

/** Starts a response and consumes its first chunk. */
beforeEach(async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  server = createServer((_, response) => {
    reply = response;
    reply.write('first');
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `ws://127.0.0.1:${(server.address() as AddressInfo).port}`;
  chunks = await streamFromNode('/', newShell({ url, timeout: `${TIMEOUT_MS}ms` }));
  expect(await nextChunk()).toBe('first');
});
afterEach(() => {
  vi.useRealTimers();
  server.closeAllConnections();
  server.close();
});

async function nextChunk(): Promise<string | undefined> {
  const { value, done } = await chunks.next();
  return done ? undefined : Buffer.from(value).toString();
}

test('a slow consumer does not trigger the timeout', async () => {
  await vi.advanceTimersByTimeAsync(1.5 * TIMEOUT_MS);
  // The timeout would fail the response in the next turn of the event loop.
  await setImmediate();
  reply.end('second');
  expect(await nextChunk()).toBe('second');
  expect(await nextChunk()).toBeUndefined();
});

test('a stall in the middle of a response times out', async () => {
  const failure = nextChunk().catch(classifyError);
  await vi.advanceTimersByTimeAsync(TIMEOUT_MS);
  expect(await failure).toMatchObject({ exitCode: 3, code: 'TIMEOUT' });
});

test('a disconnect in the middle of a response is a connection error', async () => {
  reply.destroy();
  const failure = classifyError(await nextChunk().catch((error: unknown) => error));
  expect(failure).toMatchObject({ exitCode: 3, code: 'DISCONNECTED' });
});
