/**
 * The master of a key is its first in-sync owner in the agreed topology, under every strategy. It
 * runs the writes that depend on the old value, and the requests of Redis clients.
 *
 * Nodes learn of a new topology at different times. So a node takes up a role that it has gained
 * only once its view is confirmed, which means that the previous master has stopped and has
 * delivered its writes, or that its lease has ended (`masterHandover.ts`).
 */
import type { Member } from './topology.js';

/** Routing state besides the topology and the live members. The main thread decides it. */
export interface MasterState {
  /** The members that are shutting down, which may include this node. */
  readonly stopping: readonly string[];
  /** The members whose keys go to other owners although no majority has demoted them. */
  readonly bypassed: readonly string[];
  /** This node runs no more writes as a master, because it is about to be demoted. */
  readonly isSteppingDown: boolean;
  /** No majority of the members responds to this node. */
  readonly isIsolated: boolean;
  /** The live members that get no requests from this node, because its links are broken. */
  readonly unreachable: readonly string[];
  /** This node has been unable to act as a master for longer than a hand-over takes. */
  readonly isStalled: boolean;
}

export const NORMAL_STATE: MasterState = {
  stopping: [],
  bypassed: [],
  isSteppingDown: false,
  isIsolated: false,
  unreachable: [],
  isStalled: false,
};

/** `owners` are in placement order. Only without a majority can a demoted one be the master. */
export function masterAmong(
  owners: readonly Member[],
  bypassed: readonly string[],
): Member | undefined {
  if (bypassed.length > 0) return owners.find(({ id }) => !bypassed.includes(id));
  return owners[0]?.demoted ? undefined : owners[0];
}

/** After this many unconfirmed changes, all roles need confirmation again. */
const MAX_HISTORY = 64;

/** The assignments of roles since the last confirmed one. */
export class RoleHistory<Assignment> {
  /** Starts with the last confirmed assignment if `#wasConfirmed`. */
  #history: Assignment[] = [];
  #wasConfirmed = false;

  get isConfirmed(): boolean {
    return this.#wasConfirmed && this.#history.length === 1;
  }

  /** Whether any assignment since the last `reset` has been confirmed. */
  get wasConfirmed(): boolean {
    return this.#wasConfirmed;
  }

  assign(assignment: Assignment): void {
    if (this.#history.length === MAX_HISTORY) this.reset();
    this.#history.push(assignment);
  }

  /** Makes every role need a confirmation. An assignment must follow. */
  reset(): void {
    this.#history = [];
    this.#wasConfirmed = false;
  }

  confirm(): void {
    this.#history = this.#history.slice(-1);
    this.#wasConfirmed = true;
  }

  /** Whether this node has had a role ever since the last confirmation. */
  heldThroughout(hasRole: (assignment: Assignment) => boolean): boolean {
    return this.#wasConfirmed && this.#history.every(hasRole);
  }
}
