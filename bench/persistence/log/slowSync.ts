/**
 * Simulates a slower disk. Fsync latency varies more between machines than anything else, so
 * servers can be started with a preloaded library that enforces a minimum.
 */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { packageFile } from '../../../src/base/packageRoot.js';

/**
 * Returns the environment that makes a server's syncs take at least `syncMs`. Compiles the library
 * into `directory`, which must outlive the server. Throws if there is no C compiler.
 */
export function slowSync(directory: string, syncMs: number): NodeJS.ProcessEnv {
  const library = join(directory, 'slowSync.so');
  const source = packageFile('bench', 'persistence', 'log', 'slowSync.c');
  execFileSync('cc', ['-O2', '-shared', '-fPIC', '-o', library, source]);
  return { LD_PRELOAD: library, SYNC_US: String(Math.round(syncMs * 1000)) };
}
