/** Instrumented cores, built from the WAT files that `npm run build` writes to `build/`. */
import { readFileSync } from 'node:fs';
import { packageFile } from '../../src/base/packageRoot.js';
import type { CoreBuild } from '../../src/store/wasm.js';
import { bySet } from '../support/sets.js';
import { instrument } from './instrument.js';

/** CI runs too few schedules to repay the minute that optimizing takes. */
const OPTIMIZE_LEVEL = bySet({ ci: 0, nightly: 1 });

const modules = new Map<CoreBuild, WebAssembly.Module>();

/** The WAT source of a build. */
export function coreText(build: CoreBuild): string {
  return readFileSync(packageFile('build', `core.${build}.wat`), 'utf8');
}

/** The instrumented module of a build, cached. */
export function instrumentedCore(build: CoreBuild): WebAssembly.Module {
  const known = modules.get(build);
  if (known !== undefined) return known;
  const module = instrument(coreText(build), OPTIMIZE_LEVEL);
  modules.set(build, module);
  return module;
}
