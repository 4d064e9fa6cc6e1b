/**
 * Installs the tarball of `npm pack` into an empty project, as a user would, and prints the disk
 * space of the largest packages and of all of them, as `du` counts it:
 *
 *   npm run size -- [--out DIRECTORY]
 *
 * `--out` keeps the project in that directory, which must not exist yet.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';

const root = fileURLToPath(new URL('..', import.meta.url));
const SHOWN_PACKAGES = 12;

function fail(message) {
  process.stderr.write(`size: ${message}\n`);
  process.exit(2);
}

function parseFlags() {
  try {
    return parseArgs({ options: { out: { type: 'string' } } }).values;
  } catch (error) {
    return fail(error.message);
  }
}

function run(cwd, command, ...args) {
  const stdio = ['ignore', 'pipe', 'inherit'];
  return execFileSync(command, args, { cwd, stdio, encoding: 'utf8' }).trim();
}

function install(project) {
  mkdirSync(project, { recursive: true });
  writeFileSync(join(project, 'package.json'), '{}\n');
  const pack = ['pack', '--ignore-scripts', '--loglevel=error', '--pack-destination', project];
  const tarball = run(root, 'npm', ...pack)
    .split('\n')
    .at(-1);
  const quiet = ['--no-audit', '--no-fund', '--loglevel=error'];
  run(project, 'npm', 'install', ...quiet, '--prefer-offline', `./${tarball}`);
}

/** The size of each path in `folder`, the largest first. */
function diskUsage(folder, paths) {
  return run(folder, 'du', '-sk', ...paths)
    .split('\n')
    .map((line) => line.split('\t'))
    .map(([kibibytes, name]) => ({ name, mebibytes: kibibytes / 1024 }))
    .sort((a, b) => b.mebibytes - a.mebibytes);
}

function report(modules) {
  // A scope counts as one package.
  const largest = diskUsage(modules, readdirSync(modules)).slice(0, SHOWN_PACKAGES);
  const total = { ...diskUsage(modules, ['.'])[0], name: `in all, on Node ${process.version}` };
  for (const { name, mebibytes } of [...largest, total]) {
    process.stdout.write(`${mebibytes.toFixed(1).padStart(6)} MiB  ${name}\n`);
  }
}

const { out } = parseFlags();
if (out !== undefined && existsSync(out)) fail(`${out} exists already`);
if (!existsSync(join(root, 'dist/src/main.js'))) fail('nothing is built: run npm run build');
run(root, process.execPath, 'scripts/build.mjs', 'declarations');

const project = resolve(out ?? mkdtempSync(join(tmpdir(), 'orlop-size-')));
try {
  install(project);
  report(join(project, 'node_modules'));
} finally {
  if (out === undefined) rmSync(project, { recursive: true, force: true });
}
