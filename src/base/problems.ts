/** Reports all problems of an input at once, so that its author need not fix them one by one. */
import { InputError } from './errors.js';

/** Several problems, with one line of the message for each. */
class InputErrors extends InputError {
  readonly problems: readonly string[];

  constructor(problems: readonly string[]) {
    super([`${problems.length} problems:`, ...problems].join('\n  - '));
    this.problems = problems;
  }
}

/** One error that lists each distinct problem. There must be at least one. */
export function errorOf(problems: readonly string[]): InputError {
  const distinct = [...new Set(problems)];
  return distinct.length > 1 ? new InputErrors(distinct) : new InputError(distinct[0]);
}

/** Throws the `errorOf` the problems, unless there are none. */
export function throwProblems(problems: readonly string[]): void {
  if (problems.length > 0) throw errorOf(problems);
}

/**
 * Runs every step, and returns their results. If any throw `InputError`, the others still run, and
 * one `InputError` then lists all their problems. Calls may be nested.
 */
export function runAll<const Results extends readonly unknown[]>(
  steps: { readonly [At in keyof Results]: () => Results[At] },
): Results {
  const problems: string[] = [];
  const results = steps.map((step) => {
    try {
      return step();
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      problems.push(...(error instanceof InputErrors ? error.problems : [error.message]));
      return undefined;
    }
  });
  throwProblems(problems);
  return results as unknown as Results;
}

/** Like `items.map(step)`, with the error of `runAll`. */
export function mapAll<Item, Result>(
  items: readonly Item[],
  step: (item: Item) => Result,
): Result[] {
  return runAll<Result[]>(items.map((item) => () => step(item)));
}
