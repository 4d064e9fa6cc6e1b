/**
 * Reads a request body and authorizes the request again, because a client can delay its body until
 * its credential has expired or been revoked. A streamed body is covered by
 * `HttpRouter.checkTransfers` instead.
 */

import type { HttpRoute } from '../../protocol/http/httpRoutes.js';
import { type AccessControl, Refusal } from '../../security/accessControl.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';
import { refusalReply } from './authentication.js';
import type { HttpExchange, Reply } from './exchange.js';
import { statusReply } from './replies.js';

export interface RoutedRequest {
  readonly exchange: HttpExchange;
  readonly route: HttpRoute;
  readonly principal: Principal;
}

export interface AuthorizedBody {
  /** Undefined if the body exceeds the limit. */
  readonly bytes: Uint8Array | undefined;
  /** The same client under the current policy. Execute the request as this principal. */
  readonly principal: Principal;
}

/** The reply to a write that the pipeline would refuse, whatever its value of `valueBytes`. */
export function refuseWrite(
  { route, principal }: RoutedRequest,
  key: Uint8Array,
  valueBytes: number,
): Reply | undefined {
  if (!(principal instanceof ClientPrincipal)) return undefined;
  const broken = principal.privileges.checkWrite(key, valueBytes);
  if (broken === undefined) return undefined;
  const rule = principal.takeRequests(1) === 1 ? broken : principal.exceededRate;
  principal.recordRefusal(rule, route.name);
  return refusalReply(new Refusal(rule));
}

/**
 * Passes the body to `done`, or the reply to send if the client has lost access. `done` is not
 * called if the client disconnects. Must be called before the request handler returns.
 */
export function readAuthorizedBody(
  { exchange, route, principal }: RoutedRequest,
  access: AccessControl | undefined,
  limitBytes: number,
  done: (body: AuthorizedBody | Reply) => void,
): void {
  exchange.collect(limitBytes, (bytes) => {
    if (!(principal instanceof ClientPrincipal)) return done({ bytes, principal });
    const current = access?.refresh(principal);
    if (current === undefined) return done(statusReply('UNAUTHENTICATED', 'access has ended'));
    const rule = current.privileges.checkOperation(route);
    if (rule === undefined) return done({ bytes, principal: current });
    current.recordRefusal(rule, route.name);
    done(refusalReply(new Refusal(rule)));
  });
}
