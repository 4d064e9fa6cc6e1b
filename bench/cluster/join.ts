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
import { DriverProcess } from '../lib/driverProcess.js';
import { cpuSecondsOf } from '../lib/processCpu.js';
import { cpuRow, type Row, table } from '../lib/report.js';
import { Server } from '../lib/servers.js';
import { keyText, VALUE_BYTES } from '../lib/workload.js';
import type { Flags, Print } from './benchmark.js';
import { gossipPorts, LocalCluster } from './localCluster.js';

const COPIES = 3;
const NEW_NODE = 'node-new';
const CONNECTIONS = 50;
const MEMORY_MB = 256;
/** The nodes' CPU time includes responding to these polls. */
const POLL_INTERVAL_MS = 500;
const PHASE_TIMEOUT_MS = 600_000;
/** Slightly less than the delay between a commit and its cleanup. */
const CLEANUP_DELAY_MS = 58_000;
const SAMPLED_KEYS = 1000;

interface Nodes {
  readonly nodes: readonly { readonly gossip_port: number }[];
  readonly topology?: { readonly members: readonly unknown[]; readonly migrating: boolean };
}

interface Replication {
  readonly repairs: { readonly runs: number };
  readonly peers: readonly {
    readonly id: string;
    readonly last_repair?: { readonly seconds_ago: number; readonly complete: boolean };
  }[];
}

interface Phase {
  readonly name: string;
  readonly seconds: number;
  readonly cpuSeconds: number;
}

async function getJson<T>({ port }: Server, path: string): Promise<T> {
  return (await (await fetch(`http://127.0.0.1:${port}${path}`)).json()) as T;
}

async function itemsOf(server: Server): Promise<number> {
  return (await getJson<{ items: { count: number } }>(server, '/v1/stats')).items.count;
}

async function waitFor(what: string, isDone: () => Promise<boolean>): Promise<void> {
  const deadlineMs = performance.now() + PHASE_TIMEOUT_MS;
  while (!(await isDone())) {
    if (performance.now() > deadlineMs) throw new Error(`timed out waiting for ${what}`);
    await sleep(POLL_INTERVAL_MS);
  }
}

/** Waits until the nodes together hold exactly `COPIES` copies of `keys` keys. */
function waitForCopies(servers: readonly Server[], keys: number): Promise<void> {
  return waitFor(`${COPIES} copies of each key`, async () => {
    const counts = await Promise.all(servers.map(itemsOf));
    return counts.reduce((sum, count) => sum + count) === COPIES * keys;
  });
}

/** Waits until the last of `servers` and each other node have repaired from each other. */
async function waitForRepairs(servers: readonly Server[], sinceMs: number): Promise<void> {
  for (const server of servers) {
    await waitFor('repair', async () => {
      const { peers } = await getJson<Replication>(server, '/cache/replication');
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
async function repairRuns(servers: readonly Server[]): Promise<number> {
  const all = await Promise.all(
    servers.map((server) => getJson<Replication>(server, '/cache/replication')),
  );
  return all.reduce((sum, { repairs }) => sum + repairs.runs, 0);
}

/** Measures `run`, which may add to `servers`. */
async function measure(
  name: string,
  servers: readonly Server[],
  run: () => Promise<void>,
): Promise<Phase> {
  const cpuSeconds = (): number => servers.reduce((sum, { pid }) => sum + cpuSecondsOf(pid), 0);
  const [startMs, before] = [performance.now(), cpuSeconds()];
  await run();
  return { name, seconds: (performance.now() - startMs) / 1000, cpuSeconds: cpuSeconds() - before };
}

async function write(servers: readonly Server[], keys: number): Promise<Phase> {
  const { system, port, pid } = servers[0] as Server;
  const driver = await DriverProcess.open({ system, port, pid, connections: CONNECTIONS });
  try {
    return await measure('write', servers, async () => {
      await driver.churn({ from: 0, writes: keys, overwrites: 0, recent: 1 });
      await waitForCopies(servers, keys);
    });
  } finally {
    await driver.close();
  }
}

/** Starts another node, adds it to `servers`, and waits for the commit of its migration. */
async function addNode(servers: Server[]): Promise<void> {
  const [port] = await gossipPorts(1);
  const { nodes } = await getJson<Nodes>(servers[0] as Server, '/cache/cluster/nodes');
  const seeds = nodes.map((node) => `127.0.0.1:${node.gossip_port}`).join(',');
  const flags = ['--name', NEW_NODE, '--gossip-port', `${port}`, '--join', seeds];
  const options = { threads: 1, memoryMb: MEMORY_MB, startTimeoutMs: PHASE_TIMEOUT_MS, flags };
  const added = await Server.start('orlop', options);
  servers.push(added);
  await waitFor('the migration', async () => {
    const { topology } = await getJson<Nodes>(added, '/cache/cluster/nodes');
    return topology?.members.length === servers.length && !topology.migrating;
  });
}

/** Reads evenly spaced keys through a node, which serves those that it owns from its own store. */
async function verifyValues({ port }: Server, keys: number): Promise<void> {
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
export async function benchJoin({ keys }: Flags, print: Print): Promise<Row[]> {
  const cluster = await LocalCluster.start(COPIES, 0, 0);
  const servers = [...cluster.servers];
  try {
    print(`storing ${keys} keys`);
    const written = await write(servers, keys);
    print('adding a fourth node');
    const phases = [await measure('migration', servers, () => addNode(servers))];
    const committedMs = performance.now();
    const added = servers.at(-1) as Server;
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
  } finally {
    await Promise.all(servers.map((server) => server.stop()));
  }
}
