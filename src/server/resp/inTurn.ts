/** Costly work of the Redis port that does not run in a CALL. */
import { OverBudgetError, type WorkBudget } from '../../base/workBudget.js';
import { ReplyError } from '../../protocol/resp/reply.js';
import type { RespClient } from './serverCommand.js';

/**
 * Runs a part of the command `name` in a fair turn. Pass one `budget` to all parts of a command.
 * Rejects with `ReplyError` if it exceeds the budget.
 */
export async function inTurn<T>(
  client: RespClient,
  name: string,
  task: () => T,
  budget?: WorkBudget,
): Promise<T> {
  const { principal } = client;
  const { pipeline } = client.host.thread;
  try {
    return await pipeline.runInTurn(principal, client, task, budget);
  } catch (thrown) {
    if (!(thrown instanceof OverBudgetError)) throw thrown;
    pipeline.recordOverBudget(principal, name);
    throw new ReplyError(`ERR ${thrown.message}`);
  }
}
