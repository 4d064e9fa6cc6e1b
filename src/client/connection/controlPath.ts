/**
 * Sends small, urgent requests, such as the renewals of locks, on connections of their own. A
 * priority within one connection would not do: nothing can overtake the bytes that are already in
 * its socket buffers. The connections are opened on first use.
 */
import { ignore } from '../../base/ignore.js';
import { ClosedError } from '../../protocol/errors.js';
import type { Request } from '../../protocol/request.js';
import type { CallPolicy } from '../calls/call.js';
import { type ReadResult, submitRequest } from '../calls/singleCall.js';
import { Router } from '../routing/router.js';

export class ControlPath {
  readonly #data: Router;
  #router: Router | undefined;
  /** A request has failed for want of a connection, and none has been seen up since. */
  #isRefused = false;

  /** `data` is the router of all other calls. */
  constructor(data: Router) {
    this.#data = data;
  }

  /** The request may overtake the client's other calls, and bypasses its near cache and session. */
  async submit<T>(
    request: Request,
    read: ReadResult<T>,
    policy: CallPolicy,
    timeoutMs: number,
  ): Promise<T> {
    if (this.#data.closed) throw new ClosedError();
    this.#router ??= this.#open();
    const own = this.#router;
    this.#isRefused &&= !own.connected;
    // At a connection limit, a late request is better than none.
    const router = this.#isRefused && this.#data.connected ? this.#data : own;
    try {
      return await submitRequest(router, request, read, policy, router.nowMs(), timeoutMs);
    } catch (error) {
      this.#isRefused = !own.connected;
      throw error;
    }
  }

  #open(): Router {
    const data = this.#data;
    // The application's listener already gets the events of the same nodes.
    const router = new Router(data.seeds, { ...data.context, onEvent: ignore });
    // The seeds may be gone by now.
    router.learnTopology(data.topology);
    router.onNodesChange = () => {
      if (router.topology?.cluster === data.topology?.cluster) data.learnTopology(router.topology);
    };
    return router;
  }

  async close(drainMs: number): Promise<void> {
    await this.#router?.close(drainMs);
  }
}
