/** Parses node URLs. */
import { InvalidArgumentError } from '../../protocol/errors.js';
import { passwordToken } from '../../protocol/hello.js';
import { DEFAULT_PORT, SOCKET_PATH } from '../../protocol/wire.js';

/** A node's address, and the token if the URL contained one. */
export interface Address {
  /** The WebSocket URL, without credentials. */
  readonly url: string;
  readonly token: string | undefined;
}

/** Supported URL schemes, mapped to WebSocket schemes. */
const SCHEMES: Readonly<Record<string, string>> = {
  'ws:': 'ws:',
  'wss:': 'wss:',
  'http:': 'ws:',
  'https:': 'wss:',
  'orlop:': 'ws:',
  'orlops:': 'wss:',
};

/** The text before `@` may be a token, so the message omits it. */
function throwInvalidUrl(text: string): never {
  const shown = text.slice(text.lastIndexOf('@') + 1);
  const advice = shown === text ? '' : ', and percent-encode the token';
  const example = `ws://127.0.0.1:${DEFAULT_PORT}`;
  throw new InvalidArgumentError(
    `"${shown}" is not a valid node URL: use a URL such as ${example}${advice}`,
  );
}

/** Parses as http(s), because runtimes differ in how `URL` treats non-standard schemes. */
function parse(scheme: string, rest: string): { url: URL; token: string | undefined } {
  const url = new URL(`${scheme === 'ws:' ? 'http:' : 'https:'}${rest}`);
  const username = decodeURIComponent(url.username);
  const password = decodeURIComponent(url.password);
  const token = username && password ? passwordToken(username, password) : username || password;
  return { url, token: token === '' ? undefined : token };
}

/** Throws `InvalidArgumentError` for a plain-text URL, which would ignore TLS options. */
export function requireTls({ url }: Address): void {
  if (url.startsWith('wss:')) return;
  throw new InvalidArgumentError(`TLS options are set, but ${url} is not encrypted: use wss://`);
}

/**
 * Parses a `ws(s)://`, `http(s)://` or `orlop(s)://` URL. The `orlop` schemes default to port 7700.
 * The path defaults to `/v1`, and credentials may be given as `TOKEN@`, `:TOKEN@` or
 * `USER:PASSWORD@`. Throws `InvalidArgumentError`.
 */
export function parseAddress(text: string): Address {
  const [, given = '', rest = ''] = /^([a-z]+:)(\/\/[^/].*)$/i.exec(text.trim()) ?? [];
  const scheme = SCHEMES[given.toLowerCase()];
  if (scheme === undefined) return throwInvalidUrl(text);
  try {
    const { url, token } = parse(scheme, rest);
    // An unencoded slash in the token would make the rest of it parse as the path.
    if (/@/.test(url.pathname + url.search + url.hash)) return throwInvalidUrl(text);
    const port = url.port !== '' ? `:${url.port}` : /^o/i.test(given) ? `:${DEFAULT_PORT}` : '';
    const path = url.pathname === '/' ? SOCKET_PATH : url.pathname;
    return { url: `${scheme}//${url.hostname}${port}${path}${url.search}`, token };
  } catch {
    return throwInvalidUrl(text);
  }
}
