/**
 * The `queue` scenario: two rounds of `queueFaults.ts` or one of `faultPairs.ts` on simulated
 * nodes. The seed also selects the strategy, and the numbers of nodes, copies, threads and arenas.
 * A failure lists the faults and topologies, with demoted members in parentheses. `SIM_LOG=1` adds
 * the nodes' logs.
 */
import { seededRandom } from '../../src/base/random.js';
import { loadScriptEngine } from '../../src/redis/scripting/evalCommands.js';
import { QueueFaults, ROUNDS } from '../support/queue/queueFaults.js';
import { pick, QueueViolation } from '../support/queue/queueWorkload.js';
import { QUEUE_SETTINGS } from '../support/queue/transactions.js';
import { drawConditions, FaultPair, flagsFor } from './faultPairs.js';
import { randomProfiles } from './hostProfile.js';
import { SimulatedQueueCluster } from './queueCluster.js';
import { type Report, reportOn } from './report.js';
import { World } from './world.js';

const NETWORK = { delayMs: 1, jitterMs: 2 };
const SIZES = { memory: '16mb', 'max-value': '512kb' };
const ROUNDS_PER_SEED = 2;
/** Those with the most orders of events are drawn more often. */
const WEIGHTED_ROUNDS = [...ROUNDS, 'two faults', 'two faults', 'stop of all'] as const;

export async function runQueue(seed: number): Promise<Report> {
  await loadScriptEngine();
  const random = seededRandom(seed ^ 0x2545f491);
  const conditions = seed % 5 < 2 ? undefined : drawConditions(seed, random);
  // Hosts with more memory would take longer to fill.
  const world = new World(seed, conditions?.isCacheFull ? undefined : randomProfiles(seed));
  const size = seed % 2 === 1 ? 3 : 5;
  const threads = pick(random, [0, 0, 2]);
  const settings = {
    strategy: random.below(5) > 0 ? 'multi-master' : pick(random, ['primary-replica', 'chain']),
    replicas: pick(random, [2, 3, 3, 3]),
    arenas: pick(random, [1, 1, 2]),
    // The journals then outgrow it, and are copied in parts.
    ...(seed % 4 === 0 && { 'max-value': '6kb' }),
    // A durable database with 16384 partitions doubles the cost of a seed.
    ...(seed % 9 !== 1 && { 'unsharded-databases': '2,3' }),
    ...(conditions && flagsFor(conditions)),
  };
  world.addHosts(size);
  Object.assign(world.network.conditions, NETWORK);
  const flags = { ...QUEUE_SETTINGS, ...SIZES, ...settings };
  const cluster = new SimulatedQueueCluster(world, flags, threads);
  cluster.note(JSON.stringify({ ...settings, threads }));
  const faults = new QueueFaults(cluster, random, `q${seed}`);
  const join = async (): Promise<void> => {
    cluster.note('a node joins');
    await cluster.start(world.addHost().id);
    await faults.workload.work(random.below(3_000));
  };
  const faultsFired: Record<string, number> = {};
  const violations: string[] = [];
  try {
    for (const id of cluster.members) await cluster.start(id);
    if (conditions !== undefined) {
      const pair = new FaultPair({ world, cluster, workload: faults.workload, random, conditions });
      await pair.run(faultsFired, random.below(8) === 0 ? join : undefined);
    }
    for (let n = 0; conditions === undefined && n < ROUNDS_PER_SEED; n++) {
      const round = pick(random, WEIGHTED_ROUNDS);
      faultsFired[round] = (faultsFired[round] ?? 0) + 1;
      const joins = world.hosts.size === size && random.below(12) === 0;
      await faults.run(round, joins ? join : undefined);
    }
  } catch (error) {
    if (!(error instanceof QueueViolation)) throw error;
    violations.push(...error.message.split('\n'), ['events:', ...cluster.events].join('\n    '));
  }
  return reportOn(
    world,
    { acked: faults.workload.count('acknowledged'), isScripted: true, faultsFired },
    violations,
  );
}
