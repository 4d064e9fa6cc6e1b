/** Tells from the first bytes of a connection, in Latin-1, what it will be used for. */
import { ALPN_PROTOCOLS, SOCKET_PATH } from '../../protocol/wire.js';

/** `other` includes the WebSockets that cannot be recognized. `incomplete` needs more bytes. */
export type Purpose = 'websocket' | 'other' | 'incomplete';

const REQUEST_LINE = `GET ${SOCKET_PATH} HTTP/1.1\r\n`;
const UPGRADE_HEADER = /\nupgrade: websocket\r/i;

const TLS_HANDSHAKE = '\x16';
const TLS_RECORD_HEADER_BYTES = 5;
const MAX_TLS_RECORD_BYTES = TLS_RECORD_HEADER_BYTES + 2 ** 14;

export function purposeOfPlainText(bytes: string): Purpose {
  if (!REQUEST_LINE.startsWith(bytes.slice(0, REQUEST_LINE.length))) return 'other';
  const end = bytes.indexOf('\r\n\r\n');
  if (end < 0) return 'incomplete';
  const head = bytes.slice(0, end + 1);
  return UPGRADE_HEADER.test(head) && webSocketKeyOf(head) !== undefined ? 'websocket' : 'other';
}

/** uWebSockets.js takes the first key, and treats the request as plain HTTP unless it is valid. */
export function webSocketKeyOf(bytes: string): string | undefined {
  return /\nsec-websocket-key:(?: (\S{24})\r)?/i.exec(bytes)?.[1];
}

export function purposeOfTls(bytes: string): Purpose {
  const isOffered = offersProtocols(bytes, ALPN_PROTOCOLS);
  return isOffered === undefined ? 'incomplete' : isOffered ? 'websocket' : 'other';
}

/** Whether the bytes are a ClientHello with these ALPN protocols. Undefined if more are needed. */
export function offersProtocols(bytes: string, protocols: readonly string[]): boolean | undefined {
  if (!TLS_HANDSHAKE.startsWith(bytes.charAt(0))) return false;
  // The list as a ClientHello encodes it. It is too long to occur elsewhere by chance.
  const list = protocols.map((name) => String.fromCharCode(name.length) + name).join('');
  if (bytes.includes(list)) return true;
  if (bytes.length < TLS_RECORD_HEADER_BYTES) return undefined;
  const recordBytes = TLS_RECORD_HEADER_BYTES + 256 * bytes.charCodeAt(3) + bytes.charCodeAt(4);
  return bytes.length < recordBytes && recordBytes <= MAX_TLS_RECORD_BYTES ? undefined : false;
}
