/**
 * Packs the built package with its production dependencies, for Linux hosts without network:
 *
 *   npm run pack:server -- [--cpu x64|arm64] [--node VERSION] [--out DIRECTORY]
 *
 * Prints the path of the tarball. The dependencies are exactly those of package-lock.json, without
 * the native addons that those hosts cannot load. The tarball runs on every version of Node, but
 * with `--node` it has uWebSockets.js only for that major version.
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
import { basename, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';

const root = fileURLToPath(new URL('..', import.meta.url));
/** By major version of Node, the ABI numbers for which uws-pack has binaries. */
const UWS_ABIS = { 20: '115', 21: '120', 22: '127' };
const options = {
  cpu: { type: 'string', default: 'x64' },
  node: { type: 'string' },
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

/** Those of `UWS_ABIS` that a version such as `22` or `v22.1.0` needs; without a version, all. */
function abisFor(version) {
  if (version === undefined) return Object.values(UWS_ABIS);
  const major = Number(/^v?(\d+)(\.\d+){0,2}$/.exec(version)?.[1]);
  if (!(major >= 20)) fail(`--node must be a version of Node from 20 on, not ${version}`);
  return major in UWS_ABIS ? [UWS_ABIS[major]] : [];
}

/** Not as an optional dependency, which npm 11 would skip on Node 20 because of its `engines`. */
function requireUwsPack(manifestPath) {
  const manifest = JSON.parse(readFileSync(manifestPath, 'utf8'));
  manifest.dependencies['uws-pack'] = manifest.devDependencies['uws-pack'];
  for (const group of ['devDependencies', 'peerDependencies', 'peerDependenciesMeta']) {
    delete manifest[group]['uws-pack'];
  }
  writeFileSync(manifestPath, `${JSON.stringify(manifest, undefined, 2)}\n`);
}

/** npm selects whole packages, but uws-pack, koffi and msgpackr-extract have several builds. */
function isForTarget(addon, cpu, abis) {
  const name = basename(addon);
  if (name.startsWith('uws_')) return abis.some((abi) => name === `uws_linux_${cpu}_${abi}.node`);
  const abi = /\.abi(\d+)\./.exec(name)?.[1];
  return !addon.includes('musl') && (abi === undefined || abis.includes(abi));
}

function removeOtherAddons(modules, cpu, abis) {
  for (const path of readdirSync(modules, { recursive: true })) {
    if (path.endsWith('.node') && !isForTarget(path, cpu, abis)) rmSync(join(modules, path));
  }
}

const { cpu, node, out } = parseFlags();
const abis = abisFor(node);
if (!['x64', 'arm64'].includes(cpu)) fail(`--cpu must be x64 or arm64, not ${cpu}`);
if (!existsSync(join(root, 'dist/src/main.js'))) fail('nothing is built: run npm run build');
run(root, process.execPath, 'scripts/build.mjs', 'declarations');

const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
const tarball = resolve(out, `orlop-server-${version}-linux-${cpu}.tgz`);
const staging = mkdtempSync(join(tmpdir(), 'orlop-pack-'));
try {
  const quiet = ['--ignore-scripts', '--loglevel=error'];
  run(root, 'npm', 'pack', ...quiet, '--pack-destination', staging);
  run(staging, 'tar', '-xzf', `orlop-${version}.tgz`);
  const unpacked = join(staging, 'package');
  copyFileSync(join(root, 'package-lock.json'), join(unpacked, 'package-lock.json'));
  if (abis.length > 0) requireUwsPack(join(unpacked, 'package.json'));
  const target = ['--os=linux', `--cpu=${cpu}`, '--libc=glibc'];
  run(unpacked, 'npm', 'ci', ...quiet, ...target, '--omit=dev', '--no-audit', '--prefer-offline');
  removeOtherAddons(join(unpacked, 'node_modules'), cpu, abis);
  mkdirSync(out, { recursive: true });
  run(staging, 'tar', '-czf', tarball, 'package');
} finally {
  rmSync(staging, { recursive: true, force: true });
}
process.stdout.write(`${tarball}\n`);
