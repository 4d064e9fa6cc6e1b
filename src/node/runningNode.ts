/**
 * The composition root of a node. Builds the shared state, the server threads and the listener
 * around a loaded store, and shuts them down in an order that loses no response.
 *
 *   main thread   listener ─ server thread on lane 0 ─ sweeper ─ supervisor ─ admin service
 *   I/O threads   sockets from the listener ─ server thread on lanes 1 … N
 */

import { isDeepStrictEqual } from 'node:util';
import type { Worker } from 'node:worker_threads';
import type { Logger } from 'pino';
import type { BackupScheduler } from '../admin/backupScheduler.js';
import { fetchRemoteContacts } from '../admin/peerStats.js';
import type { NotReadyReason } from '../admin/readiness.js';
import { SettingsAdmin } from '../admin/settingsAdmin.js';
import { systemClock } from '../base/clock.js';
import { InputError, messageOf } from '../base/errors.js';
import { withResolvers } from '../base/promises.js';
import { systemRuntime } from '../base/runtime.js';
import { sleep, systemTimers } from '../base/timers.js';
import { VERSION } from '../base/version.js';
import { buildCluster, type ClusterNode, type ClusterOptions } from '../cluster/clusterNode.js';
import { replicationFilesOf } from '../cluster/dataPlane.js';
import { expectedNodeName, openNetwork } from '../cluster/network.js';
import { createClusterState, type SharedClusterState } from '../cluster/sharedClusterState.js';
import { RPC_TOPICS } from '../cluster/transport/rpc.js';
import { bindHost } from '../config/bindAddress.js';
import type { Config, ProtocolPorts } from '../config/config.js';
import { openFilesMax } from '../config/machine.js';
import { eventRingBytes } from '../config/processBudget.js';
import type { RunningSettings } from '../config/runningSettings.js';
import { shutdownTimeoutMs } from '../config/shutdownTimes.js';
import { runDelayReader } from '../metrics/runDelay.js';
import { diskQueue } from '../persistence/disk/writeBehind.js';
import { checkStoreFits } from '../persistence/storeOptions.js';
import { limitsOf } from '../pipeline/sessions/limits.js';
import { DRAINING, SERVING, SharedState } from '../pipeline/sharedState.js';
import { DiskFailedError } from '../protocol/errors.js';
import type { TlsReloader } from '../security/tlsReloader.js';
import type { ListenerChoice } from '../server/listeners/chooseListener.js';
import type { Listener } from '../server/listeners/listener.js';
import { ServerThread } from '../server/serverThread.js';
import { Broker } from '../services/pubsub/broker.js';
import { KeyspaceNotifier } from '../services/pubsub/keyspaceNotifier.js';
import { ChangeRecorder } from '../services/watch/changeRecorder.js';
import { BLOCK_BYTES, ChangeRing } from '../services/watch/changeRing.js';
import { HitRatioEstimator } from '../store/curve/estimator.js';
import type { StoreLane } from '../store/lane.js';
import { Sweeper } from '../store/sweeper.js';
import { StrongService } from '../strong/strongService.js';
import { ClusterView } from '../topology/view.js';
import { AdminService } from './adminService.js';
import { LAZY_CALL_RUNNER, loadCommandRunner } from './commandRunner.js';
import { DeferredState } from './deferredState.js';
import { drainNode } from './drain.js';
import type { DurableStore } from './durableStore.js';
import { publishEventLoopDelay } from './eventLoopDelay.js';
import { FieldSweeper } from './fieldSweeper.js';
import { paceGarbage } from './garbagePacer.js';
import type { NodeLogging } from './logging/nodeLogging.js';
import type { NodeSecurity } from './nodeSecurity.js';
import type { PortListeners } from './portListeners.js';
import type { ServiceNotifier } from './serviceNotifier.js';
import { saveSettings } from './settingsFile.js';
import {
  checkCertificateHost,
  checkConnectionLimit,
  checkResourceLimits,
} from './startupChecks.js';
import { checkLogged } from './stateFolder.js';
import { Supervisor } from './supervisor.js';
import { openStandaloneVersion } from './versionChecks.js';

/** Time for clients to read their close frames before the sockets are destroyed. */
const LINGER_MS = 150;
/** How often to check whether all threads have a topology. */
const TOPOLOGY_POLL_MS = 2;
/**
 * For tests. If set to 1, SIGUSR2 fails the first I/O thread, or the main thread if there are no
 * I/O threads.
 */
const FAULT_INJECTION_ENV = 'ORLOP_FAULT_INJECTION';

/** The parts of a node that exist before its data is loaded. */
export interface EarlyParts {
  readonly logging: NodeLogging;
  readonly notifier: ServiceNotifier | undefined;
  readonly tls: TlsReloader | undefined;
  readonly security: NodeSecurity;
}

type NodeParts = EarlyParts & ListenerChoice & DurableStore & { readonly workers: Worker[] };

export class RunningNode {
  readonly #failure = withResolvers<Error>();
  readonly #decommissioned = withResolvers<void>();
  readonly failure = this.#failure.promise;
  readonly decommissioned = this.#decommissioned.promise;
  readonly threads: number;
  port = 0;
  /** The configuration at the node's start. `#settings` has the current values. */
  readonly #config: Config;
  readonly #settings: SettingsAdmin;
  readonly #parts: NodeParts;
  readonly #log: Logger;
  readonly #sharedState: SharedState;
  readonly #lane: StoreLane;
  readonly #view = new ClusterView();
  readonly #broker: Broker;
  readonly #changeRing: ChangeRing;
  readonly #changeRecorder: ChangeRecorder;
  readonly #thread: ServerThread;
  readonly #clusterState: SharedClusterState | undefined;
  readonly #deferredState: DeferredState | undefined;
  readonly #strong: StrongService;
  readonly #sweeper: Sweeper;
  readonly #fieldSweeper: FieldSweeper;
  readonly #events: KeyspaceNotifier;
  readonly #estimator: HitRatioEstimator | undefined;
  readonly #adminService: AdminService;
  #listener: Listener | undefined;
  #ports: PortListeners | undefined;
  #cluster: ClusterNode | undefined;
  #supervisor: Supervisor | undefined;
  #backups: BackupScheduler | undefined;
  #closing: Promise<void> | undefined;

  constructor(config: Config, parts: NodeParts) {
    const { store, raftStorage, security } = parts;
    this.#config = config;
    const changeBytes = 2 * eventRingBytes(config.budget.limitBytes);
    this.#changeRing = ChangeRing.create(changeBytes / BLOCK_BYTES);
    this.#parts = parts;
    this.#log = parts.logging.log;
    this.threads = parts.threads;
    this.#sharedState = SharedState.create(this.threads + 1);
    this.#broker = new Broker(this.threads + 1);
    this.#lane = store.openLane(0);
    this.#clusterState = createClusterState(config, store, parts.dataLog?.positions);
    const onKept = (): void => this.#announceStateFolder();
    if (raftStorage === undefined && config.keepsState)
      this.#deferredState = new DeferredState({ ...systemRuntime, config, log: this.#log, onKept });
    this.#strong = new StrongService({
      ...systemRuntime,
      config,
      log: this.#log,
      storage: raftStorage,
      deferred: this.#deferredState,
      view: this.#view,
      credentials: this.#clusterState?.credentials,
      isSilent: () => this.#sharedState.isSilent(systemRuntime.clock.nowMs()),
      isSuspect: (id) => this.#cluster?.gossip.member(id)?.state === 'suspect',
      isCutFrom: (id) => this.#cluster?.links.isCutFrom(id) === true,
      dataForwarder: () => this.#thread.forwarder,
      mayBeInOtherCluster: () =>
        this.#clusterState?.progress.replicaState.mayBeInOtherCluster === true,
      needsBootstrap: () => this.#cluster?.needsBootstrap() === true,
      onCatchingUp: (isCatchingUp) => {
        this.#sharedState.isRaftCatchingUp = isCatchingUp;
      },
    });
    this.#changeRecorder = new ChangeRecorder({ ...systemRuntime, store, ring: this.#changeRing });
    this.#thread = this.#createThread();
    security.onChange((policy) => this.#thread.guard(() => this.#thread.setPolicy(policy)));
    const thread = this.#thread;
    const lane = this.#lane;
    this.#sweeper = new Sweeper(lane, systemClock, systemTimers, (error) => thread.fail(error));
    this.#fieldSweeper = new FieldSweeper({ ...systemRuntime, thread, lane, view: this.#view });
    const hasLease = (nowMs: number): boolean =>
      this.#clusterState?.progress.replicaState.hasLease(nowMs) ?? true;
    this.#events = new KeyspaceNotifier({
      ...systemRuntime,
      thread,
      lane,
      view: this.#view,
      hasLease,
    });
    this.#settings = this.#createSettings();
    if (config.hasHitRatioCurve)
      this.#estimator = new HitRatioEstimator(store, config, { ...systemRuntime, log: this.#log });
    this.#adminService = this.#createAdminService();
    publishEventLoopDelay(this.#thread);
  }

  readonly #injectFailure = (): void => {
    if (this.threads > 0) this.#supervisor?.injectFailure(1);
    else this.#thread.fail(new Error('injected failure'));
  };

  get name(): string {
    return this.#parts.logging.node;
  }

  get shutdownTimeoutMs(): number {
    return shutdownTimeoutMs(this.#settings.current.config);
  }

  get protocolPorts(): ProtocolPorts {
    return this.#ports?.bound ?? {};
  }

  get gossipPort(): number {
    return this.#cluster?.gossipPort ?? 0;
  }

  get notReadyReason(): NotReadyReason | undefined {
    return this.#thread.router.notReadyReason;
  }

  #createThread(): ServerThread {
    const limits = limitsOf(this.#config, this.threads, openFilesMax());
    checkResourceLimits(this.#config, limits, this.#log);
    return new ServerThread({
      ...systemRuntime,
      readRunDelayMs: runDelayReader(),
      callRunner: LAZY_CALL_RUNNER,
      store: this.#parts.store,
      lane: this.#lane,
      sharedState: this.#sharedState,
      limits,
      security: this.#parts.security.state,
      writeAudit: (event) => this.#parts.security.writeAudit(event),
      onBackupFailed: (reason) => this.#log.warn({ reason }, 'aborted a backup'),
      clusterState: this.#clusterState,
      handleAdmin: (name, args) => this.#adminService.handle(name, args),
      connectStrong: this.#strong.connect,
      loadCommandRunner,
      connectBroker: this.#broker.connect,
      changeRing: this.#changeRing.buffer,
      cluster: this.#view,
      log: this.#parts.dataLog,
      refusesClients: this.threads > 0,
      onFailure: (error) => this.#onFailure(error),
    });
  }

  #createSettings(): SettingsAdmin {
    const { dataDir } = this.#config;
    return new SettingsAdmin({
      config: this.#config,
      maxMemoryBytes: Math.max(this.#config.memoryBytes, this.#parts.store.maxMemoryBytes),
      view: this.#view,
      timers: systemTimers,
      log: this.#log,
      writeAudit: (event) => this.#parts.security.writeAudit(event),
      apply: (settings, before) => this.#reconfigure(settings, before),
      save: dataDir === undefined ? undefined : (values) => saveSettings(dataDir, values),
    });
  }

  /** Resolves once all threads follow `settings`. If it rejects, no setting has changed. */
  async #reconfigure(settings: RunningSettings, before: RunningSettings): Promise<void> {
    if (this.#closing !== undefined) throw new Error('the node is shutting down');
    const { store, security, dataLog } = this.#parts;
    const { config: next, requested } = settings;
    const previous = before.config;
    const { quotas = [] } = next;
    const hasNewQuotas = !isDeepStrictEqual(next.quotas, previous.quotas);
    const hasNewSize = next.memoryBytes !== previous.memoryBytes;
    // The steps that can fail come first.
    const hasNewRequest = hasNewQuotas || requested.memoryBytes !== before.requested.memoryBytes;
    if (hasNewRequest && requested !== next) checkStoreFits(requested, this.threads);
    if (hasNewQuotas) checkLogged(this.#config, next);
    if (hasNewQuotas || hasNewSize) store.checkSize(next.memoryBytes, quotas);
    if (previous.fsync === 'always' && next.fsync !== 'always')
      this.#cluster?.data.repairs.recoveryGate.allowAcksBeforeSync();
    security.configure(next);

    this.#log.level = next.logLevel;
    this.#events.configure(next.keyspaceEvents);
    if (next.backups !== undefined) this.#backups?.configure(next.backups);
    if (hasNewSize) store.resize(next.memoryBytes);
    if (hasNewQuotas || hasNewSize) store.setQuotas(quotas);
    if (dataLog !== undefined) dataLog.walState.fsync = next.fsync;
    if (this.#cluster !== undefined) {
      this.#cluster.rebalancer.setRate(next.cluster.migrationBytesPerSecond);
      this.#cluster.splitter.thresholdPercent = next.cluster.rebalancePercent;
    }
    // The buffers keep their size.
    const { maxStoredBytes } = this.#config;
    const limits = limitsOf({ ...next, maxStoredBytes }, this.threads, openFilesMax());
    if (next.maxConnections !== previous.maxConnections)
      checkConnectionLimit(next, limits, this.#log);
    this.#thread.setLimits(limits);
    await this.#supervisor?.sendLimits();
  }

  reload(load: () => Config): Promise<void> {
    return this.#settings.reload(load);
  }

  #createAdminService(): AdminService {
    const { policy, maxValueBytes } = this.#config;
    const settings = this.#settings;
    const sources = {
      store: this.#parts.store,
      shared: this.#sharedState,
      clock: systemClock,
      log: this.#parts.dataLog,
      logOutputs: this.#parts.logging,
      defaultLevel: () => this.#settings.current.config.cluster.consistency,
      info: {
        version: VERSION,
        listener: this.#parts.factory.name,
        threads: this.threads,
        policy,
        get memoryBytes() {
          return settings.current.config.memoryBytes;
        },
        maxValueBytes,
        startedMs: systemClock.nowMs(),
      },
      estimator: this.#estimator,
      tls: this.#parts.tls,
      clocks: this.#clusterState?.progress,
      strong: this.#strong.groups,
    };
    return new AdminService(sources, {
      settings: this.#settings,
      thread: this.#thread,
      recorder: this.#changeRecorder,
      backups: () => this.#backups?.report(),
      dataLog: this.#parts.dataLog,
      askThreads: async (name, arg) => this.#supervisor?.askAll(name, arg) ?? [],
      askEveryThread: async (name, arg) => this.#supervisor?.askEvery(name, arg) ?? [],
      logLines: () => this.#parts.logging.recent.lines(),
    });
  }

  /** Fatal: the main thread has failed, or an I/O thread that cannot be replaced. */
  #onFailure(error: unknown): void {
    const stack = error instanceof Error ? error.stack : undefined;
    this.#log.error({ reason: messageOf(error), stack }, 'node failed');
    this.#sharedState.state = DRAINING;
    this.#failure.resolve(error instanceof Error ? error : new Error(messageOf(error)));
  }

  async start(): Promise<void> {
    // Clients can write as soon as the node listens.
    const isEmpty = this.#parts.store.stats().items === 0;
    await this.#strong.start();
    await this.#listen();
    // The default name has the port, which may have been 0 until now.
    this.#parts.logging.node = expectedNodeName(this.#config, this.port);
    this.#events.configure(this.#config.keyspaceEvents);
    this.#sweeper.start();
    this.#fieldSweeper.start();
    this.#estimator?.start();
    await this.#join(isEmpty);
    this.#settings.start(this.#adminService.peerRpc);
    if (process.env[FAULT_INJECTION_ENV] === '1') process.on('SIGUSR2', this.#injectFailure);
    // A node that forms a cluster by itself is a member once it has saved the topology.
    await this.#cluster?.metadata.whenIdle();
    await this.#scheduleBackups(!isEmpty);
    if (this.#isMember) await this.#becomeReady();
    else {
      const unsubscribe = this.#view.onTopology(() => {
        if (!this.#isMember) return;
        unsubscribe();
        void this.#becomeReady();
      });
    }
    // The ports were bound earlier, because gossip announces them. A single node is ready by now.
    this.#ports?.serve();
    paceGarbage(this.#sharedState.counters(0));
  }

  /** Imported lazily, so that a node without scheduled backups pays nothing for them. */
  async #scheduleBackups(hadData: boolean): Promise<void> {
    if (this.#config.backups === undefined) return;
    const { scheduleBackups } = await import('./scheduledBackups.js');
    const { backups = this.#config.backups, cluster } = this.#settings.current.config;
    const parts = { thread: this.#thread, cluster: this.#cluster, log: this.#log };
    this.#backups = scheduleBackups(backups, { ...parts, clusterName: cluster.cluster, hadData });
  }

  /** Whether the node is a member of its cluster, or is standalone. */
  get #isMember(): boolean {
    return this.#cluster === undefined || this.#view.selfIndex >= 0;
  }

  /** Marks the node ready once all its threads have a topology. */
  async #becomeReady(): Promise<void> {
    while (this.#cluster !== undefined && this.#sharedState.minTopologyVersion === 0) {
      await sleep(systemTimers, TOPOLOGY_POLL_MS);
    }
    if (this.#sharedState.state === DRAINING) return;
    this.#sharedState.state = SERVING;
    const fields = {
      port: this.port,
      grpcPort: this.protocolPorts.grpc,
      thriftPort: this.protocolPorts.thrift,
      respPort: this.protocolPorts.resp,
      respClusterPort: this.protocolPorts['resp-cluster'],
      listener: this.#parts.factory.name,
      threads: this.threads,
      arenas: this.#parts.store.arenas.length,
    };
    this.#log.info(fields, 'ready');
  }

  /** A node on a non-loopback address without a cluster key stays standalone. */
  async #join(isEmpty: boolean): Promise<void> {
    const clusterState = this.#clusterState;
    if (clusterState === undefined) {
      this.#log.info({}, 'no cluster key; gossip is disabled and the node runs standalone');
      this.#adminService.attachStandalone(openStandaloneVersion(this.#config));
      // A clear from now on is local, even if the node returns to its former cluster.
      replicationFilesOf(this.#config).clearBaseline?.save(undefined);
      return;
    }
    const cluster = await this.#startCluster(clusterState, isEmpty);
    checkCertificateHost(this.#config, this.#parts.tls?.current, cluster.gossip.self, this.#log);
    this.#events.serve(cluster.gossip.rpc);
    cluster.gossip.onAppState(RPC_TOPICS.stateFolder, () => this.#deferredState?.keep());
    this.#announceStateFolder();
    this.#adminService.attachCluster(cluster);
    void cluster.decommission.done.then(() => this.#onDecommissioned());
  }

  get #hasStateFolder(): boolean {
    return this.#config.stateFolder !== undefined || this.#deferredState?.isKept === true;
  }

  /** Members without a strong key must save their votes too, or a restart ends a majority. */
  #announceStateFolder(): void {
    if (!this.#hasStateFolder) return;
    this.#cluster?.gossip.publishState(RPC_TOPICS.stateFolder, 1, new Uint8Array(0));
  }

  async #startCluster(clusterState: SharedClusterState, isEmpty: boolean): Promise<ClusterNode> {
    const config = this.#config;
    const log = this.#log;
    const view = this.#view;
    // A node that cannot persist its hard state would block every migration, so it must exit.
    const onFailure = (error: Error): void => {
      const isFatal = error instanceof DiskFailedError || error instanceof InputError;
      if (isFatal || view.selfIndex < 0) this.#onFailure(error);
    };
    const shared = { config, runtime: systemRuntime, log, view, clusterState, onFailure };
    const createRemotes = await this.#loadRemotes();
    const network = await openNetwork({
      ...shared,
      sharedState: this.#sharedState,
      port: this.port,
      respPort: this.protocolPorts['resp-cluster'],
      plainRespPort: this.protocolPorts.resp,
      isReady: () => this.notReadyReason === undefined,
    });
    try {
      this.#cluster = buildCluster(network, {
        ...shared,
        ...replicationFilesOf(config),
        hardStateStore: this.#deferredState?.hardStateStore,
        hasStateFolder: () => this.#hasStateFolder,
        thread: this.#thread,
        dataLog: this.#parts.dataLog,
        strong: this.#strong.groups,
        beforeRelease: this.#changeRecorder.record,
        scanSignals: this.#parts.store.scanSignals,
        isEmpty,
        createRemotes,
        budget: () => this.#settings.current.config.budget,
      });
      return this.#cluster;
    } catch (error) {
      await network.close();
      throw error;
    }
  }

  #onDecommissioned(): void {
    this.#log.info({}, 'node decommissioned; it has left the cluster');
    this.#decommissioned.resolve();
  }

  /** Imported lazily, so that a node without remote clusters pays nothing for them. */
  async #loadRemotes(): Promise<ClusterOptions['createRemotes']> {
    const config = this.#config;
    if (config.cluster.remotes === undefined) return undefined;
    const { RemoteClusters } = await import('../cluster/remote/remoteClusters.js');
    const fetchPeerContacts = (name: string) => fetchRemoteContacts(this.#cluster, name);
    return (parts) => new RemoteClusters({ ...parts, config, fetchPeerContacts });
  }

  async #listen(): Promise<void> {
    // With port 0, keep the port that the loading server was given.
    const { port } = this.#parts.loadingServer ?? this.#config;
    await this.#loadPorts();
    const listener = this.#parts.factory.forMainThread(this.#thread, this.#parts.tls?.current);
    this.#listener = listener;
    this.#parts.tls?.onChange((tls) => {
      // The main thread goes first: if the listener refuses the credentials, nothing has changed.
      listener.replaceTls(tls);
      this.#ports?.replaceTls(tls);
      this.#supervisor?.replaceTls(tls);
    });
    // Start the threads first, or early clients would be refused.
    await this.#startThreads(listener);
    await this.#parts.loadingServer?.close();
    this.port = await listener.listen(bindHost(this.#config), port);
    await this.#ports?.listen(bindHost(this.#config));
  }

  /** Imported lazily, so that a node without these ports pays nothing for them. */
  async #loadPorts(): Promise<void> {
    const { protocolPorts } = this.#config;
    if (protocolPorts === undefined) return;
    const { PortListeners } = await import('./portListeners.js');
    this.#ports = await PortListeners.load(protocolPorts, this.#thread, this.#parts.tls);
    if (this.threads > 0 && this.#ports.threadProtocols.length === 0)
      this.#log.warn(
        {},
        'serving gRPC, Thrift and RESP on the main thread: I/O threads need koffi',
      );
  }

  async #startThreads(listener: Listener): Promise<void> {
    const { security, tls, dataLog, factory } = this.#parts;
    this.#supervisor = new Supervisor({
      security,
      tls,
      dataLog,
      main: this.#thread,
      listener,
      ports: this.#ports,
      listenerName: factory.name,
      clusterState: this.#clusterState,
      connectStrong: this.#strong.connect,
      broker: this.#broker,
      changeRing: this.#changeRing.buffer,
      log: this.#log,
      threadTimeoutMs: this.#config.threadTimeoutMs,
      onFatal: (error) => this.#onFailure(error),
    });
    await this.#supervisor.start(this.#parts.workers);
  }

  async leaveIfScaledDown(): Promise<void> {
    const { discovery: config } = this.#config.cluster;
    const decommission = this.#cluster?.decommission;
    if (config?.provider !== 'kubernetes' || config.statefulSet === undefined) return;
    // A node without a cluster has nothing to hand over.
    if (decommission === undefined || this.#view.topology === undefined) return;
    const { leaveIfScaledDown, readPodFate } = await import('./scaleDown.js');
    const { statefulSet } = config;
    const timers = systemTimers;
    const readFate = () => readPodFate(config, statefulSet, process.env, timers);
    await leaveIfScaledDown({ readFate, decommission, timers, log: this.#log });
  }

  close(): Promise<void> {
    this.#closing ??= this.#close().finally(() => this.#parts.logging.close());
    return this.#closing;
  }

  async #close(): Promise<void> {
    const { drainMs } = this.#config;
    this.#log.info({ connections: this.#sharedState.connections }, 'stopping');
    this.#parts.notifier?.stopping(this.shutdownTimeoutMs);
    this.#sharedState.state = DRAINING;
    this.#backups?.stop();
    this.#listener?.stop();
    this.#ports?.stop();
    await this.#strong.handOver();
    const cluster = this.#cluster;
    const replicator = cluster?.data.replicator;
    const notifier = this.#events;
    const threads = [this.#thread, this.#supervisor];
    await drainNode({ clock: systemClock, threads, notifier, replicator, cluster }, drainMs);
    await cluster?.close();
    await sleep(systemTimers, LINGER_MS);
    await this.destroy();
    await this.#parts.notifier?.close();
    this.#log.info({}, 'stopped');
  }

  /** Frees all resources without draining. */
  async destroy(): Promise<void> {
    process.off('SIGUSR2', this.#injectFailure);
    this.#parts.tls?.stop();
    this.#sweeper.stop();
    this.#fieldSweeper.stop();
    this.#events.stop();
    this.#estimator?.stop();
    this.#changeRecorder.stop();
    this.#backups?.stop();
    this.#adminService.stop();
    this.#settings.stop();
    this.#parts.security.stop();
    this.#cluster?.stopData();
    await this.#strong.close();
    await this.#parts.loadingServer?.close();
    this.#listener?.stop();
    this.#ports?.close();
    await this.#cluster?.close();
    const haveThreadsStopped = (await this.#supervisor?.close()) ?? true;
    this.#listener?.close();
    this.#thread.stop();
    await this.#parts.dataLog?.close(() => {
      if (haveThreadsStopped) this.#cluster?.data.onCleanShutdown();
    });
    await new Promise((resolve) => diskQueue.whenDrained(resolve));
    this.#deferredState?.release();
    this.#parts.folderLock?.release();
  }
}
