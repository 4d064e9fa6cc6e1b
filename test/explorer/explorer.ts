/**
 * Stateless model checker for the core. It searches for a schedule under which a scenario fails,
 * exhaustively up to a preemption bound and randomly beyond it.
 *
 * A preemption is a switch away from a lane that could have continued. Most real concurrency bugs
 * need only one or two (Musuvathi and Qadeer, "Iterative context bounding", PLDI'07), which keeps
 * the search small. Random schedules use PCT: lanes get priorities that change at a few random
 * points (Burckhardt et al., "A randomized scheduler with probabilistic guarantees of finding
 * bugs", ASPLOS'10).
 */
import type { Random } from '../../src/base/random.js';
import { checkRun } from './checkRun.js';
import {
  type BranchingChooser,
  DporChooser,
  ExhaustiveChooser,
  PctChooser,
  ReplayChooser,
} from './choosers.js';
import { Conflicts } from './conflicts.js';
import { Fixture } from './fixture.js';
import { RaceDetector } from './races.js';
import type { CoverageGoal, Scenario } from './scenario.js';
import { formatSchedule, type Schedule } from './schedule.js';
import { type Chooser, Pruned, type Run, Scheduler } from './scheduler.js';
import { World } from './world.js';

/** Random schedules continue so long while a coverage goal is unmet; some are met by one in 30. */
const COVERAGE_SCHEDULES_MAX = 2000;

/** A schedule under which a scenario fails. */
export class Failure extends Error {
  override readonly name = 'Failure';
  readonly schedule: Schedule;

  constructor(scenario: Scenario, schedule: Schedule, cause: unknown) {
    const why = cause instanceof Error ? cause.message : String(cause);
    super(`${scenario.name} fails under "${formatSchedule(schedule)}":\n${why}`, { cause });
    this.schedule = schedule;
  }
}

/** Search statistics. */
export interface SearchStats {
  /** Schedules run. */
  readonly schedules: number;
  /** Distinct partial orders of conflicting accesses. */
  readonly orders: number;
  /** Conflicting bytes. */
  readonly conflicts: number;
  /** Memory accesses in the longest run. */
  readonly ticks: number;
}

/** Explores the schedules of one scenario on one build of the core. */
export class Explorer {
  /** Fingerprints of checked runs, so that equivalent runs are checked once. */
  readonly #checked = new Set<number>();
  readonly #orders = new Set<number>();
  readonly #scenario: Scenario;
  readonly #fixture: Fixture;
  readonly #conflicts: Conflicts;
  readonly #races: RaceDetector;
  readonly #scheduler: Scheduler;
  readonly #unmetGoals: Map<string, CoverageGoal>;
  #schedules = 0;
  #ticks = 0;

  constructor(module: WebAssembly.Module, scenario: Scenario) {
    const lanes = scenario.actors.length;
    const world = new World(module, { ...scenario.arena, lanes });
    this.#scenario = scenario;
    this.#unmetGoals = new Map(Object.entries(scenario.coverage ?? {}));
    this.#fixture = new Fixture(world);
    scenario.setup?.(this.#fixture);
    this.#fixture.begin();
    this.#conflicts = new Conflicts(world.bytes.length);
    this.#races = new RaceDetector(lanes, world.bytes.length);
    this.#scheduler = new Scheduler(world, scenario, this.#conflicts);
  }

  get stats(): SearchStats {
    return {
      schedules: this.#schedules,
      orders: this.#orders.size,
      conflicts: this.#conflicts.size,
      ticks: this.#ticks,
    };
  }

  /** Fingerprints of the distinct partial orders seen. */
  get orders(): ReadonlySet<number> {
    return this.#orders;
  }

  /**
   * Runs one schedule and throws a `Failure` if a check fails. Returns false, without checking, if
   * the run discovered a new conflict, since that changes the scheduling points.
   */
  #play(chooser: Chooser): boolean {
    const known = this.#conflicts.size;
    this.#schedules++;
    try {
      const run = this.#scheduler.play(chooser);
      if (this.#conflicts.size > known) return false;
      this.#ticks = Math.max(this.#ticks, run.ticks);
      this.#orders.add(this.#scheduler.trace.order);
      const { full } = this.#scheduler.trace;
      if (this.#checked.has(full)) return true;
      this.#checked.add(full);
      this.#check(run);
    } catch (cause) {
      if (this.#conflicts.size > known) return false;
      if (!(cause instanceof Pruned)) {
        throw new Failure(this.#scenario, this.#scheduler.schedule, cause);
      }
    }
    return true;
  }

  #check(run: Run): void {
    for (const [goal, happened] of this.#unmetGoals) {
      if (happened(this.#fixture, run)) this.#unmetGoals.delete(goal);
    }
    checkRun(this.#fixture, run, this.#scenario);
  }

  /** Throws if a coverage goal of the scenario was never met. */
  checkCoverage(): void {
    const [goal] = this.#unmetGoals.keys();
    if (goal !== undefined)
      throw new Error(`${this.#scenario.name}: coverage goal not met: ${goal}`);
  }

  /** Replays a schedule and throws its failure, if any. */
  replay(schedule: Schedule): void {
    while (!this.#play(new ReplayChooser(schedule)));
  }

  /** Runs every schedule with at most `bound` preemptions. `exhaustive` disables reduction. */
  enumerate(bound: number, exhaustive = false): void {
    while (!this.#enumerateOnce(bound, exhaustive));
  }

  /**
   * Breadth-first search. Short schedules discover nearly all conflicts, so restarts waste little
   * work, and the first failing schedule is a short one.
   */
  #enumerateOnce(bound: number, exhaustive: boolean): boolean {
    this.#checked.clear();
    this.#orders.clear();
    // Map iteration also visits entries added during the loop, and the keys deduplicate them.
    const found = new Map<string, Schedule>([['', []]]);
    for (const schedule of found.values()) {
      const chooser = this.#branching(schedule, bound, exhaustive);
      if (!this.#play(chooser)) return false;
      for (const branch of chooser.branches(this.#scheduler.schedule)) {
        found.set(formatSchedule(branch), branch);
      }
    }
    return true;
  }

  #branching(schedule: Schedule, bound: number, exhaustive: boolean): BranchingChooser {
    if (exhaustive) return new ExhaustiveChooser(schedule, bound);
    return new DporChooser(schedule, bound, this.#races, this.#scenario.killableLane);
  }

  /** Runs `count` random schedules, or more while a coverage goal is unmet. */
  runRandom(random: Random, count: number): void {
    let points = 100;
    const isUncovered = (done: number) =>
      this.#unmetGoals.size > 0 && done < COVERAGE_SCHEDULES_MAX;
    for (let done = 0; done < count || isUncovered(done); done++) {
      const { lanes } = this.#fixture.world;
      const chooser = new PctChooser(
        random,
        lanes,
        points,
        this.#scenario.killableLane !== undefined,
      );
      this.#play(chooser);
      points = chooser.points;
    }
  }
}
