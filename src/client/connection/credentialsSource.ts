/**
 * Gets the token for a connection's next login from a function, before the socket is opened: a node
 * that has many connections without a login waits only briefly for each.
 *
 * A result that has not been sent serves the next attempt too. So an outage does not flood the
 * token service, and an answer that came too late for one attempt is not lost.
 */
import { type CredentialsProvider, credentialsToken } from '../options.js';
import type { ClientContext } from '../runtime.js';

export class CredentialsSource {
  readonly #context: ClientContext;
  #unsent: { readonly token: Promise<string>; readonly askedMs: number } | undefined;

  constructor(context: ClientContext) {
    this.#context = context;
  }

  /** Rejects if the function fails, or returns something else than credentials. */
  get(provide: CredentialsProvider): Promise<string> {
    const { clock, connectTimeoutMs } = this.#context;
    const nowMs = clock.monotonicMs();
    // The function may hang, and a token may expire.
    if (this.#unsent === undefined || nowMs - this.#unsent.askedMs >= 2 * connectTimeoutMs) {
      const token = (async () => credentialsToken(await provide()))();
      token.catch(() => this.#unsent?.token === token && this.discard());
      this.#unsent = { token, askedMs: nowMs };
    }
    return this.#unsent.token;
  }

  /** The next `get` calls the function again. */
  discard(): void {
    this.#unsent = undefined;
  }
}
