/**
 * Routes for `/cache/cluster/…`, `/cache/partitioning` and `/cache/replication`. The main thread
 * handles the requests. A POST must have a JSON content type, which a browser cannot send
 * cross-origin without a CORS preflight.
 */

import type { ClusterRequest } from '../../admin/operations.js';
import { tryParseJson } from '../../base/json.js';
import type { HttpRoute } from '../../protocol/httpRoutes.js';
import type { AccessControl } from '../../security/accessControl.js';
import type { Principal } from '../../security/principal.js';
import { readAuthorizedBody } from './authorizedBody.js';
import type { HttpExchange, Reply } from './exchange.js';
import { percentDecode } from './percentEncoding.js';
import { statusReply } from './replies.js';

const NODE_PATH = '/cache/cluster/nodes/';

const BODY_MAX_BYTES = 16 * 1024;
const JSON_TYPE = /^application\/json\b/i;

export interface ClusterRoutesDeps {
  readonly access: AccessControl | undefined;
  /** Sends a reply and counts it in the metrics. */
  readonly reply: (exchange: HttpExchange, reply: Reply) => void;
  /** Passes the request to the main thread and replies with its response. */
  readonly forward: (exchange: HttpExchange, request: ClusterRequest) => void;
}

/** Returns undefined if the body is not valid UTF-8 JSON. An empty body is valid. */
function parseBody(body: Uint8Array): { readonly value: unknown } | undefined {
  if (body.length === 0) return { value: undefined };
  const value = tryParseJson(body);
  return value === undefined ? undefined : { value };
}

export class ClusterRoutes {
  readonly #deps: ClusterRoutesDeps;

  constructor(deps: ClusterRoutesDeps) {
    this.#deps = deps;
  }

  /** `route` is the request's route, whose last segment names the resource. */
  handle(exchange: HttpExchange, { method, path }: HttpRoute, principal: Principal): void {
    const resource = path.slice(path.lastIndexOf('/') + 1);
    if (method === 'POST') this.#post(exchange, resource, principal);
    else if (method === 'GET') this.#forward(exchange, method, resource, undefined);
    else this.#forward(exchange, method, 'nodes', exchange.path.slice(NODE_PATH.length));
  }

  #forward(
    exchange: HttpExchange,
    method: string,
    resource: string,
    encoded: string | undefined,
  ): void {
    const bytes = encoded === undefined ? undefined : percentDecode(encoded);
    const node = bytes && new TextDecoder().decode(bytes);
    if (encoded !== undefined && node === undefined)
      this.#reject(exchange, 'the node name is not percent-encoded UTF-8');
    else this.#deps.forward(exchange, { method, resource, node, body: undefined });
  }

  #post(exchange: HttpExchange, resource: string, principal: Principal): void {
    if (!JSON_TYPE.test(exchange.headers.contentType)) {
      this.#reject(exchange, 'content-type must be application/json');
      return;
    }
    readAuthorizedBody(exchange, this.#deps.access, principal, BODY_MAX_BYTES, (received) => {
      if ('status' in received) return this.#deps.reply(exchange, received);
      const body = received.bytes && parseBody(received.bytes);
      if (body === undefined) this.#reject(exchange, 'the body is not valid JSON or is too large');
      else {
        this.#deps.forward(exchange, {
          method: 'POST',
          resource,
          node: undefined,
          body: body.value,
        });
      }
    });
  }

  #reject(exchange: HttpExchange, message: string): void {
    this.#deps.reply(exchange, statusReply('BAD_REQUEST', message));
  }
}
