/**
 * The `damage` scenario: a data directory is damaged, or goes back to a snapshot, while its node is
 * needed for a takeover.
 *
 *   one owner is away ─▶ the others write, and crash ─▶ the victim's directory has a fault
 *   ─▶ all but the holder start ─▶ the holder starts
 *
 * The holder has every acknowledged write, so none may be lost. If its log is salvaged too, the
 * writes that no copy has any more may be lost, but no transaction may be torn.
 *
 * Random damage seldom hits a write that matters. So in half of the seeds it is aimed at an
 * acknowledged transaction that the absent owner lacks.
 */
import { type Random, seededRandom } from '../../src/base/random.js';
import { loadScriptEngine } from '../../src/redis/scripting/evalCommands.js';
import { BURST, DEMOTION_MS } from '../support/queue/queueFaults.js';
import { pick, QueueViolation, QueueWorkload } from '../support/queue/queueWorkload.js';
import { hasTtl, isPlainSet, QUEUE_SETTINGS, type Queue } from '../support/queue/transactions.js';
import { findCopiedWrites } from './faultPairs.js';
import type { LoggedVolume } from './loggedVolume.js';
import { SimulatedQueueCluster } from './queueCluster.js';
import { type Report, reportOn } from './report.js';
import { World } from './world.js';

const FAULTS = [
  'snapshot of a stopped node',
  'damaged end',
  'two salvages',
  'snapshot of a running node',
  'salvage',
] as const;
type Fault = (typeof FAULTS)[number];

const FLAGS = { ...QUEUE_SETTINGS, memory: '16mb', 'max-value': '512kb' };
/** The peers learn within this time that a directory has moved on. */
const STAMP_MS = 7_000;
const END_BYTES = 1_500;

interface Round {
  readonly world: World;
  readonly cluster: SimulatedQueueCluster;
  readonly workload: QueueWorkload;
  readonly random: Random;
}

/** Returns the function that puts the node's directory back. */
async function takeSnapshot(round: Round, id: string, fault: Fault): Promise<() => void> {
  const { world, cluster, workload } = round;
  const isStopped = fault === 'snapshot of a stopped node';
  if (isStopped) await workload.workDuring(cluster.stop(id, 'SIGTERM'));
  cluster.note(`${fault} ${id}`);
  const directory = cluster.volumeOf(id).snapshot();
  const restoreClusterState = world.host(id).disk.snapshot();
  if (isStopped) await workload.workDuring(cluster.start(id));
  await workload.workWhile(() => cluster.findInstability());
  await workload.work(STAMP_MS);
  return () => {
    cluster.volumeOf(id).restore(directory);
    restoreClusterState();
  };
}

/** Inverts a byte, or clears a sector, at an offset of a file. */
function damage(random: Random, bytes: Uint8Array, offset: number): void {
  const sector = offset - (offset % 512);
  if (random.below(4) === 0) bytes.fill(0, sector, sector + 512);
  else bytes[offset] = (bytes[offset] ?? 0) ^ (1 + random.below(255));
}

/** Damages the block that has `text` or, without one, a random block. */
function damageLog(random: Random, volume: LoggedVolume, fault: Fault, text?: string): void {
  const { device, logFiles } = volume;
  // The journals are trees by then. Their edits make each transaction depend on the one before.
  const files = fault === 'two salvages' ? logFiles.slice(-1) : logFiles;
  const offsetIn = (path: string): number =>
    text === undefined ? -1 : Buffer.from(device.get(path)).lastIndexOf(text);
  const path =
    logFiles.findLast((it) => offsetIn(it) >= 0) ??
    (fault === 'damaged end' ? (files.at(-1) as string) : pick(random, files));
  const bytes = device.get(path).slice();
  const range = fault === 'damaged end' ? Math.min(END_BYTES, bytes.length) : bytes.length;
  const offset = offsetIn(path);
  damage(random, bytes, offset >= 0 ? offset : bytes.length - 1 - random.below(range));
  device.put(path, bytes);
}

/**
 * Returns the journal entry of a transaction that was sent after `sinceMs` and acknowledged. That
 * is the last one for a damaged end, and otherwise the first, on which the others depend.
 */
function entryToDamage({ workload }: Round, queue: Queue, fault: Fault, sinceMs: number) {
  const { writes = [] } = workload.histories.find((it) => it.queue === queue) ?? {};
  const transactions = writes.filter(
    (it) => it.outcome === 'acknowledged' && it.sentMs > sinceMs && !isPlainSet(it) && !hasTtl(it),
  );
  const write = transactions.at(fault === 'damaged end' ? -1 : 0);
  return write && `${write.name}  `;
}

async function runRound(round: Round, fault: Fault, queue: Queue): Promise<void> {
  const { world, cluster, workload, random } = round;
  const mayAim = fault === 'damaged end' || fault === 'two salvages';
  const isAimed = mayAim && (world.seed - 1) % (2 * FAULTS.length) < FAULTS.length;
  const owners = cluster.ownersOf(queue);
  const victim = pick(random, owners);
  const others = owners.filter((id) => id !== victim);
  const holder = pick(random, others);
  const away = others.find((id) => id !== holder);
  cluster.note(`owners ${owners}: the victim is ${victim}, and the holder ${holder}`);
  const restore = fault.startsWith('snapshot') && (await takeSnapshot(round, victim, fault));
  if (away !== undefined) {
    cluster.note(`${away} stops`);
    await workload.workDuring(cluster.stop(away, pick(random, ['SIGKILL', 'SIGTERM'])));
    await workload.work(random.below(DEMOTION_MS));
  }
  const aloneSinceMs = cluster.nowMs;
  await workload.awaitProgress([holder]);
  if (isAimed) await workload.work(500, 3);
  await workload.work(BURST.forMs, BURST.stepMs);
  // Without further writes, no later block shows that the last ones were synced.
  if (!isAimed && random.below(2) === 0) await cluster.sleep(1_500);
  cluster.note(`kill ${holder} and ${victim}, and then: ${fault}`);
  for (const id of [holder, victim]) await cluster.stop(id, 'SIGKILL');
  if (restore) restore();
  const damaged = restore ? [] : fault === 'two salvages' ? [victim, holder] : [victim];
  const entry = isAimed ? entryToDamage(round, queue, fault, aloneSinceMs) : undefined;
  for (const id of damaged) {
    if (fault !== 'two salvages' && !isAimed && random.below(3) === 0) await cluster.powerOff(id);
    damageLog(random, cluster.volumeOf(id), fault, entry);
    cluster.note(`  salvage of ${id}: ${JSON.stringify(cluster.volumeOf(id).salvage())}`);
  }
  if (fault === 'two salvages') await allowLossOfUncopied(round);
  const first = [victim, away].filter((id) => id !== undefined);
  for (const id of random.below(2) === 0 ? first : first.reverse()) {
    await workload.workDuring(cluster.start(id));
    await workload.work(DEMOTION_MS * random.fraction() ** 3);
  }
  await workload.work(DEMOTION_MS);
  cluster.note(`${holder} starts`);
  await workload.workDuring(cluster.start(holder));
}

async function allowLossOfUncopied({ cluster, workload }: Round): Promise<void> {
  const durable = workload.histories.filter(({ queue }) => queue.isDurable);
  const copied = await findCopiedWrites(cluster, durable);
  for (const history of durable)
    history.markDestroyed(history.writes.filter((it) => !copied.has(it)));
}

export async function runDamage(seed: number): Promise<Report> {
  await loadScriptEngine();
  const random = seededRandom(seed ^ 0x51ed270b);
  const world = new World(seed);
  const fault = FAULTS[(seed - 1) % FAULTS.length] as Fault;
  const replicas = pick(random, [2, 3, 3, 3]);
  const size = replicas === 2 ? pick(random, [2, 3]) : pick(random, [3, 3, 5]);
  const threads = pick(random, [0, 0, 2]);
  // A durable database with 16384 partitions doubles the cost of a seed.
  const settings = { replicas, ...(seed % 9 !== 0 && { 'unsharded-databases': '2,3' }) };
  world.addHosts(size);
  Object.assign(world.network.conditions, { delayMs: 1, jitterMs: 2 });
  const cluster = new SimulatedQueueCluster(world, { ...FLAGS, ...settings }, threads);
  cluster.note(JSON.stringify({ ...settings, size, threads }));
  const workload = new QueueWorkload(cluster, random, `q${seed}`);
  const violations: string[] = [];
  try {
    for (const id of cluster.members) await cluster.start(id);
    await workload.waitWhile(() => cluster.findInstability());
    await workload.awaitProgress(cluster.members);
    await workload.work(2_000, 3);
    const { queue } = pick(
      random,
      workload.histories.filter((it) => it.queue.isDurable),
    );
    await runRound({ world, cluster, workload, random }, fault, queue);
    await workload.workWhile(() => cluster.findInstability());
    const stableMs = cluster.nowMs;
    for (const history of workload.histories) history.allowLoss(({ sentMs }) => sentMs <= stableMs);
    await workload.awaitProgress(cluster.members);
    await workload.check();
  } catch (error) {
    if (!(error instanceof QueueViolation)) throw error;
    violations.push(...error.message.split('\n'), ['events:', ...cluster.events].join('\n    '));
  }
  return reportOn(
    world,
    { acked: workload.count('acknowledged'), isScripted: true, faultsFired: { [fault]: 1 } },
    violations,
  );
}
