import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';

/**
 * uWebSockets.js reads up to 512 KiB at a time. If that decrypts to 512 KiB too, with the start of
 * a record from the previous read, it delivers those before it has consumed the rest. A write to
 * any socket then discards the rest, which breaks the connection, and it also writes by itself.
 * With records of this size, the headers and tags of a full read always outweigh one record.
 * In uws-pack 20.0.8, a ping between the fragments of a fast upload is enough to cause that write.
 */
export const MAX_RECORD_BYTES = 3 * 1024;

/** Every TLS connection that offers `ALPN_PROTOCOLS` needs this. It ignores a plain socket. */
export function limitTlsRecords(socket: Socket): void {
  if ('encrypted' in socket) (socket as TLSSocket).setMaxSendFragment(MAX_RECORD_BYTES);
}
