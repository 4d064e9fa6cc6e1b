/** Races between a lane that shrinks the table and lanes that use its chains. */
import type { Fixture } from '../fixture.js';
import { findKeys } from '../keyPlacement.js';
import { get, remove, set, swap } from '../requests.js';
import { type ActorScript, type CoverageGoal, type Scenario, sendsFor } from '../scenario.js';

const SMALL = { memoryBytes: 310_000 } as const;
/** The keys of each chain: a full bucket, two in the overflow bucket, and one that is not set. */
const CHAIN_KEYS = 18;
const ALL_CHAINS = 10_000;

const key = (keys: readonly string[], chain: number, n: number): string =>
  keys[chain * CHAIN_KEYS + n] ?? '';

/**
 * The first two chains share an overflow bucket. The first has room for one of its two entries
 * there, and the second for both.
 */
function overflowTwoChains(fixture: Fixture): void {
  const { keys } = fixture.world;
  for (const chain of [0, 1]) {
    keys.push(...findKeys(fixture.world, CHAIN_KEYS, ({ bucket }) => bucket === chain));
    for (let n = 0; n < CHAIN_KEYS - 1; n++)
      fixture.run(0, set(key(keys, chain, n), `old ${n}`.padEnd(300)));
    for (let n = 0; n <= chain; n++) fixture.run(0, remove(key(keys, chain, n)));
  }
}

/** The first step does only the first chain. */
const shrinks: ActorScript = function* (actor) {
  yield* actor.shrink(1);
  yield* actor.shrink(ALL_CHAINS);
};

const freed: CoverageGoal = (fixture) => fixture.countedSince('SEGMENTS_RECLAIMED') > 0;

const shrinkAgainst = (name: string, other: ActorScript): Scenario => ({
  name: `shrinking against ${name}`,
  bound: 1,
  arena: SMALL,
  setup: overflowTwoChains,
  actors: [shrinks, other],
  coverage: { 'the old segment was freed': freed },
});

export const SHRINK_SCENARIOS: readonly Scenario[] = [
  shrinkAgainst(
    'reads and writes of moved keys',
    sendsFor((keys) => [
      get(key(keys, 0, 15)),
      swap(key(keys, 0, 16), 'b'),
      remove(key(keys, 1, 15)),
    ]),
  ),
  shrinkAgainst(
    'inserts',
    sendsFor((keys) => [set(key(keys, 0, 17), 'a'), set(key(keys, 1, 17), 'b')]),
  ),
  shrinkAgainst('a scan', function* (actor) {
    yield* actor.scan(15);
  }),
  {
    ...shrinkAgainst('its own death', function* (actor, hasEnded) {
      yield* actor.recoverLane(0, hasEnded);
      yield* actor.run(remove(key(actor.keys, 0, 15)));
      yield* actor.shrink(ALL_CHAINS);
    }),
    killableLane: 0,
  },
];
