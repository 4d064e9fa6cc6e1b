/** Installs other versions of Node from conda-forge, and keeps them in node_modules/.cache. */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = fileURLToPath(new URL('..', import.meta.url));

function isVersion(node, major) {
  const { stdout } = spawnSync(node, ['--version'], { encoding: 'utf8' });
  return stdout?.startsWith(`v${major}.`) === true;
}

/** Returns the path of a `node` of that major version. `fail` takes a message, and exits. */
export function findNode(major, fail) {
  if (isVersion(process.execPath, major)) return process.execPath;
  const prefix = join(root, 'node_modules', '.cache', `nodejs-${major}`);
  const node = join(prefix, 'bin', 'node');
  if (existsSync(node) && isVersion(node, major)) return node;
  const flags = ['--yes', '--quiet', '--override-channels', '--channel', 'conda-forge'];
  const args = ['create', ...flags, '--prefix', prefix, `nodejs=${major}`];
  if (spawnSync('micromamba', args, { stdio: 'inherit' }).error !== undefined) {
    fail(
      `installing Node ${major} needs micromamba on the PATH (https://mamba.readthedocs.io). ` +
        `Alternatively, unpack a release of Node ${major} into ${prefix}`,
    );
  }
  if (!isVersion(node, major)) fail(`micromamba did not install Node ${major} into ${prefix}`);
  return node;
}
