/**
 * Interfaces for datagram transport. A `Channel` wraps message bodies in plain or encrypted
 * envelopes and sends them over `Datagrams`.
 */

/** A UDP socket, real or simulated. */
export interface Datagrams {
  /** Sends to an endpoint such as `10.0.0.1:7701`, without a delivery guarantee. */
  send(endpoint: string, bytes: Uint8Array): void;
  /** Sets the receive handler, which may retain `bytes`. */
  onDatagram(handler: (from: string, bytes: Uint8Array) => void): void;
  /** Whether the endpoint is an address of this socket. */
  isOwn(endpoint: string): boolean;
}

/** Maximum datagram size in bytes, small enough to avoid IP fragmentation. */
export const DATAGRAM_MAX = 1_400;

/** Receives a body with its sender's boot id and endpoint. */
export type BodyHandler = (bootId: string, endpoint: string, body: Uint8Array) => void;

/** Datagram transport that identifies each sender by boot id. */
export interface Channel {
  /** Sends at most `BODY_MAX` bytes. `body` may be reused after the call. */
  send(endpoint: string, body: Uint8Array): void;
  /** Sets the receive handler. */
  onBody(handler: BodyHandler): void;
  /** Whether the endpoint is an address of this node. */
  isOwn(endpoint: string): boolean;
}

/** Traffic and error counters of a channel. */
export class ChannelStats {
  sent = 0;
  sentBytes = 0;
  received = 0;
  receivedBytes = 0;
  /** Datagrams that were unparsable, oversized or for another cluster. */
  malformed = 0;
  /** Datagrams that failed authentication. */
  forged = 0;
  /** Datagrams that were duplicates or older than the replay window. */
  replayed = 0;
  /** Handshake datagrams sent. */
  handshakes = 0;
}
