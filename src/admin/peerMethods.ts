/** The methods of the admin RPC by which a node asks its peers for their part of an operation. */
import type { AdminRpc } from '../cluster/transport/adminRpc.js';
import type { SettingsChange } from '../config/runningSettings.js';
import type { MonitorQuery, MonitorReport } from '../pipeline/monitoring/requestMonitor.js';
import type { HitRatioCurve } from '../protocol/http/hitRatioCurve.js';
import type { Origin } from '../security/audit.js';
import type { NodeReports, Topic } from './diagnostics/nodeReports.js';
import type { NodePage, NodePageRequest } from './diagnostics/nodeScan.js';
import type { NodeStats } from './nodeStatsSchemas.js';
import type { ScanSource, ScriptList } from './redis/messages.js';

/**
 * The cluster status uses the gossip RPC, because it must also hear from a node that TCP does not
 * reach, that is no member yet, or that belongs to another cluster.
 */
export interface StatusMethods {
  stats: { args: null; result: NodeStats };
}

/** These go over the links between the nodes (`peerCalls.ts`). */
export interface PeerMethods {
  curve: { args: null; result: HitRatioCurve };
  /** See `packFamilies`. */
  metrics: { args: null; result: string };
  report: {
    args: { readonly topic: Topic; readonly sinceMs: number; readonly scanId?: string | undefined };
    result: NodeReports[Topic];
  };
  liveRequests: { args: MonitorQuery; result: MonitorReport };
  /** `refusal` is empty if the node has applied the change. With `isSaved`, a restart keeps it. */
  changeSettings: {
    args: { readonly change: SettingsChange; readonly origin: Origin };
    result: { readonly refusal: string; readonly isSaved?: boolean; readonly shortfall?: string };
  };
  /** See `RunningSettings.unconfigured`. It adds `notify-keyspace-events` if set at run time. */
  unsavedSettings: { args: null; result: Readonly<Record<string, string>> };
  keyPage: { args: NodePageRequest; result: NodePage };
  scanSource: { args: null; result: ScanSource };
  /** The node fetches the sources that it lacks from `from`, and says whether it has them all. */
  scriptsChanged: { args: ScriptList & { readonly from: string }; result: boolean };
  /** With `isMutual`, the node also fetches the list of `from`. */
  scriptList: {
    args: { readonly from: string; readonly at: number; readonly isMutual: boolean };
    result: ScriptList;
  };
  scriptPart: { args: { readonly sha: string; readonly at: number }; result: string };
}

export type PeerRpc = AdminRpc<PeerMethods>;

/** A node has one gossip RPC; the cluster's layer cannot name the types of these methods. */
export function statusRpcOf({ rpc }: { readonly rpc: AdminRpc }): AdminRpc<StatusMethods> {
  return rpc as unknown as AdminRpc<StatusMethods>;
}
