/** Normalizes the node addresses given on the command line. */
import { parseAddress, requireTls } from '../client/connection/address.js';

export const DEFAULT_URL = 'ws://127.0.0.1:7700';
export const DEFAULT_TLS_URL = 'wss://127.0.0.1:7700';

/** Adds the default scheme to a bare `host` or `host:port`. */
export function withScheme(text: string): string {
  return text.includes('://') ? text : `orlop://${text}`;
}

/** Adds the TLS scheme to a bare address. Throws `InvalidArgumentError` for a plain-text one. */
export function withTls(text: string): string {
  const url = text.includes('://') ? text : `orlops://${text}`;
  requireTls(parseAddress(url));
  return url;
}

/** The HTTP URL of `path` on the node. Throws `InvalidArgumentError`. */
export function httpUrl(text: string, path: string): string {
  const socket = new URL(parseAddress(withScheme(text)).url);
  const scheme = socket.protocol === 'wss:' ? 'https:' : 'http:';
  return `${scheme}//${socket.host}${path}`;
}

/** The token embedded in an address, if any. Throws `InvalidArgumentError`. */
export function tokenFromAddress(text: string): string | undefined {
  return parseAddress(withScheme(text)).token;
}
