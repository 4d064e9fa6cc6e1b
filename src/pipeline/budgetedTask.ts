/**
 * Runs the work that a protocol or a service does for a request, such as decoding it. Most of it is
 * too cheap to wait for a fair turn, and its cost is not known in advance. So a task first runs at
 * once, and starts again in a turn if it charges more than the lowest budget that a role can have.
 */
import {
  DEFAULT_WORK_LIMITS,
  MIN_MAX_WORK,
  OverBudgetError,
  WorkBudget,
} from '../base/workBudget.js';
import { StatusError } from '../protocol/errors.js';
import { STATUS } from '../protocol/status.js';
import type { Principal } from '../security/principal.js';
import type { Pipeline } from './pipeline.js';

export interface TaskContext {
  readonly pipeline: Pick<Pipeline, 'runInTurn' | 'recordOverBudget'>;
  readonly principal: Principal;
  /** Stands for the connection. */
  readonly source: object;
  /** Names the request in the audit log. */
  readonly action: string;
  /** For a request with several tasks. By default, each task has a budget of its own. */
  readonly budget?: WorkBudget | undefined;
}

/** The result of a task that was interrupted, and the exception that interrupts it. */
export const NEEDS_TURN = Symbol('needs a turn');

/** The work that is done outside a turn. */
export class InlineBudget extends WorkBudget {
  constructor() {
    super(DEFAULT_WORK_LIMITS);
  }

  override charge(units: number): void {
    this.used += units;
    if (this.used > MIN_MAX_WORK) throw NEEDS_TURN;
  }

  /** `task` must have no effects before its last charge. */
  attempt<T>(task: () => T): T | typeof NEEDS_TURN {
    try {
      return this.run(task);
    } catch (thrown) {
      if (thrown === NEEDS_TURN) return NEEDS_TURN;
      throw thrown;
    }
  }
}

/** Whether a charge threw this. A task that catches exceptions must throw these again. */
export function isFromBudget(thrown: unknown): boolean {
  return thrown === NEEDS_TURN || thrown instanceof OverBudgetError;
}

/** Rejects with what `task` throws, or with `TOO_LARGE` if it exceeds the principal's budget. */
export async function runCostly<T>(context: TaskContext, task: () => T): Promise<T> {
  const { pipeline, principal, source, action, budget } = context;
  try {
    return await pipeline.runInTurn(principal, source, task, budget);
  } catch (thrown) {
    if (!(thrown instanceof OverBudgetError)) throw thrown;
    pipeline.recordOverBudget(principal, action);
    throw new StatusError(STATUS.TOO_LARGE, thrown.message);
  }
}

/** Runs a cheap task at once, and another one with `runCostly`. See `InlineBudget.attempt`. */
export function runBudgeted<T>(context: TaskContext, task: () => T): T | Promise<T> {
  const result = new InlineBudget().attempt(task);
  return result === NEEDS_TURN ? runCostly(context, task) : result;
}

/** For optional work: false if `charge` returns false, or exceeds the running budget. */
export function fitsBudget(charge: () => unknown): boolean {
  try {
    return charge() !== false;
  } catch (thrown) {
    if (thrown instanceof OverBudgetError) return false;
    throw thrown;
  }
}
