/**
 * How far a node is with catching up, and with receiving the partitions of a migration. The first
 * session for a partition does nearly all the work, and those with its other owners only check. So
 * a partition counts by the share of its first session.
 */
import { ProgressMeter, type WorkProgress } from '../../base/progressMeter.js';
import { hasBit, type Selection } from '../../pipeline/walk.js';
import type { NodeContext } from '../replication/nodeContext.js';
import { isAmong, type MemberGroups, partitionCount, selectByOwners } from './keySelection.js';

export type Activity = 'catchUp' | 'migration';

/** Takes the share of a session that is done, which is 1 only once the session is complete. */
export type OnShare = (share: number) => void;

type TransferProgressDeps = Pick<NodeContext, 'clock' | 'view' | 'progress'>;

interface Work {
  readonly meter: ProgressMeter;
  /** The partitions for which a session has completed. */
  readonly done: Set<number>;
}

function partitionsOf(selection: Selection): number[] {
  const partitions: number[] = [];
  for (let n = partitionCount(selection); n-- > 0; )
    if (hasBit(selection.mask, n)) partitions.push(n);
  return partitions;
}

export class TransferProgress {
  readonly #deps: TransferProgressDeps;
  readonly #work = new Map<Activity, Work>();

  constructor(deps: TransferProgressDeps) {
    this.#deps = deps;
    deps.view.onTopology(() => this.forgetEnded());
  }

  /** Undefined before the activity's first session, and after its end. */
  of(activity: Activity): WorkProgress | undefined {
    return this.#isActive(activity) ? this.#work.get(activity)?.meter.read() : undefined;
  }

  /** Must be called continually, so that the next catch-up begins at 0. */
  forgetEnded(): void {
    for (const activity of this.#work.keys())
      if (!this.#isActive(activity)) this.#work.delete(activity);
  }

  /** Follows a session that is about to begin, if it has a part in the activity. */
  track(activity: Activity, selection: Selection): OnShare | undefined {
    if (!this.#isActive(activity)) return undefined;
    const { view, clock } = this.#deps;
    const work = this.#work.get(activity) ?? { meter: new ProgressMeter(clock), done: new Set() };
    const unseen = partitionsOf(selection).filter((partition) => !work.done.has(partition));
    if (unseen.length === 0) return undefined;
    const wanted = selectByOwners(view, (groups) => this.#needs(activity, groups));
    const fresh = unseen.filter((partition) => hasBit(wanted.mask, partition));
    if (fresh.length === 0) return undefined;
    const all = partitionsOf(wanted);
    const before = all.filter((partition) => work.done.has(partition)).length;
    this.#work.set(activity, work);
    return (share) => {
      const total = (before + share * fresh.length) / all.length;
      // A demoted node may run two sessions at once.
      if (total >= work.meter.read().share || activity === 'migration') work.meter.record(total);
      if (share === 1) for (const partition of fresh) work.done.add(partition);
    };
  }

  #isActive(activity: Activity): boolean {
    const { view, progress } = this.#deps;
    if (activity === 'migration') return view.topology?.previous !== undefined;
    return progress.replicaState.mayBeStale || view.isDemoted;
  }

  #needs(activity: Activity, [holders, targets]: MemberGroups): boolean {
    const { self } = this.#deps.view;
    const isHolder = isAmong(holders, self);
    return activity === 'catchUp' ? isHolder : !isHolder && isAmong(targets, self);
  }
}
