/**
 * `SET` and `WAIT 1` through the plain Redis port of one Orlop node of three, which have three
 * copies of each key, against a Redis primary with two replicas. Each pair waits for a round trip
 * to a replica, so the throughput is compared, and not only the CPU time.
 */
import { Connection } from '../commands/connection.js';
import { VALUE } from '../commands/examples.js';
import { closedLoop, type Load } from '../commands/load.js';
import { deploy, type RunningSetup, SETUPS } from '../commands/setups.js';
import { baselineAt, findPeers, ORLOP } from '../lib/binaries.js';
import { type Defer, withCleanup } from '../lib/cleanup.js';
import { cpuSecondsOfAll } from '../lib/cpuComparison.js';
import { cpuRow, median, medianRatio, type Row, rateText, table, usText } from '../lib/report.js';
import { encodeCommands } from '../lib/respCalls.js';
import { isSelected, type Settings } from '../lib/settings.js';

const CONNECTIONS = [20, 1];
const KEYS = 10_000;
const WAIT = encodeCommands([['WAIT', '1', '5000']]);
/** Three servers compile their code on the cores that also run the load. */
const WARM_UP_MS = 8000;

/** An operation is a `SET`, and after its reply a `WAIT`. */
async function openLoad(target: RunningSetup, connections: number, defer: Defer): Promise<Load> {
  const callers: (() => Promise<void>)[] = [];
  const sets = Array.from({ length: KEYS }, (_, n) =>
    encodeCommands([['SET', `string:${n}`, VALUE]]),
  );
  let turn = 0;
  while (callers.length < connections) {
    const connection = await Connection.open(target.port);
    defer(() => connection.close());
    callers.push(async () => {
      await connection.send(sets[turn++ % KEYS] as Buffer, 1);
      await connection.send(WAIT, 1);
      if (connection.zeros > 0) throw new Error('WAIT found no replica');
    });
  }
  return closedLoop(callers);
}

async function compare(
  deployments: readonly RunningSetup[],
  connections: number,
  { rounds, measuredMs }: Settings,
  defer: Defer,
) {
  const sides = [];
  for (const deployment of deployments) {
    const load = await openLoad(deployment, connections, defer);
    await load(WARM_UP_MS);
    sides.push({ ...deployment, load, rates: [] as number[], cpuNs: [] as number[] });
  }
  for (let round = 0; round < rounds; round++) {
    for (const { load, pids, rates, cpuNs } of sides) {
      const [startMs, cpuBefore] = [performance.now(), cpuSecondsOfAll(pids)];
      const pairs = await load(measuredMs);
      rates.push((1000 * pairs) / (performance.now() - startMs));
      cpuNs.push((1e9 * (cpuSecondsOfAll(pids) - cpuBefore)) / pairs);
    }
  }
  return sides;
}

export async function benchWait(settings: Settings): Promise<Row[]> {
  const [redis] = await findPeers(settings, settings.print, ['redis']);
  if (redis === undefined) return [];
  const rows: Row[] = [];
  const lines: string[][] = [];
  const deployments: RunningSetup[] = [];
  for (const binary of [ORLOP, ...settings.baseline.map(baselineAt), redis])
    deployments.push(await deploy(binary, SETUPS.forwarding, settings.defer));
  for (const connections of CONNECTIONS) {
    const name = connections === 1 ? 'one connection' : `${connections} connections`;
    if (!isSelected(settings, name)) continue;
    const sides = await withCleanup((defer) => compare(deployments, connections, settings, defer));
    for (const { binary, rates, cpuNs } of sides) {
      const row = cpuRow(binary.id, `wait ${name}`, median(cpuNs));
      rows.push({ ...row, server: binary.name, opsPerSecond: median(rates) });
      const ratio = medianRatio(rates, sides.at(-1)?.rates ?? []).toFixed(2);
      lines.push([
        `${name}, ${binary.name}`,
        rateText(median(rates)),
        usText(row.cpuUsPerOp),
        ratio,
      ]);
    }
  }
  settings.print(
    table(['SET and WAIT 1', 'pairs', 'server CPU µs', `rate ÷ ${redis.name}`], lines),
  );
  return rows;
}
