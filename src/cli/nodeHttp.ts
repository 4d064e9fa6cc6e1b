/** HTTP client for a node's API. Failures are thrown as `OrlopError`s. */

import { request as httpRequest, type IncomingMessage, type RequestOptions } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { buffer, json } from 'node:stream/consumers';
import { InputError, messageOf } from '../base/errors.js';
import { tryParseJson } from '../base/json.js';
import { systemTimers, type Timer } from '../base/timers.js';
import { toConnectionOptions } from '../client/platform/nodeTls.js';
import { DisconnectedError, errorOfStatus, OrlopError, TimeoutError } from '../protocol/errors.js';
import { parsePasswordToken } from '../protocol/hello.js';
import { readProblem } from '../protocol/http/problem.js';
import { STATUS, type StatusName } from '../protocol/status.js';
import { type ClientShell, resolveConnection } from './connectionFlags.js';
import { httpUrl, tokenFromAddress } from './nodeAddress.js';

export type Chunks = AsyncGenerator<Uint8Array>;

/** The method defaults to GET. An object body is sent as JSON, bytes unchanged. */
export interface NodeRequest {
  readonly method?: string;
  readonly body?: object | Uint8Array;
  /** Of a body of bytes. */
  readonly contentType?: string;
  /** Receives the headers of a successful response. */
  readonly onHeaders?: (headers: IncomingMessage['headers']) => void;
}

/** Aborts a request when the node sends nothing for `timeoutMs`. */
class IdleTimeout {
  readonly #controller = new AbortController();
  readonly #timeoutMs: number;
  #timer: Timer | undefined;

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
    this.restart();
  }

  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  /** Starts or restarts the timeout. */
  restart(): void {
    this.stop();
    const timer = systemTimers.after(this.#timeoutMs, () => {
      // If this process was paused, handle data that arrived meanwhile before timing out.
      systemTimers.soon(() => {
        if (this.#timer !== timer) return;
        const message = `the node did not respond within ${this.#timeoutMs} ms`;
        this.#controller.abort(new TimeoutError(message));
      });
    });
    this.#timer = timer;
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}

/** Applies the idle timeout between chunks, excluding the time the consumer takes. */
async function* withIdleTimeout(
  chunks: AsyncIterable<Uint8Array>,
  timeout: IdleTimeout,
  url: string,
): Chunks {
  try {
    for await (const chunk of chunks) {
      timeout.stop();
      yield chunk;
      timeout.restart();
    }
  } catch (error) {
    throw toRequestError(error, url, timeout);
  } finally {
    timeout.stop();
  }
}

function isStatusName(name: unknown): name is StatusName {
  return typeof name === 'string' && Object.hasOwn(STATUS, name);
}

/** Builds an error from the problem details of a response. */
async function errorFromResponse(response: IncomingMessage): Promise<OrlopError> {
  const problem = readProblem(await json(response).catch(() => ({})));
  if (problem === undefined) {
    const text = `the node responded with ${response.statusCode}: ${response.statusMessage}`;
    return new OrlopError(`HTTP_${response.statusCode}`, text);
  }
  const { code, detail } = problem;
  return isStatusName(code) ? errorOfStatus(STATUS[code], detail) : new OrlopError(code, detail);
}

function toRequestError(error: unknown, url: string, { signal }: IdleTimeout): Error {
  if (error instanceof OrlopError) return error;
  if (signal.reason instanceof TimeoutError) return signal.reason;
  // A name with several addresses fails with one error for each.
  const cause: unknown = error instanceof AggregateError ? error.errors[0] : error;
  return new DisconnectedError(`cannot reach ${url}: ${messageOf(cause)}`, { cause: error });
}

function authorizationOf(token: string): string {
  const login = parsePasswordToken(token);
  if (login === undefined) return `Bearer ${token}`;
  return `Basic ${Buffer.from(`${login.username}:${login.password}`).toString('base64')}`;
}

/** Resolves when the head of the response arrives. `fetch` is not used, because it takes no CA. */
function send(
  url: string,
  { method = 'GET', body, contentType }: NodeRequest,
  token: string | undefined,
  options: RequestOptions,
): Promise<IncomingMessage> {
  const headers: Record<string, string> = token ? { authorization: authorizationOf(token) } : {};
  const isBytes = body instanceof Uint8Array;
  if (method === 'POST' && !isBytes) headers['content-type'] = 'application/json';
  if (contentType !== undefined) headers['content-type'] = contentType;
  const request = url.startsWith('https:') ? httpsRequest : httpRequest;
  return new Promise((resolve, reject) => {
    request(url, { ...options, method, headers }, resolve)
      .on('error', reject)
      .end(isBytes ? body : body && JSON.stringify(body));
  });
}

/** Streams a response body. Fails if no data arrives for `--timeout`. */
export async function streamFromNode(
  path: string,
  shell: ClientShell,
  nodeRequest: NodeRequest = {},
): Promise<Chunks> {
  const { url: address, token, tls, timeoutMs } = resolveConnection(shell);
  const url = httpUrl(address, path);
  const tlsOptions = tls && toConnectionOptions(tls);
  const timeout = new IdleTimeout(timeoutMs);
  // No agent: its idle connections would be shared between different TLS options.
  const options = { ...tlsOptions, agent: false, signal: timeout.signal };
  try {
    const response = await send(url, nodeRequest, token ?? tokenFromAddress(address), options);
    if ((response.statusCode ?? 0) >= 300) throw await errorFromResponse(response);
    nodeRequest.onHeaders?.(response.headers);
    return withIdleTimeout(response, timeout, url);
  } catch (error) {
    timeout.stop();
    throw toRequestError(error, url, timeout);
  }
}

/** Tries each address in turn. If all fail, throws the first error. */
export async function tryEachNode<T>(
  shell: ClientShell,
  attempt: (node: ClientShell) => Promise<T>,
): Promise<T> {
  const failures: unknown[] = [];
  for (const url of resolveConnection(shell).urls) {
    try {
      return await attempt({ ...shell, flags: { ...shell.flags, url } });
    } catch (error) {
      failures.push(error);
    }
  }
  throw failures[0];
}

/** Fetches a JSON document from the first node that responds successfully. */
export function fetchFromAnyNode<T>(path: string, shell: ClientShell): Promise<T> {
  return tryEachNode(shell, (node) => fetchFromNode<T>(path, node));
}

/** Narrows the flags to the first address that responds successfully to `path`. */
export async function pickReachableNode(path: string, shell: ClientShell): Promise<ClientShell> {
  if (resolveConnection(shell).urls.length === 1) return shell;
  return tryEachNode(shell, async (node) => {
    await fetchFromNode(path, node);
    return node;
  });
}

/** Fetches a JSON object from the first address in the flags. */
export async function fetchFromNode<T = Readonly<Record<string, unknown>>>(
  path: string,
  shell: ClientShell,
  nodeRequest?: NodeRequest,
): Promise<T> {
  const chunks = await streamFromNode(path, shell, nodeRequest);
  const text = (await buffer(chunks)).toString();
  const body = tryParseJson(text);
  if (typeof body === 'object' && body !== null) return body as T;
  throw new InputError(
    `the server is not an orlop node: it responded with ${JSON.stringify(text.slice(0, 80))}`,
  );
}
