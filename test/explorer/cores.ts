/** The instrumented cores, made from the text that `npm run build:core` leaves in `build/`. */
import { readFileSync } from 'node:fs';
import { packageFile } from '../../src/base/packageRoot.js';
import type { CoreBuild } from '../../src/store/wasm.js';
import { instrument } from './instrument.js';

const modules = new Map<CoreBuild, WebAssembly.Module>();

/** The text of a build. */
export function coreText(build: CoreBuild): string {
  return readFileSync(packageFile('build', `core.${build}.wat`), 'utf8');
}

/** The instrumented twin of a build; made once. */
export function instrumentedCore(build: CoreBuild): WebAssembly.Module {
  const known = modules.get(build);
  if (known !== undefined) return known;
  const module = new WebAssembly.Module(instrument(coreText(build)));
  modules.set(build, module);
  return module;
}
