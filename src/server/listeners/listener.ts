/** Accepts sockets on one address and hands them to server threads. */
export interface Listener {
  /** The value of the `listener` setting: `native` is uWebSockets.js, `portable` node:http. */
  readonly kind: 'native' | 'portable';
  readonly port: number;
  /** Stops accepting connections. */
  stop(): void;
  /** Closes all remaining connections. The listener cannot be used afterwards. */
  close(): Promise<void>;
}
