/** `HttpExchange` on top of uWebSockets.js. */

import type { RemoteEndpoint } from '../../../security/remoteEndpoint.js';
import type { FlowControl, ReplyStream } from '../../backup/streams.js';
import type { ExchangeHost, HttpExchange, Reply, RequestHeaders } from '../../http/exchange.js';
import { copyReply, statusLine } from '../../http/replies.js';
import { RequestBody } from '../../http/requestBody.js';
import type { UwsRequest, UwsResponse } from './binding.js';

/**
 * With its size line, a chunk of this size fits in the 16 KiB cork buffer. A larger one is lost if
 * the socket fills up within that line (uNetworking/uWebSockets.js#1249).
 */
const MAX_CORKED_WRITE_BYTES = 16_000;

export function headersOf(request: UwsRequest): RequestHeaders {
  return {
    accept: request.getHeader('accept'),
    acceptEncoding: request.getHeader('accept-encoding'),
    authorization: request.getHeader('authorization'),
    contentType: request.getHeader('content-type'),
    contentLength: request.getHeader('content-length'),
    ifMatch: request.getHeader('if-match'),
    ifNoneMatch: request.getHeader('if-none-match'),
    level: request.getHeader('orlop-level'),
    session: request.getHeader('orlop-session'),
    origin: request.getHeader('origin'),
    fetchSite: request.getHeader('sec-fetch-site'),
    host: request.getHeader('host'),
  };
}

/** `getHeader` returns only the first of several headers, which is the one that a client chose. */
function forwardedForOf(request: UwsRequest): string {
  const values: string[] = [];
  request.forEach((name, value) => {
    if (name === 'x-forwarded-for') values.push(value);
  });
  return values.join(',');
}

export function addressOf(response: UwsResponse): string {
  return Buffer.from(response.getRemoteAddressAsText()).toString();
}

export function remoteEndpointOf(response: UwsResponse, request: UwsRequest): RemoteEndpoint {
  return {
    address: addressOf(response),
    certificate: response.getX509Certificate?.() ?? '',
    forwardedFor: () => forwardedForOf(request),
  };
}

function hasBody(request: UwsRequest): boolean {
  const length = request.getHeader('content-length');
  return (length !== '' && length !== '0') || request.getHeader('transfer-encoding') !== '';
}

export class UwsExchange implements HttpExchange {
  readonly method: string;
  readonly path: string;
  readonly query: string;
  readonly headers: RequestHeaders;
  readonly hasBody: boolean;
  readonly #response: UwsResponse;
  readonly #request: UwsRequest;
  readonly #body: RequestBody;
  #abortCallbacks: (() => void)[] = [];
  #ended = false;
  #paused = false;
  readonly #host: ExchangeHost;

  /** Copies the fields it needs, because `request` is invalid after the handler returns. */
  constructor(response: UwsResponse, request: UwsRequest, host: ExchangeHost) {
    this.method = request.getCaseSensitiveMethod();
    this.path = request.getUrl();
    this.query = request.getQuery() ?? '';
    this.headers = headersOf(request);
    this.#response = response;
    this.#request = request;
    this.#host = host;
    this.hasBody = hasBody(request);
    this.#body = new RequestBody(this.hasBody);
    response.onAborted(() => this.#aborted());
    if (this.hasBody) {
      response.onData((data, isLast) => {
        host.guard(() => this.#body.push(new Uint8Array(data), isLast));
      });
    }
  }

  remoteEndpoint(): RemoteEndpoint {
    return remoteEndpointOf(this.#response, this.#request);
  }

  #aborted(): void {
    this.#ended = true;
    this.#host.pendingReplies.delete(this);
    for (const callback of this.#abortCallbacks) callback();
  }

  onAborted(callback: () => void): void {
    this.#abortCallbacks.push(callback);
  }

  suspend(): (handler: () => void) => void {
    this.#body.suspend();
    if (this.hasBody) this.#setPaused(true);
    return (handler) => {
      if (this.#ended) return;
      this.#setPaused(false);
      this.#host.guard(() => this.#body.resume(handler));
    };
  }

  collect(limitBytes: number, done: (body: Uint8Array | undefined) => void): void {
    this.#body.collect(limitBytes, done);
  }

  receive(onChunk: (chunk: Uint8Array, isLast: boolean) => void): FlowControl {
    this.#body.receive(onChunk);
    return { pause: () => this.#setPaused(true), resume: () => this.#setPaused(false) };
  }

  #setPaused(paused: boolean): void {
    // Pause again even if already paused: each late chunk re-arms the uWebSockets.js timeout.
    if (this.#ended || !(paused || this.#paused)) return;
    this.#paused = paused;
    if (paused) this.#response.pause();
    else this.#response.resume();
  }

  stream(head: Omit<Reply, 'body'>, onDrain: () => void, open: (body: ReplyStream) => void): void {
    this.#body.whenRead(() => {
      if (this.#ended) return;
      const response = this.#response;
      response.onWritable(() => {
        this.#host.guard(onDrain);
        return true;
      });
      response.cork(() => this.#writeHead(head));
      open({
        write: (bytes) => this.#ended || this.#writeChunk(bytes),
        extendTimeout: () => this.#extendTimeout(),
        end: () => this.#finish(() => response.cork(() => response.end())),
        abort: () => this.#finish(() => response.close()),
      });
    });
  }

  #writeChunk(bytes: Uint8Array): boolean {
    let writable = true;
    for (let at = 0; at < bytes.length; at += MAX_CORKED_WRITE_BYTES) {
      this.#response.cork(() => {
        writable = this.#response.write(bytes.subarray(at, at + MAX_CORKED_WRITE_BYTES));
      });
    }
    return writable;
  }

  /** Only pause and resume reset the timeout, which runs from the last failed write. */
  #extendTimeout(): void {
    if (this.#ended) return;
    this.#response.pause();
    this.#response.resume();
  }

  #finish(end: () => void): void {
    if (this.#ended) return;
    this.#ended = true;
    end();
  }

  respond(reply: Reply): void {
    if (this.#ended) return;
    this.#abortCallbacks = [];
    this.#setPaused(false);
    if (this.#body.isRead || reply.closesConnection) this.#send(reply);
    else {
      const copy = copyReply(reply);
      this.#body.whenRead(() => this.#send(copy));
    }
  }

  #send(reply: Reply): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#response.cork(() => this.#write(reply));
  }

  #write(reply: Reply): void {
    const response = this.#response;
    this.#writeHead(reply);
    const closes = reply.closesConnection === true;
    if (this.method === 'HEAD') response.endWithoutBody(Buffer.byteLength(reply.body), closes);
    else if (closes) response.end(reply.body, true);
    else if (reply.status === 204 || reply.status === 304) response.endWithoutBody();
    else this.#writeBody(typeof reply.body === 'string' ? Buffer.from(reply.body) : reply.body);
  }

  /**
   * Sends as much as the socket takes, and the rest when it is writable. Until then uWebSockets.js
   * handles no other request on the connection, and closes it if the client has pipelined one. With
   * `end`, it would buffer every reply for a client that pipelines requests and never reads.
   */
  #writeBody(body: Uint8Array): void {
    const response = this.#response;
    const [, hasResponded] = response.tryEnd(body, body.length);
    if (hasResponded) return;
    this.#host.pendingReplies.add(this);
    const sentBytes = response.getWriteOffset();
    const rest = body.slice(sentBytes);
    response.onWritable((offset) => {
      const [ok, isSent] = response.tryEnd(rest.subarray(offset - sentBytes), body.length);
      if (isSent) this.#host.pendingReplies.delete(this);
      return ok;
    });
  }

  #writeHead({ status, headers }: Omit<Reply, 'body'>): void {
    this.#response.writeStatus(statusLine(status));
    for (const [name, value] of headers) this.#response.writeHeader(name, value);
  }
}
