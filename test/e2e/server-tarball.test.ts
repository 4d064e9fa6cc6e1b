/** The tarball of `npm run pack:server`, as Ansible installs it. Needs the npm registry. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { useTempDir } from '../support/tempDir.js';
import { LISTENER_NAMES } from './support/listeners.js';
import { plainEnvironment } from './support/server.js';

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
  'has both listeners with I/O threads, as packed and after npm ci --omit=dev',
  async () => {
    const script = packageFile('scripts', 'packServer.mjs');
    const packed = await run(process.execPath, [script, '--cpu', process.arch, '--out', temp.root]);
    await run('tar', ['-xzf', packed.stdout.trim()], { cwd: temp.root });
    const options = { cwd: join(temp.root, 'package'), env: plainEnvironment() };
    const threads = async (): Promise<string> =>
      (await run(process.execPath, ['--input-type=module', '--eval', PROGRAM], options)).stdout;
    const expected = '2\n'.repeat(LISTENER_NAMES.length);
    expect(await threads()).toBe(expected);
    await run('npm', ['ci', '--omit=dev', '--no-audit', '--prefer-offline'], options);
    expect(await threads()).toBe(expected);
  },
);
