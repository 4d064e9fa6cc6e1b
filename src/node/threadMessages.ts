/** Messages between the main thread and the I/O threads. */

import type { MessagePort } from 'node:worker_threads';
import type {
  AdminFailure,
  AdminOperation,
  AdminRequest,
  AdminResult,
} from '../admin/operations.js';
import type { SerializedClusterState } from '../cluster/sharedClusterState.js';
import type { PortProtocol } from '../config/config.js';
import type { LogLink } from '../pipeline/executor.js';
import type { Limits } from '../pipeline/sessions/limits.js';
import type { SecurityState } from '../security/accessControl.js';
import type { AuditEvent } from '../security/audit.js';
import type { SecurityPolicy } from '../security/securityPolicy.js';
import type { TlsCredentials } from '../security/tlsFiles.js';
import type { ListenerName } from '../server/listeners/listener.js';
import type { DrainScope } from '../server/serverThread.js';
import type { BrokerMessage } from '../services/pubsub/broker.js';
import type { StoreHandle } from '../store/store.js';
import { decodeTopology, encodeTopology } from '../topology/topologyCodec.js';
import type { ClusterView } from '../topology/view.js';
import type { PortTargets } from './threadPorts.js';

/** The `workerData` of an I/O thread: enough to load its code before there is a store. */
export interface IoThreadRole {
  readonly lane: number;
  readonly listener: ListenerName;
  /** The protocols with a port of their own. */
  readonly protocols: readonly PortProtocol[];
}

/** The first message to an I/O thread. */
export interface IoThreadData extends IoThreadRole {
  readonly store: StoreHandle;
  readonly tls: TlsCredentials | undefined;
  readonly sharedState: SharedArrayBuffer;
  /** The memory of the node's `InterestTable`. */
  readonly interest: SharedArrayBuffer;
  readonly changeRing: SharedArrayBuffer;
  readonly limits: Limits;
  readonly security: SecurityState | undefined;
  /** Absent on a standalone node. */
  readonly clusterState: SerializedClusterState | undefined;
  /** The data log, if persistence is on. */
  readonly log: (Omit<LogLink, 'walState'> & { readonly walState: SharedArrayBuffer }) | undefined;
}

/** Brings an I/O thread's `ClusterView` up to date with the main thread's. */
export interface ViewUpdate
  extends Pick<ClusterView, 'self' | 'instanceId' | 'down' | 'respPorts'>,
    Pick<ClusterView, 'masterState' | 'generation' | 'hasConfirmedRoles' | 'isSettled'> {
  /** The encoded topology. Omitted if only liveness changed. */
  readonly topology: Uint8Array | undefined;
}

/** The methods that the main thread calls on every thread. */
export type Question = 'inspect' | 'act' | 'pollMonitor' | 'listRespClients';

export type AdminResponse = { readonly result: AdminResult<AdminOperation> } | AdminFailure;

/** From an I/O thread to the main thread. */
export type FromIoThread =
  /** Sockets can now be handed to this thread. */
  | { readonly kind: 'ready'; readonly target: MessagePort; readonly portTargets: PortTargets }
  | { readonly kind: 'adminRequest'; readonly id: number; readonly request: AdminRequest }
  /** A frame of requests for the strong keyspace. */
  | { readonly kind: 'strong'; readonly bytes: Uint8Array<ArrayBuffer> }
  | { readonly kind: 'pubsub'; readonly message: BrokerMessage }
  /** The response to `ask`. */
  | { readonly kind: 'report'; readonly id: number; readonly report: unknown }
  | { readonly kind: 'audit'; readonly event: AuditEvent }
  | { readonly kind: 'backupFailed'; readonly reason: string }
  | { readonly kind: 'pong' }
  | { readonly kind: 'limitsApplied' }
  /** The thread has stopped serving and waits for `close`. */
  | { readonly kind: 'failed'; readonly reason: string; readonly stack: string | undefined }
  /** The connections in the drain's scope are closed. */
  | { readonly kind: 'drained' }
  /** Its sockets are closed, so the thread can be terminated safely. */
  | { readonly kind: 'closed' };

/** From the main thread to an I/O thread. */
export type ToIoThread =
  | { readonly kind: 'adminResponse'; readonly id: number; readonly response: AdminResponse }
  /** Responses from the strong keyspace. */
  | { readonly kind: 'strong'; readonly bytes: Uint8Array<ArrayBuffer> }
  | { readonly kind: 'pubsub'; readonly message: BrokerMessage }
  | { readonly kind: 'drain'; readonly drainMs: number; readonly scope: DrainScope }
  | { readonly kind: 'cluster'; readonly update: ViewUpdate }
  | { readonly kind: 'ask'; readonly id: number; readonly name: Question; readonly arg: unknown }
  | { readonly kind: 'policy'; readonly policy: SecurityPolicy }
  /** Settings have changed. */
  | { readonly kind: 'limits'; readonly limits: Limits }
  /** The cluster keys were rotated. */
  | { readonly kind: 'keys'; readonly keys: readonly Uint8Array[] }
  /** The TLS files were reloaded. */
  | { readonly kind: 'tls'; readonly tls: TlsCredentials }
  /** No more sockets will be handed over; the thread must close those it has. */
  | { readonly kind: 'close' }
  | { readonly kind: 'ping' }
  /** The thread must stop serving, as after an exception. */
  | { readonly kind: 'fail'; readonly reason: string };

/** Captures the main thread's view for an I/O thread. */
export function createViewUpdate(view: ClusterView, withTopology: boolean): ViewUpdate {
  return {
    self: view.self,
    instanceId: view.instanceId,
    topology: withTopology && view.topology ? encodeTopology(view.topology) : undefined,
    down: view.down,
    respPorts: view.respPorts,
    masterState: view.masterState,
    generation: view.generation,
    hasConfirmedRoles: view.hasConfirmedRoles,
    isSettled: view.isSettled,
  };
}

export function applyViewUpdate(view: ClusterView, update: ViewUpdate): void {
  const { self, instanceId, topology, down } = update;
  view.identify(self, instanceId);
  if (topology !== undefined) view.setTopology(decodeTopology(topology));
  view.setRespPorts(update.respPorts);
  view.setDown(down);
  view.setMasterState(update.masterState, update.generation);
  if (update.hasConfirmedRoles) view.confirm();
  if (update.isSettled) view.settle();
}
