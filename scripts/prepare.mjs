/**
 * Builds after `npm install` in a clone. npm runs this again when `npx orlop` is called there for
 * the first time, and when another project installs the clone, for both only link to it. Building
 * then would take long, and would change files under a node that runs. The type declarations are
 * built only for those who read them: a tarball, and a project that installs the clone.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, realpathSync } from 'node:fs';
import { join, sep } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = realpathSync(fileURLToPath(new URL('..', import.meta.url)));
const calledIn = realpathSync(process.env.INIT_CWD ?? root);
const isNpx = process.env.npm_command === 'exec';
const isDependency = !isNpx && !`${calledIn}${sep}`.startsWith(`${root}${sep}`);
const isLinked = isNpx || isDependency;
const packs = ['pack', 'publish'].includes(process.env.npm_command);
const isBuilt = existsSync(join(root, 'dist', 'src', 'main.js'));
// The compilers are missing after `npm ci --omit=dev`, and the sources in an unpacked tarball.
const canBuild = ['src', 'node_modules/typescript'].every((path) => existsSync(join(root, path)));

function build(...targets) {
  const args = [join(root, 'scripts', 'build.mjs'), ...targets];
  const { status } = spawnSync(process.execPath, args, { stdio: 'inherit' });
  if (status !== 0) process.exit(status ?? 1);
}

if (!isBuilt && !canBuild) {
  console.error('orlop is not built, and building needs the devDependencies: run npm ci first');
  process.exitCode = 1;
} else if (canBuild) {
  if (packs || !isLinked || !isBuilt) build();
  if (packs || isDependency) build('declarations');
}
