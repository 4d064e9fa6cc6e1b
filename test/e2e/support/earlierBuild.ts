/** Builds the commit that upgrades are tested from. */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  cpSync,
  existsSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { packageFile, packageRoot } from '../../../src/base/packageRoot.js';

/** The previous release or, until there is one, a commit with the current peer protocol. */
export const EARLIER_COMMIT = 'f9214fc1dfbda4d565ad5cd701208e23b53fdf73';
/** The highest cluster version that it supports. */
export const EARLIER_VERSION = 1;

const MAIN = join('dist', 'src', 'main.js');
const LOCK_FILE = 'package-lock.json';

const run = promisify(execFile);

async function extract(folder: string): Promise<void> {
  const archive = join(folder, 'source.tar');
  const root = packageRoot();
  // In a container, the checkout may belong to another user.
  const git = ['-c', `safe.directory=${root}`, '-C', root];
  await run('git', [...git, 'archive', '--output', archive, EARLIER_COMMIT]).catch((cause) => {
    const advice = 'in a shallow clone, run "git fetch --unshallow"';
    throw new Error(`cannot read commit ${EARLIER_COMMIT} from git; ${advice}`, { cause });
  });
  await run('tar', ['-xf', archive], { cwd: folder });
  rmSync(archive);
}

async function installDependencies(folder: string): Promise<void> {
  if (readFileSync(join(folder, LOCK_FILE)).equals(readFileSync(packageFile(LOCK_FILE))))
    symlinkSync(packageFile('node_modules'), join(folder, 'node_modules'));
  else await run('npm', ['ci', '--ignore-scripts', '--no-audit'], { cwd: folder });
}

/** A commit that is no release may already support the version that the tests upgrade to. */
function limitVersions(folder: string): void {
  const path = join(folder, 'src', 'base', 'clusterVersion.ts');
  const source = readFileSync(path, 'utf8');
  writeFileSync(path, source.replace(/highest: \d+/, `highest: ${EARLIER_VERSION}`));
}

/** TypeScript refuses to declare a type that it has inferred through a linked `node_modules`. */
function omitDeclarations(folder: string): void {
  const path = join(folder, 'tsconfig.json');
  writeFileSync(path, readFileSync(path, 'utf8').replace('"declaration": true,', ''));
}

async function build(folder: string): Promise<void> {
  await extract(folder);
  limitVersions(folder);
  omitDeclarations(folder);
  await installDependencies(folder);
  // The build script keeps a core only if its stamp matches the sources of that commit.
  for (const core of ['release', 'debug']) {
    for (const name of [`core.${core}.wasm`, `core.${core}.wat`, join('stamps', core)]) {
      const path = packageFile('build', name);
      if (existsSync(path)) cpSync(path, join(folder, 'build', name));
    }
  }
  await run(process.execPath, [join('scripts', 'build.mjs')], { cwd: folder });
}

/**
 * Resolves to the entry point of `EARLIER_COMMIT`, for `ServerOptions.main`. The build stays in
 * the temporary folder for later runs. Needs the history of the repository.
 */
export async function buildEarlierCommit(): Promise<string> {
  // The build may share the dependencies of this checkout.
  const inputs = createHash('sha256').update(EARLIER_COMMIT).update(packageRoot());
  const key = inputs.update(readFileSync(packageFile(LOCK_FILE))).digest('hex');
  const folder = join(tmpdir(), `orlop-earlier-${key.slice(0, 16)}`);
  const main = join(folder, MAIN);
  if (existsSync(main)) return main;
  const unfinished = mkdtempSync(`${folder}-`);
  try {
    await build(unfinished);
    // Another run may have finished first.
    if (!existsSync(main)) renameSync(unfinished, folder);
  } finally {
    rmSync(unfinished, { recursive: true, force: true });
  }
  return main;
}
