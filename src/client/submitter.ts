/**
 * The connections and caches that a client shares with its views. It turns requests into calls with
 * a deadline, and hands them to the near cache or the router.
 */
import { ignore } from '../base/ignore.js';
import { rejectOnThrow, withResolvers } from '../base/promises.js';
import type { Key } from '../protocol/apiTypes.js';
import { isRead, isReadModifyWrite } from '../protocol/commands.js';
import { ClosedError, TimeoutError } from '../protocol/errors.js';
import type { Request } from '../protocol/request.js';
import { getRequest } from '../protocol/requestBuilders.js';
import { readApplied } from '../protocol/results.js';
import { parseAddress, requireTls } from './address.js';
import { type Batch, BatchCall } from './batchCall.js';
import { AT_MOST_ONCE, type CallPolicy, IDEMPOTENT } from './call.js';
import { ControlPath } from './controlPath.js';
import { safeListener } from './events.js';
import type { LockDeps } from './lock.js';
import { NearCache } from './nearCache/nearCache.js';
import {
  type CallOptions,
  type ClientOptions,
  levelNumber,
  resolveOptions,
  timeoutOf,
} from './options.js';
import { PubSubConnection } from './pubSub.js';
import { ReadThrough } from './readThrough.js';
import { sessionOf } from './readYourWrites.js';
import type { Peer } from './routing/peer.js';
import { Router } from './routing/router.js';
import type { ClientContext, Runtime } from './runtime.js';
import { type ReadResult, SingleCall } from './singleCall.js';
import { type Send, Tags } from './tags.js';
import type { Tracer } from './tracing.js';
import { ChangeStreams } from './watch/changeStreams.js';

/** Its methods throw `InvalidArgumentError` for invalid options. */
export class Submitter {
  readonly context: ClientContext;
  readonly router: Router;
  readonly changes: ChangeStreams;
  readonly near: NearCache | undefined;
  readonly tracer: Tracer | undefined;
  readonly readThrough: ReadThrough;
  readonly lockDeps: LockDeps;
  readonly #control: ControlPath;
  #pubSub: PubSubConnection | undefined;

  constructor(urls: readonly string[], options: ClientOptions, runtime: Runtime) {
    const addresses = urls.map((url) => parseAddress(url));
    const token = addresses.find((address) => address.token !== undefined)?.token;
    const context = { ...resolveOptions(options, token), ...runtime };
    if (options.tls !== undefined) addresses.forEach(requireTls);
    const seeds = addresses.map(({ url }) => url);
    this.context = context;
    this.router = new Router(seeds, context, sessionOf(context));
    this.#control = new ControlPath(this.router);
    this.changes = new ChangeStreams(this.router);
    this.near = context.nearCache && new NearCache(context.nearCache, this.router, this.changes);
    this.tracer = runtime.createTracer?.(seeds[0] ?? '', context.database);
    this.readThrough = this.#createReadThrough();
    this.lockDeps = { ...context, control: this.#control, tracer: this.tracer, held: new Set() };
  }

  #createReadThrough(): ReadThrough {
    const submit: Send = (request, read, options) => this.#failFast(request, read, options);
    const tags = new Tags(this.context, submit);
    return new ReadThrough({
      ...this.context,
      tags,
      tracer: this.tracer,
      get: (key, options, codec) =>
        submit(getRequest(key, true, options), tags.metaReader(key, codec, options), options),
      submit,
      store: (request, options) => this.call(() => request, readApplied, options),
      renew: (request, options) => {
        const policy = this.policy(options, false);
        return this.#control.submit(request, readApplied, policy, timeoutOf(this.context, options));
      },
      emit: safeListener(this.context.onEvent),
      watchKey: (key, wake) => this.changes.watchKey(key, wake),
    });
  }

  /** Connects on first use. */
  pubSub(): PubSubConnection {
    if (this.router.closed) throw new ClosedError();
    this.#pubSub ??= new PubSubConnection(this.router);
    return this.#pubSub;
  }

  /** Throws `InvalidArgumentError` for an unknown level. */
  policy(options: CallOptions | undefined, readOnly: boolean): CallPolicy {
    const level = options?.level ?? this.context.level;
    const idempotent = readOnly || (options?.retryWrites ?? this.context.retryWrites);
    if (level === undefined) return idempotent ? IDEMPOTENT : AT_MOST_ONCE;
    return { level: levelNumber(level), idempotent };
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

  /** Like `call`, but rejects instead of waiting for a node whose circuit breaker is open. */
  #failFast<T>(request: Request, read: ReadResult<T>, options: CallOptions): Promise<T> {
    return rejectOnThrow(() => {
      const policy = { ...this.policy(options, isRead(request.opcode)), failFast: true };
      const result = this.submit(request, read, options, policy);
      const { key, opcode, flags = 0 } = request;
      const needsMaster = key !== undefined && isReadModifyWrite(opcode, flags);
      return needsMaster ? this.#unlessMasterIsLost(key, result) : result;
    });
  }

  /** Rejects instead of waiting for the next master of `key`. The request may still run. */
  #unlessMasterIsLost<T>(key: Key, result: Promise<T>): Promise<T> {
    const { router, context } = this;
    const master = router.firstOwner(key, 'write');
    if (master === undefined || master === router.single) return result;
    const startMs = router.nowMs();
    return new Promise((resolve, reject) => {
      const timer = context.timers.every(Math.ceil(context.hedgeMs / 8), () => {
        if (!router.hasLost(master, router.nowMs() - startMs)) return;
        timer.cancel();
        reject(new TimeoutError("the key's master does not respond", { outcome: 'unknown' }));
      });
      result.then(resolve, reject).finally(() => timer.cancel());
    });
  }

  submitWrite<T>(request: Request, read: ReadResult<T>, options?: CallOptions): Promise<T> {
    this.readThrough.invalidate(request.key);
    return this.submit(request, read, options, this.policy(options, false));
  }

  /** `peer` is the only node that can serve the request. */
  submit<T>(
    request: Request,
    read: ReadResult<T>,
    options: CallOptions | undefined,
    policy: CallPolicy,
    peer?: Peer,
  ): Promise<T> {
    const { context, router, near, tracer } = this;
    const timeoutMs = timeoutOf(context, options);
    const nowMs = context.clock.monotonicMs();
    const { promise, resolve, reject } = withResolvers<T>();
    const contact = tracer?.tracesCalls ? {} : undefined;
    const isTraced = tracer !== undefined && contact !== undefined;
    const call = new SingleCall(
      request,
      // For a tagged entry it makes further calls, which belong to the caller's trace.
      isTraced ? tracer.bind(read) : read,
      nowMs + timeoutMs,
      timeoutMs,
      isTraced ? { ...policy, contact } : policy,
      resolve,
      reject,
    );
    if (peer !== undefined) router.submitTo(peer, call, nowMs);
    else if (near === undefined) router.submit(call, nowMs);
    else if (near.submit(call as SingleCall<unknown>, nowMs, options?.nearCache !== false))
      return promise;
    return isTraced ? tracer.call(request, promise, contact) : promise;
  }

  submitBatch<T>(batch: Batch<T>, options: CallOptions | undefined): Promise<T> {
    const { context, router, near, tracer } = this;
    if (!batch.readOnly) for (const key of batch.keys) this.readThrough.invalidate(key);
    const timeoutMs = timeoutOf(context, options);
    const policy = this.policy(options, batch.readOnly);
    const nowMs = context.clock.monotonicMs();
    const { promise, resolve, reject } = withResolvers<T>();
    const contact = tracer?.tracesCalls ? {} : undefined;
    const isTraced = tracer !== undefined && contact !== undefined;
    if (isTraced) batch.result = tracer.bind(batch.result.bind(batch));
    const call = new BatchCall(
      batch,
      nowMs + timeoutMs,
      timeoutMs,
      isTraced ? { ...policy, contact } : policy,
      resolve,
      reject,
    );
    router.submit(call, nowMs);
    const result = near === undefined || batch.readOnly ? promise : near.writeBatch(batch, promise);
    return isTraced ? tracer.batch(batch, result, contact) : result;
  }

  close(drainMs: number): Promise<void> {
    for (const lock of this.lockDeps.held) void lock.release();
    const routers = [this.router.close(drainMs), this.#control.close(drainMs)];
    const closing = Promise.all([...routers, this.changes.close()]).then(ignore);
    return this.#pubSub?.close(drainMs).then(() => closing) ?? closing;
  }
}
