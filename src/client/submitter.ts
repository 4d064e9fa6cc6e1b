/** Turns requests into calls with a deadline, and hands them to the near cache or the router. */
import type { Clock } from '../base/clock.js';
import { withResolvers } from '../base/promises.js';
import type { Request } from '../protocol/request.js';
import { type Batch, BatchCall } from './batchCall.js';
import { type CallPolicy, policyOf } from './call.js';
import type { NearCache } from './nearCache/nearCache.js';
import { type CallOptions, type Settings, timeoutOf } from './options.js';
import type { Peer } from './routing/peer.js';
import type { Router } from './routing/router.js';
import { type ReadResult, SingleCall } from './singleCall.js';
import type { Tracer } from './tracing.js';

interface SubmitterDeps {
  readonly settings: Settings;
  readonly clock: Clock;
  readonly router: Router;
  readonly near: NearCache | undefined;
  readonly tracer: Tracer | undefined;
}

/** Its methods throw `InvalidArgumentError` for invalid options. */
export class Submitter {
  readonly #deps: SubmitterDeps;

  constructor(deps: SubmitterDeps) {
    this.#deps = deps;
  }

  /** `peer` is the only node that can serve the request. */
  submit<T>(
    request: Request,
    read: ReadResult<T>,
    options: CallOptions | undefined,
    policy: CallPolicy,
    peer?: Peer,
  ): Promise<T> {
    const { settings, clock, router, near, tracer } = this.#deps;
    const timeoutMs = timeoutOf(settings, options);
    const nowMs = clock.monotonicMs();
    const { promise, resolve, reject } = withResolvers<T>();
    const isTraced = tracer?.tracesCalls === true;
    const call = new SingleCall(
      request,
      // For a tagged entry it makes further calls, which belong to the caller's trace.
      isTraced ? tracer.bind(read) : read,
      nowMs + timeoutMs,
      timeoutMs,
      policy,
      resolve,
      reject,
    );
    if (peer !== undefined) router.submitTo(peer, call, nowMs);
    else if (near === undefined) router.submit(call, nowMs);
    else if (near.submit(call as SingleCall<unknown>, nowMs, options?.nearCache !== false))
      return promise;
    return isTraced ? tracer.call(request, promise) : promise;
  }

  submitBatch<T>(batch: Batch<T>, options: CallOptions | undefined): Promise<T> {
    const { settings, clock, router, near, tracer } = this.#deps;
    const timeoutMs = timeoutOf(settings, options);
    const policy = policyOf(settings, options, batch.readOnly);
    const nowMs = clock.monotonicMs();
    const { promise, resolve, reject } = withResolvers<T>();
    const isTraced = tracer?.tracesCalls === true;
    if (isTraced) batch.result = tracer.bind(batch.result.bind(batch));
    const call = new BatchCall(batch, nowMs + timeoutMs, timeoutMs, policy, resolve, reject);
    router.submit(call, nowMs);
    const result = near === undefined || batch.readOnly ? promise : near.writeBatch(batch, promise);
    return isTraced ? tracer.batch(batch, result) : result;
  }
}
