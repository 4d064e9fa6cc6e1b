/** Tests the built package as a dependency, imported by name. */
import { execFileSync, spawnSync } from 'node:child_process';
import { copyFileSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { packageFile, packageRoot } from '../../src/base/packageRoot.js';
import { plainEnvironment } from '../e2e/support/server.js';
import { nightlyAfterFirst } from '../support/sets.js';
import { tempDir } from '../support/tempDir.js';

/** Typical use of each entry point, plus one error that the types must catch. */
const PROGRAM = `
import { connect, type Client, type ClientOptions, type Meta } from 'orlop/client';
import { attachCache, createCache, type CacheHandle } from 'orlop/embedded';
import { configFromFlags, startNode } from 'orlop/server';

export async function use(options: ClientOptions, handle: CacheHandle): Promise<string[]> {
  const node = await startNode(configFromFlags({ port: 0, maxValue: '1mb' }));
  const client: Client = connect(\`ws://127.0.0.1:\${node.port}\`, options);
  const item: Meta<{ name: string }> | undefined = await client.getWithMeta('user');
  const visits: number = await client.incr('visits');
  const left: number | undefined = await client.incr('stock', -1, { ifPresent: true });
  // @ts-expect-error: there is no such option
  await client.set('key', 1, { ex: 5 });
  const cache = createCache({ memory: '64mb' });
  cache.set('name', item?.value.name ?? '', { ttl: '10m' });
  return [String(visits), String(left), attachCache(handle).get<string>('name') ?? ''];
}
`;

/** Under `node16`, this is an error unless the declarations are CommonJS too. */
const REQUIRING_PROGRAM = `
import { connect } from 'orlop/client';
import { createCache } from 'orlop/embedded';
import { KeyvOrlop } from 'orlop/keyv';

export const store = new KeyvOrlop(connect('ws://127.0.0.1:7700'));
// @ts-expect-error: a key is no boolean
createCache().get(true);
`;
const PROGRAM_FILES = ['program.ts', 'required.cts'];

/** Checking the compiler's own declarations, and those of other packages, takes half the time. */
const NEEDED_TYPES = '--skipDefaultLibCheck --types node';

/** Runs a module in a child process. A package can import itself by name. */
function runModule(code: string): { status: number | null; stdout: string; stderr: string } {
  return spawnSync(process.execPath, ['--input-type=module', '--eval', code], {
    cwd: packageRoot(),
    env: plainEnvironment(),
    encoding: 'utf8',
    timeout: 60_000,
  });
}

/** The targets of each build that `prepare.mjs` starts in a clone that is already built. */
function buildsOfPrepare(command: string, calledIn: 'the clone' | 'another project'): string[] {
  const clone = tempDir();
  for (const folder of ['scripts', 'src', 'dist/src', 'node_modules/typescript'])
    mkdirSync(join(clone, folder), { recursive: true });
  writeFileSync(join(clone, 'dist/src/main.js'), '');
  const printTargets = "console.log(process.argv.slice(2).join(' ') || 'default')";
  writeFileSync(join(clone, 'scripts/build.mjs'), printTargets);
  const script = join(clone, 'scripts/prepare.mjs');
  copyFileSync(packageFile('scripts', 'prepare.mjs'), script);
  const env = { npm_command: command, INIT_CWD: calledIn === 'the clone' ? clone : tempDir() };
  return execFileSync(process.execPath, [script], { env, encoding: 'utf8' }).match(/.+/g) ?? [];
}

beforeAll(() => {
  execFileSync(process.execPath, [packageFile('scripts', 'build.mjs'), 'declarations']);
});

describe('the package', () => {
  it.each([
    ['orlop', ['connect', 'createCache', 'attachCache', 'OrlopError']],
    ['orlop/server', ['startNode', 'configFromFlags']],
    ['orlop/client', ['connect', 'TimeoutError', 'OrlopError']],
    ['orlop/embedded', ['createCache', 'attachCache']],
  ])('%s has the exports listed in the README', (name, exports) => {
    const code = `console.log(JSON.stringify(Object.keys(await import('${name}'))))`;
    const { stdout, stderr } = runModule(code);
    expect(stderr).toBe('');
    expect(JSON.parse(stdout)).toEqual(expect.arrayContaining(exports));
  });

  it.each([
    ['install', 'the clone', ['default']],
    ['install', 'another project', ['declarations']],
    ['exec', 'the clone', []],
    ['pack', 'the clone', ['default', 'declarations']],
  ] as const)('on npm %s in %s, builds %j', (command, calledIn, builds) => {
    expect(buildsOfPrepare(command, calledIn)).toEqual(builds);
  });

  it('has type declarations for every entry point', () => {
    const { exports } = JSON.parse(readFileSync(packageFile('package.json'), 'utf8'));
    const names = Object.keys(exports).filter((name) => name !== './package.json');
    expect(names).toEqual(expect.arrayContaining(['.', './server', './client', './embedded']));
    for (const name of names) {
      const { types } = exports[name];
      for (const path of name === './server' ? [types] : [types.default, types.require])
        expect(readFileSync(packageFile(path), 'utf8')).toContain('export');
    }
  });

  it('has the same exports for require as for import, without require(esm)', () => {
    const { stdout, stderr } = runModule(`
      import assert from 'node:assert';
      import { createRequire } from 'node:module';
      const require = createRequire(process.cwd() + '/');
      const { './server': _, './package.json': __, ...entries } = require('./package.json').exports;
      for (const [name, entry] of Object.entries(entries)) {
        const imported = await import('orlop' + name.slice(1));
        assert.deepEqual(Object.keys(require(entry.require.default)).sort(), Object.keys(imported));
        // Where require loads ES modules, a program that uses both has one copy of each class.
        if (process.features.require_module)
          for (const [key, value] of Object.entries(imported))
            assert.equal(require('orlop' + name.slice(1))[key], value);
      }
      const [client, embedded] = ['./client', './embedded'].map((name) => entries[name].require);
      console.log(require(client.default).OrlopError === require(embedded.default).OrlopError);
    `);
    expect([stderr, stdout]).toEqual(['', 'true\n']);
  });

  it.each(
    nightlyAfterFirst([
      ['ES modules', '--exactOptionalPropertyTypes --module node16'],
      ['CommonJS', '--esModuleInterop --module commonjs --moduleResolution node10'],
    ]),
  )('has types that compile in strict mode (%s)', (kind, modules) => {
    const folder = tempDir();
    mkdirSync(join(folder, 'node_modules'));
    symlinkSync(packageRoot(), join(folder, 'node_modules', 'orlop'));
    const type = kind === 'CommonJS' ? 'commonjs' : 'module';
    writeFileSync(join(folder, 'package.json'), JSON.stringify({ type }));
    writeFileSync(join(folder, 'program.ts'), PROGRAM);
    writeFileSync(join(folder, 'required.cts'), REQUIRING_PROGRAM);
    const compiler = packageFile('node_modules', 'typescript', 'bin', 'tsc');
    const flags = `--noEmit --strict ${NEEDED_TYPES} --target es2022 ${modules}`;
    const typeRoots = packageFile('node_modules', '@types');
    const args = [compiler, ...flags.split(' '), '--typeRoots', typeRoots, ...PROGRAM_FILES];
    const { stdout, status } = spawnSync(process.execPath, args, {
      cwd: folder,
      encoding: 'utf8',
    });
    expect(stdout).toBe('');
    expect(status).toBe(0);
  });

  it('runs a node, a client and a cache in one program', () => {
    const { stdout, stderr, status } = runModule(`
      import { connect } from 'orlop/client';
      import { createCache } from 'orlop/embedded';
      import { configFromFlags, startNode } from 'orlop/server';

      const config = configFromFlags({ port: 0, memory: '64mb', logLevel: 'silent' });
      const node = await startNode(config);
      const cache = connect('ws://127.0.0.1:' + node.port);
      await cache.set('user:7', { name: 'Ada' }, { ttl: '10m' });
      console.log(JSON.stringify(await cache.get('user:7')));
      await cache.close();
      await node.close();

      const local = createCache({ memory: '16mb', maxThreads: 1, maxValue: '64kb' });
      local.set('greeting', 'hello', { ttl: '10m' });
      console.log(local.get('greeting'));
      local.close();
    `);
    expect(stderr).toBe('');
    expect(stdout).toBe('{"name":"Ada"}\nhello\n');
    expect(status).toBe(0);
  });
});
