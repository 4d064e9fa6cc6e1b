/** The tarball of `npm pack`, installed into an empty project. Needs the npm registry. */
import { execFile } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { beforeAll, describe, expect, it } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { unloadableAddons } from '../e2e/support/addons.js';
import { plainEnvironment, RPC_PORT_FLAGS } from '../e2e/support/server.js';
import { startTemporaryServer } from '../e2e/support/temporaryServer.js';
import { RespClient } from '../support/respClient.js';
import { tempDir } from '../support/tempDir.js';

const MAX_INSTALL_MIB = 70;
/** Static and dynamic imports, as the compiler and the bundler write them. */
const IMPORT = /(?:^(?:import|export|\})[^'"\n]* from |^import |\bimport\()['"]([^'"]+)['"]/gm;

const run = promisify(execFile);
const project = join(tempDir(), 'project');
const modules = join(project, 'node_modules');
const installed = join(modules, 'orlop');
const main = join(modules, '.bin', 'orlop');
let sizeReport: string;
let files: string[];

const read = (path: string): string => readFileSync(join(installed, path), 'utf8');

async function orlop(...args: string[]): Promise<string> {
  const options = { cwd: project, env: plainEnvironment() };
  return (await run(process.execPath, [main, ...args], options)).stdout;
}

beforeAll(async () => {
  const script = packageFile('scripts', 'installSize.mjs');
  sizeReport = (await run(process.execPath, [script, '--out', project])).stdout;
  files = readdirSync(installed, { recursive: true, encoding: 'utf8' });
});

describe('the tarball', () => {
  it('has no source maps, benchmarks, tests or debug core', () => {
    const unwanted = /\.(map|wat)$|^dist\/(bench|test)$|debug\.wasm$|^docs\/results\/.*json$/;
    expect(files.filter((path) => unwanted.test(path))).toEqual([]);
    const code = files.filter((path) => /\.(js|ts|css)$/.test(path));
    expect(code.filter((path) => read(path).includes('sourceMappingURL='))).toEqual([]);
  });

  it('imports only its own files and the packages that it declares', () => {
    const { dependencies, optionalDependencies, peerDependencies } = JSON.parse(
      read('package.json'),
    );
    const aliases = JSON.parse(read('package.json')).imports;
    const declared = Object.keys({ ...dependencies, ...optionalDependencies, ...peerDependencies });
    const resolves = (importer: string, name: string): boolean => {
      if (name in aliases) return existsSync(join(installed, aliases[name].default));
      if (!name.startsWith('.')) {
        return isBuiltin(name) || declared.some((one) => `${name}/`.startsWith(`${one}/`));
      }
      return existsSync(join(installed, dirname(importer), name));
    };
    const imports = files
      .filter((path) => /^(dist|build\/bundle)\/.*\.js$/.test(path))
      .flatMap((path) => [...read(path).matchAll(IMPORT)].map(([, name = '']) => ({ path, name })));
    expect(imports.map(({ name }) => name)).toContain('piscina');
    expect(imports.filter(({ path, name }) => !resolves(path, name))).toEqual([]);
  });

  it('has the licenses of the packages that it bundles', () => {
    const licenses = read('build/bundle/LICENSES.txt');
    expect(licenses).toMatch(/^cli-progress .*\n\nThe MIT License/m);
    expect(licenses).toContain('Lua.org, PUC-Rio');
    expect(read('build/console/licenses.txt')).toContain('react');
  });
});

describe('an install', () => {
  it(`takes at most ${MAX_INSTALL_MIB} MiB`, () => {
    const total = Number(/([\d.]+) MiB +in all/.exec(sizeReport)?.[1]);
    expect(total, sizeReport).toBeLessThanOrEqual(MAX_INSTALL_MIB);
  });

  it('has no addon that it cannot load, except for variants that npm cannot separate', async () => {
    // koffi and msgpackr-extract have their variants in one package, and old versions of npm do
    // not select packages by C library.
    const variant = /musl|^@msgpackr-extract\/.*\.abi\d+\./;
    expect((await unloadableAddons(modules)).filter((path) => !variant.test(path))).toEqual([]);
  });

  it('works in Jest through require, with fake timers that were there first', async () => {
    const program = `
      const { OrlopError } = require('orlop/client');
      const { createCache } = require('orlop/embedded');
      const { startTestNode } = require('orlop/testing');
      const cart = { items: [{ id: 7 }], bytes: Buffer.of(255), at: new Date(0) };

      test('a test node', async () => {
        const node = await startTestNode();
        const cache = node.connect();
        await cache.set('cart', cart, { ttl: '1m' });
        await cache.lists.push('carts', cart);
        await cache.lock('report');
        expect([await cache.get('cart'), await cache.lists.pop('carts')]).toEqual([cart, cart]);
        jest.advanceTimersByTime(60000);
        expect(await cache.getOrSet('cart', async () => 'new')).toBe('new');
        await node.reset();
        await cache.lock('report', { wait: 0 });
        await expect(cache.get('')).rejects.toBeInstanceOf(OrlopError);
        await node.close();
      }, 120000);

      test('the in-process cache', async () => {
        const cache = createCache({ memory: '16mb', maxValue: '1mb', ttl: '1m' });
        expect(await cache.getOrSet('cart', async () => cart)).toEqual(cart);
        expect(cache.getMany(['cart'])).toEqual([cart]);
        jest.advanceTimersByTime(60000);
        expect(cache.get('cart')).toBeUndefined();
        cache.close();
      });`;
    // Apart from the project, whose size and files other tests check.
    const tools = tempDir();
    await run('npm', [
      'install',
      '--no-audit',
      '--no-fund',
      '--prefer-offline',
      '--prefix',
      tools,
      'jest@30.5.2',
    ]);
    writeFileSync(join(project, 'jest.test.js'), program);
    const config = JSON.stringify({ transform: {}, fakeTimers: { enableGlobally: true } });
    const jest = join(tools, 'node_modules', 'jest', 'bin', 'jest.js');
    const options = { cwd: project, env: plainEnvironment() };
    const { stdout } = await run(process.execPath, [jest, '--json', '--config', config], options);
    expect(JSON.parse(stdout)).toMatchObject({ numPassedTests: 2, numFailedTests: 0 });
  });

  it('serves on all ports with threads and a data log, runs Lua, and imports', async () => {
    const flags = [...RPC_PORT_FLAGS, '--resp-port', '0', '--data-dir', join(project, 'data')];
    const node = await startTemporaryServer({ main, flags });
    const get = async (path: string) => (await fetch(node.httpUrl + path)).text();
    expect(JSON.parse(await get('/v1/stats')).settings.threads).toBeGreaterThan(0);
    expect(await get('/metrics')).toContain('orlop_');
    expect(await get('/console/')).toContain('<html');

    const redis = await RespClient.connect(node.respPort);
    await redis.call('EVAL', "return redis.call('SET', KEYS[1], 6 * 7)", 1, 'key');
    const target = ['--url', node.url, '--timeout', '60s'];
    const source = `redis://127.0.0.1:${node.respPort}`;
    await orlop('import', source, '--map', '0:1', ...target);
    expect(await orlop('get', 'key', '--database', '1', ...target)).toMatch(/^42/);
  });

  it('makes certificates', async () => {
    await orlop('cert', 'dev', '--dir', 'certificates');
    expect(readdirSync(join(project, 'certificates'))).toContain('server.pem');
  });

  it('runs a benchmark', async () => {
    const node = await startTemporaryServer({ main });
    const flags = ['--duration', '200ms', '--keys', '100', '--out', 'report', '--timeout', '60s'];
    expect(await orlop('bench', '--url', node.url, ...flags)).toMatch(/^full load.* 0$/m);
  });
});
