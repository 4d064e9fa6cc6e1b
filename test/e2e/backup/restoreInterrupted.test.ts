/** `orlop restore` through a proxy that interrupts it at a chosen request. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, request, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { packageFile } from '../../../src/base/packageRoot.js';
import { type Client, connect } from '../../../src/client/index.js';
import { partialRestoreMessage } from '../../../src/protocol/http/partialRestore.js';
import { problemOf } from '../../../src/protocol/http/problem.js';
import { tempDir } from '../../support/tempDir.js';
import { orlop } from '../support/cli.js';
import { plainEnvironment, startServer, type TestServer } from '../support/server.js';

const KEYS = Array.from({ length: 200 }, (_, n) => `key ${n}`);
const VALUE = 'v'.repeat(10_000);
const file = join(tempDir(), 'all.orlop');

let server: TestServer;
let client: Client;
let flags: string[];
/** The faults of the next uploads. Those without an entry reach the node. */
let faults: (((response: ServerResponse) => void) | undefined)[] = [];

const proxy = createServer((incoming, response) => {
  const { method, url } = incoming;
  const fault = method === 'POST' ? faults.shift() : undefined;
  if (fault !== undefined) incoming.resume().on('end', () => fault(response));
  else {
    const forwarded = request(`${server.httpUrl}${url}`, { method, agent: false }, (reply) =>
      reply.pipe(response.writeHead(reply.statusCode ?? 500)),
    );
    incoming.pipe(forwarded);
  }
});

const disconnect = (response: ServerResponse): void => void response.destroy();
const refuse = (code: string, detail: string) => (response: ServerResponse) =>
  void response.writeHead(503).end(JSON.stringify(problemOf(503, code, detail)));

async function storedKeys(): Promise<number> {
  return (await client.getMany(KEYS)).filter((value) => value === VALUE).length;
}

/** The message for the keys that are on the node now. */
async function partial(remedy: string): Promise<string> {
  const count = await storedKeys();
  return `; the restore is partial, with at least ${count} items restored. To finish it, ${remedy}`;
}

beforeAll(async () => {
  server = await startServer({ flags: ['--memory', '64mb'] });
  client = connect(server.url, { timeoutMs: 60_000 });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  flags = ['--url', `127.0.0.1:${(proxy.address() as AddressInfo).port}`, '--timeout', '60s'];
  await client.setMany(KEYS.map((key) => [key, VALUE]));
  expect((await orlop(['backup', file, '--url', server.url, '--timeout', '60s'])).code).toBe(0);
});
beforeEach(() => client.clear());
afterAll(async () => {
  proxy.closeAllConnections();
  proxy.close();
  await client.close();
  await server.stop();
});

it('after a signal, the same command finishes it, once the node has ended the first', async () => {
  const args = [packageFile('dist', 'src', 'main.js'), 'restore', file, '--json', ...flags];
  const child = spawn(process.execPath, args, { env: plainEnvironment() });
  faults = [undefined, () => child.kill('SIGINT')];
  const [stderr, [, signal]] = await Promise.all([text(child.stderr), once(child, 'close')]);
  const message = `interrupted by SIGINT${await partial('run the same command again')}`;
  expect([signal, JSON.parse(stderr)]).toEqual([
    'SIGINT',
    { error: { code: 'INTERRUPTED', message } },
  ]);
  faults = [refuse('BUSY', 'a restore is already in progress')];
  expect(await orlop(['restore', file, ...flags])).toMatchObject({ code: 0, stderr: '' });
  expect(await storedKeys()).toBe(KEYS.length);
});

it('a lost connection makes it partial, and a pipe must be repeated from its start', async () => {
  faults = [undefined, disconnect];
  const { code, stderr } = await orlop(['restore', '-', ...flags], { stdin: readFileSync(file) });
  const remedy = 'remove the cause, then run the same command again, with the whole backup as its';
  expect([code, stderr]).toEqual([3, expect.stringContaining(await partial(remedy))]);
});

it('an error of the node is reported with the count of all requests', async () => {
  const detail = partialRestoreMessage('too few owners', 1, 'send the whole backup again');
  faults = [undefined, undefined, refuse('UNAVAILABLE', detail)];
  const { code, stderr } = await orlop(['restore', file, ...flags]);
  const remedy = 'remove the cause, then run the same command again';
  expect([code, stderr]).toEqual([4, `orlop: too few owners${await partial(remedy)}\n`]);
});

it('a truncated pipe asks for an intact copy', async () => {
  const stdin = readFileSync(file).subarray(0, -8);
  const { code, stderr } = await orlop(['restore', '-', ...flags], { stdin });
  const message = await partial('restore an intact copy of the whole backup');
  expect([code, stderr]).toEqual([2, expect.stringContaining(message)]);
});

it('a failure of the first request is partial only if the node may have written', async () => {
  faults = [disconnect, refuse('UNAVAILABLE', 'not now')];
  expect((await orlop(['restore', file, ...flags])).stderr).toContain('restore may be partial');
  expect((await orlop(['restore', file, ...flags])).stderr).toBe('orlop: not now\n');
});
