/**
 * Builds what has changed: both builds of the core, the console and the bundle in `build/`, and
 * `dist/`. A target is skipped when its inputs and its outputs have the same content as after its
 * last build. Types are not checked here; `npm run check` does that.
 */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';

process.chdir(fileURLToPath(new URL('..', import.meta.url)));

const STAMPS = join('build', 'stamps');
const TSC_STATE = join(STAMPS, 'tsc.tsbuildinfo');
const TSC_OUTPUT = /\.(js|js\.map|d\.ts)$/;

const readJson = (path) => JSON.parse(readFileSync(path, 'utf8'));

function filesUnder(folder) {
  if (!existsSync(folder)) return [];
  return readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    const path = join(folder, entry.name);
    // The packages that `test:compat` and `test:adapters` install are no input of the build.
    if (entry.name === 'node_modules') return [];
    return entry.isDirectory() ? filesUnder(path) : [path];
  });
}

function sourcesUnder(folders) {
  return folders.flatMap(filesUnder).filter((path) => /(?<!\.test)\.ts$/.test(path));
}

/** A hash of the names and contents of those files that exist, and of `text`. */
function hashOf(paths, text = '') {
  const hash = createHash('sha256').update(text);
  for (const path of [...new Set(paths)].filter(existsSync).sort()) {
    hash.update(`${path}\0`).update(readFileSync(path)).update('\0');
  }
  return hash.digest('hex');
}

async function runNode(args) {
  const [code] = await once(spawn(process.execPath, args, { stdio: 'inherit' }), 'exit');
  if (code !== 0) throw new Error(`failed: node ${args.join(' ')}`);
}

/** `name` is a target of `asconfig.json`, in which the compiler would not find a transform. */
function coreTarget(name, transforms = []) {
  const args = ['assembly/index.ts', '--config', 'asconfig.json', '--target', name];
  for (const path of transforms) args.push('--transform', `./${path}`);
  const { outFile, textFile } = readJson('asconfig.json').targets[name];
  const compiler = 'node_modules/assemblyscript';
  const tools = ['asconfig.json', `${compiler}/package.json`, ...transforms];
  return {
    name,
    args,
    inputs: [...tools, ...sourcesUnder(['assembly'])],
    outputs: () => [outFile, textFile],
    build: () => runNode([`${compiler}/bin/asc.js`, ...args]),
  };
}

/** The compiler leaves behind what it made of a source that was since deleted or renamed. */
function removeStaleOutputs() {
  for (const path of filesUnder('dist').filter((one) => TSC_OUTPUT.test(one))) {
    if (!existsSync(relative('dist', path).replace(TSC_OUTPUT, '.ts'))) rmSync(path);
  }
}

function typescriptTarget() {
  // Whole top-level folders, because test/sim imports from other parts of test/.
  const folders = readJson('tsconfig.json').include.map((path) => path.split('/')[0]);
  const args = [
    '-p',
    'tsconfig.json',
    '--noCheck',
    '--incremental',
    '--tsBuildInfoFile',
    TSC_STATE,
  ];
  return {
    name: 'typescript',
    args,
    inputs: ['tsconfig.json', 'package.json', ...sourcesUnder(folders)],
    outputs: () => filesUnder('dist'),
    async build(outputsAreIntact) {
      // An incremental build trusts its state, and would not restore a missing or changed output.
      if (!outputsAreIntact) rmSync(TSC_STATE, { force: true });
      await runNode(['node_modules/typescript/bin/tsc', ...args]);
      removeStaleOutputs();
      // The compiler does not set this, and npm's links to the command would break without it.
      chmodSync(readJson('package.json').bin.orlop, 0o755);
    },
  };
}

function consoleTarget() {
  const args = ['scripts/buildConsole.mjs'];
  const shared = sourcesUnder(['src/base', 'src/protocol', 'src/prompt']);
  return {
    name: 'console',
    args,
    inputs: [...args, 'package.json', ...filesUnder('src/console'), ...shared],
    outputs: () => filesUnder(join('build', 'console')),
    build: () => runNode(args),
  };
}

function bundleTarget() {
  const args = ['scripts/buildBundle.mjs'];
  const manifests = ['package.json', 'package-lock.json', 'tsconfig.json'];
  const licenses = filesUnder(join('scripts', 'licenses'));
  return {
    name: 'bundle',
    args,
    inputs: [...args, ...manifests, ...licenses, ...sourcesUnder(['src', 'workers'])],
    outputs: () => filesUnder(join('build', 'bundle')),
    build: () => runNode(args),
  };
}

async function buildIfChanged(target) {
  const stampPath = join(STAMPS, target.name);
  const stamp = existsSync(stampPath) ? readFileSync(stampPath, 'utf8').split(' ') : [];
  const inputs = hashOf(target.inputs, target.args.join(' '));
  const outputsAreIntact = stamp[1] === hashOf(target.outputs());
  if (stamp[0] === inputs && outputsAreIntact) return;
  console.error(`building ${target.name}`);
  rmSync(stampPath, { force: true });
  await target.build(outputsAreIntact);
  writeFileSync(stampPath, `${inputs} ${hashOf(target.outputs())}`);
}

mkdirSync(STAMPS, { recursive: true });
const cores = [coreTarget('release', ['scripts/inlineCore.mjs']), coreTarget('debug')];
const targets = [typescriptTarget(), bundleTarget(), consoleTarget(), ...cores];
const results = await Promise.allSettled(targets.map(buildIfChanged));
for (const { reason } of results.filter(({ status }) => status === 'rejected')) {
  console.error(reason.message);
  process.exitCode = 1;
}
