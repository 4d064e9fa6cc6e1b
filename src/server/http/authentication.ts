/** Translates between HTTP and access control: credentials, admission and refusals. */
import { passwordToken } from '../../protocol/hello.js';
import type { AccessControl, Login, Refusal } from '../../security/accessControl.js';
import type { Caller } from '../../security/clientPrincipal.js';
import type { HttpExchange, Reply, RequestHead } from './exchange.js';
import { statusReply } from './replies.js';

const BEARER = /^Bearer +([\x21-\x7e]+)$/i;
const BASIC = /^Basic +([A-Za-z0-9+/]+=*)$/i;
/** No credential contains a space, so this one fails like any other wrong token. */
const MALFORMED = 'malformed header';

/** The token of an `authorization` header: Bearer (RFC 6750) or Basic (RFC 7617). */
export function tokenIn(authorization: string): string {
  if (authorization === '') return '';
  const bearer = BEARER.exec(authorization)?.[1];
  if (bearer !== undefined) return bearer;
  const pair = Buffer.from(BASIC.exec(authorization)?.[1] ?? '', 'base64').toString();
  const colon = pair.indexOf(':');
  return colon < 0 ? MALFORMED : passwordToken(pair.slice(0, colon), pair.slice(colon + 1));
}

export function admitRequest(access: AccessControl, request: RequestHead): Caller | Refusal {
  const { origin, fetchSite, host } = request.headers;
  const isCrossOrigin = origin === '' ? fetchSite.endsWith('-site') : origin !== `https://${host}`;
  return access.admit(request.remoteEndpoint(), isCrossOrigin);
}

export function refusalReply({ status, retryAfterMs }: Refusal): Reply {
  const reply = statusReply(status);
  if (retryAfterMs === undefined) return reply;
  const others = reply.headers.filter(([name]) => name !== 'retry-after');
  return { ...reply, headers: [...others, ['retry-after', `${Math.ceil(retryAfterMs / 1000)}`]] };
}

/** A listener may deliver about this much of a body after it was told to pause. */
const MAX_EARLY_BODY_BYTES = 512 * 1024;
const BUDGET_BYTES = 16 * 1024 * 1024;

/** The requests of one thread that wait for a password or a JWT to be verified. */
export class PendingLogins {
  #reservedBytes = 0;

  /** Calls `done` unless the client disconnects first. Returns false if too many requests wait. */
  tryWait(exchange: HttpExchange, login: Promise<Login>, done: (login: Login) => void): boolean {
    const { hasBody, headers } = exchange;
    const declaredBytes = Number(headers.contentLength);
    const bodyBytes = declaredBytes > 0 ? declaredBytes : MAX_EARLY_BODY_BYTES;
    const reserved = hasBody ? Math.min(MAX_EARLY_BODY_BYTES, bodyBytes) : 0;
    if (this.#reservedBytes + reserved > BUDGET_BYTES) return false;
    this.#reservedBytes += reserved;
    const resume = exchange.suspend();
    void login.then((result) => {
      this.#reservedBytes -= reserved;
      resume(() => done(result));
    });
    return true;
  }
}
