/**
 * HTTP requests for polls and for thousands of keys. In Node 20, `fetch` takes several times as
 * long as the node needs to respond.
 */
import { Agent, type IncomingHttpHeaders, type RequestOptions, request } from 'node:http';
import { request as requestTls } from 'node:https';

export interface HttpOptions extends Pick<RequestOptions, 'method' | 'signal'> {
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array;
  /** For `https:` URLs, an agent of `node:https`. */
  readonly agent?: Agent | undefined;
}

export interface HttpReply {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly bytes: Buffer<ArrayBuffer>;
}

/** It closes an idle connection before a node would, so that no request races with that. */
const PLAIN = new Agent({ keepAlive: true, timeout: 3_000 });

/** Resolves to the whole response. Rejects if the connection fails before its end. */
export function httpRequest(url: string, options: HttpOptions = {}): Promise<HttpReply> {
  const { body, agent = PLAIN, ...rest } = options;
  const send = url.startsWith('https:') ? requestTls : request;
  return new Promise((resolve, reject) => {
    const sent = send(url, { ...rest, agent }, (reply) => {
      const { statusCode: status = 0, headers } = reply;
      const chunks: Buffer[] = [];
      reply.on('data', (chunk: Buffer) => chunks.push(chunk)).on('error', reject);
      reply.on('end', () => resolve({ status, headers, bytes: Buffer.concat(chunks) }));
    });
    sent.on('error', reject).end(body);
  });
}

/** Makes an owner use its own copy of a key, and not the master's. */
export const NEAREST = { 'orlop-routing': 'nearest' } as const;
