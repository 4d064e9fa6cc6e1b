/** Loads the Redis commands at their first use, which on many nodes never comes. */
import type { CallRunnerClass } from '../pipeline/callRunner.js';
import type { RunCommands } from '../server/http/exchange.js';
import type { ServerThread } from '../server/serverThread.js';

export const LAZY_CALL_RUNNER = {
  load: async (): Promise<CallRunnerClass> =>
    (await import('../redis/calls/callRunner.js')).RedisCallRunner,
};

/** For `POST /v1/commands`. */
export async function loadCommandRunner(thread: ServerThread): Promise<RunCommands> {
  const { createCommandRunner } = await import('../redis/port/httpCommands.js');
  return createCommandRunner(thread);
}
