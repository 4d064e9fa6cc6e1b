/**
 * The operations that only the main thread can run. The server of any protocol, on any thread,
 * calls them with values, and translates the result or the `StatusError` for its client.
 */
import type { z } from 'zod';
import type { LinkDatagram } from '../cluster/transport/controlLink.js';
import type { MetricsPage } from '../metrics/prometheus.js';
import type { InfoDetail, InfoFigures } from '../metrics/redis.js';
import type { StatsDocument } from '../metrics/stats.js';
import type { ScriptRequest } from '../pipeline/scriptCacheLink.js';
import { badRequest } from '../protocol/badRequest.js';
import { StatusError } from '../protocol/errors.js';
import type {
  CommittedChange,
  MembersDocument,
  PartitioningDocument,
  PendingChange,
  RebalanceResponse,
  ReplicationDocument,
  StatusDocument,
} from '../protocol/http/clusterDocuments.js';
import type {
  ByNode,
  Diagnostics,
  KeyPage,
  LiveRequests,
  PrefixPage,
  SettingsOutcome,
} from '../protocol/http/diagnostics.js';
import { STATUS } from '../protocol/status.js';
import type { Origin } from '../security/audit.js';
import type { UserPageRequest } from './diagnostics/clusterScan.js';
import type {
  DiagnosticRequest,
  KeyListRequest,
  MonitorRequest,
  PrefixRequest,
  ThreadAction,
} from './diagnostics/messages.js';
import type { NodePage } from './diagnostics/nodeScan.js';
import type { ScanPlan } from './redis/messages.js';
import type * as requests from './requestSchemas.js';

/** A change that is not done yet continues in the cluster. */
export type ChangeResult<Done = CommittedChange> =
  | { readonly isDone: true; readonly document: Done }
  | { readonly isDone: false; readonly document: PendingChange };

/** The arguments of a change are a client's, and the main thread validates them. */
interface ClusterChanges {
  changeNode: { args: z.input<typeof requests.NodeChangeRequest>; result: ChangeResult };
  removeNode: { args: { readonly id: string; readonly force: boolean }; result: ChangeResult };
  rebalance: {
    args: z.input<typeof requests.RebalanceRequest>;
    result: ChangeResult<RebalanceResponse>;
  };
  recover: { args: z.input<typeof requests.RecoverRequest>; result: ChangeResult };
  raiseVersion: { args: z.input<typeof requests.RaiseVersionRequest>; result: ChangeResult };
  setReplicas: { args: z.input<typeof requests.ReplicasRequest>; result: ChangeResult };
  shard: { args: z.input<typeof requests.UnshardRequest>; result: ChangeResult };
  setLease: { args: z.input<typeof requests.MasterLeaseRequest>; result: ChangeResult };
  follow: { args: z.input<typeof requests.FollowRequest>; result: ChangeResult };
  promote: { args: z.input<typeof requests.UnshardRequest>; result: ChangeResult };
  unshard: { args: z.input<typeof requests.UnshardRequest>; result: ChangeResult };
  resetShard: { args: z.input<typeof requests.ResetShardRequest>; result: ChangeResult };
  splitRange: { args: z.input<typeof requests.SplitRequest>; result: ChangeResult };
}

/** Asks for records of a durable database (`src/server/backup/pointInTimeSource.ts`). */
export interface BackupPageRequest {
  /** The requester chooses one for each copy. */
  readonly id: string;
  readonly database: number;
  /** The fingerprint of its masters. Without one, the copy has all its keys on this node. */
  readonly masters: bigint | undefined;
  /** Counts from 0. Without one, the copy is freed. */
  readonly page: number | undefined;
}

/** An operation that is served by one HTTP route has the id of that route as its name. */
interface AdminOperations extends ClusterChanges {
  getStatus: { args: null; result: StatusDocument };
  listNodes: { args: null; result: MembersDocument };
  getPartitioning: { args: null; result: PartitioningDocument };
  getReplication: { args: null; result: ReplicationDocument };
  getMetrics: { args: { readonly scope: 'node' | 'cluster' }; result: MetricsPage };
  getStats: { args: { readonly scope: 'node' | 'cluster' } | null; result: StatsDocument };
  /** `request` is a client's `SettingsRequest`, and the main thread validates it. */
  changeSettings: {
    args: { readonly request: unknown; readonly origin: Origin };
    result: SettingsOutcome;
  };
  scanKeys: { args: KeyListRequest; result: KeyPage };
  countKeys: { args: PrefixRequest; result: PrefixPage };
  diagnostics: { args: DiagnosticRequest; result: ByNode<Diagnostics[keyof Diagnostics]> };
  getLiveRequests: { args: MonitorRequest; result: LiveRequests };
  scripts: { args: ScriptRequest; result: string | undefined };
  /** The result is null after the last page. */
  backupPage: { args: BackupPageRequest; result: Uint8Array | null };
  /** A peer's call of one of the `PeerMethods` and its result, both as they are sent. */
  peerCall: { args: Uint8Array; result: Uint8Array };
  /** Gossip that has arrived over a peer link. */
  gossip: { args: LinkDatagram; result: null };
  /** Ends once no start would load a key that the scans so far have passed over. */
  syncEvictions: { args: null; result: null };
  respScanPlan: { args: null; result: ScanPlan };
  respKeyPage: { args: UserPageRequest; result: NodePage | undefined };
  /** The result is the number of connections that were closed or unblocked. */
  actOnThreads: { args: ThreadAction; result: number };
  /** The lines of CLIENT LIST for all Redis connections of the node. */
  respClients: { args: null; result: string[] };
  respInfo: {
    args: InfoDetail;
    result: InfoFigures & { policy: string; peakBytes: number; requestsPerSecond: number };
  };
  resetRespActivity: { args: null; result: null };
}

export type AdminOperation = keyof AdminOperations;
export type ClusterChange = keyof ClusterChanges;
export type AdminArgs<Name extends AdminOperation> = AdminOperations[Name]['args'];
export type AdminResult<Name extends AdminOperation> = AdminOperations[Name]['result'];

/** Rejects only with `StatusError`. May take several seconds if other nodes are involved. */
export type AdminHandler = <Name extends AdminOperation>(
  name: Name,
  args: AdminArgs<Name>,
) => Promise<AdminResult<Name>>;

/** Validates a client's arguments. Throws `StatusError` with the message `expected`. */
export function parseRequest<Request>(schema: z.ZodType<Request>, body: unknown, expected: string) {
  const result = schema.safeParse(body);
  if (result.success) return result.data;
  throw badRequest(expected);
}

/** The cluster rejected a change. Only the admin API has this code. */
export class RefusedChange extends StatusError {
  override readonly code = 'REFUSED';

  constructor(message: string) {
    super(STATUS.BAD_REQUEST, message);
  }
}

/** A call from an I/O thread. */
export interface AdminRequest {
  readonly name: AdminOperation;
  readonly args: AdminArgs<AdminOperation>;
}

/** An error as it crosses to an I/O thread, where it would lose its class and its fields. */
export type AdminFailure = Pick<StatusError, 'status' | 'code' | 'message'>;

export function errorOfFailure({ status, code, message }: AdminFailure): StatusError {
  return code === 'REFUSED' ? new RefusedChange(message) : new StatusError(status, message);
}
