/** Reads a process's disk I/O counters from `/proc/PID/io`. */
import { readFileSync } from 'node:fs';

function countOf(pid: number, name: string): number {
  const io = readFileSync(`/proc/${pid}/io`, 'utf8');
  return Number(new RegExp(`^${name}: (\\d+)$`, 'm').exec(io)?.[1] ?? Number.NaN);
}

/** Bytes written to storage. Throws if the process does not exist. */
export const writtenBytesOf = (pid: number): number => countOf(pid, 'write_bytes');

/** Bytes read from storage, excluding page cache hits. Throws if the process does not exist. */
export const readBytesOf = (pid: number): number => countOf(pid, 'read_bytes');

/** Bytes written to files and sockets. Throws if the process does not exist. */
export const sentBytesOf = (pid: number): number => countOf(pid, 'wchar');
