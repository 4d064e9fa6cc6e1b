/** The byte streams that a backup is written to and a restore is read from. */

/** The body of a streamed reply. */
export interface ReplyStream {
  /**
   * Sends a chunk; `bytes` may be reused after the call. Returns false under backpressure, in which
   * case `onDrain` is called when the client can take more.
   */
  write(bytes: Uint8Array): boolean;
  end(): void;
  /** Closes the connection, so that the client can tell the body is incomplete. */
  abort(): void;
}

export interface FlowControl {
  /** Stops reading, and delivers no chunk until `resume`. */
  pause(): void;
  resume(): void;
}
