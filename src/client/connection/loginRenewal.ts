/**
 * Logs in again on an open connection before its token expires, if a function supplies the
 * credentials. Each attempt comes after half of the time that the login has left. That also retries
 * a function that fails, hangs or still returns the old token, and a login that the node refuses.
 */
import { MAX_TIMER_MS, type Timer } from '../../base/timers.js';
import type { HelloResponse } from '../../protocol/hello.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { type CredentialsProvider, credentialsToken } from '../options.js';
import type { ClientContext } from '../runtime.js';
import type { Connection } from './connection.js';
import { helloFrame, readHelloResponse } from './handshake.js';

/** The request id of a HELLO after the handshake. */
export const RENEWAL_ID = 0xffff_ff01;
const MIN_DELAY_MS = 100;

export class LoginRenewal {
  readonly #context: ClientContext;
  readonly #connection: Connection;
  #timer: Timer | undefined;
  /** The current login, with the monotonic time of its expiry. */
  #login: { readonly expiresMs: number } | undefined;

  constructor(context: ClientContext, connection: Connection) {
    this.#context = context;
    this.#connection = connection;
  }

  /** The node has accepted a login. */
  start({ expiresInMs }: HelloResponse): void {
    this.stop();
    const { token } = this.#context;
    if (typeof token === 'string' || expiresInMs === undefined) return;
    this.#login = { expiresMs: this.#context.clock.monotonicMs() + expiresInMs };
    this.#schedule(token);
  }

  stop(): void {
    this.#timer?.cancel();
    this.#login = undefined;
  }

  /** A refusal leaves the previous login in place. */
  onResponse(response: ResponseReader): void {
    if (response.status === STATUS.OK) this.start(readHelloResponse(response));
  }

  #schedule(provide: CredentialsProvider): void {
    const { clock, timers } = this.#context;
    const delayMs = ((this.#login?.expiresMs ?? 0) - clock.monotonicMs()) / 2;
    if (delayMs < MIN_DELAY_MS) return;
    const renew = (): void => void this.#renew(provide);
    this.#timer = timers.after(Math.min(delayMs, MAX_TIMER_MS), renew).unref();
  }

  async #renew(provide: CredentialsProvider): Promise<void> {
    const login = this.#login;
    this.#schedule(provide);
    try {
      const frame = helloFrame(this.#context.name, credentialsToken(await provide()), RENEWAL_ID);
      // After a reconnect, the identity of the node may not have been checked yet.
      if (login === this.#login && this.#connection.up) this.#connection.send(frame);
    } catch {
      // If the function still fails when the token has expired, the reconnect reports it.
    }
  }
}
