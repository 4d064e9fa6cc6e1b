/** Results of `Socket.send`. */
export const BUFFERED = 0;
export const SENT = 1;
export const DROPPED = 2;

/** Numbers that change while a large message is being received or sent. */
export interface Progress {
  readonly input: number;
  readonly output: number;
}

/**
 * A WebSocket, independent of the listener. The method names are those of uWebSockets.js. No method
 * may be called after either side has closed the socket.
 */
export interface Socket {
  /**
   * Sends one binary message; `bytes` may be reused afterwards. Returns 1 if the kernel took all of
   * it, 0 if some was buffered, and 2 if it was dropped because the buffer is full.
   */
  send(bytes: Uint8Array, isBinary: true): number;
  /** Bytes buffered because the other side is not reading. */
  getBufferedAmount(): number;
  /** The memory of the message that is still arriving. It may take system calls. */
  getUnfinishedBytes?(): number;
  /** uWebSockets.js has none. It reports no partial input, and its buffered amount is exact. */
  getProgress?(): Progress;
  /** The other side responds with a pong as soon as it has no partly sent frame. */
  ping(payload?: Uint8Array): void;
  /** Sends a close frame after the buffered data. */
  end(code: number, reason: string): void;
  /** Closes without a close frame and discards partly sent or received data. */
  close(): void;
}
