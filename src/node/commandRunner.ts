import type { RunCommands } from '../server/http/exchange.js';
import type { ServerThread } from '../server/serverThread.js';

/** Loads the server of the Redis protocol, which a node without a Redis port may never need. */
export async function loadCommandRunner(thread: ServerThread): Promise<RunCommands> {
  const { createCommandRunner } = await import('../redis/port/httpCommands.js');
  return createCommandRunner(thread);
}
