/**
 * The contract between a thread and the server of a protocol with its own port (gRPC, Thrift or
 * RESP). The thread accepts sockets and applies TLS, the firewall and the connection limits. The
 * server decodes messages and translates them to requests for the pipeline.
 */

import type { ServerThread } from '../serverThread.js';
import type { ClientConnection } from './clientConnection.js';

/** The part of a thread that a protocol may use. */
export type ProtocolHost = Pick<
  ServerThread,
  | ('pipeline' | 'limits' | 'clock' | 'timers' | 'isDraining' | 'guard' | 'fail' | 'count')
  | ('counters' | 'lane' | 'sharedState' | 'access' | 'view' | 'progress' | 'pubSub')
  | ('handleAdmin' | 'forwarder' | 'followChanges' | 'recorder' | 'waits' | 'router')
  | ('delivery' | 'store')
>;

/** Carries messages between the node's threads, which are named by their lanes. */
export interface Mailbox {
  readonly lanes: number;
  /** At most one listener. */
  listen(receive: (message: unknown) => void): void;
  /** The message is lost if the thread is not running. */
  send(lane: number, message: unknown): void;
}

/** One protocol's server on one thread. No input may make it throw. */
export interface ProtocolServer {
  accept(connection: ClientConnection): void;
  /** The memory into which its `DirectSocket`s must read. */
  readonly readBuffer?: Uint8Array;
  /** True when every request that was accepted has been answered. */
  readonly isIdle: boolean;
  /** Ends streams and closes the connections gracefully; the thread destroys what is left. */
  close(): void;
}

/** Exported as `createProtocolServer` by the module of each protocol's server. */
export type ProtocolServerFactory = (host: ProtocolHost, mailbox: Mailbox) => ProtocolServer;
