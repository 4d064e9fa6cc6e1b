/**
 * `npm run bench:losses` measures what each fault loses, and how long writes pause.
 *
 * A client pushes 1,000 elements a second to a list on its master, and one beside each replica
 * pushes 50. The table has the acknowledged elements that are missing after the fault. Redis runs
 * with an AOF and three sentinels that wait 2 s, and without `min-replicas-to-write`.
 */
import { Command } from 'commander';
import { baselineAt } from '../../../bench/lib/binaries.js';
import { oneOf, positiveInteger, selectedOr } from '../../../bench/lib/commandLine.js';
import { peerProgram } from '../../../bench/lib/currentPeers.js';
import { median, table } from '../../../bench/lib/report.js';
import { networkProblem } from '../cluster/network.js';
import { DURABLE_DATABASE, type Use, withOrlop, withRedis } from './deployments.js';
import { FAULTS, type Loss, measureLoss, SAMPLES, sampleUnreplicated } from './measurements.js';

type Row = keyof typeof FAULTS | 'unreplicated';
const ROWS = [...Object.keys(FAULTS), 'unreplicated'] as Row[];
const SYSTEMS = ['cache', 'durable', 'redis'];

const program = new Command('bench:losses')
  .description('Measures what faults lose in Orlop and in Redis. Needs root.')
  .argument('[rows...]', `any of ${ROWS.join(', ')} (default: all)`, oneOf('rows', ROWS))
  .option('--system <names...>', `${SYSTEMS.join(', ')} (default: all)`, oneOf('systems', SYSTEMS))
  .option('--baseline <directory>', 'also measure the cache of another built checkout')
  .option('--rounds <number>', 'repetitions of each fault', positiveInteger, 1)
  .parse();
const flags = program.opts<{ system?: string[]; baseline?: string; rounds: number }>();

/** Each measurement gets new servers: Sentinel delays a failover that follows another. */
async function deploy(system: string, row: Row, use: Use): Promise<void> {
  if (system === 'redis') {
    const path = await peerProgram('Redis', console.error);
    return withRedis(path, row === 'unreplicated' ? 'cluster' : 'sentinel', use);
  }
  const main = system === 'baseline' ? baselineAt(flags.baseline ?? '').path : undefined;
  return withOrlop(system === 'durable' ? DURABLE_DATABASE : 0, main, use);
}

async function measure(system: string, row: Row): Promise<string> {
  if (row === 'unreplicated') {
    const samples: number[] = [];
    await deploy(system, row, async (it) => void samples.push(...(await sampleUnreplicated(it))));
    const behind = samples.filter((writes) => writes > 0).length;
    return `in ${behind} of ${SAMPLES} samples, at most ${Math.max(...samples)} writes`;
  }
  const losses: Loss[] = [];
  while (losses.length < flags.rounds)
    await deploy(system, row, async (it) => void losses.push(await measureLoss(it, FAULTS[row])));
  const pausesMs = losses.flatMap(({ pauseMs }) => pauseMs ?? []);
  const pause = pausesMs.length > 0 ? `; paused ${(median(pausesMs) / 1000).toFixed(1)} s` : '';
  return `lost ${losses.map(({ lost, acked }) => `${lost} of ${acked}`).join(', ')}${pause}`;
}

for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(130));
const problem = networkProblem();
if (problem !== undefined) program.error(problem);

const systems = [...(flags.system ?? SYSTEMS), ...(flags.baseline ? ['baseline'] : [])];
const lines: string[][] = [];
for (const row of selectedOr(program, ROWS)) {
  const cells: string[] = [];
  for (const system of systems) {
    cells.push(await measure(system, row));
    console.error(`${row}, ${system}: ${cells.at(-1)}`);
  }
  lines.push([row, ...cells]);
}
console.log(table(['acknowledged writes', ...systems], lines));
