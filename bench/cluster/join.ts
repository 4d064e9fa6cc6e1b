/**
 * The cost of a join. Three nodes with three copies are loaded with pipelined SETs at level `one`,
 * and a fourth node joins. The CPU time of all nodes per moved item is compared with that per
 * written item.
 *
 * The join has three phases: the migration, including the start of the new process; the repair
 * that follows its commit; and the cleanup a minute later. The wait for the cleanup counts only
 * if the nodes repair during it. Otherwise they are idle, and its CPU time is printed separately.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { ORLOP } from '../lib/binaries.js';
import type { Defer } from '../lib/cleanup.js';
import { hasTopology, OrlopCluster, replicationOf } from '../lib/deployment/orlop.js';
import { DriverProcess } from '../lib/driverProcess.js';
import { cpuSecondsOf } from '../lib/processCpu.js';
import { cpuRow, type Row, table } from '../lib/report.js';
import type { ServerProcess } from '../lib/serverProcess.js';
import { getJson } from '../lib/servers.js';
import { waitFor } from '../lib/waitFor.js';
import { keyText, VALUE_BYTES } from '../lib/workload.js';
import type { Flags, Print } from './benchmark.js';

const COPIES = 3;
const NEW_NODE = 'node-new';
const CONNECTIONS = 50;
/** The nodes' CPU time includes responding to these polls. */
const POLL_INTERVAL_MS = 500;
/** Slightly less than the delay between a commit and its cleanup. */
const CLEANUP_DELAY_MS = 58_000;
const SAMPLED_KEYS = 1000;

interface Phase {
  readonly name: string;
  readonly seconds: number;
  readonly cpuSeconds: number;
}

const poll = (what: string, isDone: () => Promise<boolean>): Promise<void> =>
  waitFor(what, isDone, POLL_INTERVAL_MS);

async function itemsOf(server: ServerProcess): Promise<number> {
  return (await getJson<{ items: { count: number } }>(server, '/v1/stats')).items.count;
}

/** Waits until the nodes together hold exactly `COPIES` copies of `keys` keys. */
function waitForCopies(servers: readonly ServerProcess[], keys: number): Promise<void> {
  return poll(`${COPIES} copies of each key`, async () => {
    const counts = await Promise.all(servers.map(itemsOf));
    return counts.reduce((sum, count) => sum + count) === COPIES * keys;
  });
}

/** Waits until the last of `servers` and each other node have repaired from each other. */
async function waitForRepairs(servers: readonly ServerProcess[], sinceMs: number): Promise<void> {
  for (const server of servers) {
    await poll('repair', async () => {
      const { peers } = await replicationOf(server);
      const seconds = (performance.now() - sinceMs) / 1000;
      const awaited = peers.filter(({ id }) => server === servers.at(-1) || id === NEW_NODE);
      // The reported age is rounded.
      return awaited.every(
        ({ last_repair: last }) => last?.complete && last.seconds_ago + 0.5 < seconds,
      );
    });
  }
}

/** The number of repair sessions that the nodes have completed. */
async function repairRuns(servers: readonly ServerProcess[]): Promise<number> {
  const all = await Promise.all(servers.map(replicationOf));
  return all.reduce((sum, { repairs }) => sum + repairs.runs, 0);
}

/** Measures `run`, which may add to `servers`. */
async function measure(
  name: string,
  servers: readonly ServerProcess[],
  run: () => Promise<void>,
): Promise<Phase> {
  const cpuSeconds = (): number => servers.reduce((sum, { pid }) => sum + cpuSecondsOf(pid), 0);
  const [startMs, before] = [performance.now(), cpuSeconds()];
  await run();
  return { name, seconds: (performance.now() - startMs) / 1000, cpuSeconds: cpuSeconds() - before };
}

async function write(servers: readonly ServerProcess[], keys: number): Promise<Phase> {
  const { port, pid } = servers[0] as ServerProcess;
  const driver = await DriverProcess.open({ system: 'orlop', port, pid, connections: CONNECTIONS });
  try {
    return await measure('write', servers, async () => {
      await driver.churn({ from: 0, writes: keys, overwrites: 0, recent: 1 });
      await waitForCopies(servers, keys);
    });
  } finally {
    await driver.close();
  }
}

/** Starts another node, and waits for the commit of its migration. */
async function addNode(cluster: OrlopCluster): Promise<void> {
  await cluster.add();
  await poll('the migration', () => hasTopology(cluster.at(COPIES), COPIES + 1));
}

/** Reads evenly spaced keys through a node, which serves those that it owns from its own store. */
async function verifyValues({ port }: ServerProcess, keys: number): Promise<void> {
  for (let key = 0; key < keys; key += Math.ceil(keys / SAMPLED_KEYS)) {
    const response = await fetch(`http://127.0.0.1:${port}/v1/keys/${keyText(key)}`, {
      headers: { 'orlop-routing': 'nearest' },
    });
    const { byteLength } = await response.arrayBuffer();
    if (!response.ok || byteLength !== VALUE_BYTES)
      throw new Error(`the new node lacks ${keyText(key)}: status ${response.status}`);
  }
}

function report(written: Phase, phases: readonly Phase[], keys: number, moved: number): string[] {
  const sum = (of: 'seconds' | 'cpuSeconds'): number =>
    phases.reduce((total, phase) => total + phase[of], 0);
  const join = { name: 'join', seconds: sum('seconds'), cpuSeconds: sum('cpuSeconds') };
  const cells = ({ name, seconds, cpuSeconds }: Phase, items: number): string[] => [
    name,
    String(items),
    ...[seconds, cpuSeconds, (cpuSeconds * 1e6) / items].map((value) => value.toFixed(2)),
  ];
  const lines = [cells(written, keys), ...[...phases, join].map((phase) => cells(phase, moved))];
  const ratioOf = ({ cpuSeconds }: Phase): number =>
    cpuSeconds / moved / (written.cpuSeconds / keys);
  const ratio = ratioOf(join);
  return [
    table(['phase', 'items', 'seconds', 'CPU seconds', 'CPU µs per item'], lines),
    `the migration alone / per written item: ${ratioOf(phases[0] ?? join).toFixed(2)}`,
    `CPU per moved item / per written item: ${ratio.toFixed(2)}`,
  ];
}

/** Runs the benchmark on `keys` keys. Throws if the new node lacks a key that it owns. */
export async function benchJoin({ keys }: Flags, print: Print, defer: Defer): Promise<Row[]> {
  const nameOf = (n: number): string => (n < COPIES ? `node-${n}` : NEW_NODE);
  const cluster = await new OrlopCluster(ORLOP, { nodes: COPIES, nameOf }, defer).start();
  const { servers } = cluster;
  print(`storing ${keys} keys`);
  const written = await write(servers, keys);
  print('adding a fourth node');
  const phases = [await measure('migration', servers, () => addNode(cluster))];
  const committedMs = performance.now();
  const added = cluster.at(COPIES);
  const moved = await itemsOf(added);
  phases.push(await measure('repair', servers, () => waitForRepairs(servers, committedMs)));
  print('waiting for the cleanup');
  const waitMs = Math.max(0, committedMs + CLEANUP_DELAY_MS - performance.now());
  const runs = await repairRuns(servers);
  const wait = await measure('wait', servers, () => sleep(waitMs));
  if ((await repairRuns(servers)) > runs) phases.push({ ...wait, name: 'further repair' });
  else print(`idle for ${wait.seconds.toFixed(0)} s: ${wait.cpuSeconds.toFixed(2)} CPU seconds`);
  phases.push(await measure('cleanup', servers, () => waitForCopies(servers, keys)));
  if ((await itemsOf(added)) !== moved) throw new Error('the migration missed some keys');
  await verifyValues(added, keys);
  for (const text of report(written, phases, keys, moved)) print(text);
  const joinSeconds = phases.reduce((sum, { cpuSeconds }) => sum + cpuSeconds, 0);
  return [
    cpuRow('orlop', 'cluster join, written item', (written.cpuSeconds * 1e9) / keys),
    cpuRow('orlop', 'cluster join, moved item', (joinSeconds * 1e9) / moved),
  ];
}
