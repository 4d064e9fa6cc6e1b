import type { IncomingMessage, ServerResponse } from 'node:http';
import { Body } from '../../http/body.js';
import type {
  BodyFlow,
  Exchange,
  ExchangeHost,
  Reply,
  ReplyStream,
  RequestHeaders,
} from '../../http/exchange.js';
import { keptReply } from '../../http/replies.js';

function headersOf(request: IncomingMessage): RequestHeaders {
  const { headers } = request;
  return {
    authorization: headers.authorization ?? '',
    contentType: headers['content-type'] ?? '',
    contentLength: headers['content-length'] ?? '',
    ifMatch: headers['if-match'] ?? '',
    ifNoneMatch: headers['if-none-match'] ?? '',
    level: String(headers['orlop-level'] ?? ''),
    session: String(headers['orlop-session'] ?? ''),
    origin: headers.origin ?? '',
    fetchSite: String(headers['sec-fetch-site'] ?? ''),
    host: headers.host ?? '',
  };
}

/** How long a client may read nothing of what it is answered, as in uWebSockets.js. */
const UNREAD_TIMEOUT_MS = 10_000;

const NOTHING = new Uint8Array(0);

function hasBody({ headers }: IncomingMessage): boolean {
  return (headers['content-length'] ?? '0') !== '0' || headers['transfer-encoding'] !== undefined;
}

/** An HTTP request that came through Node's own server. */
export class PortableExchange implements Exchange {
  readonly method: string;
  readonly path: string;
  readonly query: string;
  readonly headers: RequestHeaders;
  readonly #body: Body;
  readonly #request: IncomingMessage;
  readonly #response: ServerResponse;
  readonly #host: ExchangeHost;
  #onGone: (() => void)[] = [];
  #over = false;

  constructor(request: IncomingMessage, response: ServerResponse, host: ExchangeHost) {
    const url = request.url ?? '/';
    const mark = url.indexOf('?');
    this.method = request.method ?? 'GET';
    this.path = mark < 0 ? url : url.slice(0, mark);
    this.query = mark < 0 ? '' : url.slice(mark + 1);
    this.headers = headersOf(request);
    this.#body = new Body(hasBody(request));
    this.#request = request;
    this.#response = response;
    this.#host = host;
    request.on('data', (chunk: Buffer) => host.guard(() => this.#body.take(chunk, false)));
    request.on('end', () => host.guard(() => this.#body.take(NOTHING, true)));
    response.on('close', () => host.guard(() => this.#closed()));
  }

  #closed(): void {
    this.#host.replying.delete(this);
    if (this.#over) return;
    this.#over = true;
    for (const gone of this.#onGone) gone();
  }

  onGone(gone: () => void): void {
    this.#onGone.push(gone);
  }

  collect(limitBytes: number, done: (body: Uint8Array | undefined) => void): void {
    this.#body.collect(limitBytes, done);
  }

  receive(take: (piece: Uint8Array, isLast: boolean) => void): BodyFlow {
    this.#body.receive(take);
    return { pause: () => this.#request.pause(), resume: () => this.#request.resume() };
  }

  stream(head: Omit<Reply, 'body'>, onRoom: () => void, open: (body: ReplyStream) => void): void {
    this.#body.whenRead(() => {
      if (this.#over) return;
      const response = this.#response;
      response.on('drain', () => this.#host.guard(onRoom));
      this.#begin(head.status, head.headers);
      open({
        write: (bytes) => this.#over || response.write(bytes.slice()),
        wait: () => response.setTimeout(UNREAD_TIMEOUT_MS),
        end: () => this.#finish(() => this.#endWhenSent()),
        cut: () => this.#finish(() => response.destroy()),
      });
    });
  }

  #finish(end: () => void): void {
    if (this.#over) return;
    this.#over = true;
    end();
  }

  respond(reply: Reply): void {
    if (this.#over) return;
    this.#onGone = [];
    this.#request.resume();
    // The server sends later, the caller's memory changes sooner.
    const kept = keptReply(reply);
    this.#body.whenRead(() => this.#send(kept));
  }

  #send(reply: Reply): void {
    if (this.#over) return;
    this.#over = true;
    const { body } = reply;
    const headers = new Map(reply.headers);
    const bodyless = reply.status === 204 || reply.status === 304;
    if (!bodyless) headers.set('content-length', String(Buffer.byteLength(body)));
    this.#begin(reply.status, [...headers]);
    if (!bodyless && this.method !== 'HEAD' && body.length > 0) this.#response.write(body);
    this.#endWhenSent();
  }

  #begin(status: number, headers: Reply['headers']): void {
    this.#host.replying.add(this);
    this.#response.setTimeout(UNREAD_TIMEOUT_MS, () => this.#response.destroy());
    this.#response.writeHead(status, headers.flat());
  }

  /**
   * A server that stops takes connections for idle whose reply has ended, and drops what of it was
   * not sent.
   */
  #endWhenSent(): void {
    const response = this.#response;
    if (response.writableNeedDrain) response.once('drain', () => response.end());
    else response.end();
  }
}
