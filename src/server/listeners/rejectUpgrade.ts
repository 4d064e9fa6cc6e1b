import type { Duplex } from 'node:stream';
import type { Reply } from '../http/exchange.js';
import { STATUS_CODES } from './nodeHttp.js';

/** For example `404 Not Found`. */
export function statusLine(status: number): string {
  return `${status} ${STATUS_CODES[status] ?? 'Status'}`;
}

/** Rejects an upgrade request with an HTTP reply. */
export function rejectUpgrade(stream: Duplex, { status, headers, body }: Reply): void {
  const head = [
    `HTTP/1.1 ${statusLine(status)}`,
    'connection: close',
    ...headers.map(([name, value]) => `${name}: ${value}`),
    `content-length: ${Buffer.byteLength(body)}`,
  ];
  stream.on('error', () => stream.destroy());
  // The stream is no longer read, so the client's FIN would never be noticed.
  stream.end(`${head.join('\r\n')}\r\n\r\n${body}`, () => stream.destroy());
}
