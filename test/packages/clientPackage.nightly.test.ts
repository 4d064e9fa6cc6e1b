/** Tests `@orlop/client` as a user gets it: packed, and installed into a fresh application. */
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  unlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { packageFile, packageRoot } from '../../src/base/packageRoot.js';
import * as source from '../../src/client/index.js';
import { makeAuthority, makeCertificate, writeCertificate } from '../e2e/support/certificates.js';
import { plainEnvironment, startServer, type TestServer } from '../e2e/support/server.js';
import { startTemporaryServer } from '../e2e/support/temporaryServer.js';
import { outputOf } from '../support/programs.js';
import { tempDir } from '../support/tempDir.js';

const NODE = process.env.ORLOP_TEST_NODE ?? process.execPath;
const SCENARIO = JSON.stringify(packageFile('test', 'e2e', 'support', 'fakeTimersScenario.cjs'));
/** The steps of that scenario before which fake timers can be installed. */
const STEPS = ['import', 'connect', 'call'];
const FRAMEWORKS = ['keyv', 'express-session', 'express-rate-limit', 'unstorage', 'next'];
const folder = tempDir();
const application = join(folder, 'application');
let server: TestServer;

const run = (command: string[], cwd = application, variables = {}) =>
  outputOf(command, { cwd, env: { ...plainEnvironment(), NO_COLOR: '1', ...variables } });

function write(name: string, text: string): string {
  writeFileSync(join(application, name), text);
  return name;
}

function install(into: string, name: string): Promise<string> {
  mkdirSync(into, { recursive: true });
  writeFileSync(join(into, 'package.json'), '{}');
  const command = ['npm', 'install', '--no-audit', '--no-fund', '--prefer-offline', name];
  // The registry may be behind a proxy with its own certificate.
  return run(command, into, { NODE_EXTRA_CA_CERTS: process.env.NODE_EXTRA_CA_CERTS });
}

function tool(...path: string[]): string[] {
  return [process.execPath, packageFile('node_modules', ...path)];
}

beforeAll(async () => {
  const pack = [process.execPath, packageFile('scripts', 'packClient.mjs'), '--out', folder];
  await install(application, (await run(pack, folder)).trim());
  server = await startServer();
});

afterAll(async () => {
  await server?.stop();
});

describe('the installed client', () => {
  it('takes less than 3 MB and has no native binary', () => {
    const modules = join(application, 'node_modules');
    const paths = readdirSync(modules, { recursive: true, encoding: 'utf8' });
    const bytes = paths.reduce((sum, path) => sum + statSync(join(modules, path)).size, 0);
    expect(paths).toContain(join('@orlop', 'client', 'index.js'));
    expect(bytes).toBeLessThan(3_000_000);
    expect(paths.filter((path) => /\.(node|wasm)$/.test(path))).toEqual([]);
  });

  it('has the same exports for import and require, without require(esm)', async () => {
    const program = `
      const required = require('@orlop/client');
      import('@orlop/client').then(async (imported) => {
        const cache = required.connect('${server.url}', { timeoutMs: 60000 });
        await cache.set('user', { name: 'Ada' });
        const shared = Object.keys(required).filter((name) => imported[name] === required[name]);
        console.log(JSON.stringify([shared.sort(), await cache.get('user')]));
        await cache.close();
      });`;
    const flag = '--no-experimental-require-module';
    const flags = (await run([NODE, '--help'])).includes('require-module') ? [flag] : [];
    const output = await run([NODE, ...flags, write('both.cjs', program)]);
    expect(JSON.parse(output)).toEqual([Object.keys(source).sort(), { name: 'Ada' }]);
  });

  it('has adapters that load without their frameworks and share its errors', async () => {
    const program = `
      const { InvalidArgumentError } = require('@orlop/client');
      for (const path of ${JSON.stringify(FRAMEWORKS)}) {
        const exported = Object.entries(require('@orlop/client/' + path));
        const [name, create] = exported.find(([name]) => !/^(default|mountOrlop)$/.test(name));
        assert.throws(() => new create(), InvalidArgumentError);
        import('@orlop/client/' + path).then((imported) => assert.equal(imported[name], create));
        console.log(name);
      }`;
    const file = write('adapters.cjs', `const assert = require('node:assert');${program}`);
    expect(await run([NODE, file])).toBe(
      'KeyvOrlop\ncreateSessionStore\nRateLimitStore\norlopDriver\ncreateCacheHandler\n',
    );
  });

  // With a narrower range, npm refuses to install the client beside another version.
  it.each([...FRAMEWORKS, '@opentelemetry/api'])(
    'accepts any version of %s, and does not install it',
    (name) => {
      const modules = join(application, 'node_modules');
      const manifest = readFileSync(join(modules, '@orlop', 'client', 'package.json'), 'utf8');
      expect(JSON.parse(manifest).peerDependencies[name]).toBe('*');
      expect(existsSync(join(modules, name))).toBe(false);
    },
  );

  it("does not name the server's peer dependency", () => {
    const manifest = join(application, 'node_modules', '@orlop', 'client', 'package.json');
    expect(readFileSync(manifest, 'utf8')).not.toContain('uws-pack');
  });

  it('has a browser entry that needs only standard globals', async () => {
    const program = `
      // By path, because the browser condition selects a stub of ws.
      import { WebSocket } from './node_modules/ws/wrapper.mjs';
      let opened = 0;
      globalThis.WebSocket = class extends WebSocket {
        constructor(...args) { super(...args); opened++; }
      };
      const { connect } = await import('@orlop/client');
      const cache = connect('${server.url}', { timeoutMs: 60000, connectTimeoutMs: 60000 });
      await cache.set('list', [1, 2]);
      console.log(JSON.stringify([await cache.get('list'), opened]));
      const job = cache.lists.shift('jobs', { wait: Infinity });
      await cache.multi(({ lists }) => [lists.push('jobs', { to: 'é' }, { ttl: '1h' })]);
      if ((await job).to !== 'é') throw new Error('the element has changed');
      await cache.close();`;
    const output = await run([NODE, '--conditions=browser', write('browser.mjs', program)]);
    expect(JSON.parse(output)).toEqual([[1, 2], 1]);
  });

  it('has an edge entry that loads a cache handler, and refuses calls', async () => {
    const program = `
      import { connect } from '@orlop/client';
      import { createCacheHandler } from '@orlop/client/next';
      const cache = await connect('${server.url}');
      const handler = createCacheHandler(cache);
      await handler.updateTags(['tag']);
      console.log(await handler.get('key', []));
      try { cache.get('key'); } catch (error) { console.log(error.message); }`;
    const command = [NODE, '--conditions=edge-light', write('edge.mjs', program)];
    expect(await run(command, application, { NEXT_RUNTIME: 'edge' })).toMatch(
      /^undefined\nthe Orlop client does not run in the edge runtime/,
    );
  });

  it('creates spans, once OpenTelemetry is installed', async () => {
    const program = `
      import { NodeTracerProvider } from '@opentelemetry/sdk-trace-node';
      import { connect } from '@orlop/client';
      import { instrument } from '@orlop/client/opentelemetry';
      const onEnd = ({ name, attributes }) => console.log(name, attributes['error.type']);
      instrument();
      new NodeTracerProvider({ spanProcessors: [{ onStart() {}, onEnd }] }).register();
      const cache = connect('${server.url}');
      await cache.close();
      await cache.get('key').catch(() => {});`;
    const peer = join(application, 'node_modules', '@opentelemetry');
    symlinkSync(packageFile('node_modules', '@opentelemetry'), peer);
    const output = run([NODE, write('spans.mjs', program)]).finally(() => unlinkSync(peer));
    expect(await output).toBe('GET CLOSED\n');
  });

  it('has the protobuf serializer for import and require, once its peer is installed', async () => {
    const peer = join(application, 'node_modules', '@bufbuild');
    expect(existsSync(peer)).toBe(false);
    const program = `
      const { connect } = require('@orlop/client');
      const { TimestampSchema } = require('@bufbuild/protobuf/wkt');
      import('@orlop/client/protobuf').then(async (imported) => {
        const cache = connect('${server.url}', { timeoutMs: 60000 });
        const [writer, reader] = [imported, require('@orlop/client/protobuf')].map(({ protobuf }) =>
          cache.withSerializer(protobuf(TimestampSchema)));
        await writer.set('time', { $typeName: TimestampSchema.typeName, seconds: 7n, nanos: 0 });
        console.log(String((await reader.get('time')).seconds));
        await cache.close();
      });`;
    const types = `
      import { TimestampSchema } from '@bufbuild/protobuf/wkt';
      import { connect } from '@orlop/client';
      import { protobuf } from '@orlop/client/protobuf';
      const times = connect('', { serializer: protobuf(TimestampSchema) });
      export const seconds: Promise<bigint | undefined> = times.get('t').then((t) => t?.seconds);`;
    symlinkSync(packageFile('node_modules', '@bufbuild'), peer);
    try {
      expect(await run([NODE, write('protobuf.cjs', program)])).toBe('7\n');
      const files = ['protobuf.mts', 'protobuf.cts'].map((name) => write(name, types));
      const flags = ['--strict', '--noEmit', '--module', 'node16', '--skipDefaultLibCheck'];
      expect(await run([...tool('typescript', 'bin', 'tsc'), ...flags, ...files])).toBe('');
    } finally {
      unlinkSync(peer);
    }
  });

  it.each([
    ['node16', 'node16', ['types.mts', 'types.cts']],
    ['bundler', 'esnext', ['types.ts']],
  ])('has types that resolve under %s', async (moduleResolution, module, files) => {
    const program = `
      import { type Client, connect, OrlopError } from '@orlop/client';
      export { RateLimitStore } from '@orlop/client/express-rate-limit';
      export { createSessionStore } from '@orlop/client/express-session';
      export { KeyvOrlop } from '@orlop/client/keyv';
      export { createCacheHandler } from '@orlop/client/next';
      export { orlopDriver } from '@orlop/client/unstorage';
      import mount from '@orlop/client/unstorage';
      export const driver = mount({ url: 'ws://127.0.0.1:7700', ttl: 60, level: 'quorum' });
      export async function use(error: unknown): Promise<[boolean, number | undefined, string]> {
        const cache: Client = connect('ws://127.0.0.1:7700', { timeoutMs: 200 });
        // @ts-expect-error: there is no such option
        await cache.set('key', 1, { ex: 5 });
        const code = error instanceof OrlopError ? error.code : '';
        return [await cache.has('key'), await cache.ttl('key'), code];
      }`;
    for (const file of files) write(file, program);
    const checks = { strict: true, noEmit: true, skipDefaultLibCheck: true };
    const compilerOptions = {
      ...checks,
      module,
      moduleResolution,
      lib: ['es2022'],
      target: 'es2022',
    };
    write('tsconfig.json', JSON.stringify({ compilerOptions, files }));
    expect(await run(tool('typescript', 'bin', 'tsc'))).toBe('');
  });

  it('uses TLS on Bun 1.3, and refuses what that cannot verify @nightly', async () => {
    const [issuer, stranger] = await Promise.all([makeAuthority(), makeAuthority()]);
    const own = await makeCertificate({ issuer });
    const tls = { ca: issuer.cert, cert: own.cert, key: own.key };
    const flags = [
      ...writeCertificate(folder, 'node', own),
      ...['--tls-ca', join(application, write('ca.pem', tls.ca)), '--tls-client-auth', 'required'],
    ];
    const secure = await startTemporaryServer({ flags, tls });
    const named = `wss://localhost:${secure.port}`;
    const cases = [
      [named, tls, /^connected$/],
      [named, { ...tls, ca: stranger.cert }, /TLS handshake failed/],
      [named, { ...tls, servername: 'localhost' }, /needs Bun 1.5/],
      [secure.url, tls, /use a DNS name, or Bun 1.4/],
    ] as const;
    const program = `
      import { connect } from '@orlop/client';
      for (const [url, tls] of ${JSON.stringify(cases)}) {
        const first = new Promise((onEvent) => connect(url, { tls, onEvent }));
        const { type, error } = await first.catch((error) => ({ error }));
        console.log(error?.message ?? type);
      }
      process.exit();`;
    const name = `@oven/bun-${process.platform}-${process.arch.replace('arm64', 'aarch64')}`;
    await install(join(folder, 'bun'), `${name}@1.3.14`);
    const bun = join(folder, 'bun', 'node_modules', name, 'bin', 'bun');
    const output = await run([bun, write('tls.mjs', program)], application, { DO_NOT_TRACK: '1' });
    expect(output.trim().split('\n')).toEqual(cases.map(([, , it]) => expect.stringMatching(it)));
  });

  it("passes the client's smoke tests", async () => {
    const entry = join(application, write('entry.mjs', "export * from '@orlop/client';"));
    const args = ['run', 'test/smoke/client.test.ts'];
    const variables = { ORLOP_TEST_CLIENT: entry, ORLOP_TEST_NODE: NODE, TEST_SET: 'quick' };
    const output = await run([...tool('vitest', 'vitest.mjs'), ...args], packageRoot(), variables);
    expect(output).toMatch(/Tests +\d+ passed/);
  });
});

describe('under fake timers, installed at any step, calls settle', () => {
  it.each(STEPS)('with node:test, before the %s', async (step) => {
    const program = `
      const { mock } = require('node:test');
      const before = (step) => step === '${step}' && mock.timers.enable();
      require(${SCENARIO})
        .run('${server.url}', () => require('@orlop/client'), before)
        .then(() => console.log('settled'));`;
    expect(await run([NODE, write('timers.cjs', program)])).toContain('settled');
  });

  it('with Vitest', async () => {
    // One file for each step, because a file imports the client only once.
    for (const step of STEPS) {
      const program = `
        import { run } from ${SCENARIO};
        const before = (step) => step === '${step}' && vi.useFakeTimers();
        test('settles', () => run('${server.url}', () => import('@orlop/client'), before), 60000);`;
      write(`${step}.vitest.test.mjs`, program);
    }
    const args = ['run', '--globals', '--maxWorkers=1', 'vitest.test'];
    expect(await run([...tool('vitest', 'vitest.mjs'), ...args])).toMatch(/Tests +3 passed/);
  });

  it('with Jest', async () => {
    const tools = join(folder, 'tools');
    await install(tools, 'jest@30.5.2');
    const program = `
      const { run } = require(${SCENARIO});
      test.each(${JSON.stringify(STEPS)})('%s', (first) => {
        jest.useRealTimers();
        jest.resetModules();
        const before = (step) => step === first && jest.useFakeTimers();
        return run('${server.url}', () => require('@orlop/client'), before);
      }, 60000);`;
    const jest = join(tools, 'node_modules', 'jest', 'bin', 'jest.js');
    const args = ['--json', '--transform={}', write('jest.test.js', program)];
    const report = JSON.parse(await run([NODE, jest, ...args]));
    expect(report).toMatchObject({ numPassedTests: 3, numFailedTests: 0 });
  });
});
