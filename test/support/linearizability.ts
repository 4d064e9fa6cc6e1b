/**
 * Checks that a history of a key-value store is linearizable: the search of Wing and Gong ("Testing
 * and verifying concurrent objects", 1993) with the memoisation of Lowe ("Testing for
 * linearizability", 2017), for each group of keys separately.
 *
 * Versions grow from write to write, so they fix the order of most writes. An operation with an
 * unknown outcome takes either the next version that the history mentions, or a hidden version that
 * equals no other. Hidden writes are tried only directly before an operation that may depend on
 * them. The checker does not require a gap in the version numbers for them.
 */
import {
  commandsOf,
  conditionsOf,
  execute,
  HIDDEN,
  type Input,
  matches,
  type Output,
  type Store,
  successesOf,
} from './keyValueModel.js';

export type { Compare, Input, Output, Read, Result, Write } from './keyValueModel.js';

export interface Operation {
  client: number;
  /** All keys of a transaction have one group. Each group starts empty. */
  group: string;
  /** An operation precedes another if its `end` is less than the other's `start`. */
  start: number;
  end: number;
  input: Input;
  /** `failed`: certainly not applied. `unknown`: applied at any time after `start`, or never. */
  outcome: 'ok' | 'failed' | 'unknown';
  output?: Output;
}

/** A bounded search tries this many combinations of hidden writes before each operation. */
const MAX_COMBINATIONS = 200;
/** A sequence of hidden writes costs a prefix as much priority as this many operations gain. */
const HIDDEN_PENALTY = 24;

/**
 * Throws if a group needs more than `maxSteps` executions of the model (3 million by default);
 * the error names the operation at which the search is stuck. That can happen to a bad history with
 * hundreds of unknown operations, and to a good one if many of them add distinct amounts to a key.
 */
export function checkLinearizable(
  history: readonly Operation[],
  { maxSteps = 3_000_000 }: { maxSteps?: number } = {},
): { ok: true } | { ok: false; group: string; reason: string } {
  for (const group of new Set(history.map((operation) => operation.group))) {
    const operations = history.filter((one) => one.group === group && one.outcome !== 'failed');
    const search = new Search(
      operations.sort((a, b) => a.start - b.start),
      maxSteps,
    );
    const inversion = search.findVersionInversion();
    if (inversion !== undefined) return { ok: false, group, reason: inversion };
    // The bounded searches find nearly every linearization, but only the last one disproves it.
    if (![1, 4, 16, Infinity].some((maxVisits) => search.run(maxVisits))) {
      return { ok: false, group, reason: search.reason() };
    }
  }
  return { ok: true };
}

export function toJsonLines(history: readonly Operation[]): string {
  return history.map((operation) => `${JSON.stringify(operation)}\n`).join('');
}

export function fromJsonLines(text: string): Operation[] {
  const lines = text.split('\n').filter((line) => line.trim() !== '');
  // JSON writes an `end` of Infinity as null.
  return lines.map((line) => JSON.parse(line)).map((one) => ({ ...one, end: one.end ?? Infinity }));
}

type Mode = 'bounded' | 'complete';
type Completed = ReturnType<typeof completedOf>;
/** `kind` is equal for interchangeable operations, and `bit` is its place in `State.used`. */
type Unknown = { input: Input; start: number; keys: string[]; kind: string; bit: bigint };

type Move = { keys: string[]; apply(from: State): State | undefined; after: State | undefined };

interface State {
  store: Store;
  /** The number of mentioned versions that are in the past. */
  rank: number;
  /** The completed operations before `next` are linearized, except for `pending`. */
  next: number;
  pending: Completed[];
  /** The unknown operations that are linearized. */
  used: bigint;
  /** Grows with the length of the prefix, and falls with each sequence of hidden writes. */
  priority: number;
}

function keysOf(input: Input): string[] {
  return [...new Set([...commandsOf(input), ...conditionsOf(input)].map(({ key }) => key))];
}

function completedOf(operation: Operation, id: number) {
  const { input, output } = operation;
  if (output === undefined) throw new TypeError(`no output: ${JSON.stringify(operation)}`);
  const successes = successesOf(input, output);
  const items = successes.filter((one) => one.op !== 'del' && one.version !== undefined);
  const version = items.find((one) => one.op !== 'get')?.version;
  const readOnly = successes.every((one) => one.op === 'get');
  return { id, operation, keys: keysOf(input), items, version, readOnly };
}

/** Records `state`, unless it was reached before with a subset of its unknown operations. */
function isNew(seen: Map<string, bigint[]>, state: State, maxVisits = Infinity): boolean {
  const items = [...state.store].sort(([a], [b]) => (a < b ? -1 : 1));
  const key = JSON.stringify([state.rank, state.next, state.pending.map(({ id }) => id), items]);
  const earlier = seen.get(key) ?? [];
  if (earlier.length >= maxVisits) return false;
  if (earlier.some((used) => (used & state.used) === used)) return false;
  seen.set(key, [...earlier, state.used]);
  return true;
}

class Search {
  readonly #completed: Completed[];
  readonly #unknown: Unknown[];
  /** The versions in results and conditions, ascending, and the index of each. */
  readonly #versions: string[];
  readonly #ranks: Map<string, number>;
  /** The items that results show, by version. */
  readonly #observed = new Map<string | undefined, Completed['items']>();
  /** The unknown operations that are the only possible source of an item, so never hidden. */
  readonly #visible = new Set<Unknown>();
  readonly #maxSteps: number;
  #steps = 0;
  #furthest: State;

  constructor(operations: Operation[], maxSteps: number) {
    this.#maxSteps = maxSteps;
    this.#completed = operations.filter(({ outcome }) => outcome === 'ok').map(completedOf);
    const items = this.#completed.flatMap((one) => one.items);
    for (const item of items) {
      this.#observed.set(item.version, [...(this.#observed.get(item.version) ?? []), item]);
    }
    const mentions = [...items, ...operations.flatMap(({ input }) => conditionsOf(input))];
    const versions = new Set(mentions.flatMap(({ version }) => version ?? []));
    // A condition may name it, but versions start at 1.
    versions.delete('0');
    this.#versions = [...versions].sort((a, b) => Number(BigInt(a) - BigInt(b)));
    this.#ranks = new Map(this.#versions.map((version, rank) => [version, rank]));

    const values = new Set(mentions.map(({ value }) => value));
    const commands = operations.flatMap(({ input }) => commandsOf(input));
    const counters = new Set(commands.filter(({ op }) => op === 'incr').map(({ key }) => key));
    this.#unknown = operations
      .filter((one) => one.outcome === 'unknown' && commandsOf(one.input).some(isWrite))
      .map(({ input: original, start }, index) => {
        const input: Input = JSON.parse(JSON.stringify(original));
        for (const one of commandsOf(input)) {
          if (one.op !== 'set' || values.has(one.value) || counters.has(one.key)) continue;
          one.value = HIDDEN;
        }
        const kind = JSON.stringify(input);
        return { input, start, keys: keysOf(input), kind, bit: 1n << BigInt(index) };
      });
    for (const version of this.#versions.filter((one) => this.#observed.has(one))) {
      const [only, other] = this.#unknown.filter(({ input }) => this.#mayWrite(input, version));
      if (only !== undefined && other === undefined) this.#visible.add(only);
    }
    this.#furthest = this.#initial();
  }

  /** Finds stale reads and versions that go back, which needs no search. */
  findVersionInversion(): string | undefined {
    const byEnd = [...this.#completed].sort((a, b) => a.operation.end - b.operation.end).values();
    const newest = new Map<string, { rank: number; operation: Operation }>();
    let ended = byEnd.next().value;
    for (const { operation, items } of this.#completed) {
      for (; ended && ended.operation.end < operation.start; ended = byEnd.next().value) {
        for (const { key, version } of ended.items) {
          const rank = this.#ranks.get(version as string) as number;
          if (rank > (newest.get(key)?.rank ?? -1)) newest.set(key, { ...ended, rank });
        }
      }
      for (const item of items) {
        const earlier = newest.get(item.key);
        if (earlier === undefined || !this.#isPast(earlier, item)) continue;
        const lines = toJsonLines([operation, earlier.operation]);
        return `an operation shows an older version than one that precedes it:\n${lines}`;
      }
    }
    return undefined;
  }

  /**
   * Returns whether it linearized all completed operations. Of the states that differ only in the
   * unknown operations that they used, it visits at most `maxVisits`.
   */
  run(maxVisits: number): boolean {
    const mode = maxVisits === Infinity ? 'complete' : 'bounded';
    const seen = new Map<string, bigint[]>();
    const placed = ({ next, pending }: State): number => next - pending.length;
    // A stack of unfinished iterators for each priority.
    const stacks: Iterator<State>[][] = [[[this.#initial()].values()]];
    const push = (priority: number, states: Iterator<State>): void => {
      while (stacks.length <= priority) stacks.push([]);
      stacks[priority]?.push(states);
    };
    for (let stack = stacks.at(-1); stack !== undefined; stack = stacks.at(-1)) {
      const next = stack.at(-1)?.next();
      if (next === undefined) stacks.pop();
      else if (next.done) stack.pop();
      else if (next.value.pending.length === 0) return true;
      else if (isNew(seen, next.value, maxVisits)) {
        const state = next.value;
        if (placed(state) > placed(this.#furthest)) this.#furthest = state;
        const moves = this.#moves(state);
        for (const isBlocked of [true, false]) {
          // A hidden write before a move that does not need it is the less likely explanation.
          const priority = state.priority - HIDDEN_PENALTY * (isBlocked ? 1 : 2);
          const some = moves.filter(({ after }) => (after === undefined) === isBlocked);
          push(priority, this.#indirectSuccessors({ ...state, priority }, some, mode));
        }
        push(state.priority, moves.flatMap((move) => move.after ?? []).values());
      }
    }
    return false;
  }

  /** Describes the end of the longest linearizable prefix. */
  reason(): string {
    const { pending, store } = this.#furthest;
    const [first, ...others] = pending.map((one) => one.operation).sort((a, b) => a.end - b.end);
    return (
      `cannot linearize ${JSON.stringify(first)}\n` +
      `in the state ${JSON.stringify(Object.fromEntries(store))}\n` +
      `concurrent operations that are not linearized either:\n${toJsonLines(others)}`
    );
  }

  #initial(): State {
    const priority = 2 * HIDDEN_PENALTY * (this.#unknown.length + 1);
    return this.#admit({ store: new Map(), rank: 0, next: 0, pending: [], used: 0n, priority });
  }

  /** Adds to `pending` the operations that no remaining operation precedes. */
  #admit(state: State): State {
    for (let one = this.#completed[state.next]; one; one = this.#completed[++state.next]) {
      if (one.operation.start > firstEnd(state)) break;
      state.pending.push(one);
    }
    return state;
  }

  /** The operations that may come next, other than hidden writes. */
  #moves(state: State): Move[] {
    // A write cannot skip a version that a result shows.
    let last = state.rank;
    while (last < this.#versions.length && !this.#observed.has(this.#versions[last])) last++;
    const due = this.#versions.slice(state.rank, last + 1);
    const ready = state.pending.filter(({ items, version }) =>
      items.every((item) =>
        item.version === version ? due.includes(version as string) : this.#isPast(state, item),
      ),
    );
    for (const one of ready) {
      const after = one.readOnly ? this.#place(state, one) : undefined;
      // A read changes nothing, so there is no reason to try it later.
      if (after !== undefined) return [{ keys: [], apply: () => undefined, after }];
    }
    const moves = ready.map((one) => ({
      keys: one.keys,
      apply: (from: State) => this.#place(from, one),
    }));
    for (const version of due) {
      if (this.#observed.get(version)?.some(isWrite)) continue;
      for (const one of this.#available(state)) {
        if (!this.#mayWrite(one.input, version)) continue;
        moves.push({ keys: one.keys, apply: (from) => this.#placeKind(from, one.kind, version) });
      }
    }
    return moves.map((move) => ({ ...move, after: move.apply(state) }));
  }

  /** The states that each of `moves` leads to when hidden writes come before it. */
  *#indirectSuccessors(state: State, moves: Move[], mode: Mode): Generator<State> {
    const hidden = this.#available(state).filter((one) => !this.#visible.has(one));
    // Transactions can carry a dependency from one key to another.
    const linking = hidden.filter(({ keys }) => keys.length > 1);
    for (const move of moves.filter(({ keys }) => keys.length > 0)) {
      const isBounded = mode === 'bounded';
      const keys = new Set([move, ...(isBounded ? [] : linking)].flatMap((one) => one.keys));
      const candidates = isBounded && move.after !== undefined ? linking : hidden;
      const related = candidates.filter((one) => one.keys.some((key) => keys.has(key)));
      yield* this.#afterHiddenWrites(state, related, move, mode);
    }
  }

  /** The states after a sequence of `operations` and then `move`, the shortest sequence first. */
  *#afterHiddenWrites(state: State, operations: Unknown[], move: Move, mode: Mode) {
    const seen = new Map<string, bigint[]>();
    isNew(seen, state);
    const queue = [state];
    for (const from of queue) {
      for (const { kind } of operations) {
        const before = this.#placeKind(from, kind, HIDDEN);
        if (before === undefined || !isNew(seen, before)) continue;
        const after = move.apply(before);
        if (after !== undefined) yield after;
        if (after === undefined || mode === 'complete') queue.push(before);
        if (mode === 'bounded' && queue.length > MAX_COMBINATIONS) return;
      }
    }
  }

  /** One of each kind of the unknown operations that have started and can still write. */
  #available(state: State): Unknown[] {
    const end = firstEnd(state);
    const isObsolete = (input: Input): boolean =>
      (input.op !== 'txn' || !input.onFailure.some(isWrite)) &&
      (input.op === 'txn' ? input.compare : conditionsOf(input)).some(
        (one) => this.#isPast(state, one) && state.store.get(one.key)?.version !== one.version,
      );
    const open = this.#unknown.filter(
      (one) => one.start <= end && !(state.used & one.bit) && !isObsolete(one.input),
    );
    return [...new Map(open.map((one) => [one.kind, one])).values()];
  }

  #isPast(state: { rank: number }, { version = HIDDEN }: { version?: string }): boolean {
    return (this.#ranks.get(version) ?? Infinity) < state.rank;
  }

  /** Whether `input` can be the source of all items that results show with `version`. */
  #mayWrite(input: Input, version: string): boolean {
    const writes = ({ key, value }: { key: string; value?: string }): boolean =>
      commandsOf(input).some(
        (one) => one.key === key && (one.op === 'set' ? one.value === value : one.op === 'incr'),
      );
    return (this.#observed.get(version) ?? []).every((item) => item.op === 'get' && writes(item));
  }

  #place(state: State, one: Completed): State | undefined {
    const after = this.#execute(state, one.operation.input, one.version ?? HIDDEN);
    if (after === undefined || !matches(after.output, one.operation.output)) return undefined;
    const pending = state.pending.filter((other) => other !== one);
    return this.#admit({
      ...state,
      store: after.store,
      rank: after.rank,
      pending,
      priority: state.priority + 1,
    });
  }

  /** Linearizes the earliest unused operation of `kind`. */
  #placeKind(state: State, kind: string, version: string): State | undefined {
    const one = this.#unknown.find((other) => other.kind === kind && !(state.used & other.bit));
    if (one === undefined || one.start > firstEnd(state)) return undefined;
    const after = this.#execute(state, one.input, version);
    const isStored = ({ key, value }: { key: string; value?: string }): boolean =>
      after?.store.get(key)?.version === version && after.store.get(key)?.value === value;
    if (after === undefined || this.#observed.get(version)?.every(isStored) === false) {
      return undefined;
    }
    return { ...state, store: after.store, rank: after.rank, used: state.used | one.bit };
  }

  #execute(state: State, input: Input, version: string) {
    if (++this.#steps > this.#maxSteps) {
      throw new RangeError(`no verdict after ${this.#maxSteps} steps; so far: ${this.reason()}`);
    }
    const after = execute(state.store, input, version);
    return after && { ...after, rank: (this.#ranks.get(version) ?? state.rank - 1) + 1 };
  }
}

function isWrite({ op }: { op: string }): boolean {
  return op !== 'get';
}

function firstEnd({ pending }: State): number {
  return Math.min(...pending.map(({ operation }) => operation.end));
}
