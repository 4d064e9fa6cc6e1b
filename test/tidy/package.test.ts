import { createHash } from 'node:crypto';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { looseVersions, registryHosts } from './rules/packages.js';
import { nodeOnlyImports, unreferenced } from './rules/reachable.js';
import { wasmProblems } from './rules/wasm.js';
import { sourceAt, sourcesMatching } from './support/sources.js';

const manifest = JSON.parse(readFileSync(packageFile('package.json'), 'utf8'));

/** `./dist/src/main.js` is built from `src/main.ts`. */
function builtFrom(path: string): string {
  return path.replace(/^(\.\/)?dist\//, '').replace(/\.js$/, '.ts');
}

/** The source files behind the entry points in `package.json`. */
function entriesOf(value: unknown): string[] {
  if (typeof value === 'string') return /dist\/.*\.js$/.test(value) ? [builtFrom(value)] : [];
  return Object.values((value ?? {}) as object).flatMap(entriesOf);
}

const entries = [...new Set([...entriesOf(manifest.bin), ...entriesOf(manifest.exports)])];

describe('the package', () => {
  it('exports a CLI, a server, a client and an embedded cache', () => {
    expect(entries).toContain('src/main.ts');
    expect(entries.length).toBeGreaterThanOrEqual(5);
  });

  it('uses every file of src/ and workers/', () => {
    const workers = sourcesMatching(/^workers\/.*\.ts$/);
    const sources = [...sourcesMatching(/^src\/.*\.tsx?$/), ...workers];
    const threads = workers
      .map(({ path }) => path)
      .filter((path) => /^workers\/\w+\.ts$/.test(path));
    const bundled = [
      'src/command.ts',
      ...threads,
      'src/testing/nodeThread.ts',
      'src/console/main.tsx',
    ];
    expect(unreferenced([...entries, ...bundled], sources)).toEqual([]);
  });

  it('uses every file of assembly/', () => {
    const sources = sourcesMatching(/^assembly\/.*\.ts$/);
    expect(unreferenced(['assembly/index.ts'], sources)).toEqual([]);
  });

  it('exports a client that browsers can load', () => {
    const browser = builtFrom(manifest.exports['./client'].browser);
    expect(nodeOnlyImports(browser, sourcesMatching(/^src\/.*\.ts$/))).toEqual([]);
  });

  it('pins every dependency to one version', () => {
    expect(looseVersions(manifest)).toEqual([]);
  });

  const packages = ['.', 'tools', 'test/compat/redis', 'test/compat/adapters'];
  it.each(packages)('has a lockfile without registry URLs in %s', (folder) => {
    const lockfile = readFileSync(packageFile(folder, 'package-lock.json'), 'utf8');
    expect(registryHosts(lockfile)).toEqual([]);
  });
});

describe('the record of third-party dependencies', () => {
  const { text } = sourceAt('docs/internals/decisions.md');

  /** The backticked names in the first cells of the table under `heading`. */
  function packagesUnder(heading: string): string[] {
    const section = text.split(/^#+ /m).find((part) => part.startsWith(`${heading}\n`)) ?? '';
    const cells = section.match(/^\| `[^|]+/gm) ?? [];
    return cells.flatMap((cell) => cell.match(/(?<= `)[^`]+/g) ?? []).sort();
  }

  it.each([
    ['Runtime dependencies', 'dependencies'],
    ['Optional dependencies', 'optionalDependencies'],
    ['Optional peer dependencies', 'peerDependencies'],
  ])('lists under "%s" exactly the %s of package.json', (heading, group) => {
    expect(packagesUnder(heading)).toEqual(Object.keys(manifest[group]).sort());
  });

  it('names only files that exist', () => {
    const paths = text.match(/(?<=`)(src|test|bench)\/[^`]+/g) ?? [];
    expect(paths).not.toEqual([]);
    expect(paths.filter((path) => !existsSync(packageFile(path)))).toEqual([]);
  });

  it('has the hashes of the installed binaries of uws-pack', () => {
    const folder = packageFile('node_modules', 'uws-pack', 'dist', 'bin');
    const lineOf = (name: string): string => {
      const hash = createHash('sha256').update(readFileSync(`${folder}/${name}`));
      return `${hash.digest('hex')}  ${name}\n`;
    };
    const lines = readdirSync(folder).sort().map(lineOf);
    expect(sourceAt('docs/uws-pack.sha256').text).toBe(lines.join(''));
  });
});

describe('the compiled core', () => {
  it.each(['core.release.wasm', 'core.debug.wasm'])(
    '%s has no mutable data, start function or heap',
    (name) => {
      const bytes = new Uint8Array(readFileSync(packageFile('build', name)));
      expect(wasmProblems(name, bytes)).toEqual([]);
    },
  );
});
