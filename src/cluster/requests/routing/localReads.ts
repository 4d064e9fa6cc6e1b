/**
 * Decides whether a Redis client's read may use this node's copy of a key, or one in its zone, in
 * place of the master's.
 *
 * A copy is used if it is known to have all that the master had written at some recent moment, and
 * this node has forwarded no write to the key's slot since. `delivery.ts` confirms that for each
 * pair of a master and a copy, and only while there are reads. No read waits for a check: it goes
 * to the master instead. For the writes that a message announces, see `messageBarrier.ts`.
 */
import { masterAmong } from '../../../topology/masters.js';
import type { Member } from '../../../topology/topology.js';
import type { NodeContext } from '../../replication/nodeContext.js';
import type { Delivery } from '../delivery/delivery.js';

export interface LocalReadsDeps extends Pick<NodeContext, 'view' | 'progress' | 'clock'> {
  readonly delivery: Pick<Delivery, 'confirm'>;
}

/** No read misses a write of a working master that is older than this. */
export const MAX_STALENESS_MS = 2_000;
/** A check is repeated after this time, or after the shorter one if reads have needed it. */
const RECHECK_MS = 500;
const MIN_RECHECK_MS = 50;
/** A check costs about as much as forwarding this many reads, so fewer do not bring it forward. */
const READS_PER_CHECK = 8;

/** This thread's checks of the copies that `holder` has of the keys of `master`. */
class Copy {
  readonly master: Member;
  readonly holder: Member;
  /** The holder has the writes of `ForwardedWrites` up to this interval. */
  interval = 0;
  /** On the monotonic clock: the start of the last successful check, and of the last one. */
  confirmedMs = Number.NEGATIVE_INFINITY;
  checkedMs = Number.NEGATIVE_INFINITY;
  isChecking = false;
  /** The reads since the start of the last check that this copy could not serve. */
  refusedReads = 0;

  constructor(master: Member, holder: Member) {
    this.master = master;
    this.holder = holder;
  }
}

export class LocalReads {
  readonly #deps: LocalReadsDeps;
  /** Partitions share their lists of owners. `null` leaves the reads to the master. */
  readonly #byOwners = new Map<readonly Member[], Copy | null>();
  #copies: Copy[] = [];
  #generation = -1;
  #nowMs = 0;

  constructor(deps: LocalReadsDeps) {
    this.#deps = deps;
  }

  /** Must precede the lookups for a frame. A new generation of the routes voids all checks. */
  refresh(generation: number, monotonicMs: number): void {
    this.#nowMs = monotonicMs;
    if (generation === this.#generation) return;
    this.#generation = generation;
    this.#byOwners.clear();
    this.#copies = [];
  }

  /** The member that may serve a read now, for a key of the cache whose master is a live peer. */
  holderFor(partition: number, slot: number): Member | undefined {
    const copy = this.#copyOf(this.#deps.view.holdersOf(partition));
    if (copy === null) return undefined;
    const isUsable =
      this.#nowMs - copy.confirmedMs < MAX_STALENESS_MS &&
      !this.#deps.progress.forwardedWrites.hasWriteAfter(slot, copy.interval);
    const isNeeded = !isUsable && ++copy.refusedReads >= READS_PER_CHECK;
    const isDue = this.#nowMs - copy.checkedMs >= (isNeeded ? MIN_RECHECK_MS : RECHECK_MS);
    if (isDue && !copy.isChecking) this.#check(copy);
    return isUsable ? copy.holder : undefined;
  }

  /** Whether this node may serve its copy of a key to a peer, which has checked the rest. */
  mayServe(key: Uint8Array): boolean {
    const { view } = this.#deps;
    return this.isInSync(view.self) && view.holds(key) && !view.isDurable(key);
  }

  /** Whether a member's copies lack at most the writes that are on their way to it. */
  isInSync(id: string): boolean {
    const { view, progress } = this.#deps;
    const { replicaState } = progress;
    // After a freeze, the lease has ended before the main thread notices the pause.
    const mayBeBehind =
      id === view.self
        ? !replicaState.isLeaseValid || progress.clocks.isSkewExceeded
        : !view.isAlive(id) || view.isStopping(id);
    return !mayBeBehind && !progress.mayBeStale(id, view.self) && view.isInSync(id);
  }

  #copyOf(owners: readonly Member[]): Copy | null {
    let copy = this.#byOwners.get(owners);
    if (copy === undefined) {
      copy = this.#chooseCopy(owners);
      this.#byOwners.set(owners, copy);
    }
    return copy;
  }

  #chooseCopy(owners: readonly Member[]): Copy | null {
    const { view } = this.#deps;
    const master = masterAmong(owners, view.bypassed);
    const zone = view.memberOf(view.self)?.zone ?? '';
    const isNear = (owner: Member): boolean =>
      zone !== '' && owner.zone === zone && master?.zone !== zone && this.isInSync(owner.id);
    // The copy of an owner may have writes of native clients that the others lack.
    const holder = owners.find(({ id }) => id === view.self) ?? owners.find(isNear);
    if (!master || !holder || holder === master || !this.isInSync(holder.id)) return null;
    const known = this.#copies.find((it) => it.master === master && it.holder === holder);
    if (known !== undefined) return known;
    const copy = new Copy(master, holder);
    this.#copies.push(copy);
    return copy;
  }

  #check(copy: Copy): void {
    const { progress, delivery } = this.#deps;
    const startMs = this.#nowMs;
    const interval = progress.forwardedWrites.endIntervalOfSlots(startMs);
    copy.isChecking = true;
    copy.checkedMs = startMs;
    copy.refusedReads = 0;
    delivery.confirm({ writer: copy.master.id, holder: copy.holder.id }, (verdict) => {
      copy.isChecking = false;
      if (verdict !== 'met') return;
      copy.interval = interval;
      copy.confirmedMs = startMs;
    });
  }
}
