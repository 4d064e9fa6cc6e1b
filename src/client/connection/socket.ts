/** The client's platform-independent view of a WebSocket. */
export interface Socket {
  /** Whether messages can be sent; false once either side starts closing. */
  readonly open: boolean;
  /** Sends a binary message. The caller may reuse the buffer as soon as this returns. */
  send(message: Uint8Array<ArrayBuffer>): void;
  /** Bytes passed to `send` that have not reached the network yet. */
  readonly bufferedBytes: number;
  /** True if the platform shows nothing of a message in transit, and calls no `onProgress`. */
  readonly hidesProgress?: boolean;
  /** Sends an unsolicited pong, which needs no reply. A browser cannot. */
  sendHeartbeat?(): void;
  /** Starts the closing handshake. */
  close(code: number, reason: string): void;
  /** Drops the connection as abruptly as the platform allows. */
  terminate(): void;
}

/** Socket callbacks. */
export interface SocketEvents {
  /** The connection is open and the subprotocol is negotiated. */
  onOpen(): void;
  /** A binary message arrived. Its bytes are valid only during the call. */
  onMessage(message: Uint8Array): void;
  /** Bytes have arrived that need not complete a message. */
  onProgress(): void;
  /** The peer violated the protocol, for example by sending a text message. */
  onProtocolError(description: string): void;
  /** The connection closed or could not be opened. Called once. */
  onClose(code: number, reason: string, cause: unknown): void;
}

/** Starts connecting. Must not throw for a valid URL or invoke callbacks synchronously. */
export type SocketFactory = (url: string, events: SocketEvents) => Socket;
