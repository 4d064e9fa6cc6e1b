/** A scenario defines the setup of an arena, the script of each lane, and the final checks. */
import type { ArenaOptions } from '../../src/store/arena.js';
import type { Request } from '../support/wire.js';
import type { Actor, Script } from './actor.js';
import type { Fixture } from './fixture.js';
import type { Run } from './scheduler.js';

/** The script of one lane. `hasEnded` reports whether another lane is done or dead. */
export type ActorScript = (actor: Actor, hasEnded: (lane: number) => boolean) => Script;

/** Evaluated after a run: whether an event of interest occurred in it. */
export type CoverageGoal = (fixture: Fixture, run: Run) => boolean;

export interface Scenario {
  readonly name: string;
  /** Arena options. The number of lanes is the number of actors. */
  readonly arena?: Partial<ArenaOptions>;
  /** Brings the arena into the state in which the race starts. */
  readonly setup?: (fixture: Fixture) => void;
  /** One script per lane. */
  readonly actors: readonly ActorScript[];
  /**
   * Maximum number of preemptions; defaults to 2. Scenarios with hundreds of conflicting accesses
   * use 1 and rely on random schedules for the rest.
   */
  readonly bound?: number;
  /** The lane that may be killed at any access. Another lane must recover it. */
  readonly killableLane?: number;
  /** Lanes that `setup` leaves in the state of a dead thread. */
  readonly dead?: readonly number[];
  /** Allows evictions that no counter shows, because the evicting lane may die. */
  readonly evicts?: boolean;
  /** Keys that must never be evicted. */
  readonly retainedKeys?: readonly string[];
  /**
   * How many more times a running clear may take effect: it raises its version whenever another
   * lane's clock passes it. Defaults to 0.
   */
  readonly clearRepeats?: number;
  /**
   * Reads the keys of the scenario's transactions at the end. With it, the history is checked over
   * all keys together (`storeModel.ts`).
   */
  readonly finalRead?: Request;
  /** Additional scenario-specific check that throws on failure. */
  readonly check?: (fixture: Fixture, run: Run) => void;
  /** Events that must each occur in at least one run, so that the scenario is not vacuous. */
  readonly coverage?: Readonly<Record<string, CoverageGoal>>;
}

/** A script that sends each request as its own frame. */
export function sends(...requests: readonly Request[]): ActorScript {
  return function* (actor) {
    for (const request of requests) yield* actor.run(request);
  };
}

/** A script that sends all requests as one frame. */
export function sendsAtOnce(...requests: readonly Request[]): ActorScript {
  return function* (actor) {
    yield* actor.run(...requests);
  };
}

/** Like `sends`, with requests built from the keys chosen during setup. */
export function sendsFor(choose: (keys: readonly string[]) => readonly Request[]): ActorScript {
  return function* (actor) {
    for (const request of choose(actor.keys)) yield* actor.run(request);
  };
}
