/** Complete nodes with data logs and I/O threads, for the queue workload. */
import { storedKey } from '../../src/base/databases.js';
import { ignore } from '../../src/base/ignore.js';
import type { Logger } from '../../src/base/logger.js';
import { doubtFile } from '../../src/cluster/repair/doubt.js';
import { lossTimesFile } from '../../src/cluster/replication/lostWrites.js';
import type { OutboxLimits } from '../../src/cluster/replication/outbox.js';
import type { Config } from '../../src/config/config.js';
import type { Flags } from '../../src/config/layers.js';
import { requestFrame } from '../../src/protocol/request.js';
import { ResponseReader } from '../../src/protocol/responseReader.js';
import { STATUS, statusName, statusOf } from '../../src/protocol/status.js';
import type { GeometryOptions } from '../../src/store/geometry.js';
import { membersOf } from '../../src/topology/topology.js';
import type { ClusterView } from '../../src/topology/view.js';
import { callRequest } from '../support/calls.js';
import type { QueueCluster } from '../support/queue/queueFaults.js';
import { formatTime } from '../support/queue/queueHistory.js';
import { type Command, labelOf, type Queue } from '../support/queue/transactions.js';
import { parseFrame, plainValue, type RespValue } from '../support/respClient.js';
import { SILENT_LOG } from '../support/silentLog.js';
import { simulatedConfig } from './config.js';
import { FullNode, type FullNodeDeps } from './fullNode.js';
import { DATA_DIR, LoggedVolume } from './loggedVolume.js';
import { addressOf } from './memberNode.js';
import { type KeyState, peekKey } from './peek.js';
import { type AcceptedConnection, TcpNetwork } from './tcpLinks.js';
import type { World } from './world.js';

const REPLICATION_DELAY_MAX_MS = 150;
const IS_LOGGING = process.env.SIM_LOG === '1';

interface Running {
  readonly node: FullNode;
  readonly connections: Map<Queue, AcceptedConnection>;
  readonly pending: Map<number, (response: ResponseReader | undefined) => void>;
  isStopping: boolean;
}

function replyOf(response: ResponseReader | undefined, commands: number): RespValue {
  if (response === undefined) return new Error('the connection has closed');
  const { status } = response;
  if (status !== STATUS.OK) return new Error(`${statusName(status)} ${statusOf(status)?.message}`);
  const body = Buffer.from(response.body()).toString('latin1');
  const frame = parseFrame(commands > 1 ? `*${commands}\r\n${body}` : body);
  if (frame === undefined) throw new Error(`an incomplete reply: ${body}`);
  return plainValue(frame);
}

const keyOf = ({ database }: Queue, name: string) => storedKey(database, Buffer.from(name));

/** The place of a cluster in a world that has several. */
export interface Site {
  readonly network: TcpNetwork;
  /** The ids of its hosts. A host that is added later joins when it starts. */
  readonly members: readonly string[];
}

export class SimulatedQueueCluster implements QueueCluster {
  readonly stepMs = 50;
  readonly lagMs = 3 * REPLICATION_DELAY_MAX_MS;
  /** The faults and the topologies. */
  readonly events: string[] = [];
  /** The messages in the logs of all nodes. */
  readonly logged: string[] = [];
  /** The nodes to which clients do not connect. */
  readonly avoided = new Set<string>();
  /** For the nodes that start from now on. */
  limits: OutboxLimits | undefined;
  /** If set, the nodes that start from now on keep this much of hints, in a file. */
  hintMemoryBytes: number | undefined;
  /** For the nodes that start from now on. No setting gives a store of a few segments. */
  storeSize: Pick<GeometryOptions, 'memoryBytes' | 'segmentBytes'> | undefined;
  /** Added to the delay of all replication links. */
  extraDelayMs = 0;
  /** Whether the cache evicts, which each owner does by itself. */
  isCacheFull = false;
  /** Called when a node has learned of a topology. */
  onTopology: (id: string) => void = ignore;
  readonly #world: World;
  readonly tcp: TcpNetwork;
  readonly #site: Site | undefined;
  readonly #flags: Flags;
  readonly #threads: number;
  readonly #running = new Map<string, Running>();
  readonly #volumes = new Map<string, LoggedVolume>();
  #version = 0;
  /** Has the latest topology. */
  #latestView: ClusterView | undefined;
  #nextId = 0;

  constructor(world: World, flags: Flags, threads: number, site?: Site) {
    this.#world = world;
    this.tcp = site?.network ?? new TcpNetwork(world);
    this.#site = site;
    this.#threads = threads;
    const join = this.members.map((id) => addressOf(world.host(id))).join(',');
    this.#flags = { cluster: 'sim', join, 'data-dir': DATA_DIR, ...flags };
  }

  get nowMs(): number {
    return this.#world.nowMs;
  }

  get members(): string[] {
    return [...(this.#site?.members ?? this.#world.hosts.keys())];
  }

  get listening(): string[] {
    return this.members.filter(
      (id) => this.#running.get(id)?.isStopping === false && !this.avoided.has(id),
    );
  }

  node(id: string): FullNode {
    return (this.#running.get(id) as Running).node;
  }

  note(event: string): void {
    this.events.push(`${formatTime(this.nowMs)}: ${event}`);
    if (IS_LOGGING) console.log(this.events.at(-1));
  }

  /** Promises settle first. The real event loop does not turn, as it would not do so repeatably. */
  async sleep(ms: number): Promise<void> {
    await new Promise((resolve) => process.nextTick(resolve));
    this.#world.run(ms);
  }

  #loggerOf(id: string): Logger {
    const print = (fields: object, message: string): void => {
      this.logged.push(message);
      if (IS_LOGGING)
        console.log(`${formatTime(this.nowMs)}:   ${id}: ${message}`, JSON.stringify(fields));
    };
    return { ...SILENT_LOG, info: print, warn: print, error: print };
  }

  #configOf(id: string, flags?: Flags): Config {
    const base = { ...simulatedConfig({ ...this.#flags, ...flags }), ...this.storeSize };
    return { ...base, memoryBytes: base.memoryBytes * this.#world.host(id).profile.memoryFactor };
  }

  async start(id: string, flags?: Flags): Promise<void> {
    const [host, threads] = [this.#world.host(id), this.#threads];
    const config = this.#configOf(id, flags);
    const volume = await LoggedVolume.open(host, config, threads, this.#volumes.get(id));
    this.#volumes.set(id, volume);
    const delaysMs = new Map<string, number>();
    for (const { address } of this.#world.hosts.values())
      if (host.random.below(3) === 0)
        delaysMs.set(address, host.random.below(REPLICATION_DELAY_MAX_MS));
    const node = new FullNode({
      host,
      config,
      threads,
      volume,
      limits: this.limits,
      files: this.#filesOf(volume),
      network: this.tcp,
      log: this.#loggerOf(id),
      replicationDelayMs: (address) => this.extraDelayMs + (delaysMs.get(address) ?? 0),
    });
    host.start(() => node);
    this.#running.set(id, { node, connections: new Map(), pending: new Map(), isStopping: false });
    node.view.onTopology(() => {
      this.#noteTopology(node);
      this.onTopology(id);
    });
  }

  #filesOf({ device }: LoggedVolume): FullNodeDeps['files'] {
    const { hintMemoryBytes } = this;
    if (hintMemoryBytes === undefined) return undefined;
    const lossTimes = lossTimesFile(device, DATA_DIR);
    const doubtStore = doubtFile(device, DATA_DIR);
    return { hints: { device, folder: DATA_DIR }, hintMemoryBytes, lossTimes, doubtStore };
  }

  #noteTopology({ view }: FullNode): void {
    const { topology } = view;
    if (topology === undefined || topology.version <= this.#version) return;
    this.#version = topology.version;
    this.#latestView = view;
    const members = membersOf(topology).map(({ id }) => (view.isInSync(id) ? id : `(${id})`));
    const migration = topology.previous === undefined ? '' : ', migrating';
    this.note(`  topology ${topology.version}: ${members.join(' ')}${migration}`);
  }

  async stop(id: string, signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
    const running = this.#running.get(id) as Running;
    running.isStopping = true;
    if (signal === 'SIGTERM') await running.node.shutDown();
    this.#world.host(id).crash(false);
    this.#running.delete(id);
    for (const respond of running.pending.values()) respond(undefined);
  }

  /** Kills the node if it runs, and erases its disk: the data log and the cluster state. */
  async wipe(id: string): Promise<void> {
    if (this.#running.has(id)) await this.stop(id, 'SIGKILL');
    this.#world.host(id).crash(true);
    this.#volumes.delete(id);
  }

  /** Kills the node if it runs. Its log loses any part of what is not synced. */
  async powerOff(id: string): Promise<void> {
    if (this.#running.has(id)) await this.stop(id, 'SIGKILL');
    this.#volumes.get(id)?.powerOff();
  }

  /** The data directory of a node that has been started. */
  volumeOf(id: string): LoggedVolume {
    return this.#volumes.get(id) as LoggedVolume;
  }

  /** The log of a stopped node loses the blocks that have these texts, and is salvaged. */
  salvageWithout(id: string, ...texts: string[]): void {
    this.#volumes.get(id)?.salvageWithout(texts);
  }

  /** Compacts the oldest files of a running node's log. Returns false if it cannot now. */
  compact(id: string): Promise<boolean> {
    return this.volumeOf(id).compact();
  }

  /** The next process of a stopped node starts with an empty data log. */
  loseLog(id: string): void {
    this.#volumes.delete(id);
  }

  /** A few events later, so that the node may be between routing a request and running it. */
  async freeze(id: string): Promise<void> {
    this.#world.scheduler.runEvents(this.#world.random.below(8));
    this.#world.host(id).pause(Number.POSITIVE_INFINITY);
  }

  thaw(id: string): void {
    this.#world.host(id).resume();
  }

  cutOff(ids: readonly string[], from = this.members): void {
    const world = this.#world;
    const others = from.filter((id) => !ids.includes(id));
    for (const id of ids) for (const other of others) world.cut(world.host(id), world.host(other));
  }

  heal(): void {
    this.#world.network.heal();
  }

  call(via: string, queue: Queue, commands: Command[], done: (reply: RespValue) => void): void {
    const { node, connections, pending } = this.#running.get(via) as Running;
    const onResponses = (responses: Uint8Array): void => {
      const response = new ResponseReader();
      for (response.reset(responses); response.next(); ) {
        pending.get(response.id)?.(response);
        pending.delete(response.id);
      }
    };
    const connection = connections.get(queue) ?? node.connect(onResponses, true);
    connections.set(queue, connection);
    const request = { ...callRequest(this.#nextId++, commands), database: queue.database };
    pending.set(request.id, (response) => done(replyOf(response, commands.length)));
    this.#world.host(via).timers.soon(() => connection.receive(requestFrame(request)));
  }

  async masterOf(queue: Queue, id: string): Promise<string | undefined> {
    return this.#running.get(id)?.node.view.chainOf(keyOf(queue, queue.prefix))[0]?.id;
  }

  /** The owners in the latest topology, the master first. In a migration, the previous ones. */
  ownersOf(queue: Queue, view = this.#latestView): string[] {
    return view?.groupsOf(keyOf(queue, queue.prefix))[0]?.map(({ id }) => id) ?? [];
  }

  /** Reads a node's memory, or else what it would recover from its disk, by the right time. */
  async openCopy(id: string): Promise<((key: string, database: number) => KeyState) | undefined> {
    const [host, volume] = [this.#world.host(id), this.#volumes.get(id)];
    const nowMs = host.clock.nowMs() - host.skewMs;
    const node = this.#running.get(id)?.node;
    if (node !== undefined) return (key, database) => node.peek(key, database, nowMs);
    if (volume === undefined) return undefined;
    const { skewMs } = host;
    host.skewMs = 0;
    const store = await volume.recoverCopy(this.#configOf(id));
    host.skewMs = skewMs;
    const lane = store.openLane(1);
    return (key, database) => peekKey(store, lane, nowMs, key, database);
  }

  async findInstability(): Promise<string | undefined> {
    for (const [id, { node }] of this.#running) {
      const { topology, inSyncMembers, hasConfirmedRoles } = node.view;
      if (topology?.version !== this.#version) return `${id} has an old topology`;
      if (topology.previous !== undefined) return 'a migration has not ended';
      if (inSyncMembers.length < this.members.length) return 'a member is not in sync';
      if (!hasConfirmedRoles) return `${id} is not confirmed`;
      if (!node.isReady) return `${id} is not ready`;
      const [issue = node.durableIssue] = node.healthIssues();
      if (issue !== undefined) return `${id} reports: ${issue}`;
    }
    return undefined;
  }

  async findDisagreement(queue: Queue, names: readonly string[]): Promise<string | undefined> {
    if (this.isCacheFull && !queue.isDurable) return undefined;
    const nodes = [...this.#running.values()].map(({ node }) => node);
    const owners = nodes.filter(({ view }) => view.holds(keyOf(queue, queue.prefix)));
    for (const name of names) {
      const copies = owners.map((owner) => {
        const { status, version, value } = owner.peek(name, queue.database);
        return status === STATUS.OK ? `${value.length} bytes of version ${version}` : 'nothing';
      });
      if (new Set(copies).size === 1) continue;
      const list = owners.map(({ view }, n) => `${view.self} has ${copies[n]}`).join(', ');
      return `the owners of the ${labelOf(queue)} differ in ${name}: ${list}`;
    }
    return undefined;
  }
}
