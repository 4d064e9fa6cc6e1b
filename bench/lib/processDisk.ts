/** What a process has had read from disks and written to them, as the kernel counts it. */
import { readFileSync } from 'node:fs';

function countOf(pid: number, name: string): number {
  const io = readFileSync(`/proc/${pid}/io`, 'utf8');
  return Number(new RegExp(`^${name}: (\\d+)$`, 'm').exec(io)?.[1] ?? Number.NaN);
}

/** Bytes so far. Throws when there is no such process. */
export const writtenBytesOf = (pid: number): number => countOf(pid, 'write_bytes');

/** Bytes so far, without what the page cache had. Throws when there is no such process. */
export const readBytesOf = (pid: number): number => countOf(pid, 'read_bytes');
