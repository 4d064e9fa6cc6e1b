import { onTestFinished } from 'vitest';
import { type ServerOptions, startServer, type TestServer } from './server.js';

/** Starts a node that is killed when the current test ends. */
export async function startTemporaryServer(options?: ServerOptions): Promise<TestServer> {
  const server = await startServer(options);
  onTestFinished(async () => void (await server.stop('SIGKILL')));
  return server;
}
