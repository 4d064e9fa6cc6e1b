/**
 * `npm run bench -- memory`. Prints tables, and writes the rows and run metadata to
 * `bench/results/`.
 */
import { Command, InvalidArgumentError } from 'commander';
import { type PeerFlags, withPeerOptions } from '../lib/binaries.js';
import {
  createPrinter,
  oneOf,
  positiveInteger,
  runBench,
  selectedOr,
  startRun,
} from '../lib/commandLine.js';
import { writeResult } from '../lib/report.js';
import { benchLive } from './live.js';
import { benchMember } from './member.js';
import { benchOverhead } from './overhead.js';
import {
  interferenceRow,
  interferenceTable,
  liveRow,
  liveTable,
  type MemoryRow,
  memoryJson,
  overheadRow,
  overheadTable,
} from './rows.js';
import type { MemorySettings } from './settings.js';

const PARTS = ['overhead', 'live', 'member'] as const;
type Part = (typeof PARTS)[number];

interface Flags extends PeerFlags, Pick<MemorySettings, 'rounds' | 'baseline'> {
  readonly json: boolean;
  readonly memory: number;
}

function parseMebibytes(text: string): number {
  const value = Number(text);
  if (Number.isInteger(value) && value >= 64) return value;
  throw new InvalidArgumentError('must be an integer of at least 64 (MiB)');
}

function commandLine(): Command {
  return new Command('bench memory')
    .description('Measures per-item overhead, memory utilization, and the size of a member.')
    .argument(
      '[parts...]',
      `parts to run: ${PARTS.join(', ')} (default: all)`,
      oneOf('parts', PARTS),
    )
    .option('--baseline <directory>', 'member: also measure another built checkout')
    .option('--rounds <number>', 'member: the median is reported (default: 5)', positiveInteger)
    .option('--json', 'print the rows as JSON; tables go to stderr', false)
    .option('--memory <mb>', 'memory per node or arena, in MiB', parseMebibytes, 256);
}

async function runPart(part: Part, settings: MemorySettings): Promise<MemoryRow[]> {
  settings.print(`\n${part}`);
  if (part === 'member') return benchMember(settings);
  if (part === 'live') {
    const { live, beside } = await benchLive(settings);
    settings.print(liveTable(live));
    settings.print(interferenceTable(beside));
    return [...live.map(liveRow), interferenceRow(beside)];
  }
  const results = await benchOverhead(settings);
  settings.print(overheadTable(results));
  return results.map(overheadRow);
}

async function main(): Promise<void> {
  const program = withPeerOptions(commandLine()).parse();
  const flags = program.opts<Flags>();
  const settings: MemorySettings = {
    memoryMb: flags.memory,
    peers: flags,
    rounds: flags.rounds,
    baseline: flags.baseline,
    print: createPrinter(flags.json),
  };
  const { about, seconds } = startRun(settings.print);
  const rows: MemoryRow[] = [];
  for (const part of selectedOr(program, PARTS)) rows.push(...(await runPart(part, settings)));
  writeResult('memory.json', memoryJson(rows));
  writeResult('memory.about.json', `${JSON.stringify(about, undefined, 2)}\n`);
  settings.print(`\nwrote ${rows.length} rows to bench/results/memory.json in ${seconds()} s`);
  if (flags.json) process.stdout.write(memoryJson(rows));
}

runBench('bench memory', main);
