/**
 * Packs the built package with its production dependencies, for Linux hosts without network:
 *
 *   npm run pack:server -- [--cpu x64|arm64] [--out DIRECTORY]
 *
 * Prints the path of the tarball. The dependencies are exactly those of package-lock.json.
 */
import { execFileSync } from 'node:child_process';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';

const root = fileURLToPath(new URL('..', import.meta.url));
const options = {
  cpu: { type: 'string', default: 'x64' },
  out: { type: 'string', default: join(root, 'build') },
};

function fail(message) {
  process.stderr.write(`pack:server: ${message}\n`);
  process.exit(2);
}

function parseFlags() {
  try {
    return parseArgs({ options }).values;
  } catch (error) {
    return fail(error.message);
  }
}

function run(cwd, command, ...args) {
  execFileSync(command, args, { cwd, stdio: ['ignore', 'ignore', 'inherit'] });
}

/**
 * npm skips an optional dependency whose `engines` exclude the running Node, as those of uws-pack
 * exclude Node 20. The tarball must not depend on the Node that packs it or reinstalls it.
 */
function requireUwsPack(manifestPath) {
  const manifest = JSON.parse(readFileSync(manifestPath, 'utf8'));
  manifest.dependencies['uws-pack'] = manifest.optionalDependencies['uws-pack'];
  delete manifest.optionalDependencies['uws-pack'];
  delete manifest.devDependencies['uws-pack'];
  writeFileSync(manifestPath, `${JSON.stringify(manifest, undefined, 2)}\n`);
}

const { cpu, out } = parseFlags();
if (!['x64', 'arm64'].includes(cpu)) fail(`--cpu must be x64 or arm64, not ${cpu}`);
if (!existsSync(join(root, 'dist/src/main.js'))) fail('nothing is built: run npm run build');

const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
const tarball = resolve(out, `orlop-server-${version}-linux-${cpu}.tgz`);
const staging = mkdtempSync(join(tmpdir(), 'orlop-pack-'));
try {
  const quiet = ['--ignore-scripts', '--loglevel=error'];
  run(root, 'npm', 'pack', ...quiet, '--pack-destination', staging);
  run(staging, 'tar', '-xzf', `orlop-${version}.tgz`);
  const unpacked = join(staging, 'package');
  copyFileSync(join(root, 'package-lock.json'), join(unpacked, 'package-lock.json'));
  requireUwsPack(join(unpacked, 'package.json'));
  const target = ['--os=linux', `--cpu=${cpu}`, '--libc=glibc'];
  run(unpacked, 'npm', 'ci', ...quiet, ...target, '--omit=dev', '--no-audit', '--prefer-offline');
  // This package carries the binaries of all platforms, over 100 MB in total.
  const binaries = join(unpacked, 'node_modules/uws-pack/dist/bin');
  for (const name of readdirSync(binaries)) {
    if (!name.startsWith(`uws_linux_${cpu}_`)) rmSync(join(binaries, name));
  }
  mkdirSync(out, { recursive: true });
  run(staging, 'tar', '-czf', tarball, 'package');
} finally {
  rmSync(staging, { recursive: true, force: true });
}
process.stdout.write(`${tarball}\n`);
