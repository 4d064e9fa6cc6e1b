/** The dependencies that replication and the layers above it share. Each part picks its own. */
import type { Logger } from '../../base/logger.js';
import type { Runtime } from '../../base/runtime.js';
import type { SendRequest } from '../../pipeline/scan.js';
import type { ClusterView } from '../../topology/view.js';
import type { ReplicationProgress } from '../shared/replicationProgress.js';

export interface NodeContext extends Runtime {
  readonly log: Logger;
  /** The view of the local cluster. */
  readonly view: ClusterView;
  readonly progress: ReplicationProgress;
  /** Sends a request to the local store. */
  readonly sendLocal: SendRequest;
}
