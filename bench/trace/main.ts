/**
 * `npm run bench -- trace`: replays traces to measure the store's miss ratio under each eviction
 * policy, and compares it with exact simulations and with Belady's optimum.
 */
import { existsSync } from 'node:fs';
import { basename } from 'node:path';
import { InputError, messageOf } from '../../src/base/errors.js';
import { didYouMean } from '../../src/base/suggestion.js';
import { type Binary, findPeers } from '../lib/binaries.js';
import { createPrinter, startRun } from '../lib/commandLine.js';
import { writeResult } from '../lib/report.js';
import { collectMetadata } from '../lib/runMetadata.js';
import { itemsFor } from './capacity.js';
import { readTraceFile } from './formats/traceFile.js';
import { type TraceFlags, traceCommand } from './options.js';
import { compareMemory, type MemoryRow, memorySummary, memoryTable } from './peers/equalMemory.js';
import { measurePoint, type Point, type TraceRow } from './point.js';
import { pointTable } from './pointTable.js';
import type { Stream } from './stream.js';
import { summary } from './summary.js';
import { generate, SYNTHETIC_TRACES } from './synthetic.js';

const EXIT_FAILED = 1;
const EXIT_USAGE = 2;

type Print = (text: string) => void;

function loadStream(name: string, flags: TraceFlags): Stream {
  const generated = SYNTHETIC_TRACES.find((candidate) => candidate === name);
  if (generated !== undefined) return generate(generated, flags);
  if (!existsSync(name)) {
    throw new InputError(`unknown trace ${name}${didYouMean(name, SYNTHETIC_TRACES)}`);
  }
  return readTraceFile(name, { type: flags.traceType, columns: flags.traceTypeParams });
}

/** The distinct capacities in items. */
function capacitiesOf(stream: Stream, flags: TraceFlags): number[] {
  return [...new Set(flags.capacity.map((capacity) => itemsFor(capacity, stream.keyCount)))];
}

async function measureStream(stream: Stream, flags: TraceFlags, print: Print): Promise<Point[]> {
  const points: Point[] = [];
  const plan = { policies: flags.policy, threads: flags.threads, promotion: flags.promotion };
  if (flags.policy.length === 0) return points;
  for (const capacity of capacitiesOf(stream, flags)) {
    const point = await measurePoint(stream, capacity, plan, (row, seconds) => {
      const rate = (row.requests / seconds / 1e6).toFixed(2);
      if (process.stderr.isTTY) process.stderr.write(`${progress(stream, row)}: ${rate} M/s\n`);
    });
    print(`\n${pointTable(point)}`);
    if (point.otherEvictions > 0) {
      print(`${point.otherEvictions} items were evicted for reasons other than the policy`);
    }
    points.push(point);
  }
  return points;
}

function progress(stream: Stream, { policy, threads, capacity }: TraceRow): string {
  return `${stream.name}, capacity ${capacity}, ${policy}, ${threads} threads`;
}

/** Compares Orlop with other servers at equal memory. */
async function comparePeers(
  stream: Stream,
  peers: readonly Binary[],
  flags: TraceFlags,
  print: Print,
): Promise<MemoryRow[]> {
  const rows: MemoryRow[] = [];
  const limits = { memoryBytes: flags.peerMemory, requests: flags.peerRequests };
  for (const capacity of capacitiesOf(stream, flags)) {
    const compared = await compareMemory(stream, capacity, peers, limits);
    print(`\n${memoryTable(compared)}`);
    rows.push(...compared);
  }
  return rows;
}

function listJson(rows: readonly object[]): string {
  return `[\n${rows.map((row) => `  ${JSON.stringify(row)}`).join(',\n')}\n]\n`;
}

/** Includes the trace name only if there are several traces. */
function rowsJson(rows: readonly TraceRow[], hasSeveral: boolean): string {
  return listJson(rows.map(({ trace, ...row }) => (hasSeveral ? { trace, ...row } : row)));
}

/** Writes the rows, if any, to the results directory. */
function save(name: string, rows: readonly object[]): void {
  if (rows.length === 0) return;
  // Keep local paths out of published results.
  const flags = process.argv.slice(2).map((flag) => basename(flag));
  writeResult(`${name}.json`, listJson(rows));
  writeResult(`${name}.about.json`, `${JSON.stringify(collectMetadata(flags), undefined, 2)}\n`);
}

async function main(): Promise<void> {
  const program = traceCommand().exitOverride(({ exitCode }) => {
    process.exit(exitCode === 0 ? 0 : EXIT_USAGE);
  });
  const flags = program.parse().opts<TraceFlags>();
  const print = createPrinter(flags.json);
  // Load all traces first, so that a wrong name fails immediately.
  const streams = flags.trace.map((name) => loadStream(name, flags));
  const { seconds } = startRun(print);
  const points: Point[] = [];
  const peerRows: MemoryRow[] = [];
  const hasPeers = flags.peers ?? !flags.json;
  const peers = hasPeers ? await findPeers(flags, print) : [];
  for (const stream of streams) {
    points.push(...(await measureStream(stream, flags, print)));
    if (hasPeers) peerRows.push(...(await comparePeers(stream, peers, flags, print)));
  }
  print(`\n${[...summary(points), ...memorySummary(peerRows)].join('\n')}`);
  print(`\nfinished in ${seconds()} s`);
  const rows = points.flatMap((point) => point.rows);
  if (flags.save) {
    save('trace', rows);
    save('trace-peers', peerRows);
  }
  if (flags.json) process.stdout.write(rowsJson(rows, streams.length > 1));
}

// Exit explicitly, so that the exit handlers stop the child servers.
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit());

main().catch((error: unknown) => {
  process.stderr.write(`bench trace: ${messageOf(error)}\n`);
  process.exitCode = error instanceof InputError ? EXIT_USAGE : EXIT_FAILED;
});
