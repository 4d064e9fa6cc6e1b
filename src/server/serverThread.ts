/**
 * Everything one thread needs to serve requests: the pipeline over its lane, its WebSocket
 * connections and their timeouts, and the HTTP router. A listener supplies the sockets.
 */

import type { ThreadAction, ThreadReports, ThreadTopic } from '../admin/diagnostics/messages.js';
import type { AdminHandler } from '../admin/operations.js';
import { peerCallService } from '../admin/peerCalls.js';
import type { Clock } from '../base/clock.js';
import { ignore } from '../base/ignore.js';
import { seededRandom } from '../base/random.js';
import type { Runtime } from '../base/runtime.js';
import { sleep, type Timer, type Timers } from '../base/timers.js';
import { RequestSampler } from '../cluster/rebalance/requestSampler.js';
import type { DirectOptions } from '../cluster/replication/directStream.js';
import { Delivery } from '../cluster/requests/delivery/delivery.js';
import { MessageBarrier } from '../cluster/requests/delivery/messageBarrier.js';
import type { ReplicationProgress } from '../cluster/shared/replicationProgress.js';
import type { SharedClusterState } from '../cluster/sharedClusterState.js';
import { controlService } from '../cluster/transport/controlLink.js';
import { Forwarder } from '../cluster/transport/forwarder.js';
import type { LinkKeyring } from '../cluster/transport/linkKeyring.js';
import { PeerAuthenticator } from '../cluster/transport/peerCredentials.js';
import type { LinkFactory } from '../cluster/transport/peerLink.js';
import { systemAsyncDevice } from '../persistence/disk/asyncDevice.js';
import { type FileSink, systemFile } from '../persistence/disk/device.js';
import { watchedFile } from '../persistence/disk/diskWatchdog.js';
import { DataKeys } from '../persistence/disk/encryption.js';
import { RecordReader } from '../persistence/tier/recordReader.js';
import { Appender } from '../persistence/wal/appender.js';
import type { LogLink, TierLink } from '../pipeline/executor.js';
import type { MonitorQuery, MonitorReport } from '../pipeline/monitoring/requestMonitor.js';
import type { Pipeline } from '../pipeline/pipeline.js';
import { RequestRecorder } from '../pipeline/requestStats/recorder.js';
import { type Limits, updateLimits } from '../pipeline/sessions/limits.js';
import type { Session } from '../pipeline/sessions/session.js';
import {
  COUNTER,
  type CounterName,
  DRAINING,
  increment,
  type SharedState,
  type ThreadCounters,
} from '../pipeline/sharedState.js';
import { dotSource } from '../pipeline/siblings/register.js';
import { StatusError } from '../protocol/errors.js';
import { STATUS } from '../protocol/status.js';
import { CLOSE_GOING_AWAY, CLOSE_TOO_MANY } from '../protocol/wire.js';
import { AccessControl, Refusal, type SecurityState } from '../security/accessControl.js';
import type { AuditEvent, Rule } from '../security/audit.js';
import { ClientPrincipal } from '../security/clientPrincipal.js';
import type { SecurityPolicy } from '../security/securityPolicy.js';
import { ClientWaiters } from '../services/blocking/clientWaiters.js';
import { Broker, type ConnectBroker } from '../services/pubsub/broker.js';
import { PubSub } from '../services/pubsub/pubSub.js';
import { PubSubService } from '../services/pubsub/pubSubService.js';
import { ClusterChanges, type ClusterChangesListener } from '../services/watch/clusterChanges.js';
import { budgetSpareWriters } from '../sockets/spareWriters.js';
import type { StoreLane } from '../store/lane.js';
import type { Store } from '../store/store.js';
import type { ConnectStrong } from '../strong/keyspace.js';
import type { ClusterView } from '../topology/view.js';
import { backupPageService } from './backup/pointInTimeReader.js';
import { ConnectionReserve } from './connectionReserve.js';
import { admitRequest, refusalReply } from './http/authentication.js';
import { convertToJson } from './http/contentTypes.js';
import type { ExchangeHost, Reply, RequestHead, RunCommands } from './http/exchange.js';
import { BAD_ORIGIN, isLocalOrigin } from './http/origin.js';
import { NO_IO_THREAD, TOO_MANY_CONNECTIONS } from './http/replies.js';
import { HttpRouter } from './http/router.js';
import { buildPipeline, type StagesDeps } from './stages.js';
import { syncEvictionsService } from './syncEvictions.js';
import { listClients, listKeyUses } from './websocket/clientList.js';
import { CLOSE_OUTCOME_UNKNOWN, closeReason } from './websocket/closeCodes.js';
import { Connection, type ConnectionDeps } from './websocket/connection.js';
import { Handshake, type Initiator } from './websocket/handshake.js';
import { closeRevoked } from './websocket/revocation.js';
import type { Socket } from './websocket/socket.js';
import { Timeouts, tickMs } from './websocket/timeouts.js';

/** The connections that a drain closes. */
export type DrainScope = 'clients' | 'all';

export interface ServerThreadDeps extends Runtime, Pick<StagesDeps, 'callRunner' | 'changeRing'> {
  readonly store: Store;
  readonly lane: StoreLane;
  readonly sharedState: SharedState;
  readonly limits: Limits;
  /** Absent if every client may do everything. */
  readonly security: SecurityState | undefined;
  readonly writeAudit: (event: AuditEvent) => void;
  /** Logs why a backup failed, which its client cannot be told. */
  readonly onBackupFailed?: (reason: string) => void;
  readonly handleAdmin: AdminHandler;
  readonly cluster: ClusterView;
  /** The data log, if persistence is on. */
  readonly log: LogLink | undefined;
  /** Absent on a standalone node. */
  readonly clusterState: SharedClusterState | undefined;
  /** The way to the strong keyspace, which is on the main thread. */
  readonly connectStrong?: ConnectStrong | undefined;
  /** The way to the subscribers on other threads. Without it, the thread has its own broker. */
  readonly connectBroker?: ConnectBroker | undefined;
  /** Called at the first `POST /v1/commands`, which without it gets UNSUPPORTED. */
  readonly loadCommandRunner?: (thread: ServerThread) => Promise<RunCommands>;
  /**
   * Set on the main thread of a node with I/O threads, where an error would end the node. It gets
   * sockets only while none of them is available, and answers only probes and monitoring.
   */
  readonly refusesClients?: boolean;
  /** See `ThreadDelays`. */
  readonly readRunDelayMs?: (() => number) | undefined;
  /** Replaces the WebSocket links to peers. */
  readonly makeLink?: LinkFactory;
  /** Called once, after an error that leaves this thread unable to serve. */
  readonly onFailure: (error: unknown) => void;
}

const DRAIN_POLL_MS = 10;
/** The clock counts whole milliseconds, so even the shortest write may seem to take one. */
const DISK_STALL_MS = 2;
/** How often to check whether requests routed under the previous topology have executed. */
const TOPOLOGY_POLL_MS = 2;
/** Interval for closing data log files that have not been read recently. */
const CLOSE_IDLE_FILES_MS = 10_000;

export class ServerThread implements ExchangeHost {
  readonly router: HttpRouter;
  readonly limits: Limits;
  readonly reserve: ConnectionReserve;
  readonly store: Store;
  readonly sharedState: SharedState;
  readonly lane: StoreLane;
  readonly log: LogLink | undefined;
  readonly counters: ThreadCounters;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly handleAdmin: AdminHandler;
  readonly view: ClusterView;
  pendingReplies = 0;
  /** Absent on a standalone node. */
  readonly forwarder: Forwarder | undefined;
  readonly progress: ReplicationProgress | undefined;
  readonly delivery: Delivery | undefined;
  readonly pubSub: PubSub;
  readonly waits: ClientWaiters;
  readonly #deps: ServerThreadDeps;
  readonly pipeline: Pipeline;
  readonly #connectionDeps: ConnectionDeps;
  readonly #timeouts: Timeouts;
  /** Absent if every client may do everything. */
  readonly access: AccessControl | undefined;
  readonly #timeoutTimer: Timer;
  readonly recorder: RequestRecorder;
  /** The servers of the protocols with ports of their own, which are drained with the thread. */
  ports: { readonly isIdle: boolean; close(): void } | undefined;
  #commandRunner: Promise<RunCommands> | undefined;
  #failed = false;
  readonly #startedMs: number;
  #isLeaving = false;

  constructor(deps: ServerThreadDeps) {
    const { lane, sharedState, limits, clock, timers, cluster, clusterState } = deps;
    this.#deps = deps;
    this.#startedMs = clock.nowMs();
    this.store = deps.store;
    this.sharedState = sharedState;
    this.log = deps.log;
    this.lane = lane;
    this.limits = limits;
    this.clock = clock;
    this.timers = timers;
    this.handleAdmin = deps.handleAdmin;
    this.view = cluster;
    this.progress = clusterState?.progress;
    this.counters = sharedState.counters(lane.index);
    budgetSpareWriters(limits.budget?.waitingBytes);
    const countRejection = (): void => this.count('rejected');
    this.reserve = new ConnectionReserve({ ...deps, lane: lane.index, countRejection });
    this.access = this.#createAccessControl();
    this.forwarder =
      clusterState &&
      new Forwarder({
        self: () => cluster.self,
        isUnreachable: (id) => cluster.isUnreachable(id),
        isBusy: (id) => clusterState.progress.peers.isBusy(id, cluster.self),
        credentials: clusterState.credentials,
        clock,
        timers,
        random: deps.random,
        get maxBufferedBytes() {
          return limits.budget?.forwardingBytes;
        },
        makeLink: deps.makeLink,
      });
    this.delivery = this.#createDelivery();
    this.pubSub = this.#createPubSub();
    const guard = (work: () => void): void => this.guard(work);
    this.waits = new ClientWaiters({ ...deps, view: cluster, forwarder: this.forwarder, guard });
    this.recorder = new RequestRecorder({
      convertToJson,
      table: sharedState.requests(lane.index),
      clock,
      random: seededRandom(deps.random.below(2 ** 32)),
      slowlogThresholdMs: limits.slowlogThresholdMs,
      readRunDelayMs: deps.readRunDelayMs,
      nextSlowLogId: () => sharedState.nextSlowLogId(),
    });
    this.pipeline = this.#createPipeline();
    const peers = new PeerAuthenticator(clusterState?.credentials);
    const handshake = new Handshake(this.access, peers, limits, cluster, deps.store.runId);
    const { pipeline, counters } = this;
    const countFreezes = (): number => this.#timeouts.countFreezes();
    const isLeaving = (): boolean => this.#isLeaving;
    const checks = { countFreezes, isLeaving };
    this.#connectionDeps = { pipeline, handshake, limits, counters, timers, guard, ...checks };
    this.router = this.#createRouter();
    const hasPeers = (): boolean => (cluster.topology?.target.members.length ?? 1) > 1;
    this.#timeouts = new Timeouts(clock, limits.frameTimeoutMs, hasPeers);
    this.#timeoutTimer = timers.every(tickMs(limits.frameTimeoutMs), () => this.guard(this.#tick));
    this.#timeoutTimer.unref();
    cluster.onTopology(() => this.#onViewChange());
    cluster.onLiveness(() => {
      if (cluster.generation !== this.counters[COUNTER.viewGeneration]) this.#onViewChange();
    });
  }

  #createDelivery(): Delivery | undefined {
    const { clock, timers, view, lane, progress, forwarder } = this;
    return (
      progress && forwarder && new Delivery({ clock, timers, view, lane, progress, forwarder })
    );
  }

  #createMessageBarrier(): MessageBarrier | undefined {
    const { clock, timers, view, progress, delivery } = this;
    if (!progress || !delivery) return undefined;
    const guard = (task: () => void): void => this.guard(task);
    return new MessageBarrier({ clock, timers, view, progress, delivery, guard });
  }

  #createPubSub(): PubSub {
    return new PubSub({
      ...this.#deps,
      connect: this.#deps.connectBroker ?? new Broker().connect,
      view: this.view,
      forwarder: this.forwarder,
      barrier: this.#createMessageBarrier(),
      counters: this.counters,
      pipeline: () => this.pipeline,
      onFailure: (error) => this.fail(error),
    });
  }

  #createAccessControl(): AccessControl | undefined {
    const { security, lane, clock, timers, writeAudit } = this.#deps;
    if (security === undefined) return undefined;
    const countRefusal = (rule: Rule): void => this.count(`refused_${rule}`);
    const deps = { lane: lane.index, clock, timers, writeAudit, countRefusal };
    return new AccessControl({ ...security, ...deps });
  }

  #createRouter(): HttpRouter {
    return new HttpRouter({
      ...this.#deps,
      ...this.#connectionDeps,
      forwarder: this.forwarder,
      progress: this.progress,
      access: this.access,
      reserve: this.reserve,
      recorder: this.recorder,
      runCommands: async (request) => {
        this.#commandRunner ??= this.#deps.loadCommandRunner?.(this);
        if (this.#commandRunner === undefined) throw new StatusError(STATUS.UNSUPPORTED);
        return (await this.#commandRunner)(request);
      },
    });
  }

  /** This thread's part of a diagnostic. */
  inspect<Topic extends ThreadTopic>(topic: Topic): ThreadReports[Topic] {
    const reports: { [Name in ThreadTopic]: () => ThreadReports[Name] } = {
      hotkeys: () => this.recorder.hotKeys.rates(),
      slowlog: () => this.recorder.slowLog.entries,
      clients: () => listClients(this.pipeline.sessions, this.clock.monotonicMs()),
      apikeys: () => {
        this.#markKeysUsed();
        const keys = listKeyUses(this.access?.apiKeys ?? [], this.pipeline.sessions);
        return { since_ms: this.#startedMs, keys };
      },
    };
    return reports[topic]();
  }

  /** This thread's lines of CLIENT LIST. Unlike the diagnostic, they are not limited in number. */
  listRespClients(_: null): string[] {
    const nowMs = this.clock.monotonicMs();
    return this.pipeline.sessions.flatMap((session) => session?.describe(nowMs)?.resp ?? []);
  }

  /** This thread's part of an action. Returns the number of connections that it has affected. */
  act(action: ThreadAction): number {
    if (action.kind === 'killClients')
      return [...this.pipeline.sessions].filter((session) => session?.kill(action.filter)).length;
    if (action.kind === 'unblockClients')
      return this.pipeline.sessions.filter((session) => session?.unblock(action)).length;
    this.recorder.slowLog.reset();
    return 0;
  }

  pollMonitor(query: MonitorQuery): MonitorReport | null {
    return this.recorder.monitor.poll(query);
  }

  get clusterKeys(): LinkKeyring | undefined {
    return this.#deps.clusterState?.credentials.keys;
  }

  /**
   * Publishes this thread's topology version and view generation, but only after the requests
   * routed under the previous ones have executed.
   */
  #onViewChange(): void {
    this.pipeline.runQueued();
    if (!this.pipeline.idle) {
      this.timers.after(TOPOLOGY_POLL_MS, () => this.#onViewChange()).unref();
      return;
    }
    this.pipeline.reroute();
    this.counters[COUNTER.topologyVersion] = this.#deps.cluster.topology?.version ?? 0;
    this.counters[COUNTER.viewGeneration] = this.#deps.cluster.generation;
  }

  /** Applies changed settings, also to open connections. */
  setLimits(limits: Limits): void {
    updateLimits(this.limits, limits);
    this.recorder.slowLog.thresholdMs = limits.slowlogThresholdMs ?? Number.POSITIVE_INFINITY;
  }

  /** Applies reloaded users, keys or firewall rules, also to open connections. */
  setPolicy(policy: SecurityPolicy): void {
    this.access?.update(policy);
    this.#refreshPrincipals(Number.POSITIVE_INFINITY);
  }

  /** Checks again the connections whose credentials expire by `untilMs`, a Unix time. */
  #refreshPrincipals(untilMs: number): void {
    const access = this.access;
    if (access === undefined) return;
    this.router.checkTransfers();
    for (const session of this.pipeline.sessions) {
      if (!(session instanceof Connection) || session.isRevoked) continue;
      const { principal } = session;
      if (!(principal instanceof ClientPrincipal) || principal.expiresMs > untilMs) continue;
      const current = access.refresh(principal);
      if (current === undefined) closeRevoked(session, this.clock, this.timers);
      else session.principal = current;
    }
  }

  /** An open connection counts as a use of its API key, so that its requests need not. */
  #markKeysUsed(): void {
    if (this.access?.policy.users === undefined) return;
    const nowMs = this.clock.nowMs();
    for (const session of this.pipeline.sessions)
      if (session?.principal instanceof ClientPrincipal) session.principal.markUsed(nowMs);
  }

  readonly #tick = (): void => {
    this.#markKeysUsed();
    this.#timeouts.tick(this.pipeline.sessions);
    this.reserve.tick();
    this.#refreshPrincipals(this.clock.nowMs());
  };

  #createPipeline(): Pipeline {
    const { store, lane, timers, limits, clusterState, random } = this.#deps;
    const { counters, forwarder, delivery, view } = this;
    const { maxPipelinedBytes, budget, work, tableBytes } = limits;
    const shared = { counters, maxPipelinedBytes, budget, work, tableBytes };
    const cluster = clusterState &&
      forwarder &&
      delivery && {
        progress: clusterState.progress,
        positions: clusterState.positions,
        forwarder,
        delivery,
        direct: this.#directOptions(clusterState),
        sampler: new RequestSampler(
          clusterState.load,
          lane.index,
          seededRandom(random.below(2 ** 32)),
        ),
      };
    const nextDot = dotSource((clusterState?.progress ?? store).runId, this.#deps.sharedState);
    return buildPipeline({
      ...this.#deps,
      ...shared,
      isNodeBusy: () => this.sharedState.hasBusyThread(this.clock.nowMs()),
      tier: this.#createTierLink(),
      appender: this.#createAppender(),
      view,
      cluster,
      nextDot,
      recordRefusal: this.access?.recordRefusal.bind(this.access),
      recorder: this.recorder,
      defaultLevel: () => limits.consistency ?? 'one',
      isDraining: () => this.#deps.sharedState.state === DRAINING,
      pubSub: new PubSubService(this.pubSub, limits, timers),
      syncEvictions: syncEvictionsService(this.handleAdmin),
      peerServices: cluster && [
        backupPageService(this.handleAdmin),
        peerCallService(this.handleAdmin),
        controlService((it) => void this.handleAdmin('gossip', it).catch(ignore)),
      ],
      publisher: this.pubSub,
      scriptCache: {
        ask: (request) => this.handleAdmin('scripts', request),
        flushes: this.#deps.sharedState,
        tableBytes,
      },
      waitQueues: this.waits.queues,
      onFailure: (error) => this.fail(error),
    });
  }

  /** A main thread that has I/O threads writes little, and has the fan-out's links for that. */
  #directOptions({ credentials }: SharedClusterState): DirectOptions | undefined {
    const { timers, random, makeLink, sharedState, refusesClients } = this.#deps;
    if (refusesClients) return undefined;
    return {
      links: { timers, random, makeLink, credentials },
      topologyVersion: () => this.counters[COUNTER.topologyVersion] as number,
      hasOtherWriters: sharedState.lanes > 2,
    };
  }

  /** A main thread that has I/O threads never calls the disk, so that gossip always goes on. */
  #createAppender(): Appender | undefined {
    const { log, store, lane, clock, clusterState, refusesClients } = this.#deps;
    if (log === undefined || refusesClients) return undefined;
    const { walState, fileOf = systemFile } = log;
    return new Appender({
      walState,
      store,
      clock,
      lane: lane.index,
      keys: new DataKeys(log.secrets),
      positions: clusterState?.positions,
      fileOf: (descriptor) =>
        this.#timeWrites(watchedFile(fileOf(descriptor), walState.diskActivity)),
    });
  }

  /** Lets the main thread see that this one is blocked; see `SharedState.isSilent`. */
  #timeWrites(file: FileSink): FileSink {
    const { counters, clock } = this;
    const write: FileSink['write'] = (bytes, at, length, offset) => {
      const startMs = clock.nowMs();
      counters[COUNTER.logWriteStartMs] = startMs;
      try {
        return file.write(bytes, at, length, offset);
      } finally {
        counters[COUNTER.logWriteStartMs] = 0;
        const durationMs = clock.nowMs() - startMs;
        if (durationMs >= DISK_STALL_MS) this.pipeline.recordDiskStall(durationMs);
      }
    };
    return { ...file, write };
  }

  /** Creates this thread's reader for values that are only on disk. */
  #createTierLink(): TierLink | undefined {
    const { log, timers } = this.#deps;
    if (log?.tier === undefined) return undefined;
    const { folder } = log.tier;
    const keys = new DataKeys(log.secrets);
    const reader = new RecordReader({ device: systemAsyncDevice, folder, keys });
    timers.every(CLOSE_IDLE_FILES_MS, () => reader.closeIdle()).unref();
    return { reader };
  }

  /**
   * Decides on a WebSocket upgrade: returns the reply that refuses it, or the argument for `open`.
   * With authentication any web page may connect, because the handshake checks its credentials.
   * `isPeerLink` says that the connection has proved a cluster key, or see `hasKeylessPeers`.
   */
  admit(request: RequestHead, isPeerLink: boolean): { initiator: Initiator } | { reply: Reply } {
    const { access, reserve } = this;
    reserve.onRequest(request);
    if (this.refusesClients || (reserve.isInUse && !isPeerLink)) {
      this.count('rejected');
      return { reply: this.refusesClients ? NO_IO_THREAD : TOO_MANY_CONNECTIONS };
    }
    if (!access?.requiresCredentials && !isLocalOrigin(request.headers.origin))
      return { reply: BAD_ORIGIN };
    if (access === undefined) return { initiator: request.remoteEndpoint().address };
    if (isPeerLink) {
      const endpoint = request.remoteEndpoint();
      const refusal = access.admitPeer(endpoint);
      return refusal ? { reply: refusalReply(refusal) } : { initiator: endpoint.address };
    }
    const caller = admitRequest(access, request);
    if (caller instanceof Refusal) return { reply: refusalReply(caller) };
    const refusal = access.checkConnectionCap(caller);
    return refusal ? { reply: refusalReply(refusal) } : { initiator: caller };
  }

  /** Whether peers announce themselves with `PEER_LINK_HEADER`, and prove it with a token. */
  get hasKeylessPeers(): boolean {
    return this.#deps.clusterState !== undefined && this.clusterKeys === undefined;
  }

  get refusesClients(): boolean {
    return this.#deps.refusesClients === true;
  }

  /** Reports the changes on all nodes until the result is stopped. */
  readonly followChanges = (listener: ClusterChangesListener): ClusterChanges => {
    const { pipeline, view } = this;
    const credentials = this.#deps.clusterState?.credentials;
    return new ClusterChanges({ ...this.#deps, pipeline, view, credentials }, listener);
  };

  /** New connections and requests must be refused. */
  get isDraining(): boolean {
    return this.#deps.sharedState.state === DRAINING || this.#failed;
  }

  /** Accepts a socket, or closes it if the node is draining or at a connection limit. */
  open(socket: Socket, initiator: Initiator = '', isPeerLink = false): Connection | undefined {
    const { sharedState, limits } = this.#deps;
    const refuse = (code: number): undefined => void socket.end(code, closeReason(code));
    if (this.isDraining) return refuse(CLOSE_GOING_AWAY);
    if (isPeerLink) {
      const connection = this.#openSession(socket, initiator);
      this.count('peerLinks');
      connection.onRelease(() => increment(this.counters, COUNTER.peerLinks, -1));
      return connection;
    }
    if (!sharedState.tryAddConnection(this.lane.index, limits.maxConnections)) {
      this.count('rejected');
      return refuse(CLOSE_TOO_MANY);
    }
    const release =
      typeof initiator === 'string' ? undefined : this.access?.openConnection(initiator);
    if (release instanceof Refusal) {
      sharedState.removeConnection(this.lane.index);
      return refuse(CLOSE_TOO_MANY);
    }
    this.count('opened');
    const connection = this.#openSession(socket, initiator);
    if (release !== undefined) connection.onRelease(release);
    connection.onRelease(() => this.#countClosed());
    return connection;
  }

  #openSession(socket: Socket, initiator: Initiator): Connection {
    const nowMs = this.clock.monotonicMs();
    const connection = new Connection(this.#connectionDeps, socket, nowMs, initiator);
    this.pipeline.open(connection);
    return connection;
  }

  /** Counts a connection of another port. False if the node is draining or at its limit. */
  tryAddConnection(): boolean {
    if (this.isDraining) return false;
    const hasSocket = this.reserve.tryAddClientSocket();
    const isAdded =
      hasSocket && this.sharedState.tryAddConnection(this.lane.index, this.limits.maxConnections);
    if (hasSocket && !isAdded) this.reserve.removeSocket();
    this.count(isAdded ? 'opened' : 'rejected');
    return isAdded;
  }

  /** Undoes `tryAddConnection`. */
  removeConnection(): void {
    this.reserve.removeSocket();
    this.#countClosed();
  }

  #countClosed(): void {
    this.count('closed');
    this.#deps.sharedState.removeConnection(this.lane.index);
  }

  count(name: CounterName): void {
    increment(this.counters, COUNTER[name]);
  }

  /** Runs `work`, such as a socket event handler. An exception fails this thread. */
  guard(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.fail(error);
    }
  }

  /** Reports that this thread can no longer serve. Only the first call has an effect. */
  fail(error: unknown): void {
    if (this.#failed) return;
    this.#failed = true;
    this.#timeoutTimer.cancel();
    this.#deps.onFailure(error);
  }

  /** Waits up to `drainMs` for all responses to be sent, then closes the connections in `scope`. */
  async drain(drainMs: number, scope: DrainScope): Promise<void> {
    const { clock, timers } = this.#deps;
    const deadlineMs = clock.monotonicMs() + drainMs;
    this.act({ kind: 'unblockClients', fails: false });
    // Under a steady load, the pipeline would never be done. A single node has no other to offer.
    this.#isLeaving = this.#deps.cluster.hasPeers;
    while (!this.#isDrained() && clock.monotonicMs() < deadlineMs)
      await sleep(timers, DRAIN_POLL_MS);
    // Clients take GOING_AWAY as a guarantee that requests without a response were not executed.
    const code = this.pipeline.done && !this.#failed ? CLOSE_GOING_AWAY : CLOSE_OUTCOME_UNKNOWN;
    this.ports?.close();
    if (scope === 'all') this.endAll(code);
    else {
      this.#end(code, ({ isPeer }) => !isPeer);
      if (!this.#failed) await this.delivery?.prepareStop();
    }
  }

  #isDrained(): boolean {
    const done = this.pipeline.done && this.pendingReplies === 0 && this.ports?.isIdle !== false;
    return this.#failed || (done && this.pipeline.sessions.every(isIdle));
  }

  /** Cancels the thread's timers. Connections stay open. */
  stop(): void {
    this.#timeoutTimer.cancel();
    this.pipeline.stop();
  }

  endAll(closeCode: number): void {
    this.stop();
    this.#end(closeCode, () => true);
  }

  #end(closeCode: number, matches: (session: Connection) => boolean): void {
    for (const session of [...this.pipeline.sessions]) {
      if (session instanceof Connection && matches(session)) session.end(closeCode);
    }
  }
}

/** Whether a session has nothing pending. An HTTP request is pending until its session closes. */
function isIdle(session: Session | undefined): boolean {
  if (session === undefined) return true;
  if (session.principal.kind === 'node') return true;
  if (!(session instanceof Connection)) return session.isIdle;
  if (session.execution.queue.length > 0) return false;
  return (session.socket?.getBufferedAmount() ?? 0) === 0;
}
