/**
 * The login of one connection whose requests may each carry a token. The latest successful login is
 * kept until it expires or the policy changes, and the connection counts against that user's cap.
 */
import type { Clock } from '../../base/clock.js';
import { type AccessControl, type Login, Refusal } from '../../security/accessControl.js';
import type { ClientPrincipal } from '../../security/clientPrincipal.js';
import type { RemoteEndpoint } from '../../security/remoteEndpoint.js';
import type { SecurityPolicy } from '../../security/securityPolicy.js';

interface CachedLogin {
  readonly token: string;
  readonly principal: ClientPrincipal;
  readonly policy: SecurityPolicy;
  readonly release: () => void;
}

export class ConnectionLogin {
  readonly #access: AccessControl;
  readonly #endpoint: RemoteEndpoint;
  readonly #clock: Clock;
  #cached: CachedLogin | undefined;
  #hadAccess = false;
  #isClosed = false;

  constructor(access: AccessControl, endpoint: RemoteEndpoint, clock: Clock) {
    this.#access = access;
    this.#endpoint = endpoint;
    this.#clock = clock;
  }

  /** Never rejects. The result is a promise only when a password or a JWT is verified. */
  login(token: string): Login | Promise<Login> {
    const current = this.#cached?.token === token ? this.current() : undefined;
    if (current !== undefined) return current;
    // The firewall may have changed, or the certificate expired, since the connection was accepted.
    const caller = this.#access.admit(this.#endpoint, false);
    if (caller instanceof Refusal) return caller;
    const login = this.#access.login(caller, token);
    if (login instanceof Promise) return login.then((result) => this.#remember(token, result));
    return this.#remember(token, login);
  }

  /** Whether the connection has had a valid login at any time since the previous call. */
  checkAccess(): boolean {
    const hadAccess = this.#hadAccess;
    this.#hadAccess = this.current() !== undefined;
    return hadAccess;
  }

  close(): void {
    this.#isClosed = true;
    this.#forget();
  }

  /** The cached principal under the current policy, unless it has lost access. */
  current(): ClientPrincipal | undefined {
    const cached = this.#cached;
    if (cached === undefined) return undefined;
    const { policy } = this.#access;
    if (cached.policy === policy && this.#clock.nowMs() < cached.principal.expiresMs)
      return cached.principal;
    const principal = this.#access.refresh(cached.principal);
    if (principal === undefined) this.#forget();
    else this.#cached = { ...cached, principal, policy };
    return principal;
  }

  #remember(token: string, login: Login): Login {
    if (login instanceof Refusal || this.#isClosed) return login;
    const previous = this.#cached;
    const isSameUser = previous?.principal.identity.user === login.identity.user;
    const release = isSameUser ? previous.release : this.#access.openConnection(login);
    if (release instanceof Refusal) return release;
    if (!isSameUser) this.#forget();
    this.#cached = { token, principal: login, policy: this.#access.policy, release };
    this.#hadAccess = true;
    return login;
  }

  #forget(): void {
    this.#cached?.release();
    this.#cached = undefined;
  }
}
