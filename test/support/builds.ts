import { describe } from 'vitest';
import type { StoreOptions } from '../../src/store/store.js';
import type { CoreBuild } from '../../src/store/wasm.js';
import { MIB, Rig } from './rig.js';
import { bySet } from './sets.js';

/** Only the nightly set runs both; model and end-to-end tests always run the release build. */
const BUILDS = bySet<readonly CoreBuild[]>({ quick: ['debug'], nightly: ['debug', 'release'] });

/** Creates a rig on a fresh store of the build under test. */
export type Open = (options?: Partial<StoreOptions>) => Rig;

/** Like `describeBuilds`, plus a run on a store with three arenas. */
export function describeStores(name: string, tests: (open: Open) => void): void {
  describeBuilds(name, tests);
  describe(`${name} (three arenas)`, () => {
    tests((options = {}) => new Rig({ arenas: 3, memoryBytes: 24 * MIB, ...options }));
  });
}

/** Runs a suite against both the debug build (with assertions) and the release build. */
export function describeBuilds(name: string, tests: (open: Open) => void): void {
  for (const build of BUILDS) {
    describe(`${name} (${build})`, () => {
      tests((options = {}) => new Rig({ ...options, build }));
    });
  }
}

/** Opens a store that publishes its writes to the replication feed. */
export function openReplicated(open: Open, settings: Parameters<Open>[0] = {}): Rig {
  const rig = open({ feedBytes: 4 * MIB, ...settings });
  rig.store.publish(true, 'peers');
  return rig;
}
