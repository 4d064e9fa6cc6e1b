/** A fake HTTP node and shell for testing CLI commands. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { PassThrough } from 'node:stream';
import { onTestFinished } from 'vitest';
import type { ClientShell, ConnectionFlags } from '../../../../src/cli/connectionFlags.js';

/** A shell whose output can be read from `stdout`. */
export function newShell(flags: ConnectionFlags): ClientShell {
  return {
    stdin: new PassThrough(),
    stdout: new PassThrough(),
    stderr: new PassThrough(),
    environment: {},
    startNode: () => Promise.reject(new Error('the fake shell cannot start a node')),
    exit: () => undefined,
    flags,
    setExitCode: () => undefined,
  };
}

/** Serves `document` for every request until the test ends, recording non-GET requests. */
export async function fakeNode(
  document: object,
): Promise<{ readonly address: string; readonly changes: readonly string[] }> {
  const changes: string[] = [];
  const server = createServer(({ method, url }, response) => {
    if (method !== 'GET') changes.push(`${method} ${url}`);
    response.end(JSON.stringify(document));
  });
  onTestFinished(() => {
    server.closeAllConnections();
    server.close();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, changes };
}
