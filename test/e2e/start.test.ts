/** Keeps the start of a node and of a command small. */
import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { orlop } from './support/cli.js';
import { recordLoadedCode } from './support/loadedCode.js';
import { startServer, type TestServer } from './support/server.js';

const node = recordLoadedCode();
const get = recordLoadedCode();
let server: TestServer;

beforeAll(async () => {
  server = await startServer({ flags: ['--threads', '1'], environment: node.environment });
  const args = ['get', 'absent', '--url', server.url, '--timeout', '1m'];
  expect((await orlop(args, { variables: get.environment })).stderr).toContain('not found');
});

afterAll(() => server.stop('SIGKILL'));

const matching = (paths: string[], pattern: RegExp): string[] =>
  paths.filter((path) => pattern.test(path));

describe('a default node', () => {
  it('reads few files on its two threads', () => {
    expect(node.files()).toContain('build/bundle/io.js');
    expect(matching(node.files(), /^dist\//)).toEqual(['dist/src/main.js']);
    expect(node.files().length, node.files().join('\n')).toBeLessThanOrEqual(140);
  });

  it('reads no package from npm but the native addons that it uses, and the loader', () => {
    const others = /^node_modules\/(?!@assemblyscript\/loader|@koromix|koffi|uws-pack)/;
    expect(matching(node.files(), others)).toEqual([]);
  });

  it('does not import node:http, which would load undici', () => {
    const importsHttp = (path: string): boolean =>
      /^import .*"node:http";$/m.test(readFileSync(packageFile(path), 'utf8'));
    expect(matching(node.files(), /^build\/bundle\//).filter(importsHttp)).toEqual([]);
  });

  it('loads no feature that is off', () => {
    const off = [
      'client/client',
      'cluster/remote/remoteClusters',
      'persistence/dataLog',
      'redis/(port/|scripting/scriptEngine)',
      'server/(grpc|thrift|http/openApi)/',
    ];
    expect(node.modules()).toContain('src/node/node.ts');
    expect(matching(node.modules(), new RegExp(`^src/(${off.join('|')})`))).toEqual([]);
  });
});

describe('orlop get', () => {
  it('reads few files, all but the first from the bundle', () => {
    expect(matching(get.files(), /^(?!build\/bundle\/)/)).toEqual(['dist/src/main.js']);
    expect(get.files().length, get.files().join('\n')).toBeLessThanOrEqual(25);
  });

  it('loads neither the server, nor the settings, nor another command', () => {
    const server = /^(src\/(cluster|node|pipeline|server|store)|node_modules\/(pino|zod))\//;
    expect(matching(get.modules(), server)).toEqual([]);
    expect(matching(get.modules(), /^src\/cli\/commands\//)).toEqual(['src/cli/commands/get.ts']);
  });
});
