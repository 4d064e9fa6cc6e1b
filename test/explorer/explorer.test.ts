/**
 * Runs every scenario under all schedules with up to two preemptions, plus random schedules.
 *
 * Environment: SCENARIO (substring of the name), BUILD, BOUND, COUNT (random schedules per
 * scenario), SEED, and SCHEDULE (replays only that schedule).
 */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { seededRandom } from '../../src/base/random.js';
import { effort, seed } from '../support/seed.js';
import { bySet, nightlyAfterFirst, sampleOf } from '../support/sets.js';
import { STATUS } from '../support/wire.js';
import { instrumentedCore } from './cores.js';
import { Explorer, Failure } from './explorer.js';
import { Fixture } from './fixture.js';
import { filler, get, set } from './requests.js';
import type { Scenario } from './scenario.js';
import { SCENARIOS } from './scenarios/all.js';
import { formatSchedule, parseSchedule } from './schedule.js';
import { World } from './world.js';

const BOUND_DEFAULT = 2;
/** At low effort, at least one in this many scenarios is still explored to its full bound. */
const SHARE_MAX = 3;

const { BUILD, BOUND, COUNT, SCENARIO, SCHEDULE } = process.env;
const bound = Number(BOUND ?? bySet({ ci: 1, nightly: BOUND_DEFAULT }));
const count = Number(COUNT ?? Math.ceil(bySet({ ci: 6, nightly: 102 }) * effort));
const builds = nightlyAfterFirst(['debug', 'release']).filter(
  (build) => (BUILD ?? build) === build,
);
const scenarios = SCENARIOS.filter(({ name }) => name.includes(SCENARIO ?? ''));

/**
 * The preemption bound of a scenario. At low effort, only a seed-dependent subset of scenarios gets
 * two preemptions.
 */
function boundOf(scenario: Scenario): number {
  const own = Math.min(bound, scenario.bound ?? BOUND_DEFAULT);
  const share = Math.min(SHARE_MAX, Math.ceil(SHARE_MAX / effort));
  const isFullBound = BOUND !== undefined || (SCENARIOS.indexOf(scenario) + seed) % share === 0;
  return isFullBound ? own : Math.min(own, 1);
}

/** Most of the cost of a scenario is its setup, so plain CI saves by running fewer of them. */
const isChosen = (SCENARIO ?? BUILD ?? BOUND) !== undefined;
const explored = isChosen ? scenarios : sampleOf(scenarios, 2);

const totals = { scenarios: 0, schedules: 0, orders: 0, drawn: 0 };

/** Explores a scenario as configured by the environment. */
function explore(explorer: Explorer, scenario: Scenario, build: string): void {
  if (SCHEDULE !== undefined) {
    explorer.replay(parseSchedule(SCHEDULE));
    return;
  }
  // The debug build is slow because of its assertions, so it runs only the random schedules.
  if (build === 'release') explorer.enumerate(boundOf(scenario));
  explorer.runRandom(seededRandom(seed), count);
  explorer.checkCoverage();
}

/** Adds the replay command to a failure. */
function withReplay(build: string, scenario: Scenario, cause: unknown): unknown {
  if (!(cause instanceof Failure)) return cause;
  const schedule = formatSchedule(cause.schedule);
  const line = `BUILD=${build} SCENARIO='${scenario.name}' SCHEDULE='${schedule}'`;
  return new Error(
    `${cause.message}\nreplay with: ${line} npx vitest run test/explorer/explorer.test`,
    { cause },
  );
}

beforeAll(() => {
  for (const build of builds) instrumentedCore(build);
});

afterAll(() => {
  const { scenarios, schedules, orders, drawn } = totals;
  console.log(
    `explored ${scenarios} scenarios: ${schedules} schedules, ${orders} orders, ` +
      `${drawn} of them drawn with SEED=${seed}`,
  );
});

describe.each(builds)('thread interleavings in the core (%s)', (build) => {
  test.each(explored)('$name', (scenario) => {
    const explorer = new Explorer(instrumentedCore(build), scenario);
    try {
      explore(explorer, scenario, build);
    } catch (cause) {
      throw withReplay(build, scenario, cause);
    }
    const { schedules, orders } = explorer.stats;
    expect(schedules).toBeGreaterThan(0);
    totals.scenarios++;
    totals.schedules += schedules;
    totals.orders += orders;
    totals.drawn += count;
  });
});

const HOT_KEYS = ['a', 'b', 'c', 'd'];
const ACCESSES_BETWEEN_READS = 200;

// As a scenario, this would have too many schedules.
test('lru keeps the keys that another lane reads during an eviction @nightly', () => {
  const options = { memoryBytes: 310_000, policy: 'lru', lanes: 2 } as const;
  const world = new World(instrumentedCore('release'), options);
  const fixture = new Fixture(world);
  fixture.run(0, ...HOT_KEYS.map((key) => set(key, 'hot')));
  const statuses = new Set<number>();
  let accesses = 0;
  world.onPoint = (lane) => {
    if (lane !== 0 || ++accesses % ACCESSES_BETWEEN_READS !== 0) return;
    for (const { status } of fixture.run(1, ...HOT_KEYS.map(get))) statuses.add(status);
  };
  for (let n = 0; n < 400; n++) fixture.run(0, filler(n));
  expect(fixture.evictions()).toBeGreaterThan(100);
  expect([...statuses]).toEqual([STATUS.OK]);
});
