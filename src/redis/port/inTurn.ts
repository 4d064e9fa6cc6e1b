/** Costly work of the Redis port that does not run in a CALL. */
import type { WorkBudget } from '../../base/workBudget.js';
import { runCostly } from '../../pipeline/budgetedTask.js';
import type { RespClient } from './serverCommand.js';

/** `runCostly` for a part of the command `action`. Pass one `budget` to all parts of a command. */
export function inTurn<T>(
  client: RespClient,
  action: string,
  task: () => T,
  budget?: WorkBudget,
): Promise<T> {
  const { principal, host } = client;
  const { pipeline } = host.thread;
  return runCostly({ pipeline, principal, source: client, action, budget }, task);
}
