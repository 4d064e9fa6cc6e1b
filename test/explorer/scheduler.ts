/**
 * Cooperative scheduler that runs a scenario once. All lanes run in this thread, one at a time, and
 * a `Chooser` decides at each conflicting access whether to switch.
 */
import { Actor, type Script } from './actor.js';
import type { Conflicts } from './conflicts.js';
import { History, NOT_STARTED } from './history.js';
import type { Scenario } from './scenario.js';
import type { Decision, Schedule } from './schedule.js';
import { Trace } from './trace.js';
import type { World } from './world.js';

/** Number of accesses after which a run counts as non-terminating. */
const TICKS_MAX = 100_000;
/** Maximum number of waits in one run. */
const WAITS_MAX = 200;

/** Trace marker that distinguishes a dead lane from one suspended at the same access. */
const DEAD = 0x0dead;

/** A scheduling strategy. */
export interface Chooser {
  /** Called before a conflicting access. Returns a lane switch, or undefined to continue. */
  atPoint(tick: number, lane: number, scheduler: Scheduler): Decision | undefined;
  /** Called when no lane is running. Returns the one of `lanes` to run next. */
  atStop(tick: number, lanes: readonly number[], scheduler: Scheduler): number;
  /** Called when a conflicting access executes. `tick` is the time at which the lane reached it. */
  access?(lane: number, tick: number, address: number, bytes: number, writes: boolean): void;
  /** Called before the first access of each call and after the call completes. */
  call?(lane: number, phase: 'begins' | 'ends'): void;
}

/** Thrown by a chooser when a schedule cannot be followed. */
export class Pruned extends Error {
  override readonly name = 'Pruned';
}

class Killed extends Error {
  override readonly name = 'Killed';
}

/** Scheduling state of a lane. A lane that is done or dead can be recovered. */
interface Task {
  readonly actor: Actor;
  script: Script;
  /** The condition that the script is waiting for. */
  until: (() => boolean) | undefined;
  state: 'running' | 'done' | 'dead';
}

/** The result of one run. */
export interface Run {
  /** Every decision that was made. */
  readonly schedule: Schedule;
  readonly history: History;
  /** The number of accesses and stops. */
  readonly ticks: number;
  /** Lanes that died. */
  readonly deaths: readonly number[];
}

export class Scheduler {
  readonly world: World;
  readonly scenario: Scenario;
  readonly trace: Trace;
  readonly #conflicts: Conflicts;
  #history = new History();
  #tasks: Task[] = [];
  #chooser: Chooser | undefined;
  #schedule: Decision[] = [];
  #tick = 0;
  /** The tick at which each suspended lane reached its pending access. */
  #stoppedAt: number[] = [];
  #running = 0;
  #next = 0;
  #waits = 0;

  constructor(world: World, scenario: Scenario, conflicts: Conflicts) {
    this.world = world;
    this.scenario = scenario;
    this.trace = new Trace(world.lanes, world.bytes.length);
    this.#conflicts = conflicts;
  }

  /** The ready lanes other than `lane`. */
  others(lane: number): number[] {
    return this.#ready().filter((other) => other !== lane);
  }

  /** Whether `lane` may be killed now. */
  canDie(lane: number): boolean {
    return this.scenario.killableLane === lane && this.#tasks[lane]?.state === 'running';
  }

  /** Runs the scenario from its initial state and propagates any error. */
  play(chooser: Chooser): Run {
    this.#begin(chooser);
    this.world.onPoint = (lane, address, bytes, writes) =>
      this.#point(lane, address, bytes, writes);
    try {
      this.#running = this.#choose();
      while (this.#running >= 0) this.#running = this.#advance(this.#tasks[this.#running] as Task);
    } finally {
      this.world.onPoint = () => undefined;
    }
    const deaths = this.#tasks.filter(({ state }) => state === 'dead');
    return {
      schedule: this.#schedule,
      history: this.#history,
      ticks: this.#tick,
      deaths: deaths.map(({ actor }) => actor.lane),
    };
  }

  /** The decisions of the run so far. */
  get schedule(): Schedule {
    return this.#schedule;
  }

  #begin(chooser: Chooser): void {
    this.world.restore();
    this.trace.reset();
    this.#chooser = chooser;
    this.#history = new History();
    this.#schedule = [];
    this.#tick = 0;
    this.#waits = 0;
    const hasEnded = (lane: number): boolean => this.#tasks[lane]?.state !== 'running';
    this.#tasks = this.scenario.actors.map((script, lane) => {
      const actor = new Actor(lane, this.world, this.#history);
      return { actor, script: script(actor, hasEnded), until: undefined, state: 'running' };
    });
  }

  #ready(): number[] {
    return this.#tasks
      .filter(({ state, until }) => state === 'running' && (until === undefined || until()))
      .map(({ actor }) => actor.lane);
  }

  /** Picks the next lane when none is running. Returns -1 when all have finished. */
  #choose(waiting?: number): number {
    const ready = this.#ready();
    const others = ready.filter((lane) => lane !== waiting);
    const lanes = others.length > 0 ? others : ready;
    const tick = this.#tick++;
    const first = lanes[0];
    if (first === undefined) {
      if (this.#tasks.some(({ state }) => state === 'running'))
        throw new Error('deadlock: all lanes are waiting');
      return -1;
    }
    const lane = lanes.length === 1 ? first : (this.#chooser?.atStop(tick, lanes, this) ?? first);
    if (lane !== first) this.#schedule.push({ tick, kind: '-', lane });
    return lane;
  }

  /** Runs a lane until the next switch and returns the lane to switch to. */
  #advance(task: Task): number {
    const { actor } = task;
    try {
      while (true) {
        task.until = undefined;
        if (actor.fiber.busy && !actor.fiber.resume()) return this.#next;
        this.#chooser?.call?.(actor.lane, 'ends');
        const { value, done } = task.script.next();
        if (done === true) {
          task.state = 'done';
          return this.#choose();
        }
        if (value.kind === 'call') actor.fiber.begin(value.call);
        else if (value.kind === 'wait') return this.#wait(actor.lane);
        else if (!value.ready()) {
          task.until = value.ready;
          return this.#choose();
        }
      }
    } catch (cause) {
      if (!(cause instanceof Killed)) throw cause;
      task.state = 'dead';
      return this.#next;
    }
  }

  #wait(lane: number): number {
    this.#waits++;
    if (this.#waits > WAITS_MAX) throw new Error('livelock: lanes keep waiting for memory');
    return this.#choose(lane);
  }

  /** Access hook of the running lane, called before the access executes. */
  #point(lane: number, address: number, bytes: number, writes: boolean): void {
    const { fiber } = (this.#tasks[lane] as Task).actor;
    if (fiber.rewinding) {
      fiber.finishRewind();
      this.#access(lane, this.#stoppedAt[lane] ?? 0, address, bytes, writes);
      return;
    }
    const tick = this.#tick++;
    if (tick > TICKS_MAX) throw new Error('the run does not terminate');
    if (!this.#conflicts.record(lane, address, bytes, writes)) return;
    const decision = this.#chooser?.atPoint(tick, lane, this);
    if (decision === undefined) {
      this.#access(lane, tick, address, bytes, writes);
      return;
    }
    this.#stoppedAt[lane] = tick;
    this.#schedule.push(decision);
    this.#next = decision.lane;
    if (decision.kind === 'x') {
      this.trace.recordEvent(lane, DEAD);
      throw new Killed();
    }
    fiber.suspend();
  }

  /** Records an access that executes now. */
  #access(lane: number, tick: number, address: number, bytes: number, writes: boolean): void {
    const history = this.#history;
    const { span } = (this.#tasks[lane] as Task).actor;
    history.time++;
    if (span !== undefined) {
      if (span.first === NOT_STARTED) {
        span.first = history.time;
        this.trace.recordEvent(lane, history.endedCalls());
        this.#chooser?.call?.(lane, 'begins');
      }
      span.last = history.time;
    }
    this.trace.access(lane, address, bytes, writes);
    this.#chooser?.access?.(lane, tick, address, bytes, writes);
  }
}
