import { describe, expect, test } from 'vitest';
import { seededRandom } from '../../src/base/random.js';
import { seed as SEED } from '../support/seed.js';
import { bySet } from '../support/sets.js';
import { MUTANTS } from './support/consensus/mutants.js';
import { ConsensusWorld, type Mutant, Violation } from './support/consensus/world.js';

/** Mutants validate the test itself, so they start from a fixed seed that is known to find them. */
const MUTANT_SEED = Number(process.env.RING_SEED ?? 1);
const RUNS = Number(process.env.RING_RUNS ?? bySet({ ci: 50, nightly: 150 }));
const STEPS = 1500;
const HEALING_ROUNDS = 120;

/** The outcome of one seeded run. */
interface Outcome {
  readonly world: ConsensusWorld;
  readonly violation: string | undefined;
  readonly agreed: boolean;
}

/** Injects faults during bootstrap and topology changes, then heals the cluster. */
function run(seed: number, mutant: Mutant): Outcome {
  const random = seededRandom(seed);
  const world = new ConsensusWorld(random, mutant, 3 + random.below(3), random.below(3));
  try {
    for (let step = 0; step < STEPS; step++) world.randomStep();
    const agreed = world.heal(HEALING_ROUNDS);
    return { world, violation: undefined, agreed };
  } catch (error) {
    if (!(error instanceof Violation)) throw error;
    return { world, violation: error.message, agreed: false };
  }
}

describe('metadata consensus', () => {
  test('is safe under message loss, crashes and disk loss, and converges', () => {
    const total = { lost: 0, duplicated: 0, crashed: 0, wiped: 0, steps: 0 };
    let healed = 0;
    let highest = 0;
    for (let n = 0; n < RUNS; n++) {
      const seed = SEED + n;
      const hint = `replay with SEED=${seed} RING_RUNS=1`;
      const { world, violation, agreed } = run(seed, {});
      expect(violation, hint).toBeUndefined();
      expect(agreed || !world.hasQuorum(), `${hint}: no convergence after healing`).toBe(true);
      healed += agreed ? 1 : 0;
      highest = Math.max(highest, world.newest()?.version ?? 0);
      for (const [name, count] of Object.entries(world.fired)) {
        total[name as keyof typeof total] += count;
      }
    }
    console.info(`SEED=${SEED}: ${healed} of ${RUNS} agreed, up to ${highest}`, total);
    expect(healed / RUNS).toBeGreaterThan(0.6);
    expect(highest).toBeGreaterThan(3);
    expect(Math.min(...Object.values(total))).toBeGreaterThan(RUNS / 10);
  });

  test('is deterministic for a given seed', () => {
    const [first, second] = [run(SEED, {}), run(SEED, {})];
    expect(first.world.fired).toEqual(second.world.fired);
    expect([...first.world.learned]).toEqual([...second.world.learned]);
  });

  test.each(Object.entries(MUTANTS))('detects the mutant: %s @nightly', (name, mutant) => {
    const [first, seeds] = [MUTANT_SEED, 2000];
    let found: string | undefined;
    for (let n = 0; n < seeds && found === undefined; n++) {
      found = run(first + n, mutant).violation;
      if (found !== undefined) console.info(`${name}: ${found}, after ${n + 1} seeds`);
    }
    expect(found, `${name}: not detected in ${seeds} seeds starting at ${first}`).toBeDefined();
  });
});
