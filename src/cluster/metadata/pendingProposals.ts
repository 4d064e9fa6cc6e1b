/**
 * Lets a caller await a topology change. The change is proposed once, and the wait ends when a
 * topology includes it, when it becomes invalid, or on a timeout.
 */
import type { Timers } from '../../base/timers.js';
import { applyChange, type Change, ChangeError, isRemoval } from '../../topology/change.js';
import type { Topology } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';

export type ProposalOutcome =
  | { readonly kind: 'committed'; readonly topology: Topology }
  | { readonly kind: 'rejected'; readonly reason: string }
  /** Timed out; the proposal is still being retried. */
  | { readonly kind: 'pending' };

export interface PendingProposalsDeps {
  readonly view: ClusterView;
  readonly timers: Timers;
  readonly propose: (change: Change) => void;
  /** False once a change has been dropped. Without it, a change that times out is pending. */
  readonly isProposing?: (change: Change) => boolean;
}

/** Shorter than the request timeout of the command line. */
const TIMEOUT_MS = 4_000;

function droppedOutcome(change: Change): ProposalOutcome {
  const reason = isRemoval(change)
    ? `${change.id} has turned out to be alive: to retire it, use "orlop cluster leave --url …"`
    : 'too many changes are pending: try again later';
  return { kind: 'rejected', reason };
}

/** Proposes a change and waits for its outcome. */
export function submitChange(deps: PendingProposalsDeps, change: Change): Promise<ProposalOutcome> {
  const { view, timers, propose, isProposing = () => true } = deps;
  const known = outcomeOf(view, change);
  if (known !== undefined) return Promise.resolve(known);
  return new Promise((resolve) => {
    const finish = (outcome: ProposalOutcome): void => {
      unsubscribe();
      timer.cancel();
      resolve(outcome);
    };
    const unsubscribe = view.onTopology(() => {
      const outcome = outcomeOf(view, change);
      if (outcome !== undefined) finish(outcome);
    });
    // A change that was dropped can still be chosen in a round that had begun, so it waits too.
    const timer = timers.after(TIMEOUT_MS, () =>
      finish(isProposing(change) ? { kind: 'pending' } : droppedOutcome(change)),
    );
    propose(change);
  });
}

/** The outcome if the change is already applied or is invalid, otherwise undefined. */
function outcomeOf({ topology }: ClusterView, change: Change): ProposalOutcome | undefined {
  if (topology === undefined)
    return { kind: 'rejected', reason: 'this node has not joined a cluster yet' };
  try {
    return applyChange(topology, change) === topology ? { kind: 'committed', topology } : undefined;
  } catch (error) {
    if (error instanceof ChangeError) return { kind: 'rejected', reason: error.message };
    throw error;
  }
}
