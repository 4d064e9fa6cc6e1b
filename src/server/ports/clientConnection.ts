import type { Socket } from 'node:net';
import type { Refusal } from '../../security/accessControl.js';
import type { Principal } from '../../security/principal.js';

/**
 * A connection that has passed the firewall, the connection limits and the TLS handshake. On a node
 * that requires credentials, it is closed if it has no valid login for `frameTimeoutMs`.
 */
export interface ClientConnection {
  /** Plain or TLS, with an `error` listener. The thread releases its limits when it closes. */
  readonly socket: Socket;
  /** The protocol and the client's address, for the slow log. */
  readonly label: string;
  /**
   * Authenticates a token (see `tokenIn` and `passwordToken`), or with `''` the client certificate
   * or no user. Call it for every request: it caches the latest login, and notices expiry and
   * revocation. Never rejects. The result is a promise only when a password or a JWT is verified.
   */
  login(token: string): Principal | Refusal | Promise<Principal | Refusal>;
  /** The latest login under the current policy. Undefined if there is none, or it has ended. */
  currentLogin(): Principal | undefined;
}
