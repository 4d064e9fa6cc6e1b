/**
 * The loader of a `getOrSetMany`. Each key has a call of its own, as in `getOrSet`, and the
 * loader is called when every key has either asked for a value or said that it needs none now.
 *
 * A key that another caller is loading is not waited for, or two batches could wait for each other.
 * If that load fails, the key is passed to a further call.
 */
import type { Key } from '../protocol/apiTypes.js';
import { isBytes } from '../protocol/bytes.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { mapKeyOf } from '../protocol/mapKey.js';
import type { BatchRun } from './batchScope.js';
import type { LoadDeps } from './deps.js';
import type { EntryControls, LoadContext } from './loadContext.js';

type AnyKey = Key | number | bigint;
type Settle = (result: unknown) => void;

/** The second argument of the loader of `getOrSetMany`. It may be destructured. */
export interface BatchLoadContext {
  /** Aborts at the `hardTimeout`. */
  readonly signal: AbortSignal;
  /** Decides how the value of one of the keys is stored. Throws for any other key. */
  readonly entry: (key: AnyKey) => EntryControls;
}

/** The values by key, where 7 and '7' are one key. Nothing is stored for a key that is left out. */
export type LoadedValues<T> = ReadonlyMap<AnyKey, T> | { readonly [key: string]: T };

/** Computes the missing values of a `getOrSetMany`. */
export type BatchLoader<K = Key, T = unknown> = (
  keys: K[],
  context: BatchLoadContext,
) => LoadedValues<T> | PromiseLike<LoadedValues<T>>;

/** One key's part in a batch. */
export class BatchKey {
  readonly batch: Pick<LoadBatch<unknown>, 'want' | 'decide'>;
  /** The call of the batch's loader that is loading the key. */
  run: BatchRun | undefined;
  readonly #name: unknown;
  #isDecided = false;

  constructor(batch: BatchKey['batch'], name: unknown) {
    this.batch = batch;
    this.#name = name;
  }

  /** The key's loader. */
  load(context: LoadContext, resolve: Settle, reject: Settle): void {
    const key = this.#name;
    this.batch.want({ key, id: idOf(key), part: this, context, resolve, reject });
    this.decline();
  }

  /** The key needs no value now. It may be called again, and after `load`. */
  decline(): void {
    if (this.#isDecided) return;
    this.#isDecided = true;
    this.batch.decide();
  }
}

interface Wanted<K> {
  readonly key: K;
  readonly id: string;
  readonly part: BatchKey;
  readonly context: LoadContext;
  readonly resolve: Settle;
  readonly reject: Settle;
}

/** A database may return the id 7 for the key '7'. */
const idOf = (key: unknown): string =>
  typeof key === 'object' && isBytes(key) ? mapKeyOf(key) : String(key);

/** An array is refused: a query leaves out the rows that it lacks, and has an order of its own. */
function valuesById(values: unknown): Map<string, unknown> {
  const type = Object.prototype.toString.call(values);
  if (type === '[object Object]') return new Map(Object.entries(values as object));
  if (type === '[object Map]') {
    const byId = new Map<string, unknown>();
    for (const [key, value] of values as Map<unknown, unknown>) byId.set(idOf(key), value);
    return byId;
  }
  throw new InvalidArgumentError(
    'the loader must return a Map or an object with the values by key, ' +
      'such as new Map(rows.map((row) => [row.id, row]))',
  );
}

export class LoadBatch<K> {
  readonly #deps: LoadDeps;
  readonly #load: BatchLoader<K>;
  readonly #hardMs: number;
  #undecided: number;
  readonly #wanted: Wanted<K>[] = [];

  /** `size` is the number of its `BatchKey`s. */
  constructor(deps: LoadDeps, load: BatchLoader<K>, size: number, hardMs: number) {
    this.#deps = deps;
    this.#load = load;
    this.#undecided = size;
    this.#hardMs = hardMs;
  }

  /** The keys that come after the first call of the loader share one in each tick. */
  want(wanted: Wanted<unknown>): void {
    const isFirst = this.#wanted.push(wanted as Wanted<K>) === 1;
    if (isFirst && this.#undecided === 0) this.#deps.timers.soon(() => void this.#run());
  }

  decide(): void {
    if (--this.#undecided === 0 && this.#wanted.length > 0) void this.#run();
  }

  async #run(): Promise<void> {
    const wanted = this.#wanted.splice(0);
    const { clock, counters, trace } = this.#deps;
    const startMs = clock.monotonicMs();
    try {
      const byId = new Map<string, Wanted<K>>();
      for (const it of wanted) byId.set(it.id, it);
      const load = (): Promise<unknown> => this.#callLoader(wanted, byId);
      const values = valuesById(await (trace ? trace(undefined, load) : load()));
      counters.countLoad(clock.monotonicMs() - startMs, false);
      for (const it of wanted) {
        // Two loads can want a key that was given twice. One of them has the loader's decisions.
        if (byId.size < wanted.length && byId.get(it.id) !== it) it.context.skip();
        it.resolve(values.get(it.id));
      }
    } catch (error) {
      counters.countLoad(clock.monotonicMs() - startMs, true);
      for (const { reject } of wanted) reject(error);
    }
  }

  async #callLoader(wanted: readonly Wanted<K>[], byId: ReadonlyMap<string, Wanted<K>>) {
    const { batchScope, timers } = this.#deps;
    const keys = [...byId.values()].map(({ key }) => key);
    const context = contextOf(wanted, byId);
    const run: BatchRun = {};
    for (const { part } of wanted) part.run = run;
    const timer = timers.after(this.#hardMs, () => batchScope.leave(run));
    try {
      return await batchScope.enter(run, () => this.#load(keys, context));
    } finally {
      timer.cancel();
      batchScope.leave(run);
    }
  }
}

function contextOf<K>(
  wanted: readonly Wanted<K>[],
  byId: ReadonlyMap<string, Wanted<K>>,
): BatchLoadContext {
  return {
    /** The first key is the first to time out. */
    get signal() {
      return (wanted[0] as Wanted<K>).context.signal;
    },
    entry: (key) => {
      const context = byId.get(idOf(key))?.context;
      if (context !== undefined) return context;
      throw new InvalidArgumentError('entry needs one of the keys that the loader was given');
    },
  };
}
