/** The faults of the soak test, one for each round, and their order. */
import { SUPPORTED_VERSIONS } from '../../../src/base/clusterVersion.js';
import type { Random } from '../../../src/base/random.js';
import { TEST_PROCESS } from '../cluster/network.js';
import { nameOf } from '../cluster/nodes.js';
import { LONG_LIVED, MIN_NODES, SLOTS, type SoakCluster } from './cluster.js';
import { pick } from './workloads/workload.js';

export interface FaultContext {
  readonly cluster: SoakCluster;
  readonly random: Random;
  /** Says what is being done. */
  readonly note: (text: string) => void;
  /** Keeps the fault for some seconds. */
  readonly hold: () => Promise<void>;
  /** Also waits until the remaining nodes have served reads and writes. */
  readonly holdAndServe: () => Promise<void>;
}

interface Fault {
  /** The change in the number of nodes. */
  readonly nodes: -1 | 0 | 1;
  readonly run: (context: FaultContext) => Promise<void>;
}

function anyMember({ cluster, random }: FaultContext, except?: number): number {
  return pick(
    random,
    [...cluster.members].sort().filter((n) => n !== except),
  );
}

async function kill(context: FaultContext, mayWipe = true): Promise<void> {
  const { cluster, random, note, holdAndServe } = context;
  const victim = anyMember(context, LONG_LIVED);
  const wipes = mayWipe && random.below(3) === 0;
  note(`kill ${nameOf(victim)}${wipes ? ' and wipe its disk' : ''}`);
  cluster.beginLoss();
  await cluster.stop(victim, 'SIGKILL');
  if (wipes) cluster.wipe(victim);
  await holdAndServe();
  await cluster.start(victim);
}

async function pause(context: FaultContext): Promise<void> {
  const victim = anyMember(context);
  context.note(`pause ${nameOf(victim)}`);
  await context.cluster.nodes.freeze(victim);
  await context.holdAndServe();
  context.cluster.nodes.thaw(victim);
}

/** A hold that waits for no progress can end before any packet was sent. */
async function holdAndHeal({ cluster, hold, holdAndServe }: FaultContext): Promise<void> {
  await holdAndServe();
  const dropped = cluster.nodes.network.heal();
  if (dropped === 0 && holdAndServe !== hold) throw new Error('a partition dropped no packets');
}

async function partition(context: FaultContext): Promise<void> {
  const { network, running } = context.cluster.nodes;
  const victim = anyMember(context);
  const others = running.filter((n) => n !== victim);
  const direction = pick(context.random, ['to and from', 'to and from', 'to', 'from']);
  context.note(`drop the packets ${direction} ${nameOf(victim)}`);
  if (direction !== 'from') network.block(others, [victim]);
  if (direction !== 'to') network.block([victim], others);
  await holdAndHeal(context);
}

/** The cluster stays whole, so near caches miss the reports of writes that succeed. */
async function cutOffClients(context: FaultContext): Promise<void> {
  const victim = anyMember(context);
  context.note(`cut the clients off from ${nameOf(victim)}`);
  context.cluster.nodes.network.block([TEST_PROCESS], [victim]);
  await holdAndHeal(context);
}

async function add({ cluster, random, note }: FaultContext): Promise<void> {
  const added = pick(
    random,
    SLOTS.filter((n) => !cluster.members.has(n)),
  );
  note(`add ${nameOf(added)}`);
  cluster.wipe(added);
  await cluster.start(added);
}

/** The migration may need the node that has failed, so nothing is expected until it is back. */
async function disturbJoin(context: FaultContext): Promise<void> {
  context.cluster.beginLoss();
  await add(context);
  const fault = pick(context.random, [pause, partition, (it: FaultContext) => kill(it, false)]);
  await fault({ ...context, holdAndServe: context.hold });
}

async function decommission(context: FaultContext): Promise<void> {
  const { cluster, note } = context;
  const leaver = anyMember(context, LONG_LIVED);
  note(`decommission ${nameOf(leaver)}`);
  cluster.beginLoss();
  const exit = cluster.expectExit(leaver, 0);
  await cluster.command('DELETE', `/cache/cluster/nodes/${nameOf(leaver)}`, [200, 202, 404]);
  cluster.members.delete(leaver);
  await exit;
}

async function forget(context: FaultContext): Promise<void> {
  const { cluster, note, holdAndServe } = context;
  const victim = anyMember(context, LONG_LIVED);
  note(`kill and forget ${nameOf(victim)}`);
  cluster.beginLoss();
  await cluster.stop(victim, 'SIGKILL');
  await holdAndServe();
  await cluster.command('DELETE', `/cache/cluster/nodes/${nameOf(victim)}`, [200, 404]);
  cluster.members.delete(victim);
}

async function restart(cluster: SoakCluster, n: number): Promise<void> {
  await cluster.stop(n, 'SIGTERM');
  await cluster.start(n);
  await cluster.settle();
}

/** Restarts each node with the current build, and raises the cluster version. */
async function upgrade({ cluster, note }: FaultContext): Promise<void> {
  note('upgrade');
  cluster.outdated.clear();
  for (const n of [...cluster.members]) await restart(cluster, n);
  await cluster.command('POST', '/cache/cluster/raise-version', [200]);
  const { cluster_version: version } = await cluster.status();
  if (version !== SUPPORTED_VERSIONS.highest) throw new Error(`the cluster version is ${version}`);
}

export const FAULTS = {
  upgrade: { nodes: 0, run: upgrade },
  kill: { nodes: 0, run: kill },
  pause: { nodes: 0, run: pause },
  partition: { nodes: 0, run: partition },
  cutOffClients: { nodes: 0, run: cutOffClients },
  add: { nodes: 1, run: add },
  disturbJoin: { nodes: 1, run: disturbJoin },
  decommission: { nodes: -1, run: decommission },
  forget: { nodes: -1, run: forget },
} satisfies Record<string, Fault>;

export type FaultName = keyof typeof FAULTS;
export const FAULT_NAMES = Object.keys(FAULTS) as FaultName[];

/**
 * Yields every fault once, in random order, and then again without the upgrade. That is in the
 * second round, so that the earlier build meets a fault and the current one runs for long.
 */
export function* schedule(random: Random): Generator<FaultName, never> {
  let nodes = MIN_NODES;
  const fits = (name: FaultName): boolean => {
    const after = nodes + FAULTS[name].nodes;
    return after >= MIN_NODES && after <= SLOTS.length;
  };
  for (let round = 1; ; ) {
    const left = new Set<FaultName>(FAULT_NAMES.filter((name) => name !== 'upgrade'));
    while (left.size > 0) {
      const name = round++ === 2 ? 'upgrade' : pick(random, [...left].filter(fits));
      left.delete(name);
      nodes += FAULTS[name].nodes;
      yield name;
    }
  }
}
