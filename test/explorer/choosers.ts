/** Scheduling strategies: replay, exhaustive search, partial-order reduction and random (PCT). */
import type { Random } from '../../src/base/random.js';
import type { RaceDetector } from './races.js';
import { type Decision, preemptionsOf, type Schedule } from './schedule.js';
import { type Chooser, Pruned, type Scheduler } from './scheduler.js';

/**
 * Replays a schedule. Without a decision the current lane continues, or else the first ready one.
 */
export class ReplayChooser implements Chooser {
  readonly #decisions: Map<number, Decision>;

  constructor(schedule: Schedule) {
    this.#decisions = new Map(schedule.map((decision) => [decision.tick, decision]));
  }

  atPoint(tick: number, lane: number, scheduler: Scheduler): Decision | undefined {
    const decision = this.#decisions.get(tick);
    if (decision === undefined) return undefined;
    const cannotDie = decision.kind === 'x' && !scheduler.canDie(lane);
    if (cannotDie || !scheduler.others(lane).includes(decision.lane)) throw new Pruned();
    return decision;
  }

  atStop(tick: number, lanes: readonly number[]): number {
    const wanted = this.#decisions.get(tick)?.lane ?? lanes[0] ?? 0;
    if (!lanes.includes(wanted)) throw new Pruned();
    return wanted;
  }
}

/** Replays a schedule prefix and collects the alternative schedules to explore from it. */
export interface BranchingChooser extends Chooser {
  /** The schedules to explore next. */
  branches(taken: Schedule): Schedule[];
}

/** Branches before every conflicting access. */
export class ExhaustiveChooser implements BranchingChooser {
  readonly #branches: Schedule[] = [];
  readonly #replay: ReplayChooser;
  readonly #schedule: Schedule;
  readonly #last: number;
  readonly #bound: number;

  constructor(schedule: Schedule, bound: number) {
    this.#schedule = schedule;
    this.#replay = new ReplayChooser(schedule);
    this.#last = schedule.at(-1)?.tick ?? -1;
    this.#bound = bound;
  }

  atPoint(tick: number, lane: number, scheduler: Scheduler): Decision | undefined {
    if (tick <= this.#last) return this.#replay.atPoint(tick, lane, scheduler);
    if (preemptionsOf(this.#schedule) === this.#bound) return undefined;
    for (const other of scheduler.others(lane)) {
      this.#branch({ tick, kind: '>', lane: other });
      if (scheduler.canDie(lane)) this.#branch({ tick, kind: 'x', lane: other });
    }
    return undefined;
  }

  atStop(tick: number, lanes: readonly number[]): number {
    if (tick <= this.#last) return this.#replay.atStop(tick, lanes);
    for (const lane of lanes.slice(1)) this.#branch({ tick, kind: '-', lane });
    return lanes[0] ?? 0;
  }

  #branch(decision: Decision): void {
    this.#branches.push([...this.#schedule, decision]);
  }

  branches(): Schedule[] {
    return this.#branches;
  }
}

/** Branches only where a race was observed (dynamic partial-order reduction). */
export class DporChooser implements BranchingChooser {
  readonly #races: RaceDetector;
  readonly #replay: ReplayChooser;
  readonly #last: number;
  readonly #bound: number;
  readonly #killableLane: number | undefined;
  readonly #choices: Decision[] = [];

  constructor(
    schedule: Schedule,
    bound: number,
    races: RaceDetector,
    killableLane: number | undefined,
  ) {
    races.reset();
    this.#races = races;
    this.#replay = new ReplayChooser(schedule);
    this.#last = schedule.at(-1)?.tick ?? -1;
    this.#bound = bound;
    this.#killableLane = killableLane;
  }

  atPoint(tick: number, lane: number, scheduler: Scheduler): Decision | undefined {
    return this.#replay.atPoint(tick, lane, scheduler);
  }

  atStop(tick: number, lanes: readonly number[]): number {
    if (tick > this.#last) {
      for (const lane of lanes.slice(1)) this.#choices.push({ tick, kind: '-', lane });
    }
    return this.#replay.atStop(tick, lanes);
  }

  access(lane: number, tick: number, address: number, bytes: number, writes: boolean): void {
    this.#races.access(lane, tick, address, bytes, writes);
  }

  call(lane: number, phase: 'begins' | 'ends'): void {
    if (phase === 'begins') this.#races.onCallStart(lane);
    else this.#races.onCallEnd(lane);
  }

  branches(taken: Schedule): Schedule[] {
    const decisions = [...this.#choices];
    for (const { tick, stopped, next } of this.#races.backtrackPoints) {
      decisions.push({ tick, kind: '>', lane: next });
      if (stopped === this.#killableLane) decisions.push({ tick, kind: 'x', lane: next });
    }
    return decisions
      .map((decision) => [...taken.filter(({ tick }) => tick < decision.tick), decision])
      .filter((schedule) => preemptionsOf(schedule) <= this.#bound);
  }
}

/** PCT: random lane priorities, and random points at which the running lane drops to the lowest. */
export class PctChooser implements Chooser {
  /** The number of scheduling points in the run. */
  points = 0;
  readonly #order: number[];
  readonly #changes: Set<number>;
  readonly #deathAt: number;

  constructor(random: Random, lanes: number, points: number, canKill: boolean) {
    const draw = (): number => random.below(points + 1);
    this.#order = Array.from({ length: lanes }, (_, lane) => lane);
    for (let at = lanes - 1; at > 0; at--) this.#swap(at, random.below(at + 1));
    this.#changes = new Set(Array.from({ length: 1 + random.below(6) }, draw));
    this.#deathAt = canKill && random.below(2) === 0 ? draw() : Number.POSITIVE_INFINITY;
  }

  #swap(a: number, b: number): void {
    const order = this.#order;
    [order[a], order[b]] = [order[b] as number, order[a] as number];
  }

  atPoint(tick: number, lane: number, scheduler: Scheduler): Decision | undefined {
    const point = this.points++;
    const dies = point >= this.#deathAt && scheduler.canDie(lane);
    if (!dies && !this.#changes.has(point)) return undefined;
    this.#order.splice(this.#order.indexOf(lane), 1);
    this.#order.push(lane);
    const next = this.#first(scheduler.others(lane));
    return next === undefined ? undefined : { tick, kind: dies ? 'x' : '>', lane: next };
  }

  atStop(_moment: number, lanes: readonly number[]): number {
    return this.#first(lanes) ?? 0;
  }

  #first(lanes: readonly number[]): number | undefined {
    return this.#order.find((lane) => lanes.includes(lane));
  }
}
