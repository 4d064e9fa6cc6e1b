/**
 * Locates files shipped with the package, such as the compiled core. This module runs either from
 * `src/base/` (tests) or from `dist/src/base/` (installed), so the root is found by walking up to
 * the first `package.json` named `orlop`.
 */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const NO_ROOT = 'cannot find the orlop package root; if you use a bundler, mark orlop as external';

function isRoot(directory: string): boolean {
  const manifest = join(directory, 'package.json');
  if (!existsSync(manifest)) return false;
  return JSON.parse(readFileSync(manifest, 'utf8')).name === 'orlop';
}

function findRoot(directory: string): string {
  if (isRoot(directory)) return directory;
  const parent = dirname(directory);
  if (parent === directory) throw new Error(NO_ROOT);
  return findRoot(parent);
}

let root: string | undefined;

/** The absolute path of the package directory. */
export function packageRoot(): string {
  // A CommonJS bundle has an empty `import.meta`.
  if (import.meta.url === undefined) throw new Error(NO_ROOT);
  root ??= findRoot(dirname(fileURLToPath(import.meta.url)));
  return root;
}

/** The absolute path of a file in the package, for example `packageFile('build', 'a.wasm')`. */
export function packageFile(...parts: string[]): string {
  return join(packageRoot(), ...parts);
}

/** The file that the command, its watchdog or a thread runs; see `scripts/buildBundle.mjs`. */
export function bundleEntry(name: 'command' | 'io' | 'log' | 'job' | 'bench' | 'watchdog'): string {
  return packageFile('build', 'bundle', `${name}.js`);
}
