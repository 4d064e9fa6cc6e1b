/**
 * Protects a node without an auth token from cross-site requests. Any web page can open a WebSocket
 * or send a simple request to 127.0.0.1, which would expose the node to every site its user visits.
 * So, without a token:
 *
 * - A page must have a loopback origin. Browsers send `origin` on WebSocket upgrades and on writes;
 *   other programs send none. For scripts and images, browsers send only `sec-fetch-site`.
 * - `host` must be a loopback name. With DNS rebinding a site can point its own name at this
 *   machine and read without an `origin`, but the browser still sends that name as `host`.
 */
import { memoize } from '../../base/memoize.js';
import { isLoopback } from '../../config/bindAddress.js';
import type { Reply, RequestHeaders } from './exchange.js';
import { statusReply } from './replies.js';

export const BAD_ORIGIN = statusReply(
  'FORBIDDEN',
  'a node without an auth token rejects cross-site requests; set auth-token',
);

const BAD_HOST = statusReply(
  'FORBIDDEN',
  'a node without an auth token must be addressed as localhost or a loopback address; set ' +
    'auth-token',
);

function isLoopbackUrl(url: string): boolean {
  const name = URL.canParse(url) ? new URL(url).hostname : '';
  return isLoopback(name) || name.endsWith('.localhost');
}

const isLoopbackHost = memoize((host) => isLoopbackUrl(`http://${host}`));

/** Whether a node without a token accepts `origin`, which is empty for non-browser clients. */
export function isLocalOrigin(origin: string): boolean {
  return origin === '' || isLoopbackUrl(origin);
}

/**
 * Returns the 403 reply if a cross-site page may have sent the request. `isListed` is whether its
 * origin is in `cors-origins`.
 */
export function checkOrigin(
  { origin, fetchSite, host }: Pick<RequestHeaders, 'origin' | 'fetchSite' | 'host'>,
  isListed = false,
): Reply | undefined {
  // localhost and 127.0.0.1 count as different sites, so `origin` takes precedence if present.
  const isCrossSite = origin === '' && fetchSite === 'cross-site';
  if (isCrossSite || !(isListed || isLocalOrigin(origin))) return BAD_ORIGIN;
  return host === '' || isLoopbackHost(host) ? undefined : BAD_HOST;
}
