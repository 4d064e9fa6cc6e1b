/**
 * A simulated node with all cluster modules: the production server thread, replicator and cluster
 * services over the release core, composed as in `src/node/runningNode.ts`.
 */

import { linkIssuesOf } from '../../src/admin/linkIssues.js';
import type { AdminHandler } from '../../src/admin/operations.js';
import { recoveryReason } from '../../src/admin/readiness.js';
import { statusDocument } from '../../src/admin/status.js';
import type { Logger } from '../../src/base/logger.js';
import { interrupt } from '../../src/base/task.js';
import {
  buildCluster,
  type ClusterNode,
  type ClusterOptions,
} from '../../src/cluster/clusterNode.js';
import type { HardStateStore } from '../../src/cluster/metadata/metadataService.js';
import type { RemoteReport } from '../../src/cluster/remote/remoteCluster.js';
import { RemoteClusters, type ReplicationParts } from '../../src/cluster/remote/remoteClusters.js';
import type { CheckpointStore, SavedCheckpoints } from '../../src/cluster/repair/checkpoints.js';
import type { ClearBaseline, ClearBaselineStore } from '../../src/cluster/repair/clusterClear.js';
import type { ShutdownMarker } from '../../src/cluster/repair/rejoin/recoveryGate.js';
import type { RepairStats } from '../../src/cluster/repair/repairStats.js';
import type { OutboxLimits } from '../../src/cluster/replication/outbox.js';
import type { PeerLag } from '../../src/cluster/replication/peerLag.js';
import { PHASE } from '../../src/cluster/shared/durableState.js';
import {
  createClusterState,
  type SharedClusterState,
} from '../../src/cluster/sharedClusterState.js';
import type { LinkDatagram } from '../../src/cluster/transport/controlLink.js';
import type { Link, PeerLinkDeps } from '../../src/cluster/transport/peerLink.js';
import type { Config } from '../../src/config/config.js';
import { drainNode } from '../../src/node/drain.js';
import { FieldSweeper } from '../../src/node/fieldSweeper.js';
import { applyViewUpdate, createViewUpdate } from '../../src/node/threadMessages.js';
import type { PositionTable } from '../../src/persistence/wal/positionTable.js';
import type { LogLink } from '../../src/pipeline/executor.js';
import type { ScriptRequest } from '../../src/pipeline/scriptCacheLink.js';
import { limitsOf } from '../../src/pipeline/sessions/limits.js';
import { Session } from '../../src/pipeline/sessions/session.js';
import { TokenState } from '../../src/pipeline/sessions/tokenState.js';
import { SharedState } from '../../src/pipeline/sharedState.js';
import type { ConsistencyLevel } from '../../src/protocol/consistencyLevel.js';
import { type Request, requestFrame } from '../../src/protocol/request.js';
import { RequestReader } from '../../src/protocol/requestReader.js';
import { ResponseReader } from '../../src/protocol/responseReader.js';
import type { SessionToken } from '../../src/protocol/sessionToken.js';
import { STATUS } from '../../src/protocol/status.js';
import { OP_DURABLE, REQUEST_OPCODE_AT } from '../../src/protocol/wire.js';
import { RedisCallRunner, type RunnerQueue } from '../../src/redis/calls/callRunner.js';
import { CLIENT, type Principal, principalOfPeer } from '../../src/security/principal.js';
import { ServerThread } from '../../src/server/serverThread.js';
import type { StoreLane } from '../../src/store/lane.js';
import type { Store } from '../../src/store/store.js';
import { StrongKeyspace } from '../../src/strong/keyspace.js';
import type { RaftGroups } from '../../src/strong/raftGroups.js';
import { volatileStorage } from '../../src/strong/storage.js';
import { ClusterView } from '../../src/topology/view.js';
import { localScripts } from '../support/localScripts.js';
import { SILENT_LOG } from '../support/silentLog.js';
import { simulateFutex, simulateWakeups } from '../support/simulatedWakeups.js';
import type { Host, Process } from './host.js';
import { createMemberNode } from './memberNode.js';
import { hardStateStoreOf } from './metadataNode.js';
import { type KeyState, peekKey } from './peek.js';
import type { RaftDisk } from './raftDisk.js';
import { createStore } from './store.js';
import type { AcceptedConnection, TcpNetwork } from './tcpLinks.js';

const OPEN_FILES = 1_024;
/** An I/O thread learns of a change of the view after up to this time. */
const THREAD_DELAY_MAX_MS = 10;

/** Stands in for the data directory of a node that syncs every write. A crash keeps it. */
export class Volume implements ShutdownMarker {
  readonly store: Store;
  /** Only a volume with a log keeps them. */
  readonly positions: PositionTable | undefined;
  readonly acksBeforeSync: boolean = false;
  readonly log: LogLink | undefined;
  readonly stamps: ClusterOptions['stamps'];
  #isUnclean = false;
  #baseline: ClearBaseline | undefined;
  readonly clearBaseline: ClearBaselineStore = {
    load: () => this.#baseline,
    save: (baseline) => {
      this.#baseline = baseline;
    },
  };
  #checkpoints: SavedCheckpoints | undefined;
  readonly checkpointStore: CheckpointStore = {
    load: () => this.#checkpoints,
    save: (checkpoints) => {
      this.#checkpoints = checkpoints;
    },
  };

  constructor(host: Host, store = createStore(host, 2), positions?: PositionTable) {
    this.positions = positions;
    this.store = store;
  }

  load(): boolean {
    return this.#isUnclean;
  }

  save(isUnclean: boolean): void {
    this.#isUnclean = isUnclean;
  }

  /** Returns whether all writes are saved. */
  close(): boolean {
    return true;
  }
}

export interface FullNodeDeps {
  readonly host: Host;
  readonly config: Config;
  readonly network: TcpNetwork;
  readonly volume: Volume;
  /** I/O threads, which take turns between events. The store needs two more lanes than this. */
  readonly threads?: number;
  readonly log?: Logger;
  /** Replaces the cluster state on the host's disk. */
  readonly hardStateStore?: HardStateStore;
  /** Where the node keeps its Raft groups. Without this, it has no strong keyspace. */
  readonly raft?: RaftDisk | 'memory' | undefined;
  /** Of the writes that it keeps for each peer. */
  readonly limits?: OutboxLimits | undefined;
  /** Without these, its hints end with its process. */
  readonly files?:
    | Pick<ClusterOptions, 'hints' | 'hintMemoryBytes' | 'lossTimes' | 'doubtStore'>
    | undefined;
  /** Slows down its replication to an address, but not the requests that it forwards. */
  readonly replicationDelayMs?: (address: string) => number;
  /** Sees the requests and calls that the core has run. */
  readonly onExecute?: (frame: Uint8Array) => void;
}

/** A session that passes its responses to a callback. */
class CallbackSession extends Session {
  readonly #onResponses: (responses: Uint8Array) => void;

  constructor(principal: Principal, onResponses: (responses: Uint8Array) => void) {
    super(principal);
    this.#onResponses = onResponses;
  }

  override deliver(responses: Uint8Array): boolean {
    this.#onResponses(new Uint8Array(responses));
    return false;
  }

  override overflow(): void {
    throw new Error('a simulated session exceeded its buffer limit');
  }
}

function fail(error: unknown): never {
  throw error;
}

/** Reports each request when the core responds, unless that has refused it for lack of a lease. */
function observeLane(lane: StoreLane, onExecute: (request: Uint8Array) => void): void {
  const pending = new Map<string, Uint8Array>();
  const push = lane.push.bind(lane);
  const next = lane.next.bind(lane);
  lane.push = (connection, permissions, arrivalMs, frame) => {
    if (!push(connection, permissions, arrivalMs, frame)) return false;
    for (const request = new RequestReader(frame); request.next(); )
      pending.set(
        `${connection} ${request.id}`,
        Buffer.from(frame.subarray(request.at, request.end)),
      );
    return true;
  };
  lane.next = () => {
    if (!next()) return false;
    const response = new ResponseReader();
    for (response.reset(lane.memory, lane.messageAt, lane.messageLength); response.next(); ) {
      const name = `${lane.messageConnection} ${response.id}`;
      const request = pending.get(name);
      pending.delete(name);
      if (request !== undefined && response.status !== STATUS.NO_MASTER) onExecute(request);
    }
    return true;
  };
}

function observedRunner({ onExecute }: FullNodeDeps): typeof RedisCallRunner {
  return class extends RedisCallRunner {
    override run(queue: RunnerQueue): Uint8Array {
      const { calls } = queue;
      const { skip } = calls;
      calls.skip = (length) => {
        onExecute?.(calls.peek()?.bytes.subarray(0, length) ?? new Uint8Array());
        skip.call(calls, length);
      };
      const responses = super.run(queue);
      calls.skip = skip;
      return responses;
    }
  };
}

/** No run lasts long enough to separate two regions, so peers are not asked for their contacts. */
function createRemotes({ config, files }: FullNodeDeps, parts: ReplicationParts): RemoteClusters {
  const device = files?.hints?.device;
  const { hintMemoryBytes = config.budget.hintBytes } = files ?? {};
  const budget = { ...config.budget, hintBytes: hintMemoryBytes };
  return new RemoteClusters({
    ...parts,
    device,
    config: { ...config, budget },
    fetchPeerContacts: () => Promise.resolve([]),
  });
}

export class FullNode implements Process {
  readonly view = new ClusterView();
  /** Further delays for the durable entries that the serving threads send, by lane. */
  readonly durableDelaysMs = new Map<number, number>();
  readonly #deps: FullNodeDeps;
  readonly #sharedState: SharedState;
  readonly #clusterState: SharedClusterState;
  readonly #thread: ServerThread;
  readonly #ioThreads: readonly ServerThread[];
  readonly #observer: StoreLane;
  readonly #cluster: ClusterNode;
  readonly #strong: StrongKeyspace | undefined;
  #isRunning = true;
  #connections = 0;
  /** The connection of `sendFrame`, and the callbacks of its requests by id. */
  #client: AcceptedConnection | undefined;
  readonly #pending = new Map<number, (response: ResponseReader) => void>();
  #nextId = 1;

  constructor(deps: FullNodeDeps) {
    this.#deps = deps;
    const { host, config, network, volume, threads = 0 } = deps;
    this.#sharedState = SharedState.create(1 + threads);
    const { store } = volume;
    const { timers, runId } = host;
    const { lanes, arenas } = store;
    const clusterState = createClusterState(config, { runId, lanes, arenas }, volume.positions);
    this.#clusterState = clusterState ?? fail(new Error('gossip is disabled'));
    simulateWakeups(this.#clusterState.progress, timers);
    if (volume.log !== undefined)
      simulateFutex(this.#clusterState.progress.wakeups.changed, timers);
    this.#observer = store.openLane(1 + threads);
    this.#strong = this.#createStrongKeyspace();
    const lane = this.#openLane();
    this.#thread = this.#createThread(lane, this.view);
    this.#ioThreads = Array.from({ length: threads }, (_, n) => this.#createIoThread(1 + n));
    this.#strong?.groups.start();
    this.#cluster = this.#startCluster();
    const { instanceId } = this.#cluster.metadata.self;
    network.listen({
      host,
      instanceId,
      accept: (respond, name) => this.#accept(principalOfPeer(name), respond),
    });
  }

  #createThread(lane: StoreLane, view: ClusterView): ServerThread {
    const { host, config, volume, threads = 0 } = this.#deps;
    const { clock, timers, random } = host;
    const scripts = localScripts();
    return new ServerThread({
      store: volume.store,
      clock,
      timers,
      random,
      makeLink: (linkDeps) => this.#threadLink(linkDeps, lane.index),
      connectStrong: this.#strong?.connect,
      lane,
      sharedState: this.#sharedState,
      limits: limitsOf(config, threads, OPEN_FILES),
      callRunner: observedRunner(this.#deps),
      security: undefined,
      writeAudit: () => {},
      clusterState: this.#clusterState,
      handleAdmin: ((name, args) => {
        if (name === 'scripts') return scripts.ask(args as ScriptRequest);
        if (name !== 'gossip') throw new Error('a simulated node has no HTTP API');
        // A timed pause stops only timers and datagrams, like a main thread that hangs.
        timers.soon(() => this.#cluster.links.receive(args as LinkDatagram));
        return Promise.resolve(null);
      }) as AdminHandler,
      cluster: view,
      log: volume.log,
      onFailure: fail,
    });
  }

  /** A link that carries durable entries has the delay of the main thread's replication links. */
  #threadLink(linkDeps: PeerLinkDeps, lane: number): Link {
    const { network, host, replicationDelayMs } = this.#deps;
    let isDurable = false;
    const onUp: PeerLinkDeps['onUp'] = (send, ...rest) => {
      const inspect = (frame: Uint8Array): void => {
        isDurable ||= frame[REQUEST_OPCODE_AT] === OP_DURABLE;
        send(frame);
      };
      linkDeps.onUp(inspect, ...rest);
    };
    const delayMs = (): number =>
      (replicationDelayMs?.(linkDeps.host) ?? 0) + (this.durableDelaysMs.get(lane) ?? 0);
    return network.link(host, { ...linkDeps, onUp }, () => (isDurable ? delayMs() : 0));
  }

  #createIoThread(index: number): ServerThread {
    const { host, volume } = this.#deps;
    const view = new ClusterView();
    const delayMs = THREAD_DELAY_MAX_MS * host.random.fraction();
    const sendView = (withTopology: boolean): void => {
      const update = createViewUpdate(this.view, withTopology);
      host.timers.after(delayMs, () => applyViewUpdate(view, update));
    };
    this.view.onTopology(() => sendView(true));
    this.view.onLiveness(() => sendView(false));
    return this.#createThread(volume.store.openLane(index), view);
  }

  #openLane(): StoreLane {
    const { volume, onExecute } = this.#deps;
    const lane = volume.store.openLane(0);
    if (onExecute !== undefined) observeLane(lane, onExecute);
    return lane;
  }

  #createStrongKeyspace(): StrongKeyspace | undefined {
    const { host, config, raft } = this.#deps;
    const { clock, timers, random } = host;
    if (raft === undefined) return undefined;
    return new StrongKeyspace({
      clock,
      timers,
      random,
      view: this.view,
      forwarder: () => this.#thread.forwarder,
      isCutFrom: (id) => this.#cluster.links.isCutFrom(id),
      dataForwarder: () => this.#thread.forwarder,
      storage: raft === 'memory' ? volatileStorage() : raft.open(),
      log: SILENT_LOG,
      memoryBytes: config.strongMemoryBytes,
      mayBeInOtherCluster: () => this.#clusterState.progress.replicaState.mayBeInOtherCluster,
      needsBootstrap: () => this.#cluster.needsBootstrap(),
    });
  }

  get strongGroups(): RaftGroups | undefined {
    return this.#strong?.groups;
  }

  /** The steps of an orderly shutdown that involve other nodes. */
  leave(done: () => void): void {
    const leaveCluster = (): void => this.#cluster.leave(done);
    this.#cluster.stepDown(this.#deps.config.drainMs, () => {
      if (this.#strong === undefined) leaveCluster();
      else this.#strong.groups.handOver(this.#deps.raft === 'memory', leaveCluster);
    });
  }

  /** A whole orderly shutdown, for a scenario that lets promises settle. Call `stop` next. */
  async shutDown(): Promise<void> {
    const { host, config, volume } = this.#deps;
    const cluster = this.#cluster;
    const { replicator } = cluster.data;
    const threads = [this.#thread, ...this.#ioThreads];
    await drainNode({ clock: host.clock, threads, replicator, cluster }, config.drainMs);
    if (this.#deps.files !== undefined) cluster.stopData();
    if (volume.close()) cluster.data.onCleanShutdown();
  }

  #startCluster(): ClusterNode {
    const deps = this.#deps;
    const { host, config, volume } = deps;
    const { clock, timers, random } = host;
    const member = createMemberNode(host, {
      join: config.cluster.join,
      failureTimeoutMs: config.cluster.failureTimeoutMs,
    });
    const network = { ...member, close: () => Promise.resolve() };
    return buildCluster(network, {
      config,
      runtime: { clock, timers, random },
      hardStateStore: this.#deps.hardStateStore ?? hardStateStoreOf(host),
      log: this.#deps.log ?? SILENT_LOG,
      view: this.view,
      thread: this.#thread,
      clusterState: this.#clusterState,
      onFailure: fail,
      makeLink: (linkDeps) =>
        deps.network.link(host, linkDeps, () => deps.replicationDelayMs?.(linkDeps.host) ?? 0),
      limits: deps.limits,
      ...deps.files,
      createRemotes: config.cluster.remotes && ((parts) => createRemotes(deps, parts)),
      isEmpty: volume.store.stats().items === 0,
      shutdownMarker: volume,
      stamps: volume.stamps,
      dataLog: volume.log && {
        ...volume.log,
        hasDroppedClears: () => true,
        hasSkippedRecords: false,
      },
      checkpointStore: volume.checkpointStore,
      clearBaseline: volume.clearBaseline,
      strong: this.strongGroups,
    });
  }

  get isRunning(): boolean {
    return this.#isRunning;
  }

  /** The main thread. */
  get thread(): ServerThread {
    return this.#thread;
  }

  get store(): Store {
    return this.#deps.volume.store;
  }

  /** Changes `--consistency`, as a reload of the configuration does. */
  setDefaultLevel(consistency: ConsistencyLevel): void {
    for (const thread of [this.#thread, ...this.#ioThreads])
      thread.setLimits({ ...thread.limits, consistency });
  }

  lags(): PeerLag[] {
    return this.#cluster.data.replicator.lags();
  }

  /** The number of writes that peers have not acknowledged. */
  get lag(): number {
    return this.lags().reduce((sum, { records }) => sum + records, 0);
  }

  get hintBytes(): number {
    return this.#cluster.data.replicator.hintBytes;
  }

  get clockIssue(): string | undefined {
    return this.#cluster.data.clocks.issue;
  }

  /** Makes all later repairs fail, because they would hide the writes that replication loses. */
  stopRepairs(): void {
    this.#cluster.data.repairs.operations.plan = interrupt;
  }

  get repairStats(): RepairStats {
    return this.#cluster.data.repairs.stats;
  }

  /** Stops the node from sending its writes before it answers them. */
  leaveWritesToFanOut(): void {
    this.#clusterState.progress.shares.isOpen = false;
  }

  /** Whether the node lost its data and does not count toward quorums yet. */
  get isRecovering(): boolean {
    return this.#clusterState.progress.replicaState.isRecovering;
  }

  /** Whether the main thread would run an edit of this key now, as its master. */
  mayEdit(key: Uint8Array): boolean {
    const { view } = this;
    const isMaster = view.masterOf(key)?.id === view.self && view.hasTakenOver(key);
    const { replicaState } = this.#clusterState.progress;
    return isMaster && replicaState.hasLease(this.#deps.host.clock.nowMs());
  }

  get cluster(): ClusterNode {
    return this.#cluster;
  }

  /** Whether `/readyz` would return 200, if the clock and the disk are in order. */
  get isReady(): boolean {
    const { view } = this;
    const reason = recoveryReason(this.#clusterState.progress, view);
    if (this.strongGroups?.isCatchingUp) return false;
    return view.selfIndex >= 0 && !view.isInMinority && reason === undefined;
  }

  /** The number of requests that it has forwarded on the fast path. */
  get relayed(): number {
    return this.#thread.forwarder?.relayed ?? 0;
  }

  get forwarder(): ServerThread['forwarder'] {
    return this.#thread.forwarder;
  }

  /** Sends one request as a client of this node. */
  send(
    request: Omit<Request, 'id'>,
    callback: (response: ResponseReader) => void,
    principal = CLIENT,
  ): void {
    if (!this.#isRunning) return;
    this.#thread.pipeline.call(principal, requestFrame({ ...request, id: 0 }), (response) => {
      if (this.#isRunning) callback(response);
    });
  }

  /**
   * Sends requests in one frame, always on the same connection. `callback` gets each response and
   * the index of its request.
   */
  sendFrame(
    requests: readonly Omit<Request, 'id'>[],
    callback: (response: ResponseReader, index: number) => void,
  ): void {
    const frames = requests.map((request, index) => {
      const id = this.#nextId++;
      this.#pending.set(id, (response) => callback(response, index));
      return requestFrame({ ...request, id });
    });
    this.#client ??= this.connect((responses) => {
      const response = new ResponseReader();
      for (response.reset(responses); response.next(); ) {
        this.#pending.get(response.id)?.(response);
        this.#pending.delete(response.id);
      }
    });
    this.#client.receive(Buffer.concat(frames));
  }

  /** Sends a request with a read-your-writes token, which the node updates. */
  sendWithToken(
    token: SessionToken,
    request: Omit<Request, 'id'>,
    callback: (response: ResponseReader, token: SessionToken) => void,
  ): void {
    const respond = (response: ResponseReader): void => {
      if (this.#isRunning) callback(response, token);
    };
    const frame = requestFrame({ ...request, id: 1 });
    this.#thread.pipeline.call(CLIENT, frame, respond, new TokenState(1, token));
  }

  /** Opens a client connection. With `routesToMaster`, it is routed like a Redis client's. */
  connect(respond: (responses: Uint8Array) => void, routesToMaster = false): AcceptedConnection {
    return this.#accept(CLIENT, respond, routesToMaster);
  }

  #accept(
    principal: Principal,
    respond: (responses: Uint8Array) => void,
    routesToMaster = false,
  ): AcceptedConnection {
    const threads = this.#ioThreads;
    const { pipeline } = threads[this.#connections++ % threads.length] ?? this.#thread;
    const session = new CallbackSession(principal, (responses) => {
      if (this.#isRunning) respond(responses);
    });
    session.routesToMaster = routesToMaster;
    pipeline.open(session);
    return {
      receive: (frame) => {
        if (this.#isRunning) pipeline.submit(session, frame);
      },
      close: () => {
        if (this.#isRunning) pipeline.close(session);
      },
    };
  }

  /** Reads the local state of a key without side effects. */
  peek(key: string, database = 0, nowMs = this.#deps.host.clock.nowMs()): KeyState {
    return peekKey(this.#deps.volume.store, this.#observer, nowMs, key, database);
  }

  /** Does a whole pass of the sweeper, which a simulated node does not run by itself. */
  sweep(): void {
    this.#observer.sweep(this.#deps.host.clock.nowMs(), this.#observer.sweepLines());
  }

  /** Has this node remove the expired fields of its hashes from now on. */
  startFieldSweeper(): void {
    const { clock, timers } = this.#deps.host;
    const thread = this.#thread;
    new FieldSweeper({ clock, timers, thread, lane: this.#observer, view: this.view }).start();
  }

  /** The keys of a database that are in the store, also the expired ones. */
  storedKeys(database: number): number {
    return this.#deps.volume.store.stats().databases[database]?.keys ?? 0;
  }

  get remoteReports(): RemoteReport[] {
    return this.#cluster.data.remotes?.reports() ?? [];
  }

  get takesDurableWrites(): boolean {
    return this.#clusterState.progress.durable.phase === PHASE.steady;
  }

  get durableIssue(): string | undefined {
    return this.#cluster.data.durable?.status().issue;
  }

  /** The issues in this node's cluster status; none if it is healthy. */
  healthIssues(): readonly string[] {
    const { gossip, cluster, waits } = this.#cluster;
    const { topology, placement } = this.view;
    return statusDocument({
      cluster,
      members: gossip.members().map((member) => ({ ...member, stateAgeMs: 0 })),
      topology,
      placement,
      stats: new Map([
        [
          this.view.self,
          {
            keys: 0,
            memoryBytes: 0,
            uptimeMs: 0,
            roleIssue: waits.issue,
            linkIssues: linkIssuesOf(gossip, this.#cluster.links),
          },
        ],
      ]),
      migrated: topology?.previous === undefined ? undefined : 0,
      thresholdPercent: this.#deps.config.cluster.rebalancePercent,
    }).health.issues;
  }

  stop(): void {
    this.#isRunning = false;
    // The next process uses the same lane, and must not find this one's requests in it.
    this.#thread.pipeline.flush();
    this.#deps.network.reset(this.#deps.host);
    this.#strong?.stop();
    this.#cluster.stopData();
    void this.#cluster.close();
    for (const thread of [this.#thread, ...this.#ioThreads]) thread.stop();
  }
}
