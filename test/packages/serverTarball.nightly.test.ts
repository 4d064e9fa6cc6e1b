/** The tarball of `npm run pack:server`, as Ansible installs it. Needs the npm registry. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { unloadableAddons } from '../e2e/support/addons.js';
import { LISTENER_NAMES } from '../e2e/support/listeners.js';
import { plainEnvironment } from '../e2e/support/server.js';
import { useTempDir } from '../support/tempDir.js';

const run = promisify(execFile);
const temp = useTempDir();

/** `native` starts only with uws-pack, and `portable` has threads only with koffi. */
const PROGRAM = `
import { configFromFlags, startNode } from 'orlop/server';
for (const listener of ${JSON.stringify(LISTENER_NAMES)}) {
  const flags = { listener, threads: '2', port: '0', memory: '64mb', 'log-level': 'silent' };
  const node = await startNode(configFromFlags(flags));
  console.log(node.threads);
  await node.close();
}`;

it.runIf(process.platform === 'linux')(
  'has only addons that load, and both listeners with I/O threads, also after npm ci --omit=dev',
  async () => {
    const script = packageFile('scripts', 'packServer.mjs');
    const target = ['--cpu', process.arch, '--node', process.version, '--uws', 'none'];
    const packed = await run(process.execPath, [script, ...target, '--out', temp.root]);
    await run('tar', ['-xzf', packed.stdout.trim()], { cwd: temp.root });
    const options = { cwd: join(temp.root, 'package'), env: plainEnvironment() };
    const threads = async (): Promise<string> =>
      (await run(process.execPath, ['--input-type=module', '--eval', PROGRAM], options)).stdout;
    const expected = '2\n'.repeat(LISTENER_NAMES.length);
    expect(await unloadableAddons(join(options.cwd, 'node_modules'))).toEqual([]);
    expect(await threads()).toBe(expected);
    await run('npm', ['ci', '--omit=dev', '--no-audit', '--prefer-offline'], options);
    expect(await threads()).toBe(expected);
  },
);

it('has the makers’ uWebSockets.js for Node 24, or says that it has none', async () => {
  const options = { cwd: temp.root };
  mkdirSync(join(temp.root, 'release'));
  for (const name of ['uws.js', 'uws_linux_x64_137.node', 'uws_linux_arm64_137.node'])
    writeFileSync(join(temp.root, 'release', name), '');
  await run('tar', ['-czf', 'release.tgz', 'release'], options);
  const mirror = createServer(({ url }, response) => {
    if (url === '/uws') response.end(readFileSync(join(temp.root, 'release.tgz')));
    else response.writeHead(404).end();
  });
  onTestFinished(() => void mirror.close());
  await once(mirror.listen(0, '127.0.0.1'), 'listening');
  const pack = async (path: string) => {
    const url = `http://127.0.0.1:${(mirror.address() as AddressInfo).port}${path}`;
    const flags = ['--node', '24', '--uws', url, '--out', temp.root];
    const packed = await run(process.execPath, [
      packageFile('scripts', 'packServer.mjs'),
      ...flags,
    ]);
    const { stdout } = await run('tar', ['-tzf', packed.stdout.trim()], { maxBuffer: 2 ** 24 });
    return { files: stdout.match(/(?<=uWebSockets\.js\/).+/g)?.sort(), stderr: packed.stderr };
  };
  expect((await pack('/uws')).files).toEqual(['uws.js', 'uws_linux_x64_137.node']);
  expect(await pack('/missing')).toEqual({
    files: undefined,
    stderr: expect.stringMatching(/status 404.*portable listener/),
  });
});

it.each(['18', 'latest'])('refuses --node %s', async (version) => {
  const args = [packageFile('scripts', 'packServer.mjs'), '--node', version];
  await expect(run(process.execPath, args)).rejects.toThrow('--node must be a version of Node');
});
