/** The login of a RESP connection, which keeps the principal of its session up to date. */
import { Refusal } from '../../security/accessControl.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import { type Principal, UNAUTHENTICATED } from '../../security/principal.js';
import type { ClientConnection } from '../../server/ports/clientConnection.js';
import type { RespSession } from './respSession.js';

export class RespLogin {
  readonly #connection: ClientConnection;
  readonly #session: RespSession;
  readonly #onRevoked: () => void;
  /** Undefined before a login, and empty after one that needed no token. */
  #token: string | undefined;

  /** `onRevoked` is called when `refresh` finds that the token is no longer valid. */
  constructor(connection: ClientConnection, session: RespSession, onRevoked: () => void) {
    this.#connection = connection;
    this.#session = session;
    this.#onRevoked = onRevoked;
  }

  get isLoggedIn(): boolean {
    return this.#token !== undefined;
  }

  /** Without a login, tries the client certificate or no credentials. Returns `isLoggedIn`. */
  ensure(): boolean {
    if (this.#token !== undefined) return true;
    const login = this.#connection.login('');
    if (login instanceof Promise || login instanceof Refusal) return false;
    this.#token = '';
    this.#session.principal = login;
    return true;
  }

  /** After a refusal the previous login remains, as in Redis. */
  async logIn(token: string): Promise<Refusal | undefined> {
    const login = await this.#connection.login(token);
    if (login instanceof Refusal) return login;
    this.#token = token;
    this.#session.principal = login;
    return undefined;
  }

  logOut(): void {
    this.#token = undefined;
    this.#session.principal = UNAUTHENTICATED;
  }

  /**
   * Gives the principal its current roles. Unlike `refresh`, this never waits, so it also works
   * while a command is running. Returns true if the login has just ended and needs a `refresh`.
   */
  applyPolicy(): boolean {
    const session = this.#session;
    const previous = session.principal;
    if (!(previous instanceof ClientPrincipal) || !session.isOpen) return false;
    const current = this.#connection.currentLogin();
    session.principal = current ?? previous.withoutRoles();
    return current === undefined && session.principal !== previous;
  }

  /** Verifies the token again if its login has ended. Returns a promise if that has to wait. */
  refresh(): Promise<void> | undefined {
    if (this.#token === undefined) return undefined;
    const login = this.#connection.login(this.#token);
    if (login instanceof Promise) return login.then((result) => this.#apply(result));
    this.#apply(login);
    return undefined;
  }

  #apply(login: Principal | Refusal): void {
    if (login instanceof Refusal) this.#onRevoked();
    else this.#session.principal = login;
  }
}
