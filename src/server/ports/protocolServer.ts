/**
 * The contract between a thread and the server of a protocol with its own port (gRPC, Thrift or
 * RESP). The thread accepts sockets and applies TLS, the firewall and the connection limits. The
 * server decodes messages and translates them to requests for the pipeline.
 */

import type { ScanPageRequest } from '../../admin/diagnostics/keyListRequest.js';
import type { AdminArgs, AdminResult, ClusterChange } from '../../admin/operations.js';
import type { RecordedClient } from '../../pipeline/localClient.js';
import type { StatusDocument } from '../../protocol/clusterDocuments.js';
import type { KeyPage } from '../../protocol/diagnostics.js';
import { StatusError } from '../../protocol/errors.js';
import { STATUS } from '../../protocol/status.js';
import type { Principal } from '../../security/principal.js';
import type { ServerThread } from '../serverThread.js';
import type { ClientConnection } from './clientConnection.js';

export function badRequest(message: string): StatusError {
  return new StatusError(STATUS.BAD_REQUEST, message);
}

/** The part of a thread that a protocol may use. */
type ThreadServices = Pick<
  ServerThread,
  | ('pipeline' | 'limits' | 'clock' | 'timers' | 'isDraining' | 'guard' | 'fail' | 'count')
  | ('counters' | 'lane' | 'sharedState' | 'access' | 'view' | 'progress' | 'pubSub')
  | ('handleAdmin' | 'forwarder' | 'followChanges' | 'recorder' | 'waits')
>;

/** Carries messages between the node's threads, which are named by their lanes. */
export interface Mailbox {
  readonly lanes: number;
  /** At most one listener. */
  listen(receive: (message: unknown) => void): void;
  /** The message is lost if the thread is not running. */
  send(lane: number, message: unknown): void;
}

/** The services of one thread for the servers of all protocols. */
export interface ProtocolHost extends Readonly<ThreadServices> {
  readonly mailbox: Mailbox;
  /** As `/readyz` reports it. */
  readonly isReady: boolean;
  /**
   * One page of the cluster's keys that the principal may read, recorded as a request of `client`.
   * Rejects with `StatusError`.
   */
  scanPage(
    client: RecordedClient,
    principal: Principal,
    request: ScanPageRequest,
  ): Promise<KeyPage>;
  /** Rejects with `StatusError`. */
  clusterStatus(principal: Principal): Promise<StatusDocument>;
  /** Authorizes, runs and audits a change as its HTTP route does. Rejects with `StatusError`. */
  changeCluster<Name extends ClusterChange>(
    principal: Principal,
    name: Name,
    args: AdminArgs<Name>,
  ): Promise<AdminResult<Name>>;
}

/** One protocol's server on one thread. No input may make it throw. */
export interface ProtocolServer {
  accept(connection: ClientConnection): void;
  /** True when every request that was accepted has been answered. */
  readonly isIdle: boolean;
  /** Ends streams and closes the connections gracefully; the thread destroys what is left. */
  close(): void;
}

/** Exported as `createProtocolServer` by the module of each protocol's server. */
export type ProtocolServerFactory = (host: ProtocolHost) => ProtocolServer;
