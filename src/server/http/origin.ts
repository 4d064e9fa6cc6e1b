/**
 * Any page in a browser may open a WebSocket or send a simple request to 127.0.0.1. A node without
 * a token would so be open to every site its owner visits. Hence, as long as there is no token:
 *
 * - a page is let in only if it comes from this machine. For WebSockets, and for requests that
 *   change something, browsers say where it comes from; programs send no origin. For what a page
 *   loads as a script or a picture, browsers only say whether it is of another site;
 * - requests have to call the node by a name of this machine. A site may have its own name point
 *   here, and then its pages read without any origin, but the browser still says the name.
 */
import { isLoopback } from '../../config/loopback.js';
import type { Reply, RequestHeaders } from './exchange.js';
import { statusReply } from './replies.js';

/** The reply to a page of a site that has no business here. */
export const BAD_ORIGIN = statusReply(
  'FORBIDDEN',
  'a node without a token serves only pages from this machine; set auth-token',
);

const BAD_HOST = statusReply(
  'FORBIDDEN',
  'a node without a token is served only as localhost or a loopback address; set auth-token',
);

/** Whether only this machine can be meant by the host of a URL. */
function isHere(url: string): boolean {
  const name = URL.canParse(url) ? new URL(url).hostname : '';
  return isLoopback(name) || name.endsWith('.localhost');
}

/** Whether a page from `origin` (empty: no page) may talk to a node without a token. */
export function originMayEnter(origin: string): boolean {
  return origin === '' || isHere(origin);
}

/** What a node without a token refuses a request with, if a foreign page may have sent it. */
export function refusalOf({
  origin,
  fetchSite,
  host,
}: Pick<RequestHeaders, 'origin' | 'fetchSite' | 'host'>): Reply | undefined {
  // Two names of this machine are two sites, so a page that says where it is from is believed.
  const isForeign = origin === '' && fetchSite === 'cross-site';
  if (isForeign || !originMayEnter(origin)) return BAD_ORIGIN;
  return host === '' || isHere(`http://${host}`) ? undefined : BAD_HOST;
}
