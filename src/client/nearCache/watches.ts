/**
 * The watches through which the nodes report changes to a client's near caches. They belong to the
 * client, because a node allows it only a few hundred, and they must not keep a near cache alive.
 */
import type { Clock } from '../../base/clock.js';
import { cached } from '../../base/memoize.js';
import { CHANGE_CLEAR } from '../../protocol/changes.js';
import { boundedName } from '../boundedName.js';
import type { NodeChangeStream } from '../watch/nodeChangeStream.js';

interface Watch {
  isReady: boolean;
  refusal?: { readonly error: unknown; readonly retryAtMs: number };
}

/** The keys with one prefix in one database, and its watch on each node. */
export class WatchedPrefix {
  readonly #database: number;
  readonly #prefix: string;
  readonly #deps: WatchesDeps;
  readonly #watches = new WeakMap<NodeChangeStream, Watch>();

  constructor(database: number, prefix: string, deps: WatchesDeps) {
    this.#database = database;
    this.#prefix = prefix;
    this.#deps = deps;
  }

  /** Why the node has refused the watch, if it has. */
  errorOn(stream: NodeChangeStream): unknown {
    return this.#watches.get(stream)?.refusal?.error;
  }

  /** Whether the node reports the changes. Starts the watch if necessary. */
  isReadyOn(stream: NodeChangeStream, nowMs: number): boolean {
    const known = this.#watches.get(stream);
    if (known !== undefined && nowMs < (known.refusal?.retryAtMs ?? Infinity)) return known.isReady;
    const { clock, invalidate } = this.#deps;
    const database = this.#database;
    const watch: Watch = { isReady: false };
    this.#watches.set(stream, watch);
    stream.watch(
      { prefix: this.#prefix, database },
      {
        onReady: () => {
          watch.isReady = true;
        },
        onChange: (change) =>
          invalidate(database, change.kind === CHANGE_CLEAR ? undefined : change.text()),
        onReset: () => invalidate(database, undefined),
        onError: (error) => {
          if (watch.isReady) invalidate(database, undefined);
          watch.isReady = false;
          watch.refusal = { error, retryAtMs: clock.monotonicMs() + RETRY_MS };
        },
      },
    );
    return false;
  }
}

interface WatchesDeps {
  readonly clock: Clock;
  /** Drops a key from the near caches of a database, or all keys if it is undefined. */
  invalidate(database: number, key: string | undefined): void;
}

const RETRY_MS = 10_000;
/** Twice as many, with two more for each database, leave room in `MAX_WATCHED` for `watch`. */
const MAX_OWN_PREFIXES = 100;

export class Watches {
  readonly #deps: WatchesDeps;
  /** By database and prefix. */
  readonly #prefixes = new Map<string, WatchedPrefix>();

  constructor(deps: WatchesDeps) {
    this.#deps = deps;
  }

  /** The watches of `prefix`, or of a shorter one if the client has too many. */
  covering(database: number, prefix: string): WatchedPrefix {
    const has = (name: string): boolean => this.#prefixes.has(`${database} ${name}`);
    const known = { has, size: this.#prefixes.size };
    return this.of(database, boundedName(prefix, known, MAX_OWN_PREFIXES));
  }

  of(database: number, prefix: string): WatchedPrefix {
    const create = (): WatchedPrefix => new WatchedPrefix(database, prefix, this.#deps);
    return cached(this.#prefixes, `${database} ${prefix}`, create);
  }
}
