/**
 * Turns the requests of one view into calls with a deadline, and hands them to its near cache or
 * the router.
 */
import { onAbort } from '../../base/abort.js';
import { MS_PER_S } from '../../base/durations.js';
import { rejectOnThrow, withResolvers } from '../../base/promises.js';
import type { Counters } from '../../loading/counters.js';
import type { Key } from '../../protocol/apiTypes.js';
import { signalOf } from '../../protocol/arguments.js';
import { commandOf, isRead, isReadModifyWrite, isWrite } from '../../protocol/commands.js';
import type { ConsistencyLevel } from '../../protocol/consistencyLevel.js';
import { TimeoutError } from '../../protocol/errors.js';
import type { Request } from '../../protocol/request.js';
import { NAMESPACE_STRONG, OP_GET } from '../../protocol/wire.js';
import type { NearCache } from '../nearCache/nearCache.js';
import { type CallOptions, changeOptions, levelNumber, timeoutOf } from '../options.js';
import type { Peer } from '../routing/peer.js';
import type { Shared } from '../shared.js';
import { type Batch, BatchCall } from './batchCall.js';
import { type Call, type CallPolicy, changePolicy, IDEMPOTENT, keysOf } from './call.js';
import { copyArguments, type ReadResult, SingleCall } from './singleCall.js';

/** Where the requests of a view go, and where they are counted. */
export interface Scope {
  readonly database: number;
  readonly level: ConsistencyLevel | undefined;
  readonly near: NearCache | undefined;
  readonly counters: Counters;
}

const FAIL_FAST = { failFast: true };

/** Only the master serves a read-modify-write. Its caller gives up when that is lost. */
function untilMasterLost(
  policy: CallPolicy,
  { opcode, flags = 0 }: Request,
  reject: (error: unknown) => void,
): CallPolicy {
  if (opcode === OP_GET || !isReadModifyWrite(opcode, flags)) return policy;
  const onMasterLost = (): void =>
    reject(new TimeoutError("the key's master does not respond", { outcome: 'unknown' }));
  return changePolicy(policy, { onMasterLost });
}

/** Its methods throw `InvalidArgumentError` for invalid options, and the reason of an abort. */
export class Submitter {
  readonly #shared: Shared;
  readonly #scope: Scope;
  readonly #idempotent: CallPolicy;
  readonly #atMostOnce: CallPolicy;
  readonly #failFastRead: CallPolicy;
  readonly #failFastWrite: CallPolicy;

  constructor(shared: Shared, scope: Scope) {
    const { level, counters } = scope;
    const database = scope.database === shared.context.database ? undefined : scope.database;
    this.#shared = shared;
    this.#scope = scope;
    this.#idempotent = changePolicy(IDEMPOTENT, { level: levelNumber(level), database, counters });
    this.#atMostOnce = changePolicy(this.#idempotent, { idempotent: false });
    this.#failFastRead = changePolicy(this.#idempotent, FAIL_FAST);
    this.#failFastWrite = changePolicy(this.#atMostOnce, FAIL_FAST);
  }

  /** Throws `InvalidArgumentError` for an unknown level. */
  policy(options: CallOptions | undefined, readOnly: boolean): CallPolicy {
    const isIdempotent = readOnly || (options?.retryWrites ?? this.#shared.context.retryWrites);
    const policy = isIdempotent ? this.#idempotent : this.#atMostOnce;
    const level = options?.level ?? undefined;
    return level === undefined ? policy : changePolicy(policy, { level: levelNumber(level) });
  }

  /** Errors thrown by `build` reject the promise. `get` and `set` save the cost of its closure. */
  call<T>(
    build: () => Request,
    read: ReadResult<T>,
    options: CallOptions | undefined,
    readOnly = false,
  ): Promise<T> {
    return rejectOnThrow(() => this.submit(build(), read, options, this.policy(options, readOnly)));
  }

  /**
   * Like `call`, but rejects instead of waiting for a node whose circuit breaker is open, or for
   * the next master of the key. The request may then still run, and `read` with it.
   */
  failFast<T>(
    request: Request,
    read: ReadResult<T>,
    options: CallOptions,
    nowMs?: number,
  ): Promise<T> {
    try {
      const policy = this.#failFastPolicy(
        options,
        request.opcode === OP_GET || isRead(request.opcode),
      );
      return this.submit(request, read, options, policy, undefined, nowMs);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  #failFastPolicy(options: CallOptions, readOnly: boolean): CallPolicy {
    const policy = this.policy(options, readOnly);
    if (policy === this.#idempotent) return this.#failFastRead;
    return policy === this.#atMostOnce ? this.#failFastWrite : changePolicy(policy, FAIL_FAST);
  }

  submitWrite<T>(request: Request, read: ReadResult<T>, options?: CallOptions): Promise<T> {
    this.#shared.flights.invalidate(request.key);
    return this.submit(request, read, options, this.policy(options, false));
  }

  /** `peer` is the only node that can serve the request. `nowMs` saves a look at the clock. */
  submit<T>(
    request: Request,
    read: ReadResult<T>,
    options: CallOptions | undefined,
    policy: CallPolicy,
    peer?: Peer,
    nowMs = this.#shared.context.clock.monotonicMs(),
  ): Promise<T> {
    const { context, router, tracer, held } = this.#shared;
    const timeoutMs = timeoutOf(context, options);
    const signal = signalOf(options);
    if (!held.isEmpty && held.blocks(keysOf(request))) {
      copyArguments(request);
      return held.hold(keysOf(request), undefined, { timeoutMs, signal }, (leftMs) =>
        this.submit(request, read, { ...options, timeoutMs: leftMs }, policy, peer),
      );
    }
    const { promise, resolve, reject } = withResolvers<T>();
    const contact = tracer?.tracesCalls ? {} : undefined;
    const isTraced = tracer !== undefined && contact !== undefined;
    const own = policy.failFast ? untilMasterLost(policy, request, reject) : policy;
    const call = new SingleCall(
      request,
      // For a tagged entry it makes further calls, which belong to the caller's trace.
      isTraced ? tracer.bind(read) : read,
      nowMs + timeoutMs,
      timeoutMs,
      isTraced ? changePolicy(own, { contact }) : own,
      resolve,
      reject,
    );
    const sent = this.#passNearCaches(call as SingleCall<unknown>, request, options, nowMs);
    if (sent === undefined) return promise;
    if (signal !== undefined) failOnAbort(sent, promise, signal);
    if (peer === undefined) router.submit(sent, nowMs);
    else router.submitTo(peer, sent, nowMs);
    const kind = request.namespace === NAMESPACE_STRONG ? 'strong_' : '';
    const result = this.#timed(promise, kind, request.opcode, nowMs);
    return isTraced ? tracer.call(request, result, contact, this.#scope.database) : result;
  }

  /** Gives the call's duration to the exporters of metrics, whatever its outcome. */
  #timed<T>(result: Promise<T>, kind: string, opcode: number, startMs: number): Promise<T> {
    const { latencyObservers, context } = this.#shared;
    if (latencyObservers.length === 0) return result;
    return result.finally(() => {
      const seconds = (context.clock.monotonicMs() - startMs) / MS_PER_S;
      for (const observer of latencyObservers) observer(seconds, kind + commandOf(opcode)?.name);
    });
  }

  /** Returns the call to send, or undefined if the view's near cache has answered it. */
  #passNearCaches(
    call: SingleCall<unknown>,
    request: Request,
    options: CallOptions | undefined,
    nowMs: number,
  ): Call | undefined {
    const { nearCaches } = this.#shared;
    if (nearCaches.isEmpty || request.namespace === NAMESPACE_STRONG) return call;
    const { near, database } = this.#scope;
    if (isWrite(request.opcode)) return nearCaches.write(database, call, request);
    return near === undefined || options?.nearCache === false ? call : near.read(call, nowMs);
  }

  submitBatch<T>(batch: Batch<T>, options: CallOptions | undefined): Promise<T> {
    const { context, router, nearCaches, tracer, flights, held } = this.#shared;
    const { database } = this.#scope;
    if (!batch.readOnly) for (const key of batch.keys) flights.invalidate(key);
    const timeoutMs = timeoutOf(context, options);
    const policy = this.policy(options, batch.readOnly);
    const signal = signalOf(options);
    if (held.blocks(batch.keys)) {
      return held.hold(batch.keys, undefined, { timeoutMs, signal }, (leftMs) =>
        this.submitBatch(batch, { ...options, timeoutMs: leftMs }),
      );
    }
    const nowMs = context.clock.monotonicMs();
    const { promise, resolve, reject } = withResolvers<T>();
    const contact = tracer?.tracesCalls ? {} : undefined;
    const isTraced = tracer !== undefined && contact !== undefined;
    if (isTraced) batch.result = tracer.bind(batch.result.bind(batch));
    const call = new BatchCall(
      batch,
      nowMs + timeoutMs,
      timeoutMs,
      isTraced ? changePolicy(policy, { contact }) : policy,
      resolve,
      reject,
    );
    if (signal !== undefined) failOnAbort(call, promise, signal);
    router.submit(call, nowMs);
    const timed = this.#timed(promise, 'batch_', batch.opcode, nowMs);
    const result =
      nearCaches.isEmpty || batch.readOnly
        ? timed
        : timed.finally(nearCaches.beginWrite(database, batch.keys));
    return isTraced ? tracer.batch(batch, result, contact, database) : result;
  }

  /** Sends a write once `ready` has resolved. Later calls for its keys stay behind it. */
  holdWrite<R, T>(
    keys: readonly Key[],
    ready: Promise<R>,
    options: CallOptions,
    send: (options: CallOptions, ready: R) => Promise<T>,
  ): Promise<T> {
    const { context, flights, held } = this.#shared;
    for (const key of keys) flights.invalidate(key);
    const limits = { timeoutMs: timeoutOf(context, options), signal: options.signal };
    return held.hold(keys, ready, limits, (timeoutMs, result) =>
      send(changeOptions(options, { timeoutMs }), result),
    );
  }
}

/** Fails the call when the signal aborts, so that its unsent requests are never sent. */
function failOnAbort(call: Call, result: Promise<unknown>, signal: AbortSignal): void {
  const stop = onAbort(signal, () => call.fail(signal.reason));
  result.then(stop, stop);
}
