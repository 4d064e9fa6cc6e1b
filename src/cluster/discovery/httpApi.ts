/**
 * Requests to a provider's HTTP API, limited in time and size. Errors never quote a response, which
 * could repeat a token. Redirects are not followed, for the same reason.
 * The providers need only a few calls, and the official Kubernetes client does not load on Node 20.
 */
import { request as httpRequest, type IncomingMessage } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { tryParseJson } from '../../base/json.js';
import { retryAfterMs } from '../../base/retryAfter.js';
import type { Timers } from '../../base/timers.js';
import { withTrustAnchors } from '../../base/trustAnchors.js';
import { HttpStatusError } from './httpStatusError.js';

/** The longest response, or line of a stream, in UTF-16 code units. */
export const MAX_TEXT_LENGTH = 4 * 1024 * 1024;

export interface ApiRequest {
  readonly url: string;
  readonly method?: 'GET' | 'PUT';
  readonly headers: Readonly<Record<string, string>>;
  /** Sent as JSON. */
  readonly body?: object | undefined;
  /** The trusted CAs as PEM; by default Node's. */
  readonly ca: string | undefined;
  /** Covers the whole response, so it also ends a connection that died silently. */
  readonly timeoutMs: number;
  readonly timers: Timers;
  readonly signal?: AbortSignal | undefined;
  /** Advice for the operator, added to the error for status 401 or 403. */
  readonly accessHint: string;
}

/** Sends a request on a connection of its own, and passes a response with status 200 to `read`. */
export async function callApi<Result>(
  { url, method = 'GET', headers, body, ca, timeoutMs, timers, signal, accessHint }: ApiRequest,
  read: (response: IncomingMessage) => Promise<Result>,
): Promise<Result> {
  const send = url.startsWith('https:') ? httpsRequest : httpRequest;
  const request = send(url, {
    method,
    headers,
    ca: ca && withTrustAnchors(ca),
    signal,
    agent: false,
  });
  let hasTimedOut = false;
  const deadline = timers.after(timeoutMs, () => {
    hasTimedOut = true;
    request.destroy();
  });
  try {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      request.on('response', resolve).on('error', reject);
      // Status 101 closes the request without either event.
      request.on('close', () => reject(new Error('the connection closed without a response')));
      request.end(body && JSON.stringify(body));
    });
    if (response.statusCode !== 200) {
      const askedMs = retryAfterMs(response.headers['retry-after'], response.headers.date);
      throw new HttpStatusError(response.statusCode ?? 0, accessHint, askedMs);
    }
    return await read(response.setEncoding('utf8'));
  } catch (error) {
    throw hasTimedOut ? new Error(`no complete response within ${timeoutMs} ms`) : error;
  } finally {
    deadline.cancel();
    request.destroy();
  }
}

export function malformed(problem: string): Error {
  return new Error(`malformed response: ${problem}`);
}

function checkLength(text: string): string {
  if (text.length <= MAX_TEXT_LENGTH) return text;
  throw malformed(`longer than ${MAX_TEXT_LENGTH} characters`);
}

function parseJson(text: string): unknown {
  const value = tryParseJson(text);
  if (value === undefined) throw malformed('not JSON');
  return value;
}

export async function readJson(response: AsyncIterable<string>): Promise<unknown> {
  let text = '';
  for await (const chunk of response) text = checkLength(text + chunk);
  return parseJson(text);
}

/** Yields the values of a stream with one JSON text per line. */
export async function* readJsonLines(response: AsyncIterable<string>): AsyncGenerator<unknown> {
  let line = '';
  for await (const chunk of response) {
    const [first, ...others] = chunk.split('\n');
    line = checkLength(line + first);
    for (const next of others) {
      yield parseJson(line);
      line = next;
    }
  }
  if (line !== '') yield parseJson(line);
}

/** The property of a JSON value; undefined if the value is not an object. */
export function field(value: unknown, name: string): unknown {
  return typeof value === 'object' && value !== null ? Reflect.get(value, name) : undefined;
}

/** A property that must be a list. Go encodes an empty list as null, or omits it. */
export function listField(value: unknown, name: string): readonly unknown[] {
  const list = field(value, name) ?? [];
  if (Array.isArray(list)) return list;
  throw malformed(`${name} is not a list`);
}
