/**
 * Linearizability checker for one key: searches for an order of the operations that respects
 * real-time precedence and explains every response. This is the algorithm of Wing and Gong
 * ("Testing and verifying concurrent objects", 1993) with Lowe's memoization ("Testing for
 * linearizability", 2017): each pair of linearized set and state is tried once.
 */

/** One operation in the search. */
export interface Step<State> {
  /** Start time. Operations that ended earlier precede it. */
  readonly first: number;
  /** End time. Infinity if it never completed, in which case it may have had no effect. */
  readonly last: number;
  /** Index of the same lane's previous operation, or -1. */
  readonly after: number;
  /** The possible next states; empty if the operation is impossible in `state`. */
  readonly apply: (state: State) => readonly State[];
}

/** Sets of operations are stored as bit masks. */
const STEPS_MAX = 30;

class Search<State> {
  readonly #steps: readonly Step<State>[];
  readonly #idOf: (state: State) => string;
  readonly #tried = new Set<string>();
  /** Bit mask of the completed operations, all of which must be linearized. */
  readonly #required: number;

  constructor(steps: readonly Step<State>[], idOf: (state: State) => string) {
    if (steps.length > STEPS_MAX) throw new Error(`too many operations to check: ${steps.length}`);
    this.#steps = steps;
    this.#idOf = idOf;
    this.#required = steps.reduce(
      (bits, { last }, index) => (last === Number.POSITIVE_INFINITY ? bits : bits | (1 << index)),
      0,
    );
  }

  /** Whether the operations not in `done` can be linearized starting from `state`. */
  canComplete(done: number, state: State): boolean {
    if ((done & this.#required) === this.#required) return true;
    const id = `${done} ${this.#idOf(state)}`;
    if (this.#tried.has(id)) return false;
    this.#tried.add(id);
    const bound = this.#firstEnd(done);
    return this.#steps.some((step, index) => {
      if ((done & (1 << index)) !== 0 || step.first > bound) return false;
      if (step.after >= 0 && (done & (1 << step.after)) === 0) return false;
      return step.apply(state).some((next) => this.canComplete(done | (1 << index), next));
    });
  }

  /** The earliest end among the remaining operations. One that starts later cannot be next. */
  #firstEnd(done: number): number {
    let bound = Number.POSITIVE_INFINITY;
    this.#steps.forEach(({ last }, index) => {
      if ((done & (1 << index)) === 0 && last < bound) bound = last;
    });
    return bound;
  }
}

/** Whether some valid order of the operations explains all responses. */
export function isLinearizable<State>(
  steps: readonly Step<State>[],
  initial: State,
  idOf: (state: State) => string,
): boolean {
  return new Search(steps, idOf).canComplete(0, initial);
}
