/** Reads, edits and edit records against a plain model, with an audit of the trees. */
import { describe, expect, test } from 'vitest';
import { POLICIES } from '../../src/config/config.js';
import { TINY_TREES } from '../support/collections.js';
import { DRAWS_MAX, effort, replayLine, steadySeed } from '../support/seed.js';
import { bySet, nightlyAfterFirst } from '../support/sets.js';
import { CollectionRun, DATABASE, type RunOptions } from './support/collectionRun.js';

const STEPS = Math.ceil(bySet({ quick: 1000, nightly: 30_000 }) * effort);
const TINY = { treeShape: TINY_TREES };

function play(options: Omit<RunOptions, 'steps'>, steps = STEPS, draw = 0): CollectionRun {
  const run = new CollectionRun({ steps, ...options }, steadySeed + draw);
  try {
    run.play();
  } catch (cause) {
    throw new Error(replayLine('test/model/coreCollections'), { cause });
  }
  return run;
}

describe('collections agree with the model', () => {
  test.each(['debug', 'release'] as const)('with tiny leaves (%s)', (build) => {
    const { rig, seen } = play({ store: { ...TINY, build }, members: 120 });
    expect(seen.edits).toBeGreaterThan(STEPS / 5);
    expect(rig.arena.stats().trees.nodesMoved).toBeGreaterThan(0);
  });

  test('while they change between packed values and trees', () => {
    const { rig } = play({ store: TINY, members: 10 });
    expect(rig.arena.stats().trees.built).toBeGreaterThan(3);
  });

  test('at sizes around 4 KiB, in several arenas', () => {
    const store = { arenas: 2, memoryBytes: 4_000_000 };
    const { seen } = play({ store, members: 450 }, 3 * STEPS);
    expect(seen.edits).toBeGreaterThan(0);
  });
});

/** Only the first is sure to evict a collection. */
const policies = nightlyAfterFirst([...new Set(['fifo', ...POLICIES] as const)]);

describe.each(policies)('under %s, with a flood and failing allocations', (policy) => {
  const flooded = { members: 120, flood: 4000, faultOneIn: 20 };
  const store = { ...TINY, policy, memoryBytes: 450_000 };

  test('a collection is whole or absent', () => {
    const options = { ...flooded, store, mayEvict: true };
    let run = play(options);
    // The other policies may keep a collection that was popular. With any, an edit renews it.
    if (policy === 'fifo') {
      for (let draw = 1; draw < DRAWS_MAX && run.seen.evictions === 0; draw++)
        run = play(options, STEPS, draw);
      expect(run.seen.evictions).toBeGreaterThan(0);
    }
    expect(run.rig.arena.stats().evicted.policy).toBeGreaterThan(0);
  });

  test('a quota protects its collections', () => {
    const quotas = [{ database: DATABASE, bytes: 170_000, mode: 'evict' as const }];
    const { rig } = play({ ...flooded, store: { ...store, quotas } });
    expect(rig.arena.stats().evicted.policy).toBeGreaterThan(0);
  });
});
