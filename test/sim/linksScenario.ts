/**
 * The `links` scenario: the queue workload while paths fail that gossip alone would not notice. A
 * fault hits UDP, TCP or both; all packets or the large ones; and a node or one link, in one
 * direction or both. During the fault of a link, a master may also restart. `SIM_LOG=1` prints the
 * nodes' logs.
 *
 * - Ten seconds after a fault, every write succeeds, except through a node that is cut off.
 * - From then on no role moves, and the status names the fault.
 * - Only a master that exchanges no data with anyone may lose writes, and only those of the cache.
 */
import { type Random, seededRandom } from '../../src/base/random.js';
import { loadScriptEngine } from '../../src/redis/scripting/evalCommands.js';
import { describeWrite } from '../support/queue/queueHistory.js';
import { pick, QueueViolation, QueueWorkload } from '../support/queue/queueWorkload.js';
import { labelOf, QUEUE_SETTINGS } from '../support/queue/transactions.js';
import { addressOf } from './memberNode.js';
import type { PathFault } from './network.js';
import { SimulatedQueueCluster } from './queueCluster.js';
import { type Report, reportOn } from './report.js';
import { World } from './world.js';

const RESUME_MS = 10_000;
const STEADY_MS = 8_000;
const FAULTS_PER_SEED = 3;
const NETWORK = { delayMs: 1, jitterMs: 2 };

const PROTOCOLS = {
  UDP: ['datagrams'],
  TCP: ['connections'],
  'UDP and TCP': ['datagrams', 'connections'],
  'large UDP packets': ['largeDatagrams'],
  'large TCP packets': ['largeSegments'],
  'large packets': ['largeDatagrams', 'largeSegments'],
} as const satisfies Record<string, readonly PathFault[]>;

type Path = readonly [from: string, to: string];
const both = (paths: readonly Path[]): Path[] =>
  paths.flatMap(
    ([a, b]) =>
      [
        [a, b],
        [b, a],
      ] as const,
  );

/** The paths that fail, given a master, the other owners of its queue, and all other nodes. */
const EXTENTS = {
  'to a master': (master, _, others) => others.map((id) => [id, master]),
  'from a master': (master, _, others) => others.map((id) => [master, id]),
  'to and from a master': (master, _, others) => both(others.map((id) => [master, id])),
  'between a master and its replicas': (master, owners) => both(owners.map((id) => [master, id])),
  'of a link from a master': (master, _, [id = '']) => [[master, id]],
  'of a link to a master': (master, _, [id = '']) => [[id, master]],
  'of a link of a master': (master, _, [id = '']) => both([[master, id]]),
  'of a link of others': (_, __, [a = '', b = '']) => both([[a, b]]),
  'of all nodes': (master, _, others) =>
    [master, ...others].flatMap((a, _at, all) => all.map((b) => [a, b] as const)),
} as const satisfies Record<string, (master: string, owners: string[], others: string[]) => Path[]>;

export interface LinkFault {
  readonly protocol: keyof typeof PROTOCOLS;
  readonly extent: keyof typeof EXTENTS;
  /** How the master then stops, to start again. */
  readonly restart?: 'SIGTERM' | 'SIGKILL' | undefined;
}

const hitsOnlyUdp = ({ protocol }: LinkFault): boolean => !/TCP|^large packets/.test(protocol);
const hitsOneLink = ({ extent }: LinkFault): boolean => extent.startsWith('of a link');

/** Without any TCP, no majority could reach each other. */
const ALL_FAULTS = (Object.keys(EXTENTS) as LinkFault['extent'][])
  .flatMap((extent) =>
    (Object.keys(PROTOCOLS) as LinkFault['protocol'][]).map((protocol) => ({ protocol, extent })),
  )
  .filter((fault) => fault.extent !== 'of all nodes' || hitsOnlyUdp(fault));

export class LinkFaults {
  readonly workload: QueueWorkload;
  readonly cluster: SimulatedQueueCluster;
  readonly #world: World;
  readonly #random: Random;

  constructor(world: World, size: number, settings: object = {}, threads = 0) {
    world.addHosts(size);
    Object.assign(world.network.conditions, NETWORK);
    const flags = {
      ...QUEUE_SETTINGS,
      memory: '16mb',
      'max-value': '512kb',
      'unsharded-databases': '2,3',
    };
    this.#world = world;
    this.#random = seededRandom(world.random.below(2 ** 32));
    this.cluster = new SimulatedQueueCluster(world, { ...flags, ...settings }, threads);
    this.workload = new QueueWorkload(this.cluster, this.#random, `q${this.#random.below(1_000)}`);
  }

  /** Throws `QueueViolation`. */
  async run(fault: LinkFault): Promise<void> {
    const { cluster, workload } = this;
    await workload.waitWhile(() => cluster.findInstability());
    await workload.awaitProgress(cluster.members);
    const [master = '', ...owners] = cluster.ownersOf(pick(this.#random, workload.histories).queue);
    const others = cluster.members.filter((id) => id !== master);
    others.push(...others.splice(0, this.#random.below(others.length)));
    const paths = EXTENTS[fault.extent](master, owners, others);
    cluster.note(`loss of ${fault.protocol} ${fault.extent}: ${paths.map((it) => it.join('>'))}`);
    const address = (id: string): string => addressOf(this.#world.host(id));
    for (const [from, to] of paths)
      for (const kind of PROTOCOLS[fault.protocol])
        this.#world.network.fail(kind, address(from), address(to));
    const isMasterCutOff = !hitsOnlyUdp(fault) && !hitsOneLink(fault);
    // A connection needs both directions, at least for its acknowledgements.
    const hasNoDataPath =
      isMasterCutOff && (fault.protocol !== 'TCP' || / and /.test(fault.extent));
    if (hasNoDataPath) await this.#allowLossAt(master, RESUME_MS);
    const served = isMasterCutOff ? others : cluster.members;
    await this.#expectSteadyState(served, fault);
    if (fault.restart !== undefined) {
      cluster.note(`${fault.restart} ${master}`);
      if (fault.restart === 'SIGKILL') await this.#allowLossAt(master, 0);
      await workload.workDuring(cluster.stop(master, fault.restart));
      await workload.work(this.#random.below(6_000));
      await workload.workDuring(cluster.start(master));
      await this.#expectSteadyState(served, fault);
    }
    cluster.note('end of the fault');
    cluster.heal();
    await workload.workWhile(() => cluster.findInstability());
    await workload.awaitProgress(cluster.members);
    await workload.check();
  }

  async #allowLossAt(master: string, forMs: number): Promise<void> {
    const { cluster, workload } = this;
    const { nowMs, lagMs } = cluster;
    for (const history of workload.histories)
      if ((await cluster.masterOf(history.queue, master)) === master)
        history.allowLoss(
          ({ sentMs, endedMs }) => endedMs >= nowMs - lagMs && sentMs <= nowMs + forMs,
        );
  }

  async #expectSteadyState(served: readonly string[], fault: LinkFault): Promise<void> {
    const { cluster, workload } = this;
    const version = (): number =>
      Math.max(...cluster.members.map((id) => cluster.node(id).view.topology?.version ?? 0));
    await workload.work(RESUME_MS);
    const [fromMs, before] = [cluster.nowMs, version()];
    await workload.work(STEADY_MS);
    const untilMs = cluster.nowMs - 2 * cluster.lagMs;
    const problems = workload.histories.flatMap(({ queue, writes }) => {
      const sent = writes.filter(
        ({ via, sentMs }) => served.includes(via) && sentMs >= fromMs && sentMs < untilMs,
      );
      const failed = sent.find(({ outcome }) => outcome !== 'acknowledged');
      if (sent.length === 0) return `the ${labelOf(queue)} does not answer its earlier writes`;
      return failed === undefined ? [] : `the ${labelOf(queue)} fails: ${describeWrite(failed)}`;
    });
    if (version() !== before) problems.push('the roles still move');
    const issues = cluster.members.flatMap((id) =>
      cluster
        .node(id)
        .healthIssues()
        .map((it) => `${id}: ${it}`),
    );
    // Small clusters send no large datagrams. And a node that loses both may be taken for dead.
    const expected = {
      UDP: /over UDP.*:7701/,
      'large UDP packets': /^/,
      'UDP and TCP': /over TCP|dead/,
    };
    const pattern = expected[fault.protocol as keyof typeof expected] ?? /over TCP.*:7700/;
    if (!pattern.test(issues.join())) problems.push('no status names the fault');
    if (problems.length > 0) throw new QueueViolation([...problems, ...issues].join('\n'));
  }
}

export async function runLinks(seed: number): Promise<Report> {
  await loadScriptEngine();
  const random = seededRandom(seed ^ 0x2545f491);
  const world = new World(seed);
  const strategy =
    random.below(4) > 0 ? 'multi-master' : pick(random, ['primary-replica', 'chain']);
  const threads = pick(random, [0, 0, 2]);
  const faults = new LinkFaults(world, seed % 2 === 1 ? 3 : 5, { strategy }, threads);
  const { cluster, workload } = faults;
  cluster.note(JSON.stringify({ strategy, threads }));
  const faultsFired: Record<string, number> = {};
  const violations: string[] = [];
  try {
    for (const id of cluster.members) await cluster.start(id);
    for (let n = 0; n < FAULTS_PER_SEED; n++) {
      const fault = pick(random, ALL_FAULTS);
      const mayRestart = hitsOneLink(fault) || hitsOnlyUdp(fault);
      const restart = mayRestart
        ? pick(random, [undefined, 'SIGTERM', 'SIGKILL'] as const)
        : undefined;
      faultsFired[`${fault.protocol} ${fault.extent}`] = 1;
      await faults.run({ ...fault, restart });
    }
  } catch (error) {
    if (!(error instanceof QueueViolation)) throw error;
    violations.push(...error.message.split('\n'), ['events:', ...cluster.events].join('\n    '));
  }
  return reportOn(
    world,
    { acked: workload.count('acknowledged'), isScripted: true, faultsFired },
    violations,
  );
}
