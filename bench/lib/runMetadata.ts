/** Records the commit, machine and flags of a benchmark run. */
import { execFileSync } from 'node:child_process';
import { cpus, release, totalmem } from 'node:os';
import { basename, resolve } from 'node:path';
import { packageRoot } from '../../src/base/packageRoot.js';

/** The folder of an installed `orlop` package, whose server runs in place of the checkout's. */
const { BENCH_PACKAGE } = process.env;

/** The entry script of the Orlop that is measured. */
export const ORLOP_MAIN = resolve(BENCH_PACKAGE ?? packageRoot(), 'dist', 'src', 'main.js');

/** Stored next to the rows of a run. */
export interface RunMetadata {
  readonly commit: string;
  readonly takenAt: string;
  readonly cpu: string;
  readonly cores: number;
  readonly memoryBytes: number;
  readonly kernel: string;
  readonly node: string;
  readonly isInstalled?: boolean;
  readonly flags: readonly string[];
}

function git(...args: string[]): string {
  try {
    return execFileSync('git', args, {
      cwd: packageRoot(),
      encoding: 'utf8',
      stdio: 'pipe',
    }).trim();
  } catch {
    return '';
  }
}

/** The checkout's commit, with `-dirty` if it has changes; `unknown` outside a repository. */
function commit(): string {
  const hash = git('rev-parse', '--short=12', 'HEAD');
  if (hash === '') return 'unknown';
  return git('status', '--porcelain', '--untracked-files=no') === '' ? hash : `${hash}-dirty`;
}

/** Collects the metadata of this run. */
export function collectMetadata(flags: readonly string[]): RunMetadata {
  const cores = cpus();
  return {
    commit: commit(),
    takenAt: new Date().toISOString(),
    cpu: cores[0]?.model ?? 'unknown',
    cores: cores.length,
    memoryBytes: totalmem(),
    kernel: release(),
    node: process.version,
    isInstalled: BENCH_PACKAGE !== undefined,
    // Local directories mean nothing to readers of published results.
    flags: flags.map((flag) => basename(flag)),
  };
}
