/**
 * Tells the Redis port where the commands for a key run, so that it can execute them in the core,
 * or sort them by peer, without passing the stages. In a cluster, the coordinator is the router.
 */
import type { Member } from '../topology/topology.js';
import type { Session } from './sessions/session.js';
import { DIRECT } from './stage.js';

export interface Router {
  /** Changes whenever a result of `directAccessTo` may have. */
  readonly routeGeneration: number | undefined;
  /** The mask of the databases in which no command may run directly now. */
  readonly indirectDatabases: number;
  /** Brings `routeGeneration` up to date with the view and the lease. */
  refreshRoutes(): void;
  /** The `DIRECT` bits for the slot of a stored key, or the peer that runs all its requests. */
  directAccessTo(session: Session, key: Uint8Array): number | Member;
  /** The routing slots `[from, to)` around one, for which `directAccessTo` has the same result. */
  slotsAround(slot: number): readonly [from: number, to: number];
  /** See `Pipeline.submitForPeer`. Returns false if the calls have to be routed one by one. */
  relayCalls(session: Session, frame: Uint8Array, peer: Member, generation: number): boolean;
  /**
   * For a session with `mayReadLocally`, after `directAccess`: whether it may read this node's copy
   * of a routing slot that a peer runs, unless it is writing to that slot.
   */
  hasCurrentCopy(slot: number): boolean;
}

/** The router of a node that can never have peers. */
export const LOCAL_ROUTER: Router = {
  routeGeneration: undefined,
  indirectDatabases: 0,
  refreshRoutes() {},
  directAccessTo: () => DIRECT.all,
  slotsAround: (slot) => [slot, slot + 1],
  relayCalls: () => false,
  hasCurrentCopy: () => false,
};
