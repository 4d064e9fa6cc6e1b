/**
 * The unit in which a file system counts its space. On Linux that is `f_frsize`, which only recent
 * versions of Node report. The others have only `f_bsize`, the best size of a transfer. The two are
 * mostly equal, but virtiofs counts in 4 KiB and transfers 1 MiB, while NFS uses 1 MiB for both.
 */
import { spawnSync } from 'node:child_process';
import { getEnvironmentData, setEnvironmentData } from 'node:worker_threads';

/** A transfer size up to this is the block size too. */
const PAGE_BYTES = 4096;

interface BlockSizes {
  readonly bsize: number;
  readonly frsize?: number;
}

/** The first call for a folder may run `stat`. Threads that start later inherit its result. */
export function blockBytesOf(folder: string, { bsize, frsize }: BlockSizes): number {
  if (frsize) return frsize;
  if (bsize <= PAGE_BYTES || process.platform !== 'linux') return bsize;
  const key = `orlop block size of ${folder}`;
  const known = getEnvironmentData(key);
  if (typeof known === 'number') return known;
  const { stdout } = spawnSync('stat', ['-f', '-c', '%S', '--', folder], { encoding: 'utf8' });
  const bytes = Number(stdout) || bsize;
  setEnvironmentData(key, bytes);
  return bytes;
}
