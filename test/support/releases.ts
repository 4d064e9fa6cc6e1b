/** The releases whose data and clusters this build must take over, and access to their sources. */
import { execFileSync } from 'node:child_process';
import { packageRoot } from '../../src/base/packageRoot.js';

/** The release that clusters upgrade from node by node, and its highest cluster version. */
export const PREVIOUS_RELEASE = { commit: '5a0ba395', clusterVersion: 3 } as const;

/** The last release before each change of a stored format, and the latest. Each has a fixture. */
export const STORED_RELEASES = [
  '292c80ae',
  'cc819b5d',
  'e2cd034e',
  'bc885c9a',
  '5a0ba395',
] as const;

/** Runs git on the checkout, which needs its history. Returns the output. */
export function git(...args: string[]): Buffer {
  const root = packageRoot();
  // In a container, the checkout may belong to another user.
  const options = ['-c', `safe.directory=${root}`, '-C', root];
  try {
    return execFileSync('git', [...options, ...args], { stdio: 'pipe' });
  } catch (cause) {
    const advice = 'in a shallow clone, run "git fetch --unshallow"';
    throw new Error(`"git ${args.join(' ')}" failed; ${advice}`, { cause });
  }
}
