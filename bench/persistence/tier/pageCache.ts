/** A benchmark machine can usually cache the whole tier in RAM, which a production one cannot. */
import { spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';

/**
 * Evicts the clean pages of a directory's files from the page cache. Node.js has no
 * `posix_fadvise`; GNU `dd` calls it and needs no privileges. Files may be deleted concurrently.
 */
export function dropFromPageCache(directory: string): void {
  for (const name of readdirSync(directory)) {
    const { error } = spawnSync('dd', [`if=${join(directory, name)}`, 'iflag=nocache', 'count=0']);
    if (error !== undefined) throw error;
  }
}
