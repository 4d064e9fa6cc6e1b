/// <reference lib="esnext.disposable" preserve="true" />
/**
 * The client API. Calls made in the same event-loop tick share frames, so manual
 * batching is unnecessary. Every call settles by its deadline, whatever happens to the node. There
 * are no events that must be handled, and none can crash the process.
 */
import { untilAborted } from '../base/abort.js';
import { rejectOnThrow } from '../base/promises.js';
import { MAX_TIMER_MS } from '../base/timers.js';
import type { NamespaceStats } from '../loading/counters.js';
import type { ClearOptions, Key } from '../protocol/apiTypes.js';
import { signalOf } from '../protocol/arguments.js';
import { codecOf } from '../protocol/codec.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { readReceivers } from '../protocol/pubsub.js';
import { clearRequest, pingRequest } from '../protocol/requestBuilders.js';
import { readOk } from '../protocol/results.js';
import type { SerializerOption } from '../protocol/serializer.js';
import type { TypedValue } from '../protocol/typedValue.js';
import { FLAG_PATTERN } from '../protocol/wire.js';
import { AT_MOST_ONCE, IDEMPOTENT } from './calls/call.js';
import type { ReadYourWritesSession } from './calls/readYourWrites.js';
import type { CommandArgument, CommandOptions } from './calls/redisCall.js';
import type { CommandReply } from './calls/redisReply.js';
import { DELAY_CLOSE } from './delayClose.js';
import { Keyspace } from './keyspace.js';
import { acquireLock, type Lock, type LockOptions } from './lock.js';
import { type CallOptions, type ClientOptions, timeoutOf } from './options.js';
import {
  type MessageListener,
  type PublishOptions,
  publishRequest,
  type SubscribeOptions,
  type Subscription,
} from './pubSub.js';
import type { Runtime } from './runtime.js';
import { Shared } from './shared.js';
import { StrongClient, type SubmitCall } from './strong.js';
import { traced } from './telemetry/tracing.js';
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
   * Acquires the lock `name`, which is a key of the strong keyspace, and renews its lease until it
   * is released. Waiters get it in order of arrival. After `wait` it rejects with
   * `LockTimeoutError`, or with the last error if the cluster was unavailable.
   */
  lock(name: Key, options?: LockOptions): Promise<Lock> {
    const { tracer, lockDeps } = this.#shared;
    const contact = {};
    return traced(tracer, 'lock', { key: name, contact }, () =>
      acquireLock(lockDeps, name, options, contact),
    );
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

  /**
   * Sends a message to the current subscribers of `channel` on all nodes, at most once and in the
   * order of this client's calls. Resolves to the number of subscriptions that it was sent to. It
   * may overtake this client's pending writes, so await a write before announcing it.
   */
  publish(channel: string, message: V, options?: PublishOptions): Promise<number> {
    return rejectOnThrow(() => this.#publish(channel, message, options));
  }

  #publish(channel: string, message: V, options: PublishOptions | undefined): Promise<number> {
    const request = publishRequest(channel, this.#view.codec.encode(message), options);
    const { context, tracer } = this.#shared;
    const signal = signalOf(options);
    const pubSub = this.#shared.pubSub();
    const contact = tracer?.tracesCalls ? {} : undefined;
    const sent = pubSub.submit(request, readReceivers, timeoutOf(context, options), contact);
    const result = untilAborted(sent, signal);
    return tracer && contact ? tracer.call(request, result, contact) : result;
  }

  /**
   * Calls `listener` with each message of `channel` that is published after the promise resolves.
   * The client subscribes again after a reconnect or failover; messages in between are lost. A
   * subscription keeps the process alive. Rejects with `NoSpaceError` at the node's limit.
   */
  subscribe<T extends V = V>(
    channel: string,
    listener: MessageListener<T>,
    options?: SubscribeOptions,
  ): Promise<Subscription> {
    return this.#subscribe(0, channel, listener, options);
  }

  /**
   * Like `subscribe`, for the channels that match a glob pattern (`*`, `?`, `[a-z]`) and that the
   * client's roles may read.
   */
  psubscribe<T extends V = V>(
    pattern: string,
    listener: MessageListener<T>,
    options?: SubscribeOptions,
  ): Promise<Subscription> {
    return this.#subscribe(FLAG_PATTERN, pattern, listener, options);
  }

  #subscribe(
    flags: number,
    key: string,
    listener: MessageListener<never>,
    options: SubscribeOptions | undefined,
  ): Promise<Subscription> {
    return rejectOnThrow(() => {
      const target = { flags, key, timeoutMs: timeoutOf(this.#shared.context, options) };
      return this.#shared.pubSub().subscribe(target, this.#view.codec.decode, listener, options);
    });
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
