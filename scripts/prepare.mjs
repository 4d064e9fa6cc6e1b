/**
 * Builds after `npm install` in a clone. npm runs this again when `npx orlop` is called there for
 * the first time, and when another project installs the clone, for both only link to it. Building
 * then would take long, and would change files under a node that runs.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, realpathSync } from 'node:fs';
import { join, sep } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = realpathSync(fileURLToPath(new URL('..', import.meta.url)));
const calledIn = realpathSync(process.env.INIT_CWD ?? root);
const isLinked =
  process.env.npm_command === 'exec' || !`${calledIn}${sep}`.startsWith(`${root}${sep}`);
const packs = ['pack', 'publish'].includes(process.env.npm_command);
const isBuilt = existsSync(join(root, 'dist', 'src', 'main.js'));
// The compilers are missing after `npm ci --omit=dev`, and the sources in an unpacked tarball.
const canBuild = ['src', 'node_modules/typescript'].every((path) => existsSync(join(root, path)));
if (!isBuilt && !canBuild) {
  console.error('orlop is not built, and building needs the devDependencies: run npm ci first');
  process.exitCode = 1;
} else if (canBuild && (packs || !isLinked || !isBuilt)) {
  const shell = process.platform === 'win32';
  const build = spawnSync('npm', ['run', 'build'], { stdio: 'inherit', shell });
  process.exitCode = build.status ?? 1;
}
