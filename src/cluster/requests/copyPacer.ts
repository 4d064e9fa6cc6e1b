/**
 * Flow control for the calls that write a collection in parts, such as RENAME. At full speed they
 * would overflow the queues for the peers, which would then need the whole collection again.
 */
import { membersOf } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import type { NodeContext } from '../replication/nodeContext.js';

interface CopyPacerDeps extends Pick<NodeContext, 'clock' | 'timers' | 'progress'> {
  readonly view: Pick<ClusterView, 'topology'>;
}

/** So many steps, of about a megabyte at most, may be unacknowledged. */
const WINDOW_STEPS = 4;
/** A peer that takes longer is not waited for again until it has acknowledged that step. */
const MAX_WAIT_MS = 1000;

export class CopyPacer {
  readonly #deps: CopyPacerDeps;
  /** The first round after each of the latest steps. */
  readonly #rounds: number[] = [];
  #missedRound = 0;

  constructor(deps: CopyPacerDeps) {
    this.#deps = deps;
  }

  afterStep(proceed: () => void): void {
    const { clock, timers, progress } = this.#deps;
    this.#rounds.push(progress.round + 1);
    const round = this.#rounds.length > WINDOW_STEPS ? (this.#rounds.shift() as number) : 0;
    const deadlineMs = clock.monotonicMs() + MAX_WAIT_MS;
    const poll = (): void => {
      progress.wakeups.wakeReplicator();
      if (clock.monotonicMs() >= deadlineMs) this.#missedRound = Math.max(this.#missedRound, round);
      if (this.#isAwaited(round)) timers.after(1, poll);
      else proceed();
    };
    timers.soon(poll);
  }

  #isAwaited(round: number): boolean {
    const { view, progress } = this.#deps;
    return membersOf(view.topology).some(({ id }) => {
      if (!progress.peers.canAcknowledge(id)) return false;
      const acked = progress.peers.ackedRound(progress.peers.rowOf(id) ?? 0);
      return this.#missedRound <= acked && acked < round;
    });
  }
}
