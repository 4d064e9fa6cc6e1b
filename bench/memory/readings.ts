/** Reads a running server's item count, resident set and self-reported memory usage. */
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { Connection } from '../lib/driver/connection.js';
import type { System } from '../lib/driver/messages.js';
import type { Server } from '../lib/servers.js';
import type { Reading } from './perItem.js';

/** Time for a server to finish background work, such as garbage collection. */
const SETTLE_MS = 300;

/** Parses the resident set size in bytes from `/proc/PID/status`. */
export function residentBytesIn(status: string): number {
  const kib = /^VmRSS:\s+(\d+) kB$/m.exec(status)?.[1];
  if (kib === undefined) throw new Error('no VmRSS in the process status');
  return Number(kib) * 1024;
}

/** Throws if the process does not exist. */
export function residentBytesOf(pid: number): number {
  return residentBytesIn(readFileSync(`/proc/${pid}/status`, 'utf8'));
}

/** A server's self-reported usage. */
export type ReportedUsage = Omit<Reading, 'residentBytes'>;

/** The fields of `/v1/stats` that the benchmark uses. */
export interface NodeStats {
  readonly items: { readonly count: number; readonly bytes: number };
  readonly memory: { readonly store_bytes: number };
  readonly segments: {
    readonly total: number;
    readonly free: number;
    readonly bytes: number;
  };
}

export async function nodeStatsOf(port: number): Promise<NodeStats> {
  const response = await fetch(`http://127.0.0.1:${port}/v1/stats`);
  if (!response.ok) throw new Error(`/v1/stats returned HTTP ${response.status}`);
  return (await response.json()) as NodeStats;
}

/** All memory except free segments, including the table, ghost and fixed overhead. */
export function nodeUsage({ items, memory, segments }: NodeStats): ReportedUsage {
  const accountedBytes = memory.store_bytes - segments.free * segments.bytes;
  return { items: items.count, accountedBytes };
}

function numberIn(text: string, name: string): number {
  const found = new RegExp(`^(?:STAT )?${name}[: ](\\d+)\r?$`, 'm').exec(text)?.[1];
  if (found === undefined) throw new Error(`the server did not report ${name}`);
  return Number(found);
}

/** Parses `INFO memory` and `DBSIZE`, subtracting the usage at startup. */
export function redisUsage(info: string, size: string): ReportedUsage {
  const items = /:(\d+)\r\n$/.exec(size)?.[1];
  if (items === undefined) throw new Error('the server did not report DBSIZE');
  const accountedBytes = numberIn(info, 'used_memory') - numberIn(info, 'used_memory_startup');
  return { items: Number(items), accountedBytes };
}

/** Parses `stats` and `stats slabs`: used chunks plus the hash table. */
export function memcachedUsage(stats: string, slabs: string): ReportedUsage {
  const chunks = [...slabs.matchAll(/^STAT (\d+):chunk_size (\d+)\r$/gm)];
  const chunkBytes = chunks.reduce(
    (sum, [, slab, size]) => sum + Number(size) * numberIn(slabs, `${slab}:used_chunks`),
    0,
  );
  const accountedBytes = chunkBytes + numberIn(stats, 'hash_bytes');
  return { items: numberIn(stats, 'curr_items'), accountedBytes };
}

type IsComplete = (got: string) => boolean;

async function sendCommand(port: number, request: string, isComplete: IsComplete): Promise<string> {
  const connection = await Connection.open(port);
  try {
    const bytes = Buffer.from(request);
    const response = await connection.exchange(bytes, (got) => isComplete(got.toString('latin1')));
    return response.toString('latin1');
  } finally {
    connection.close();
  }
}

const isCompleteInteger: IsComplete = (got) => /^:\d+\r\n$/.test(got);
const isCompleteStats: IsComplete = (got) => got.endsWith('END\r\n');

/** Whether `got` is a complete RESP bulk string. */
function isCompleteBulk(got: string): boolean {
  const head = /^\$(\d+)\r\n/.exec(got);
  return head !== null && got.length === head[0].length + Number(head[1]) + 2;
}

async function fetchUsage(system: System, port: number): Promise<ReportedUsage> {
  if (system === 'orlop') return nodeUsage(await nodeStatsOf(port));
  if (system === 'redis') {
    const info = await sendCommand(port, '*2\r\n$4\r\nINFO\r\n$6\r\nmemory\r\n', isCompleteBulk);
    return redisUsage(info, await sendCommand(port, '*1\r\n$6\r\nDBSIZE\r\n', isCompleteInteger));
  }
  const stats = await sendCommand(port, 'stats\r\n', isCompleteStats);
  return memcachedUsage(stats, await sendCommand(port, 'stats slabs\r\n', isCompleteStats));
}

/** Whether Redis or Valkey still holds an old hash table. Older releases do not report this. */
export async function isRehashing({ system, port }: Server): Promise<boolean> {
  if (system !== 'redis') return false;
  const info = await sendCommand(port, 'INFO memory\r\n', isCompleteBulk);
  return /^mem_overhead_db_hashtable_rehashing:[1-9]/m.test(info);
}

/** Waits for the server to settle, then takes a reading. */
export async function readingOf({ system, port, pid }: Server): Promise<Reading> {
  await sleep(SETTLE_MS);
  // jemalloc would keep the pages of freed hash tables resident for several more seconds.
  if (system === 'redis') await sendCommand(port, 'MEMORY PURGE\r\n', (got) => got.endsWith('\n'));
  const usage = await fetchUsage(system, port);
  return { ...usage, residentBytes: residentBytesOf(pid) };
}
