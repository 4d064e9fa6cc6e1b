/**
 * Measures the data log's write amplification. Half of the writes insert new keys and half
 * overwrite recent ones, on a node whose memory is full, so compaction runs continuously. The first
 * half of the run reaches that steady state; the second is measured with the kernel's I/O counters.
 */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { ORLOP } from '../../lib/binaries.js';
import { type Defer, temporaryDirectory } from '../../lib/cleanup.js';
import { writtenBytesOf } from '../../lib/processDisk.js';
import { rateText, table, UNMEASURED } from '../../lib/report.js';
import { Server } from '../../lib/servers.js';
import { KEY_BYTES, VALUE_BYTES } from '../../lib/workload.js';
import type { LogRow } from './rows.js';
import type { LogSettings } from './settings.js';
import { openDriver } from './throughput.js';

const MEMORY_MB = 128;
/** Small files, so that even a small memory spans many of them. */
const FLAGS = ['--data-file-size', '8mb'];
const OVERWRITES = 0.5;
const RECENT = 100_000;
const SLICE = 65_536;
/** Long enough for all acknowledged writes to reach the disk under `everysec`. */
const SETTLE_MS = 2500;

/** Measures write amplification, prints it and returns the row. */
export async function benchWrites(settings: LogSettings, defer: Defer): Promise<LogRow[]> {
  const root = temporaryDirectory(defer, settings.dir);
  const { threads, flags, print, writes } = settings;
  const data = { directory: join(root, 'log'), fsync: 'everysec' } as const;
  const options = { threads, memoryMb: MEMORY_MB, data, flags: [...FLAGS, ...flags] };
  const server = await Server.start('orlop', options, defer);
  const driver = await openDriver(server, 10);
  const written = async (): Promise<number> => {
    await sleep(SETTLE_MS);
    return writtenBytesOf(server.pid);
  };
  const slices = Math.ceil(writes / 2 / SLICE);
  let from = 0;
  const run = async (): Promise<void> => {
    for (let slice = 0; slice < slices; slice++) {
      const share = { overwrites: OVERWRITES, recent: RECENT };
      await driver.churn({ from, writes: SLICE, ...share });
      from += SLICE * (1 - OVERWRITES);
    }
  };
  await run();
  const before = await written();
  const startMs = performance.now();
  await run();
  const seconds = (performance.now() - startMs) / 1000;
  const bytes = (await written()) - before;
  await driver.close();
  const operations = slices * SLICE;
  const row = rowOf(operations / seconds, bytes / (operations * (KEY_BYTES + VALUE_BYTES)));
  print(table(['writes', 'throughput', 'bytes written per byte of user data'], [lineOf(row)]));
  return [row];
}

function rowOf(opsPerSecond: number, writtenPerByte: number): LogRow {
  return {
    ...UNMEASURED,
    system: ORLOP.id,
    server: ORLOP.name,
    scenario: 'log writes, 50 % overwrites',
    opsPerSecond,
    writtenPerByte: Number(writtenPerByte.toFixed(3)),
  };
}

function lineOf(row: LogRow): string[] {
  return [row.scenario, rateText(row.opsPerSecond), (row.writtenPerByte ?? 0).toFixed(2)];
}
