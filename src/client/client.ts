import { rejectOnThrow } from '../base/promises.js';
import { MAX_TIMER_MS } from '../base/timers.js';
import type { NamespaceStats } from '../loading/counters.js';
import type { ClearOptions, Key } from '../protocol/apiTypes.js';
import { codecOf } from '../protocol/codec.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { clearRequest, pingRequest } from '../protocol/requestBuilders.js';
import { readOk } from '../protocol/results.js';
import type { SerializerOption } from '../protocol/serializer.js';
import type { TypedValue } from '../protocol/typedValue.js';
import { AT_MOST_ONCE, IDEMPOTENT } from './calls/call.js';
import type { ReadYourWritesSession } from './calls/readYourWrites.js';
import type { CommandArgument, CommandOptions } from './calls/redisCall.js';
import type { CommandReply } from './calls/redisReply.js';
import { DELAY_CLOSE } from './delayClose.js';
import { Keyspace } from './keyspace.js';
import type { CallOptions, ClientOptions } from './options.js';
import type { Runtime } from './runtime.js';
import { Shared } from './shared.js';
import { StrongClient, type SubmitCall } from './strong.js';
import { MEASUREMENTS, type Measurements } from './telemetry/measurements.js';
import { View } from './view.js';
import { Watcher, type WatchOptions } from './watch/watcher.js';

/** Options of `close`. */
export interface CloseOptions {
  /** How long to wait for pending calls, in milliseconds. Default: 5000. */
  readonly drainMs?: number | undefined;
}

const DEFAULT_DRAIN_MS = 5000;

/**
 * A client for one node or a cluster; create it with `connect`. It reconnects automatically.
 *
 * Values are strings, bytes, JSON data, bigints, dates, maps, sets, regular expressions and typed
 * arrays, nested in any way. Anything else is refused. Bytes are read as a `Buffer` in Node.js.
 * With a serializer, values have its type `V`, and reading a value of another serializer rejects
 * with `SerializerMismatchError`.
 *
 * Methods never throw synchronously. They reject with an `OrlopError`, whose `code` gives the cause
 * and whose `outcome` says whether a write may have been applied. Any call can fail with
 * `InvalidArgumentError`, `TimeoutError`, `DisconnectedError`, `QueueFullError`, `ClosedError`, or
 * a `StatusError` from the node, such as `UnavailableError`.
 */
export class Client<V = unknown> extends Keyspace<V> {
  readonly #view: View;
  readonly #shared: Shared;
  /** The strong keyspace: linearizable keys and transactions, separate from the cache. */
  readonly strong: StrongClient<V>;

  constructor(view: View) {
    super(view);
    this.#view = view;
    this.#shared = view.shared;
    const submit: SubmitCall = (request, read, call, isIdempotent) =>
      view.submitter.submit(request, read, call, isIdempotent ? IDEMPOTENT : AT_MOST_ONCE);
    this.strong = new StrongClient(submit, view.codec);
  }

  /**
   * Returns a view of this client with another serializer. It shares the connections, options,
   * session and locks, so closing either closes both. With `'raw'`, values of any encoding are read
   * and written as they are stored. Throws `InvalidArgumentError` for an invalid serializer.
   */
  withSerializer(serializer: 'raw'): Client<TypedValue>;
  withSerializer<T = unknown>(serializer: SerializerOption<T>): Client<T>;
  withSerializer(serializer: SerializerOption | 'raw'): unknown {
    return new Client(this.#view.withCodec(codecOf(serializer)));
  }

  /** Whether any node is connected. There is no need to check this before a call. */
  get connected(): boolean {
    return this.#shared.router.connected;
  }

  /** The read-your-writes session; undefined unless `session`, `zone` or `nearCache` is set. */
  get session(): ReadYourWritesSession | undefined {
    const { session } = this.#shared.router;
    return session?.isActive ? session : undefined;
  }

  /** The `stats` of each namespace by its name, and the client's own under ''. */
  get statsByNamespace(): ReadonlyMap<string, NamespaceStats> {
    return new Map(Array.from(this.#shared.counters, ([name, counts]) => [name, { ...counts }]));
  }

  /**
   * Runs a Redis command on keys, such as `call('HSET', 'user:7', 'name', 'Ada')`, and resolves to
   * its reply. Options may follow the last argument. The serializer does not apply. Rejects with
   * `CommandError` for an error reply. A command that may have run is never sent again. A blocking
   * command, such as `BLPOP`, waits as `lists.pop` does.
   */
  call<T = CommandReply>(
    name: string,
    ...rest: CommandArgument[] | [...CommandArgument[], CommandOptions]
  ): Promise<T> {
    return this.#view.commands.call(name, rest) as Promise<T>;
  }

  /** Reports the writes and deletes of the keys that start with `prefix`, on all nodes. */
  watch(prefix: Key = '', options?: WatchOptions): Watcher {
    const { context, changes } = this.#shared;
    return new Watcher({ ...context, changes, ping: () => this.ping() }, prefix, options);
  }

  /** Deletes the database's keys. Fails with `OUTCOME_UNKNOWN` unless all live nodes confirm. */
  clear(options?: ClearOptions & CallOptions): Promise<void> {
    const { database } = this.#shared.context;
    return rejectOnThrow(() =>
      this.#view.submitter.submitWrite(clearRequest(options, database), readOk, options),
    );
  }

  /** Pings a node and resolves to the round-trip time in milliseconds. */
  async ping(options?: CallOptions): Promise<number> {
    const startMs = this.#shared.router.nowMs();
    await this.#view.submitter.call(() => pingRequest(options), readOk, options, true);
    return this.#shared.router.nowMs() - startMs;
  }

  /**
   * Lets the loads of `getOrSet` finish, ends the client's locks and subscriptions, stops accepting
   * calls, and waits for pending ones, all within `drainMs`. Then it gives back the leases of the
   * remaining loads, rejects the remaining calls with `ClosedError`, and closes all connections.
   * Never rejects.
   */
  close(options?: CloseOptions): Promise<void> {
    return this.#shared.close(Math.min(options?.drainMs ?? DEFAULT_DRAIN_MS, MAX_TIMER_MS));
  }

  /** For the exporters of metrics. */
  get [MEASUREMENTS](): Measurements {
    return this.#shared;
  }

  /** For adapters: `close` treats `work` as a pending call, and still accepts calls meanwhile. */
  [DELAY_CLOSE](work: Promise<void>): void {
    const { closeDelays } = this.#shared;
    closeDelays.add(work);
    void work.then(() => closeDelays.delete(work));
  }

  /** Supports `await using`: closes the client at the end of the block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/** Creates a client with the given clock, timers and sockets. Throws `InvalidArgumentError`. */
export function createClient<V = unknown>(
  runtime: Runtime,
  urls: string | readonly string[],
  options?: ClientOptions<V>,
): Client<V> {
  const list = typeof urls === 'string' ? [urls] : urls;
  const isList = Array.isArray(list) && list.length > 0;
  if (!isList || list.some((url) => typeof url !== 'string')) {
    throw new InvalidArgumentError('urls must be a string or a non-empty array of strings');
  }
  const { serializer = 'msgpack' } = options ?? {};
  const codec = codecOf(serializer);
  return new Client(View.of(new Shared(list, options ?? {}, runtime), codec));
}
