/**
 * Machines differ most in how long their disks take to sync. So that the same machine shows what a
 * slower one would, servers are started with a sync of their own, which takes at least so long.
 */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { packageFile } from '../../../src/base/packageRoot.js';

/**
 * What a server's environment needs for its syncs to take at least `syncMs`. Compiles a library
 * into `folder`, which has to be there as long as the server; throws without a C compiler.
 */
export function slowSync(folder: string, syncMs: number): NodeJS.ProcessEnv {
  const library = join(folder, 'slowSync.so');
  const source = packageFile('bench', 'persistence', 'log', 'slowSync.c');
  execFileSync('cc', ['-O2', '-shared', '-fPIC', '-o', library, source]);
  return { LD_PRELOAD: library, SYNC_US: String(Math.round(syncMs * 1000)) };
}
