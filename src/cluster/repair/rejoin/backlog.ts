/**
 * Whether this node may have missed what others decided in its place: counters and conditions,
 * which one owner decides for all. If it went on from its own old value, that would replace all
 * that was decided meanwhile. So it leaves decisions to the next owner
 *
 *   from its start, after it stood still, and after it saw so few others that they may have gone on
 *   without it ─▶ until it has compared itself with all members that live
 *
 * Where all owners are behind, they decide as if none was (`alikeWay.ts`), so this holds up nothing
 * but in the first moments of a run, when it is not known yet who lives.
 */
import type { Clock } from '../../../base/clock.js';
import { type Doubts, STILL_MS } from '../../replication/doubts.js';
import type { Reach } from '../../replication/reach.js';
import { membersOf } from '../../topology/configuration.js';
import type { ClusterView } from '../../topology/view.js';
import { MEETING_MS } from './soundness.js';

/** What this works with. */
export interface BacklogDeps {
  readonly view: ClusterView;
  readonly reach: Reach;
  readonly clock: Clock;
}

/** So long after a start, this node may not have met anybody who lives. */
const NEW_MS = 3_000;

/** One node's; see the top of this file. */
export class Backlog {
  readonly #deps: BacklogDeps;
  readonly #doubts: Doubts;
  /** Whom it has compared itself with since it fell behind. */
  readonly #met = new Set<string>();
  readonly #startMs: number;
  #sinceMs: number;
  #tickMs = Number.POSITIVE_INFINITY;

  constructor(deps: BacklogDeps) {
    this.#deps = deps;
    this.#doubts = deps.reach.doubts;
    this.#startMs = deps.clock.monotonicMs();
    this.#sinceMs = this.#startMs;
    this.#doubts.start();
    deps.view.onConfiguration(() => this.#lookAlone());
    this.#lookAlone();
  }

  /** Nobody goes on without a node that is alone. */
  #lookAlone(): void {
    const { view } = this.#deps;
    const members = membersOf(view.configuration);
    if (members.length === 1 && members[0]?.id === view.self) this.#doubts.setBehind(false);
  }

  /** Whether a comparison with a peer is missing. */
  wants(id: string): boolean {
    const { view } = this.#deps;
    return this.#doubts.isBehind && !view.isCutOff && !this.#met.has(id);
  }

  /** A comparison with a peer was completed that began at a monotonic time. */
  compared(id: string, beganMs: number): void {
    if (beganMs >= this.#sinceMs) this.#met.add(id);
  }

  /** Looks how it stands; to be called all the time, with the monotonic one. */
  tick(nowMs: number): void {
    const { view, clock } = this.#deps;
    // A machine that was suspended shows it only by its other clock.
    const stoodStill = this.#doubts.heed(clock.nowMs()) || nowMs - this.#tickMs > STILL_MS;
    this.#tickMs = nowMs;
    if (stoodStill || view.isCutOff) {
      this.#sinceMs = nowMs;
      this.#met.clear();
      this.#doubts.setBehind(true);
    }
    this.#doubts.beat(clock.nowMs());
    if (this.#doubts.isBehind || this.#doubts.isNew) this.#look(nowMs);
  }

  #look(nowMs: number): void {
    const { view } = this.#deps;
    const others = membersOf(view.configuration).filter(({ id }) => id !== view.self);
    const hasMet = others.some(({ id }) => view.isAlive(id));
    if (hasMet || nowMs - this.#startMs > NEW_MS) this.#doubts.settle();
    const isMeeting = nowMs - this.#sinceMs < MEETING_MS;
    const counts = (id: string): boolean => isMeeting || view.isAlive(id);
    if (others.every(({ id }) => this.#met.has(id) || !counts(id))) this.#doubts.setBehind(false);
  }
}
