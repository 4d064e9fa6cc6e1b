import type { MessagePort } from 'node:worker_threads';
import type { TlsCredentials } from '../../security/tlsFiles.js';

/** The value of the `listener` setting: `native` is uWebSockets.js, `portable` node:http. */
export type ListenerName = 'native' | 'portable';

/**
 * Where a listener sends an I/O thread's sockets: the descriptor of a uWebSockets.js app, or the
 * port of a `SocketReceiver`.
 */
export type HandOffTarget = number | MessagePort;

/** Accepts sockets on one address and distributes them over the I/O threads. */
export interface Listener {
  readonly port: number;
  /** Rejects with `InputError`. */
  listen(host: string, port: number): Promise<void>;
  /** Starts handing a share of the accepted sockets to an I/O thread. */
  attach(target: HandOffTarget): void;
  /** Stops handing sockets to an I/O thread. Those already in transit still arrive. */
  detach(target: HandOffTarget): void;
  /** Uses `tls` for the main thread's new connections. Throws `InputError`, changing nothing. */
  replaceTls(tls: TlsCredentials): void;
  /** Stops accepting connections. */
  stop(): void;
  /** Closes the main thread's remaining connections. The listener cannot be used afterwards. */
  close(): Promise<void>;
}

/** An I/O thread's side of a listener, which serves the sockets handed to it. */
export interface ThreadListener {
  readonly target: HandOffTarget;
  /** Uses `tls` for new connections. Returns the target that replaces the previous one, if any. */
  replaceTls(tls: TlsCredentials): HandOffTarget | undefined;
  /** Closes the thread's remaining connections. */
  close(): void;
}
