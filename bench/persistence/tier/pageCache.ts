/** A tier is for machines whose memory does not hold it; that of a bench's machine usually does. */
import { spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';

/**
 * Has the kernel forget what it keeps of a folder's files, as far as that is on disk. Node lacks
 * `posix_fadvise`; GNU `dd` calls it, and needs no privileges. A file may be gone meanwhile.
 */
export function dropFromPageCache(folder: string): void {
  for (const name of readdirSync(folder)) {
    const { error } = spawnSync('dd', [`if=${join(folder, name)}`, 'iflag=nocache', 'count=0']);
    if (error !== undefined) throw error;
  }
}
