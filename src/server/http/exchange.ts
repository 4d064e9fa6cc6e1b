import type { Session } from '../../pipeline/sessions/session.js';
import type { HttpRoute, RouteId } from '../../protocol/http/httpRoutes.js';
import type { Principal } from '../../security/principal.js';
import type { RemoteEndpoint } from '../../security/remoteEndpoint.js';
import type { FlowControl, ReplyStream } from '../backup/streams.js';

/** The limit on the request line plus headers. */
export const MAX_HEADER_BYTES = 16 * 1024;

/**
 * The request headers that the server uses. An absent header is the empty string, but undefined
 * if it asks for a guarantee, so that an empty one does not pass for the absence of that.
 */
export type RequestHeaders = Readonly<ReturnType<typeof readHeaders>>;

/** The names are in lower case. `node:http` has a list only for `set-cookie`. */
export function readHeaders(all: Readonly<Record<string, unknown>>) {
  const headers = all as Readonly<Record<string, string | undefined>>;
  return {
    accept: headers.accept ?? '',
    acceptEncoding: headers['accept-encoding'] ?? '',
    authorization: headers.authorization ?? '',
    contentEncoding: headers['content-encoding'] ?? '',
    contentType: headers['content-type'] ?? '',
    contentLength: headers['content-length'] ?? '',
    ifMatch: headers['if-match'],
    ifNoneMatch: headers['if-none-match'],
    /** `orlop-level`: the consistency level. */
    level: headers['orlop-level'],
    /** `orlop-routing`: the owner that runs the request. */
    routing: headers['orlop-routing'],
    /** `orlop-session`: the read-your-writes token from an earlier reply. */
    session: headers['orlop-session'],
    origin: headers.origin ?? '',
    /** `sec-fetch-site`. Browsers send it even on requests without an `origin`. */
    fetchSite: headers['sec-fetch-site'] ?? '',
    host: headers.host ?? '',
  };
}

export interface Reply {
  readonly status: number;
  /** The `STATUS` that the reply stands for, unless it is a plain success. */
  readonly code?: number;
  readonly headers: readonly (readonly [name: string, value: string])[];
  /** Copied before `respond` returns, so it may be a view on shared memory. */
  readonly body: string | Uint8Array;
  /** The reply does not wait for the request's body, and the connection is closed after it. */
  readonly closesConnection?: boolean;
}

/** The thread that serves an exchange. */
export interface ExchangeHost {
  /** Runs an event callback. An exception fails the thread. */
  guard(work: () => void): void;
  /** The number of replies that are partly sent. A draining thread waits for them. */
  pendingReplies: number;
}

/** The head of an ordinary request or of a WebSocket upgrade. */
export interface RequestHead {
  readonly headers: RequestHeaders;
  /** Must be called before the request handler returns. */
  remoteEndpoint(): RemoteEndpoint;
}

/** A request for keys that has not been recorded yet. */
export interface Arrival {
  readonly route: HttpRoute;
  readonly arrivalMs: number;
  principal: Principal;
  /** It waits for a lock or a lease, so its duration is no latency. */
  isWait?: boolean;
  /** That of the session which has run it. */
  waitedFor: Session['waitedFor'];
}

/** One HTTP request and its reply. */
export interface HttpExchange extends RequestHead {
  /** Upper case. */
  readonly method: string;
  /** Still percent-encoded, without the query. */
  readonly path: string;
  /** Still percent-encoded, without the question mark. */
  readonly query: string;
  /** Whether the headers announce a body. */
  readonly hasBody: boolean;
  /** Belongs to `RequestCounter`. A `WeakMap` would cost every garbage collection dearly. */
  arrival: Arrival | undefined;
  /**
   * Postpones the handling of the request, and stops reading its body. The returned function runs
   * `handler` as the request handler, unless the client has disconnected.
   */
  suspend(): (handler: () => void) => void;
  /**
   * Buffers the body and passes it to `done`. If it exceeds `limitBytes`, passes undefined and
   * discards the rest. `done` is not called if the client disconnects. Must be called before the
   * request handler returns. Routes use it through `readAuthorizedBody`.
   */
  collect(limitBytes: number, done: (body: Uint8Array | undefined) => void): void;
  /**
   * Streams the body until the request is replied to. A chunk is valid only during the call, and
   * the last one may be empty. Must be called before the request handler returns.
   */
  receive(onChunk: (chunk: Uint8Array, isLast: boolean) => void): FlowControl;
  /** Calls back if the client disconnects before the reply, or before a streamed reply ends. */
  onAborted(callback: () => void): void;
  /** Sends the reply, at most once. No-op after a disconnect. Omits the body for HEAD. */
  respond(reply: Reply): void;
  /**
   * Starts a streamed reply. Calls `open` once the request body is consumed, unless the client has
   * disconnected.
   */
  stream(head: Omit<Reply, 'body'>, onDrain: () => void, open: (body: ReplyStream) => void): void;
}

/** The body of `POST /v1/commands`, and its client. */
export interface CommandRequest extends Pick<HttpExchange, 'onAborted'> {
  readonly principal: Principal;
  readonly address: string;
  readonly database: number;
  readonly body: Uint8Array;
}

/** Runs Redis commands, and resolves to their replies. Rejects with `StatusError`. */
export type RunCommands = (request: CommandRequest) => Promise<Uint8Array>;

/** Serves a request that the router has matched to `route`, and has authorized. */
export type RouteHandler = (exchange: HttpExchange, route: HttpRoute, principal: Principal) => void;
export type RouteHandlers = Readonly<Record<RouteId, RouteHandler>>;
