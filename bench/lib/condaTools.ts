/** Pinned programs from conda-forge, installed on first use and kept outside the repository. */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdir } from 'node:fs/promises';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';

export const CACHE = join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'orlop');

// The marker is written last, so that an interrupted installation is repeated.
const INSTALL = `
  prefix=$1; shift
  [ -e "$prefix/.complete" ] && exit
  command -v micromamba >/dev/null ||
    { echo 'micromamba is missing. See https://mamba.readthedocs.io' >&2; exit 1; }
  rm -rf "$prefix"
  micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge "$@"
  touch "$prefix/.complete"
`;

/**
 * Returns the `bin` directory of an environment with `packages`, each given as `name=version`.
 * Test files may call it at the same time: one installs, and the others wait for its lock.
 *
 * @throws if a package is not pinned, or if micromamba is missing or fails.
 */
export async function condaTools(name: string, packages: readonly string[]): Promise<string> {
  const unpinned = packages.find((spec) => !/^[\w.-]+=\d/.test(spec));
  if (unpinned !== undefined) throw new Error(`${unpinned} is not pinned: write name=version`);
  const digest = createHash('sha256').update(packages.toSorted().join(' ')).digest('hex');
  const prefix = join(CACHE, `${name}-${digest.slice(0, 12)}`);
  await mkdir(CACHE, { recursive: true });
  const install = ['sh', '-ec', INSTALL, 'install', prefix, ...packages];
  await promisify(execFile)('flock', [`${prefix}.lock`, ...install]).catch((error: unknown) => {
    const reason = error instanceof Error && 'stderr' in error && error.stderr;
    throw new Error(`failed to install ${packages.join(' ')}: ${reason || error}`);
  });
  return join(prefix, 'bin');
}
