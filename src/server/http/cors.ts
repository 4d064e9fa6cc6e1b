/**
 * Cross-origin resource sharing for the origins in `cors-origins`. Credentials are never allowed in
 * the sense of CORS, so a page cannot use what the browser would add on its own, such as a client
 * certificate or a remembered password. It must send its own `authorization` header.
 */
import { MISSING_SHARDS_HEADER, SKIPPED_NODES_HEADER } from '../../protocol/http/backupHeaders.js';
import type { HttpExchange, Reply } from './exchange.js';

const VARY = ['vary', 'origin'] as const;

const EXPOSED_HEADERS = [
  'allow',
  'etag',
  MISSING_SHARDS_HEADER,
  'orlop-session',
  SKIPPED_NODES_HEADER,
  'orlop-ttl-ms',
  'retry-after',
  'www-authenticate',
].join(', ');

/** The same for every path, so that the page gets to see the real error for a bad request. */
export const PREFLIGHT_REPLY: Reply = {
  status: 204,
  headers: [
    ['access-control-allow-methods', 'GET, HEAD, PUT, POST, PATCH, DELETE'],
    [
      'access-control-allow-headers',
      'accept, authorization, content-type, if-match, if-none-match, orlop-level, ' +
        'orlop-routing, orlop-session',
    ],
    ['access-control-max-age', '600'],
  ],
  body: '',
};

/** The headers to add to any reply. All vary by origin, or a cache would serve the wrong ones. */
export function corsHeaders(origins: readonly string[], request: HttpExchange): Reply['headers'] {
  const { origin } = request.headers;
  if (!origins.includes(origin)) return origins.length === 0 ? [] : [VARY];
  return [
    VARY,
    ['access-control-allow-origin', origin],
    ['access-control-expose-headers', EXPOSED_HEADERS],
  ];
}
