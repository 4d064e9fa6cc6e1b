/** The interface between the load generator and a server's wire protocol. */
import type { Connection } from './connection.js';
import type { Encoder } from './pool.js';

/** Encodes requests ahead of time, and counts and checks responses. */
export interface Protocol {
  readonly encoder: Encoder;
  /** Performs the protocol's handshake on a new connection. */
  open(connection: Connection): Promise<void>;
  /**
   * Parses the complete responses in bytes from..to-1 and counts them on the connection. Returns
   * the offset of the first partial one. Throws on anything but a hit or a successful SET.
   */
  parse(connection: Connection, bytes: Uint8Array, from: number, to: number): number;
}

/** Throws an error that quotes the unexpected bytes. */
export function throwUnexpected(bytes: Uint8Array, at: number, to: number): never {
  const shown = Buffer.from(bytes.subarray(at, Math.min(to, at + 80)));
  throw new Error(`unexpected response ${JSON.stringify(shown.toString('latin1'))}`);
}

/** Throws unless the available bytes at..to-1 match the start of `head`. */
export function expectHead(bytes: Uint8Array, at: number, to: number, head: Uint8Array): void {
  const length = Math.min(head.length, to - at);
  for (let i = 0; i < length; i++) if (bytes[at + i] !== head[i]) throwUnexpected(bytes, at, to);
}
