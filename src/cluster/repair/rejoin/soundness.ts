/**
 * Whether this node counts as an owner where reads ask for a majority: not from a start without all
 * that it had acknowledged until it has compared itself with the others (`recovery.ts`). That may
 * be so when it has no memory of its cluster, and when its log acknowledges changes before they are
 * on disk and was not ended in order. A node that has just founded its cluster has lost nothing,
 * and one that has just joined owns nothing yet that counts, so neither waits.
 *
 *   a log that is late   gap ├── runs ──┤ ended in order: none, if it counts by then
 *   one that is not      none, but while the node does not count
 */
import type { Clock } from '../../../base/clock.js';
import { messageOf } from '../../../base/errors.js';
import type { Log } from '../../../base/logger.js';
import type { Reach } from '../../replication/reach.js';
import { ownershipOf } from '../../topology/change.js';
import { type Configuration, memberOf, membersOf } from '../../topology/configuration.js';
import { FOUNDED } from '../../topology/founding.js';
import type { ClusterView } from '../../topology/view.js';
import { Recovery } from './recovery.js';

/** Where it outlives a node that it may lack something. */
export interface GapPlace {
  /** Whether changes are acknowledged before they are on disk. */
  readonly isLate: boolean;
  load(): boolean;
  save(mayLack: boolean): void;
}

/** What this works with. */
export interface SoundnessDeps {
  readonly view: ClusterView;
  readonly reach: Reach;
  readonly clock: Clock;
  readonly log: Log;
  /** There is cause to compare with all peers. */
  readonly compareAgain: () => void;
  /** Nowhere without a data folder. */
  readonly gap?: GapPlace | undefined;
}

const LOOK_EVERY_MS = 1_000;
/** So long after a start, members may be alive that this node has not met. */
export const MEETING_MS = 15_000;

/** One node's; see the top of this file. */
export class Soundness {
  readonly #deps: SoundnessDeps;
  #recovery = new Recovery();
  /** Peers from which it has all, but for what comes from ahead and may take hours. */
  readonly #givers = new Set<string>();
  /** Whether it may have lost what had moved here, and has not hauled that again. */
  #mayLackMoved: boolean;
  /** The owners that were being left when it started. */
  #leaving: string | undefined;
  readonly #startMs: number;
  /** What was here before has a gap, so that it is not enough to have founded the cluster. */
  readonly #hadGap: boolean;
  #dueMs = 0;
  #round = 0;

  constructor(deps: SoundnessDeps) {
    this.#deps = deps;
    this.#startMs = deps.clock.monotonicMs();
    this.#hadGap = deps.gap?.load() ?? false;
    this.#mayLackMoved = this.#hadGap;
    if (this.#hadGap) deps.reach.doubts.setLost(true);
    if (deps.gap?.isLate === true) this.#save(true);
    const look = (): void => this.#look();
    deps.view.onConfiguration(look);
    deps.view.onLiveness(look);
  }

  /** This node has no memory of any cluster, or has gone over to another one. */
  lose(): void {
    this.#doubt();
    // Before it was in a cluster, nothing was decided in its place.
    this.#deps.reach.doubts.setBehind(false);
  }

  /** A comparison counts only if this is the same at its end as when it began. */
  get round(): number {
    return this.#round;
  }

  /** No comparison so far counts. */
  #doubt(): void {
    this.#round++;
    this.#recovery = new Recovery();
    this.#givers.clear();
    this.#deps.reach.doubts.setLost(true);
    this.#save(true);
    this.#deps.compareAgain();
  }

  /** Everything that was changed here is on disk, and nothing will be any more. */
  end(): void {
    if (!this.#deps.reach.doubts.hasLost && !this.#mayLackMoved) this.#save(false);
  }

  #save(mayLack: boolean): void {
    try {
      this.#deps.gap?.save(mayLack);
    } catch (error) {
      const reason = messageOf(error);
      this.#deps.log.warn({ reason }, 'it is not kept whether this node lacks anything');
    }
  }

  /** A comparison was completed with a peer that was sound when it began, or was not. */
  compared(id: string, sound: boolean): void {
    if (!this.#deps.reach.doubts.hasLost) return;
    this.#recovery.compared(id, sound);
    this.#look();
  }

  /** All that a peer has and that can be taken yet is here. */
  tookFrom(id: string): void {
    if (this.#deps.reach.doubts.hasLost) this.#givers.add(id);
  }

  /** All that moves to this node has come in this run. */
  arrived(): void {
    this.#mayLackMoved = false;
  }

  /** Moves may be settled on the word of an earlier run, and no comparison has covered them. */
  #followMoves({ leaving }: Configuration): void {
    const owners = leaving && ownershipOf(leaving);
    this.#leaving ??= owners;
    if (owners !== undefined && owners === this.#leaving) return;
    this.#mayLackMoved = false;
    if (this.#leaving !== undefined) this.#doubt();
  }

  /** Whether a peer may have what this node has lost. */
  mayLackFrom(id: string): boolean {
    return this.#deps.reach.doubts.hasLost && !this.#givers.has(id);
  }

  /** Looks once in a while: somebody may be gone by now. */
  tick(nowMs: number): void {
    if (nowMs < this.#dueMs) return;
    this.#dueMs = nowMs + LOOK_EVERY_MS;
    this.#look();
  }

  #look(): void {
    const { view, reach, log } = this.#deps;
    const { configuration } = view;
    if (configuration === undefined) return;
    if (this.#mayLackMoved) this.#followMoves(configuration);
    if (!reach.doubts.hasLost || !this.#belongs(configuration)) return;
    const hasFounded = configuration.number === FOUNDED && !this.#hadGap;
    if (!hasFounded && !this.#hasRecovered(configuration)) return;
    reach.doubts.setLost(false);
    if (this.#deps.gap?.isLate !== true) this.#save(false);
    log.info({ number: configuration.number }, 'this node counts as an owner');
  }

  #belongs(configuration: Configuration): boolean {
    const { self, boot } = this.#deps.view;
    return membersOf(configuration).some((member) => member.id === self && member.boot === boot);
  }

  #hasRecovered({ layout }: Configuration): boolean {
    const { view, clock } = this.#deps;
    const hasMet = clock.monotonicMs() - this.#startMs > MEETING_MS;
    const isGone = (id: string): boolean =>
      hasMet && memberOf(layout, id) === undefined && !view.isAlive(id);
    return this.#recovery.isOver(view.self, this.#groups(), isGone);
  }

  *#groups(): Iterable<readonly string[]> {
    for (const owners of this.#deps.view.holders()) yield owners.map(({ id }) => id);
  }
}
