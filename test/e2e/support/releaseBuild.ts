/** Builds a release from the history of the repository, unchanged. */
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
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { packageFile, packageRoot } from '../../../src/base/packageRoot.js';
import { git, PREVIOUS_RELEASE } from '../../support/releases.js';

const MAIN = join('dist', 'src', 'main.js');
const LOCK_FILE = 'package-lock.json';
/** The build targets that a node, the command line and the client need. */
const TARGETS = ['release', 'lua', 'bundle', 'javascript'];

const run = promisify(execFile);

function lockedPackages(folder: string): Map<string, string | undefined> {
  const { packages } = JSON.parse(readFileSync(join(folder, LOCK_FILE), 'utf8')) as {
    packages: Record<string, { version?: string }>;
  };
  const dependencies = Object.entries(packages).filter(([path]) => path !== '');
  return new Map(dependencies.map(([path, { version }]) => [path, version]));
}

async function installDependencies(folder: string): Promise<void> {
  const installed = lockedPackages(packageRoot());
  if ([...lockedPackages(folder)].every(([path, version]) => installed.get(path) === version))
    symlinkSync(packageFile('node_modules'), join(folder, 'node_modules'));
  else await run('npm', ['ci', '--ignore-scripts', '--no-audit'], { cwd: folder });
}

async function build(commit: string, folder: string): Promise<void> {
  const archive = join(folder, 'source.tar');
  git('archive', '--output', archive, commit);
  await run('tar', ['-xf', archive], { cwd: folder });
  rmSync(archive);
  await installDependencies(folder);
  // The release's build keeps this checkout's Lua if the stamp shows that its inputs are the same.
  for (const path of [join('build', 'lua.wasm'), join('build', 'stamps', 'lua')])
    cpSync(packageFile(path), join(folder, path));
  await run(process.execPath, [join('scripts', 'build.mjs'), ...TARGETS], { cwd: folder });
}

/**
 * Resolves to the entry point of a release, for `ServerOptions.main`. The build stays in the
 * temporary folder for later runs.
 */
export async function buildRelease(commit: string = PREVIOUS_RELEASE.commit): Promise<string> {
  // The build may share the dependencies of this checkout.
  const inputs = createHash('sha256').update(commit).update(packageRoot());
  const key = inputs.update(readFileSync(packageFile(LOCK_FILE))).digest('hex');
  const folder = join(tmpdir(), `orlop-release-${key.slice(0, 16)}`);
  const main = join(folder, MAIN);
  if (existsSync(main)) return main;
  const unfinished = mkdtempSync(`${folder}-`);
  try {
    await build(commit, unfinished);
    // Another run may have finished first.
    if (!existsSync(main)) renameSync(unfinished, folder);
  } finally {
    rmSync(unfinished, { recursive: true, force: true });
  }
  return main;
}
