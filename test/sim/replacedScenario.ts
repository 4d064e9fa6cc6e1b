/**
 * The `replaced` scenario runs the check of `support/replaced/` on full caches with few hints. The
 * seed selects the regions and their sizes, the copies, the policy and the threads. Every
 * third seed has nodes of unequal size.
 */
import { ignore } from '../../src/base/ignore.js';
import { type Random, seededRandom } from '../../src/base/random.js';
import { KIB, MIB } from '../../src/base/sizes.js';
import type { Flags } from '../../src/config/layers.js';
import { limitsOf, routesToMaster } from '../../src/pipeline/sessions/limits.js';
import { type Request, requestFrame } from '../../src/protocol/request.js';
import { STATUS, type StatusName } from '../../src/protocol/status.js';
import {
  FLAG_CURSOR,
  FLAG_LIMIT,
  FLAG_VERSION,
  OP_CLEAR,
  OP_SCAN,
  OP_WATCH_TOPOLOGY,
} from '../../src/protocol/wire.js';
import type { Call, Consistency, Outcome } from '../e2e/conformance/adapter.js';
import { outcomeOf, requestOf } from '../e2e/conformance/webSocketAdapter.js';
import { decodeResponses } from '../e2e/support/rawSocket.js';
import { pick } from '../support/queue/queueWorkload.js';
import type { Command, Queue } from '../support/queue/transactions.js';
import { ReplacedCheck } from '../support/replaced/check.js';
import { MAX_VALUES } from '../support/replaced/deployment.js';
import type { Fault } from '../support/replaced/history.js';
import type { UnequalDeployment } from '../support/replaced/keptKeys.js';
import type { RespValue } from '../support/respClient.js';
import { simulatedConfig } from './config.js';
import { SimulatedQueueCluster } from './queueCluster.js';
import { type Report, scriptedReport } from './report.js';
import { TcpNetwork } from './tcpLinks.js';
import { World } from './world.js';

const CACHE: Queue = { database: 0, prefix: '', isDurable: false };
/** The number of nodes in each region. */
const SIZES = [[3], [3], [3], [3], [4], [1], [1, 1], [3, 1]] as const;
const STORE_SIZE = { memoryBytes: 1.5 * MIB, segmentBytes: 32 * KIB };
const LARGE_STORE_SIZE = { ...STORE_SIZE, memoryBytes: 3 * MIB };
/** Half of these have two regions. */
const UNEQUAL_SIZES = [[3], [3], [4], [1, 1], [3, 1], [3, 1]] as const;
const LIMITS = { window: 256 * KIB, capacity: 512 * KIB };
const HINT_BYTES = [100 * KIB, 16 * MIB];
const CLUSTER_KEY = 'ab'.repeat(32);
const CLIENT_PORT = 7700;
const OPEN_FILES = 1_024;
const ROUNDS = 2;
/** A routing client follows the topology. A plain one is routed like REST, gRPC and Thrift. */
const [PLAIN, ROUTING] = ['native', 'native, routing'];
const WATCH = requestFrame({ id: 0, opcode: OP_WATCH_TOPOLOGY, flags: FLAG_VERSION, version: 0n });

/** What a scripted test may choose in place of the seed. */
interface Shape {
  readonly sizes: readonly number[];
  readonly replicas: number;
  readonly policy: string;
  readonly threads: number;
  readonly hintMemoryBytes: number;
  readonly flags?: Flags;
  /** The first nodes of this region have half the memory of all others. */
  readonly small?: { readonly region: number; readonly nodes: number };
}

const drawShape = (random: Random): Shape => ({
  sizes: pick(random, SIZES),
  replicas: pick(random, [2, 3, 3]),
  policy: pick(random, ['s3fifo', 'lru', 'fifo']),
  threads: pick(random, [0, 0, 1]),
  hintMemoryBytes: pick(random, HINT_BYTES),
});

function drawUnequalShape(random: Random): Shape {
  const sizes = pick(random, UNEQUAL_SIZES);
  const nodes = sizes.length > 1 ? Number.POSITIVE_INFINITY : 1 + random.below(2);
  return { ...drawShape(random), sizes, small: { region: random.below(sizes.length), nodes } };
}

export class SimulatedDeployment implements UnequalDeployment {
  readonly world: World;
  readonly regions: string[][];
  readonly replicas: number;
  readonly lagMs: number;
  readonly failoverMs = 6_000;
  readonly floodPages: number;
  readonly protocols = [PLAIN, ROUTING];
  readonly faults = ['stop', 'stop', 'kill', 'kill', 'freeze', 'cut', 'cut', 'wipe'] as const;
  readonly #network: TcpNetwork;
  readonly #clusters: SimulatedQueueCluster[];
  readonly #routesToMaster = routesToMaster(limitsOf(simulatedConfig({}), 0, OPEN_FILES));
  /** Ends the native requests that a node has not responded to. */
  readonly #open = new Map<() => void, string>();
  readonly #small: Shape['small'];
  #readings = 0;

  constructor(seed: number, shape: Shape) {
    const { sizes, replicas, policy, threads, hintMemoryBytes } = shape;
    const world = new World(seed);
    this.world = world;
    this.#network = new TcpNetwork(world);
    Object.assign(world.network.conditions, { delayMs: 1, jitterMs: 2 });
    this.regions = sizes.map((length) => Array.from({ length }, () => world.addHost().id));
    this.replicas = replicas;
    this.#small = shape.small;
    this.floodPages = shape.small === undefined ? 90 : 200;
    this.#clusters = this.regions.map((members, n) => {
      const flags = { policy, replicas, ...this.#flagsOfRegion(n), ...shape.flags };
      const site = { network: this.#network, members };
      const cluster = new SimulatedQueueCluster(world, flags, threads, site);
      return Object.assign(cluster, { limits: LIMITS, hintMemoryBytes });
    });
    this.lagMs = this.#first.lagMs;
    this.note(JSON.stringify(shape));
  }

  #flagsOfRegion(n: number) {
    const flags = { 'max-value': MAX_VALUES[n] };
    const [seed] = this.regions[1 - n] ?? [];
    if (seed === undefined) return flags;
    const remote = `region${1 - n}=ws://${this.world.host(seed).address}:${CLIENT_PORT}`;
    return { ...flags, cluster: `region${n}`, 'cluster-key': CLUSTER_KEY, remote };
  }

  get #first(): SimulatedQueueCluster {
    return this.#clusters[0] as SimulatedQueueCluster;
  }

  #clusterOf(id: string): SimulatedQueueCluster {
    return this.#clusters.find(({ members }) => members.includes(id)) as SimulatedQueueCluster;
  }

  isSmall(id: string): boolean {
    const { region = 0, nodes = 0 } = this.#small ?? {};
    return this.regions[region]?.slice(0, nodes).includes(id) === true;
  }

  masterOf(via: string, key: string): string | undefined {
    return this.#clusterOf(via).node(via).view.masterOf(Buffer.from(key))?.id;
  }

  /** Whether the master has the key. A read would make the other owners send it their copies. */
  isOnMaster(via: string, key: string): boolean {
    const master = this.masterOf(via, key) ?? via;
    return this.#clusterOf(master).node(master).peek(key, 0).status === STATUS.OK;
  }

  #start(id: string): Promise<void> {
    const cluster = this.#clusterOf(id);
    cluster.storeSize = this.#small && !this.isSmall(id) ? LARGE_STORE_SIZE : STORE_SIZE;
    return cluster.start(id);
  }

  /** No two readings are equal, so that a request follows a response of the same instant. */
  get nowMs(): number {
    return this.world.nowMs + 1e-6 * this.#readings++;
  }

  /** Promises settle before time passes, and so a response counts from the end of its step. */
  async sleep(ms: number): Promise<void> {
    await this.#first.sleep(ms);
    await new Promise((resolve) => process.nextTick(resolve));
  }

  note(event: string): void {
    this.#first.note(event);
  }

  #send(via: string, protocol: string, request: Request): Promise<Outcome> {
    return new Promise((resolve, reject) => {
      const end = (): void => {
        this.#open.delete(end);
        reject(new Error('the connection has closed'));
      };
      this.#open.set(end, via);
      const onResponses = (responses: Uint8Array): void => {
        const response = decodeResponses(responses).find(({ id }) => id === request.id);
        if (response === undefined) return;
        this.#open.delete(end);
        resolve(outcomeOf(response));
        timers.soon(() => connection.close());
      };
      const { timers } = this.world.host(via);
      const connection = this.#clusterOf(via).node(via).connect(onResponses, this.#routesToMaster);
      timers.soon(() => {
        if (protocol === ROUTING) connection.receive(WATCH);
        connection.receive(requestFrame(request));
      });
    });
  }

  /** A routing client reads from the master of the latest topology, so only such nodes get one. */
  call(via: string, protocol: string, call: Call, level?: Consistency): Promise<Outcome> {
    const mayChoose = this.masterOf(via, call.key) === via || call.kind !== 'get';
    return this.#send(via, mayChoose ? protocol : PLAIN, requestOf(call, 1, level));
  }

  async clear(via: string, protocol: string): Promise<StatusName> {
    return (await this.#send(via, protocol, { id: 1, opcode: OP_CLEAR })).status;
  }

  /** By default, the first page of a scan of all keys. A scan of a prefix gets to its end. */
  scan(id: string, prefix?: string): Promise<Outcome> {
    return this.#send(id, PLAIN, {
      id: 1,
      opcode: OP_SCAN,
      flags: FLAG_CURSOR | FLAG_LIMIT,
      cursor: 0n,
      limit: prefix === undefined ? 10 : 1_000,
      ...(prefix !== undefined && { key: Buffer.from(prefix) }),
    });
  }

  command(via: string, command: Command): Promise<RespValue> {
    return new Promise((resolve) => this.#clusterOf(via).call(via, CACHE, [command], resolve));
  }

  async #end(id: string, fault: Fault): Promise<void> {
    const cluster = this.#clusterOf(id);
    // A simulated crash stops the node's parts, which would save their backlogs for other regions.
    const isCrash = fault === 'kill' && this.regions.length > 1;
    const directory = isCrash ? cluster.volumeOf(id).snapshot() : undefined;
    await cluster.stop(id, fault === 'stop' ? 'SIGTERM' : 'SIGKILL');
    if (directory !== undefined) cluster.volumeOf(id).restore(directory);
    if (fault === 'wipe') cluster.loseLog(id);
    for (const [end, via] of this.#open) if (via === id) end();
  }

  async inject(fault: Fault, ids: readonly string[]): Promise<void> {
    if (fault === 'cut') this.#first.cutOff(ids, this.regions.flat());
    else if (fault === 'freeze') for (const id of ids) await this.#clusterOf(id).freeze(id);
    else await Promise.all(ids.map((id) => this.#end(id, fault)));
  }

  async undo(fault: Fault, ids: readonly string[]): Promise<void> {
    if (fault === 'cut') this.#first.heal();
    else if (fault === 'freeze') for (const id of ids) this.#clusterOf(id).thaw(id);
    else for (const id of ids) await this.#start(id);
  }

  async addNode(): Promise<void> {
    const { id } = this.world.addHost();
    this.regions[0]?.push(id);
    await this.#start(id);
  }

  compact(id: string): Promise<void> {
    return this.#clusterOf(id).compact(id).then(ignore);
  }

  resetLinksTo(id: string): void {
    this.#network.abortTo(this.world.host(id));
  }

  async findUnready(ids: readonly string[]): Promise<string | undefined> {
    const id = ids.find((it) => !this.#clusterOf(it).node(it).isReady);
    return id && `${id} is not ready`;
  }

  async findInstability(): Promise<string | undefined> {
    return (await Promise.all(this.#clusters.map((it) => it.findInstability()))).find(Boolean);
  }

  async findRegionLag(): Promise<string | undefined> {
    for (const id of this.regions.flat())
      for (const { state, lagRecords, lagMs } of this.#clusterOf(id).node(id).remoteReports)
        if (state !== 'replicating' || lagRecords + lagMs > 0)
          return `${id} reports the other region as ${state}, with a lag of ${lagMs} ms`;
    return undefined;
  }
}

export async function runReplaced(seed: number): Promise<Report> {
  const random = seededRandom(seed ^ 0x2f0b4c47);
  const isUnequal = seed % 3 === 2;
  const deployment = new SimulatedDeployment(
    seed,
    (isUnequal ? drawUnequalShape : drawShape)(random),
  );
  const check = new ReplacedCheck(deployment, random);
  await deployment.undo('stop', deployment.regions.flat());
  const violations = await check.run(ROUNDS, isUnequal ? deployment : undefined);
  const acked = check.history.operations.filter(({ outcome }) => outcome !== 'unknown').length;
  return scriptedReport(deployment.world, { seed, acked, faultsFired: check.events, violations });
}
