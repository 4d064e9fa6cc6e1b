import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { expect, it, onTestFinished } from 'vitest';
import { requestBackup } from '../../../../src/cli/backup/requestBackup.js';
import { problemOf } from '../../../../src/protocol/http/problem.js';
import { newShell } from '../support/fakeNode.js';

it('backs up a node of cluster version 1, but never takes it for its cluster', async () => {
  const detail = 'unknown query parameter; expected plain or keys or strong or incomplete';
  const server = createServer(({ url = '' }, response) => {
    if (!url.includes('scope')) response.end(url);
    else response.writeHead(400).end(JSON.stringify(problemOf(400, 'BAD_REQUEST', detail)));
  });
  onTestFinished(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const flags = { url: `127.0.0.1:${(server.address() as AddressInfo).port}`, timeout: '50s' };
  const shell = newShell(flags);
  const chunks = await requestBackup('node', ['plain'], shell);
  expect(await text(chunks)).toBe('/cache/backup?plain');
  await expect(requestBackup('cluster', [], shell)).rejects.toThrow(/too old.*--node/);
});
