/** Records the code that a process loads, on all its threads. */
import { readFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { packageRoot } from '../../../src/base/packageRoot.js';
import { tempDir } from '../../support/tempDir.js';
import { moduleUrl } from './packages.js';

/** The bundler writes the path of each module above its code. */
const BUNDLED_MODULE = /(?<=^\/\/ )(src|workers|node_modules)\/\S+$/gm;

export interface LoadedCode {
  /** Give this to the process. */
  readonly environment: Readonly<Record<string, string>>;
  /** The files that it has read, from the package's root. */
  files(): string[];
  /** The files, with each file of the bundle replaced by the modules in it. */
  modules(): string[];
}

export function recordLoadedCode(): LoadedCode {
  const log = join(tempDir(), 'loaded');
  const record = `import { appendFileSync } from 'node:fs';
    const record = (path) => appendFileSync(${JSON.stringify(log)}, path + '\\n');`;
  const hooks = `import { fileURLToPath } from 'node:url';
    ${record}
    export function load(url, context, next) {
      if (url.startsWith('file:')) record(fileURLToPath(url));
      return next(url, context);
    }`;
  const setup = `import Module, { register } from 'node:module';
    ${record}
    register('${moduleUrl(hooks)}');
    const { load } = Module.prototype;
    Module.prototype.load = function (path) {
      record(path);
      return load.call(this, path);
    };`;
  const paths = (): string[] => [...new Set(readFileSync(log, 'utf8').trim().split('\n'))];
  const fromRoot = (path: string): string => relative(packageRoot(), path);
  const modulesIn = (path: string): string[] =>
    fromRoot(path).startsWith('build/bundle/')
      ? (readFileSync(path, 'utf8').match(BUNDLED_MODULE) ?? [])
      : [fromRoot(path)];
  return {
    environment: { NODE_OPTIONS: `--no-deprecation --import=${moduleUrl(setup)}` },
    files: () => paths().map(fromRoot),
    modules: () => paths().flatMap(modulesIn),
  };
}
