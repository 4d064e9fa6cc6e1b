/** Test fixture around a `World`: sets up the arena before a race and inspects it afterwards. */
import { FLAG, type Request, type Response, STATUS, textOf } from '../support/wire.js';
import { Actor, type Script } from './actor.js';
import { ArenaMap, type Entry } from './arenaMap.js';
import { History, type Operation } from './history.js';
import { get } from './requests.js';
import type { World } from './world.js';

/** Counters that scenarios inspect. */
const COUNTED = [
  'EVICTED_POLICY',
  'EVICTED_CHAIN',
  'EVICTED_FORCED',
  'EXPIRED',
  'RELOCATED',
  'COMPACTED',
  'SEGMENTS_RECLAIMED',
  'TOMBSTONES_ADDED',
  'TREES_BUILT',
  'NODES_MOVED',
] as const;

/** Maximum number of requests in `fillUntil`. */
const FILL_MAX = 3000;

/** Maximum number of waits for a lane that runs alone. */
const WAITS_MAX = 100;

export class Fixture {
  readonly world: World;
  /** The operations run before the race, in order. */
  readonly setupOperations: readonly Operation[];
  readonly #history = new History();
  #before = new Map<string, number>();
  #ages: number[] = [];

  constructor(world: World) {
    this.world = world;
    this.setupOperations = this.#history.operations;
  }

  /** An actor for running a lane outside the race. */
  actor(lane: number, history = this.#history): Actor {
    return new Actor(lane, this.world, history);
  }

  /** Runs a script to completion with no other lane running and returns its result. */
  play<T>(actor: Actor, script: Script<T>): T {
    for (let waits = 0; waits < WAITS_MAX; ) {
      const { value, done } = script.next();
      if (done === true) return value;
      if (value.kind === 'call') {
        actor.fiber.begin(value.call);
        actor.fiber.resume();
      } else waits++;
    }
    throw new Error(`lane ${actor.lane} waits forever although it runs alone`);
  }

  /** Runs setup requests on a lane. */
  run(lane: number, ...requests: Request[]): Response[] {
    const actor = this.actor(lane);
    return this.play(actor, actor.run(...requests));
  }

  /** Reads keys after the race, recording them in a separate history. */
  read(lane: number, nowMs: number, keys: readonly string[]): Operation[] {
    const history = new History();
    const actor = this.actor(lane, history);
    actor.nowMs = nowMs;
    for (const key of keys) {
      const [response] = this.play(actor, actor.run(get(key)));
      if (response?.status !== STATUS.WRONG_TYPE) continue;
      // A peek accepts a collection.
      history.operations.pop();
      this.play(actor, actor.run({ ...get(key), flags: FLAG.WITH_META | FLAG.PEEK }));
    }
    return history.operations;
  }

  /** The response to a GET of `key`. */
  get(lane: number, nowMs: number, key: string): Response | undefined {
    return this.read(lane, nowMs, [key])[0]?.response;
  }

  /** A key's value as text, or undefined if it is absent. */
  text(lane: number, nowMs: number, key: string): string | undefined {
    return textOf(this.get(lane, nowMs, key)?.value);
  }

  /** The 32-bit arena header field whose offset is the constant `name`. */
  header(name: string): number {
    return this.world.words[this.world.constant(name) >> 2] ?? 0;
  }

  /** Like `header`, for a 64-bit field. */
  long(name: string): bigint {
    return this.world.longs[this.world.constant(name) >> 3] ?? 0n;
  }

  /** The sum of a counter over all lanes. */
  counter(name: string): number {
    const { world } = this;
    const index = world.constant(`COUNTER_${name}`);
    let sum = 0n;
    for (let lane = 0; lane < world.lanes; lane++) {
      sum += world.longs[((world.first.exports.countersAt(lane) >>> 0) >> 3) + index] ?? 0n;
    }
    return Number(BigInt.asIntN(64, sum));
  }

  /** Evictions of any cause. */
  evictions(): number {
    const causes = ['POLICY', 'CHAIN', 'FORCED'];
    return causes.reduce((sum, cause) => sum + this.counter(`EVICTED_${cause}`), 0);
  }

  /**
   * Runs requests, outside the history, until one makes `happened` true, then undoes that request.
   * A similar request in the race then triggers the same event.
   */
  fillUntil(lane: number, request: (n: number) => Request, happened: () => boolean): void {
    const actor = this.actor(lane, new History());
    for (let n = 0; n < FILL_MAX; n++) {
      this.world.snapshot();
      this.play(actor, actor.run(request(n)));
      if (!happened()) continue;
      this.world.restore();
      return;
    }
    throw new Error('the fill condition was never met');
  }

  /** The key's table entry, whether live or dead, or undefined. */
  entryOf(key: string): Entry | undefined {
    return new ArenaMap(this.world).entries().entries.find(({ item }) => item.key === key);
  }

  /** Ends the setup: records the counter baselines and snapshots the state that runs start from. */
  begin(): void {
    this.#before = new Map(COUNTED.map((name) => [name, this.counter(name)]));
    this.#ages = this.#segmentAges();
    this.world.snapshot();
  }

  /** The increase of a counter during the race. */
  countedSince(name: (typeof COUNTED)[number]): number {
    return this.counter(name) - (this.#before.get(name) ?? 0);
  }

  /** Evictions during the race. */
  evictionsSince(): number {
    const causes = ['EVICTED_POLICY', 'EVICTED_CHAIN', 'EVICTED_FORCED'] as const;
    return causes.reduce((sum, cause) => sum + this.countedSince(cause), 0);
  }

  /** The stamp of each segment that holds items, else 0. */
  #segmentAges(): number[] {
    const map = new ArenaMap(this.world);
    return Array.from({ length: map.segmentCount }, (_, index) => {
      const { state, age } = map.segment(index);
      const filled = ['ACTIVE', 'SEALED'].map((name) => map.constant(`SEGMENT_${name}`));
      return filled.includes(state) ? age : 0;
    });
  }

  /** The number of segments in the state `SEGMENT_<name>`. */
  segmentsIn(name: string): number {
    const map = new ArenaMap(this.world);
    const wanted = map.constant(`SEGMENT_${name}`);
    const segments = Array.from({ length: map.segmentCount }, (_, index) => map.segment(index));
    return segments.filter(({ state }) => state === wanted).length;
  }

  /** The number of item segments that were reclaimed and refilled during the race. */
  segmentsReused(): number {
    const ages = this.#segmentAges();
    return this.#ages.filter((age, index) => {
      const now = ages[index] ?? 0;
      return age !== 0 && now !== 0 && now !== age;
    }).length;
  }
}
