/**
 * Requests to the node that served the page. The credential travels in a header that only this
 * page can set, never in a cookie, so other sites cannot act with it.
 */
import { systemTimers } from '../../base/timers.js';
import { readProblem } from '../../protocol/http/problem.js';
import { Store } from '../store.js';
import { wordingOf } from './wording.js';

const STORAGE_KEY = 'orlop-authorization';
const TIMEOUT_MS = 20_000;
const HEARTBEAT_TIMEOUT_MS = 2000;

/** The `Authorization` header: null before login, and empty if none is needed. */
export const authorization = new Store(sessionStorage.getItem(STORAGE_KEY));
/** False from a request that got no response, or a late heartbeat, until one that did. */
export const isConnected = new Store(true);
/** Whether the node has rejected the credential that the user logged in with. */
export const isSessionExpired = new Store(false);

export function setAuthorization(header: string | null): void {
  if (header === null) sessionStorage.removeItem(STORAGE_KEY);
  else sessionStorage.setItem(STORAGE_KEY, header);
  isSessionExpired.set(false);
  authorization.set(header);
}

export class ApiError extends Error {
  /** The HTTP status, or 0 without a response. */
  readonly status: number;
  /** The API's name of the error, if the node has sent one. */
  readonly code: string | undefined;

  constructor(status: number, message: string, code?: string) {
    super(message);
    this.code = code;
    this.status = status;
  }
}

/** A write was refused, because the key is no longer as the user saw it. */
export class ChangedError extends Error {}

export interface RequestOptions {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: BodyInit;
  readonly signal?: AbortSignal;
  /** For backups and restores, which have no timeout. */
  readonly isTransfer?: boolean;
}

async function send(path: string, options: RequestOptions): Promise<Response> {
  const { signal, isTransfer, ...init } = options;
  const header = authorization.get();
  const headers = { ...(header && { authorization: header }), ...init.headers };
  const signals = [signal, isTransfer ? undefined : AbortSignal.timeout(TIMEOUT_MS)];
  const either = AbortSignal.any(signals.filter((one) => one !== undefined));
  try {
    const response = await fetch(path, { ...init, headers, signal: either, cache: 'no-store' });
    isConnected.set(true);
    return response;
  } catch (error) {
    if (signal?.aborted) throw error;
    isConnected.set(false);
    const outcome = init.method === undefined ? '' : ' The request may have taken effect.';
    throw new ApiError(0, `The node did not respond.${outcome}`);
  }
}

/** A frozen node keeps its connections, and other requests may be slow for good reasons. */
export async function sendHeartbeat(signal: AbortSignal): Promise<void> {
  const timer = systemTimers.after(HEARTBEAT_TIMEOUT_MS, () => isConnected.set(false));
  try {
    await (await send('/console/login.json', { signal })).text();
  } finally {
    timer.cancel();
  }
}

/** Throws `ApiError` unless the status is 2xx. A 401 also logs the user out. */
export async function request(path: string, options: RequestOptions = {}): Promise<Response> {
  const response = await send(path, options);
  if (response.ok) return response;
  if (response.status === 401 && authorization.get() !== null) {
    setAuthorization(null);
    isSessionExpired.set(true);
  }
  const problem = readProblem(await response.json().catch(() => ({})));
  throw new ApiError(
    response.status,
    problem ? wordingOf(problem) : `The request failed with HTTP status ${response.status}.`,
    problem?.code,
  );
}

export async function requestJson<T>(path: string, options: RequestOptions = {}): Promise<T> {
  return (await request(path, options)).json();
}

export function postOptions(body: object, headers: Record<string, string> = {}): RequestOptions {
  const type = { 'content-type': 'application/json' };
  return { method: 'POST', headers: { ...headers, ...type }, body: JSON.stringify(body) };
}

export function postJson<T>(path: string, body: object): Promise<T> {
  return requestJson(path, postOptions(body));
}
