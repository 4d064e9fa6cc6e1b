/**
 * The loader of a `getOrSetMany`. Each key has a load of its own, as in `getOrSet`, and the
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
/** The load of a key, which its batch ends at the `hardTimeout` of the loader. */
type Timed = { timeOut(): void };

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
  load(load: Timed, context: LoadContext, resolve: Settle, reject: Settle): void {
    const key = this.#name;
    this.batch.want({ key, id: idOf(key), part: this, load, context, resolve, reject });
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
  readonly load: Timed;
  readonly context: LoadContext;
  readonly resolve: Settle;
  readonly reject: Settle;
}

/** A database may return the id 7 for the key '7'. */
const idOf = (key: unknown): string =>
  typeof key === 'object' && isBytes(key) ? mapKeyOf(key) : String(key);

/**
 * Returns the function that finds a key's value. An array is refused: a query leaves out the rows
 * that it lacks, and has an order of its own.
 */
function finderOf(values: unknown): (wanted: Wanted<unknown>) => unknown {
  const type = Object.prototype.toString.call(values);
  if (type === '[object Object]') {
    const byId = new Map(Object.entries(values as object));
    return ({ id }) => byId.get(id);
  }
  if (type === '[object Map]') {
    const byKey = values as ReadonlyMap<unknown, unknown>;
    let byId: Map<string, unknown> | undefined;
    return ({ key, id }) => {
      if (byKey.has(key)) return byKey.get(key);
      byId ??= new Map(Array.from(byKey, ([name, value]) => [idOf(name), value]));
      return byId.get(id);
    };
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
  #wanted: Wanted<K>[] = [];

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
    if (isFirst && this.#undecided === 0) void this.#runSoon();
  }

  /** The promise keeps the caller's async context, which a task of `soon` may lack. */
  async #runSoon(): Promise<void> {
    await new Promise<void>((resolve) => this.#deps.timers.soon(resolve));
    await this.#run();
  }

  decide(): void {
    if (--this.#undecided === 0 && this.#wanted.length > 0) void this.#run();
  }

  async #run(): Promise<void> {
    const wanted = this.#wanted;
    this.#wanted = [];
    const { batchScope, clock, counters, timers, trace } = this.#deps;
    const startMs = clock.monotonicMs();
    const byId = new Map<string, Wanted<K>>();
    const run: BatchRun = {};
    for (const it of wanted) {
      byId.set(it.id, it);
      it.part.run = run;
    }
    const timer = timers.after(this.#hardMs, () => {
      batchScope.leave(run);
      for (const { load } of wanted) load.timeOut();
    });
    try {
      const keys = (byId.size < wanted.length ? [...byId.values()] : wanted).map(({ key }) => key);
      const context = new BatchContext(wanted[0] as Wanted<K>, byId);
      const load = () => batchScope.enter(run, () => this.#load(keys, context));
      const valueOfKey = finderOf(await (trace ? trace(undefined, async () => load()) : load()));
      batchScope.leave(run);
      for (const it of wanted) {
        // Two loads can want a key that was given twice. One of them has the loader's decisions.
        if (byId.size < wanted.length && byId.get(it.id) !== it) it.context.skip();
        it.resolve(valueOfKey(it));
      }
      counters.countLoad(clock.monotonicMs() - startMs, false);
    } catch (error) {
      batchScope.leave(run);
      for (const { reject } of wanted) reject(error);
      counters.countLoad(clock.monotonicMs() - startMs, true);
    }
    timer.cancel();
  }
}

/** A class, because V8 is slow to create a literal that has a getter. */
class BatchContext implements BatchLoadContext {
  readonly entry: BatchLoadContext['entry'];
  readonly #first: Wanted<unknown>;

  constructor(first: Wanted<unknown>, byId: ReadonlyMap<string, Wanted<unknown>>) {
    this.#first = first;
    this.entry = (key) => {
      const context = byId.get(idOf(key))?.context;
      if (context !== undefined) return context;
      throw new InvalidArgumentError('entry needs one of the keys that the loader was given');
    };
  }

  /** The first key is the first to time out. */
  get signal(): AbortSignal {
    return this.#first.context.signal;
  }
}
