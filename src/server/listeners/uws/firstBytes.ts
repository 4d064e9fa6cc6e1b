/** Tells from the first bytes of a connection, in Latin-1, whether it will be a WebSocket. */
import { ALPN_PROTOCOLS, SOCKET_PATH } from '../../../protocol/wire.js';

/** `other` includes the WebSockets that cannot be recognized. `incomplete` needs more bytes. */
export type Purpose = 'websocket' | 'other' | 'incomplete';

const REQUEST_LINE = `GET ${SOCKET_PATH} HTTP/1.1\r\n`;
/** uWebSockets.js treats a request without a key of this length as plain HTTP. */
const UPGRADE_HEADERS = [/\nupgrade: websocket\r/i, /\nsec-websocket-key: \S{24}\r/i];

const TLS_HANDSHAKE = '\x16';
const TLS_RECORD_HEADER_BYTES = 5;
/** The list as a ClientHello encodes it. It is too long to occur elsewhere by chance. */
const ALPN_LIST = ALPN_PROTOCOLS.map((name) => String.fromCharCode(name.length) + name).join('');

export function purposeOfPlainText(bytes: string): Purpose {
  if (!REQUEST_LINE.startsWith(bytes.slice(0, REQUEST_LINE.length))) return 'other';
  const end = bytes.indexOf('\r\n\r\n');
  if (end < 0) return 'incomplete';
  const head = bytes.slice(0, end + 1);
  return UPGRADE_HEADERS.every((header) => header.test(head)) ? 'websocket' : 'other';
}

export function purposeOfTls(bytes: string): Purpose {
  if (bytes.length < TLS_RECORD_HEADER_BYTES) return 'incomplete';
  if (!bytes.startsWith(TLS_HANDSHAKE)) return 'other';
  if (bytes.includes(ALPN_LIST)) return 'websocket';
  const recordBytes = TLS_RECORD_HEADER_BYTES + 256 * bytes.charCodeAt(3) + bytes.charCodeAt(4);
  return bytes.length < recordBytes ? 'incomplete' : 'other';
}
