import type { AdminHandler } from '../../admin/operations.js';
import type { Runtime } from '../../base/runtime.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import type { Limits } from '../../pipeline/sessions/limits.js';
import type { AccessControl } from '../../security/accessControl.js';
import type { Store } from '../../store/store.js';
import type { ClusterView } from '../../topology/view.js';
import type { HttpExchange, Reply, RunCommands } from './exchange.js';

/** The parts of a thread that the router gives to every group of routes. */
export interface RouteDeps extends Runtime {
  readonly pipeline: Pipeline;
  readonly limits: Limits;
  readonly cluster: ClusterView;
  readonly store: Pick<Store, 'durableDatabases'>;
  /** Absent if every client may do everything. */
  readonly access: AccessControl | undefined;
  readonly handleAdmin: AdminHandler;
  readonly runCommands: RunCommands;
  /** Runs a callback. An exception fails the thread. */
  readonly guard: (work: () => void) => void;
  /** Sends a reply and counts it in the metrics. */
  readonly reply: (exchange: HttpExchange, reply: Reply) => void;
}
