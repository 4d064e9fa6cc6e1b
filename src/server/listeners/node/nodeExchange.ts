/** `HttpExchange` on top of node:http. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { freeBuffer } from '../../../base/freeBuffer.js';
import { type Principal, UNAUTHENTICATED } from '../../../security/principal.js';
import type { RemoteEndpoint } from '../../../security/remoteEndpoint.js';
import { copyOfShared } from '../../../store/sharedMemoryCopy.js';
import type { FlowControl, ReplyStream } from '../../backup/streams.js';
import {
  type ExchangeHost,
  type HttpExchange,
  type Reply,
  type RequestHeaders,
  readHeaders,
} from '../../http/exchange.js';
import { RequestBody } from '../../http/requestBody.js';
import { clientCertificateOf } from '../tlsAcceptor.js';

export function remoteEndpointOf({ socket, headers }: IncomingMessage): RemoteEndpoint {
  return {
    address: socket.remoteAddress ?? '',
    certificate: clientCertificateOf(socket),
    forwardedFor: () => String(headers['x-forwarded-for'] ?? ''),
  };
}

/** How long a client may stop reading its reply. */
const WRITE_TIMEOUT_MS = 10_000;

/** A refusal does not wait for a body that is announced to be larger than this. */
const MAX_AWAITED_BYTES = 1024 * 1024;

const EMPTY = new Uint8Array(0);

/** Frees a chunk of a backup or a restore, if it has a buffer of its own. */
function free({ buffer, length }: Uint8Array): void {
  if (length > 0 && length === buffer.byteLength) freeBuffer(buffer as ArrayBuffer);
}

export function hasBody({ headers }: IncomingMessage): boolean {
  return (headers['content-length'] ?? '0') !== '0' || headers['transfer-encoding'] !== undefined;
}

export class NodeExchange implements HttpExchange {
  readonly method: string;
  readonly path: string;
  readonly query: string;
  readonly headers: RequestHeaders;
  readonly hasBody: boolean;
  arrival: HttpExchange['arrival'];
  readonly #body: RequestBody;
  readonly #request: IncomingMessage;
  readonly #response: ServerResponse;
  readonly #host: ExchangeHost;
  #abortCallbacks: (() => void)[] = [];
  #ended = false;
  #hasWrittenHead = false;

  constructor(request: IncomingMessage, response: ServerResponse, host: ExchangeHost) {
    const url = request.url ?? '/';
    const queryAt = url.indexOf('?');
    this.method = request.method ?? 'GET';
    this.path = queryAt < 0 ? url : url.slice(0, queryAt);
    this.query = queryAt < 0 ? '' : url.slice(queryAt + 1);
    this.headers = readHeaders(request.headers);
    this.hasBody = hasBody(request);
    this.#body = new RequestBody(this.hasBody);
    this.#request = request;
    this.#response = response;
    this.#host = host;
    response.on('close', () => host.guard(() => this.#onClose()));
    if (!this.hasBody) return;
    request.on('data', (chunk: Buffer) => host.guard(() => this.#body.push(chunk, false)));
    request.on('end', () => host.guard(() => this.#body.push(EMPTY, true)));
  }

  get principal(): Principal {
    return this.arrival?.principal ?? UNAUTHENTICATED;
  }

  get memoryBytes(): number {
    return this.#body.memoryBytes;
  }

  remoteEndpoint(): RemoteEndpoint {
    return remoteEndpointOf(this.#request);
  }

  #onClose(): void {
    if (this.#hasWrittenHead) this.#host.pendingReplies--;
    if (this.#ended) return;
    this.#ended = true;
    for (const callback of this.#abortCallbacks) callback();
  }

  onAborted(callback: () => void): void {
    this.#abortCallbacks.push(callback);
  }

  suspend(): (handler: () => void) => void {
    this.#request.pause();
    return (handler) => {
      if (this.#ended) return;
      this.#request.resume();
      this.#host.guard(handler);
    };
  }

  collect(limitBytes: number, done: (body: Uint8Array | undefined) => void): void {
    this.#body.collect(limitBytes, done);
  }

  receive(onChunk: (chunk: Uint8Array, isLast: boolean) => void): FlowControl {
    this.#body.receive((chunk, isLast) => {
      onChunk(chunk, isLast);
      free(chunk);
    });
    return { pause: () => this.#request.pause(), resume: () => this.#request.resume() };
  }

  stream(head: Omit<Reply, 'body'>, onDrain: () => void, open: (body: ReplyStream) => void): void {
    this.#body.whenRead(() => {
      if (this.#ended) return;
      const response = this.#response;
      response.on('drain', () => this.#host.guard(onDrain));
      // The writer decides how long the client may stop reading, until it ends the stream.
      response.setTimeout(0);
      this.#writeHead(head.status, head.headers.flat());
      open({
        write: (bytes) => this.#ended || this.#writeCopy(bytes),
        end: () => this.#finish(() => this.#end()),
        abort: () => this.#finish(() => response.destroy()),
      });
    });
  }

  #writeCopy(bytes: Uint8Array): boolean {
    const copy = new Uint8Array(bytes);
    return this.#response.write(copy, (error) => {
      if (!error) free(copy);
    });
  }

  #finish(end: () => void): void {
    if (this.#ended) return;
    this.#ended = true;
    end();
  }

  respond(reply: Reply): void {
    if (this.#ended) return;
    this.#abortCallbacks = [];
    if (this.hasBody) this.#request.resume();
    // node:http sends asynchronously, and the caller may reuse its buffer before then.
    const body = typeof reply.body === 'string' ? reply.body : copyOfShared(reply.body);
    if (reply.closesConnection) this.#send(reply, body);
    else if (this.#isEarlyRefusal(reply)) this.#sendEarly(reply, body);
    else this.#body.whenRead(() => this.#send(reply, body));
  }

  #isEarlyRefusal({ status }: Reply): boolean {
    if (status < 400 || this.#request.complete || this.method === 'HEAD') return false;
    return Number(this.headers.contentLength) > MAX_AWAITED_BYTES;
  }

  /**
   * Sends the whole reply at once, but ends it, which may close the connection, only after the
   * request's body. It does not count as pending, or a client that never sends would delay a drain.
   */
  #sendEarly(reply: Reply, body: Reply['body']): void {
    const response = this.#response;
    this.#ended = true;
    const length = String(Buffer.byteLength(body));
    response.writeHead(reply.status, [...reply.headers.flat(), 'content-length', length]);
    response.write(body);
    response.setTimeout(WRITE_TIMEOUT_MS, () => response.destroy());
    this.#body.whenRead(() => response.end());
  }

  #send(reply: Reply, body: Reply['body']): void {
    if (this.#ended) return;
    this.#ended = true;
    const headers: string[] = [];
    for (const [name, value] of reply.headers) headers.push(name, value);
    if (reply.closesConnection) headers.push('connection', 'close');
    const bodyless = reply.status === 204 || reply.status === 304;
    if (!bodyless) headers.push('content-length', String(Buffer.byteLength(body)));
    this.#writeHead(reply.status, headers);
    this.#end(bodyless || this.method === 'HEAD' ? undefined : body);
  }

  /** `headers` has names and values in turn. */
  #writeHead(status: number, headers: string[]): void {
    this.#hasWrittenHead = true;
    this.#host.pendingReplies++;
    this.#response.writeHead(status, headers);
  }

  #end(body?: Reply['body']): void {
    const response = this.#response.end(body);
    if (!response.writableFinished) response.setTimeout(WRITE_TIMEOUT_MS, () => response.destroy());
  }
}
