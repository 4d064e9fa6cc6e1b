/**
 * Packs the built package with its production dependencies, for Linux hosts without network:
 *
 *   npm run pack:server -- [--cpu x64|arm64] [--node VERSION] [--uws URL|none] [--out DIRECTORY]
 *
 * Prints the path of the tarball. The dependencies are exactly those of package-lock.json, without
 * the native addons that those hosts cannot load. The tarball runs on every version of Node, but
 * with `--node` it has uWebSockets.js only for that major version. From Node 24 on, that is the
 * makers' release, which is downloaded from GitHub or from the mirror in `--uws`. If that fails,
 * the tarball is packed without it.
 */
import { execFileSync } from 'node:child_process';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';

const root = fileURLToPath(new URL('..', import.meta.url));
/** By major version of Node, the ABI numbers for which uws-pack has binaries. */
const UWS_ABIS = { 20: '115', 21: '120', 22: '127' };
/** Those for which only the makers' release has binaries. */
const OFFICIAL_ABIS = { 24: '137', 26: '147' };
/** Release v20.69.0. A commit names its content, whereas a tag can be moved. */
const OFFICIAL_COMMIT = 'dddd8ffd1b2c28a66022160923ca92f064cdacb4';
const OFFICIAL_REPOSITORY = 'https://github.com/uNetworking/uWebSockets.js';
const OFFICIAL_URL = `${OFFICIAL_REPOSITORY}/archive/${OFFICIAL_COMMIT}.tar.gz`;
const DOWNLOAD_TIMEOUT_MS = 300_000;
const options = {
  uws: { type: 'string', default: OFFICIAL_URL },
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

/** The major version of `24` or `v24.1.0`. */
function majorOf(version) {
  const major = Number(/^v?(\d+)(\.\d+){0,2}$/.exec(version)?.[1]);
  if (!(major >= 20)) fail(`--node must be a version of Node from 20 on, not ${version}`);
  return major;
}

/** Adds the makers' release with one binary. Throws, and adds nothing, if that is not to be had. */
async function addOfficialUws(url, binary, staging, modules) {
  if (url === 'none') throw new Error('--uws is none');
  const response = await fetch(url, { signal: AbortSignal.timeout(DOWNLOAD_TIMEOUT_MS) });
  if (!response.ok) throw new Error(`the download failed with status ${response.status}`);
  const folder = join(staging, 'uws');
  mkdirSync(folder);
  await writeFile(`${folder}.tgz`, response.body);
  run(folder, 'tar', '-xzf', `${folder}.tgz`, '--strip-components=1');
  const names = readdirSync(folder);
  if (!names.includes(binary)) throw new Error(`the release has no ${binary}`);
  for (const name of names.filter((one) => one.endsWith('.node') && one !== binary))
    rmSync(join(folder, name));
  renameSync(folder, join(modules, 'uWebSockets.js'));
}

function warnOfPortable(error) {
  const problem = `packing without uWebSockets.js (${error.cause?.message || error.message})`;
  process.stderr.write(`pack:server: ${problem}; nodes will run the portable listener\n`);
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

const { cpu, node, uws, out } = parseFlags();
const major = node === undefined ? undefined : majorOf(node);
const abis = major === undefined ? Object.values(UWS_ABIS) : [UWS_ABIS[major] ?? []].flat();
if (!/^(none$|https?:\/\/)/.test(uws)) fail(`--uws must be a URL or none, not ${uws}`);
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
  if (major in OFFICIAL_ABIS) {
    const binary = `uws_linux_${cpu}_${OFFICIAL_ABIS[major]}.node`;
    await addOfficialUws(uws, binary, staging, join(unpacked, 'node_modules')).catch(
      warnOfPortable,
    );
  }
  mkdirSync(out, { recursive: true });
  run(staging, 'tar', '-czf', tarball, 'package');
} finally {
  rmSync(staging, { recursive: true, force: true });
}
process.stdout.write(`${tarball}\n`);
