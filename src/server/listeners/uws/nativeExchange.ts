import { Body } from '../../http/body.js';
import type {
  BodyFlow,
  Exchange,
  ExchangeHost,
  Reply,
  ReplyStream,
  RequestHeaders,
} from '../../http/exchange.js';
import { keptReply, statusLine } from '../../http/replies.js';
import type { NativeRequest, NativeResponse } from './binding.js';

function headersOf(request: NativeRequest): RequestHeaders {
  return {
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

function hasBody(request: NativeRequest): boolean {
  const length = request.getHeader('content-length');
  return (length !== '' && length !== '0') || request.getHeader('transfer-encoding') !== '';
}

/** An HTTP request that came through uWebSockets.js. */
export class NativeExchange implements Exchange {
  readonly method: string;
  readonly path: string;
  readonly query: string;
  readonly headers: RequestHeaders;
  readonly #response: NativeResponse;
  readonly #body: Body;
  #onGone: (() => void)[] = [];
  #over = false;
  #paused = false;
  readonly #host: ExchangeHost;

  /** Takes from the request what it needs: afterwards that is gone. */
  constructor(response: NativeResponse, request: NativeRequest, host: ExchangeHost) {
    this.method = request.getCaseSensitiveMethod();
    this.path = request.getUrl();
    this.query = request.getQuery() ?? '';
    this.headers = headersOf(request);
    this.#response = response;
    this.#host = host;
    const expected = hasBody(request);
    this.#body = new Body(expected);
    response.onAborted(() => this.#aborted());
    if (expected) {
      response.onData((data, isLast) => {
        host.guard(() => this.#body.take(new Uint8Array(data), isLast));
      });
    }
  }

  #aborted(): void {
    this.#over = true;
    this.#host.replying.delete(this);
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
    return { pause: () => this.#pause(true), resume: () => this.#pause(false) };
  }

  #pause(paused: boolean): void {
    // Said again and again: each piece that still comes winds up the module's clock.
    if (this.#over || !(paused || this.#paused)) return;
    this.#paused = paused;
    if (paused) this.#response.pause();
    else this.#response.resume();
  }

  stream(head: Omit<Reply, 'body'>, onRoom: () => void, open: (body: ReplyStream) => void): void {
    this.#body.whenRead(() => {
      if (this.#over) return;
      const response = this.#response;
      response.onWritable(() => {
        this.#host.guard(onRoom);
        return true;
      });
      response.cork(() => this.#writeHead(head));
      open({
        write: (bytes) => this.#over || this.#writePiece(bytes),
        wait: () => this.#wait(),
        end: () => this.#finish(() => response.cork(() => response.end())),
        cut: () => this.#finish(() => response.close()),
      });
    });
  }

  #writePiece(bytes: Uint8Array): boolean {
    let room = true;
    this.#response.cork(() => {
      room = this.#response.write(bytes);
    });
    return room;
  }

  /** Only this sets the clock of the module back: it counts from the last write that failed. */
  #wait(): void {
    if (this.#over) return;
    this.#response.pause();
    this.#response.resume();
  }

  #finish(end: () => void): void {
    if (this.#over) return;
    this.#over = true;
    end();
  }

  respond(reply: Reply): void {
    if (this.#over) return;
    this.#onGone = [];
    this.#pause(false);
    const kept = this.#body.isRead ? reply : keptReply(reply);
    this.#body.whenRead(() => this.#send(kept));
  }

  #send(reply: Reply): void {
    if (this.#over) return;
    this.#over = true;
    this.#response.cork(() => this.#write(reply));
  }

  #write(reply: Reply): void {
    const response = this.#response;
    this.#writeHead(reply);
    if (this.method === 'HEAD') response.endWithoutBody(Buffer.byteLength(reply.body));
    else if (reply.status === 204 || reply.status === 304) response.endWithoutBody();
    else this.#writeBody(typeof reply.body === 'string' ? Buffer.from(reply.body) : reply.body);
  }

  /**
   * Sends what the client takes, and the rest when it takes more. Until then the module answers
   * nothing else on this connection: it ends it if the client has asked on. With `end`, it would
   * keep all answers to who asks a thousand times and does not read.
   */
  #writeBody(body: Uint8Array): void {
    const response = this.#response;
    const [, hasResponded] = response.tryEnd(body, body.length);
    if (hasResponded) return;
    this.#host.replying.add(this);
    const sentBytes = response.getWriteOffset();
    const rest = body.slice(sentBytes);
    response.onWritable((offset) => {
      const [ok, isSent] = response.tryEnd(rest.subarray(offset - sentBytes), body.length);
      if (isSent) this.#host.replying.delete(this);
      return ok;
    });
  }

  #writeHead({ status, headers }: Omit<Reply, 'body'>): void {
    this.#response.writeStatus(statusLine(status));
    for (const [name, value] of headers) this.#response.writeHeader(name, value);
  }
}
