/**
 * The composition root of a node: makes the store, the board, the stations and the listener from a
 * configuration, connects them, and takes them apart again in an order in which no answer is lost.
 *
 *   main thread   listener ─ station on lane 0 ─ sweeper ─ supervisor ─ reports
 *   I/O threads   app without a listen socket ─ station on lanes 1 … N
 */

import { ClusterAdmin } from '../admin/admin.js';
import { type Clock, systemClock } from '../base/clock.js';
import { InputError, messageOf } from '../base/errors.js';
import type { Log } from '../base/logger.js';
import { systemRandom } from '../base/random.js';
import { sleep, systemTimers, type Timers } from '../base/timers.js';
import { VERSION } from '../base/version.js';
import { type ClusterNode, startCluster } from '../cluster/clusterNode.js';
import { Peers } from '../cluster/peers.js';
import { gapPlaceOf } from '../cluster/repair/rejoin/gapFile.js';
import { touchPlaceOf } from '../cluster/repair/rejoin/touchFile.js';
import { hintPlaceOf } from '../cluster/replication/hints/hintKeeper.js';
import { makeShare, type PeersShare } from '../cluster/share.js';
import { ClusterView } from '../cluster/topology/view.js';
import type { Config } from '../config/config.js';
import { hostOf } from '../config/host.js';
import { openFilesMax } from '../config/machine.js';
import { refuseOpenDoor } from '../config/openDoor.js';
import type { DataLog } from '../persistence/dataLog.js';
import { Board, DRAINING, SERVING } from '../pipeline/counters.js';
import { limitsOf } from '../pipeline/limits.js';
import { Sweeper } from '../pipeline/sweeper.js';
import { DiskFailedError } from '../protocol/errors.js';
import { TokenGate } from '../security/token.js';
import type { Listener } from '../server/listeners/listener.js';
import type { NativeBinding } from '../server/listeners/uws/binding.js';
import { chooseBinding } from '../server/listeners/uws/chosenBinding.js';
import { NativeListener } from '../server/listeners/uws/nativeListener.js';
import { Station } from '../server/station.js';
import type { Store } from '../store/store.js';
import type { StoreLane } from '../store/storeLane.js';
import { drainNode } from './drain.js';
import { type DurableStore, makeStore } from './durableStore.js';
import { createLogger } from './logger.js';
import { LoopDelay } from './loopDelay.js';
import { Reports } from './reports.js';
import { warnOfScarcity } from './scarcity.js';
import { Supervisor } from './supervisor.js';

export type { Config } from '../config/config.js';
export { configOf } from '../config/load.js';

/** A node that serves. */
export interface Node {
  /** The port it listens on, also when any free one was asked for. */
  readonly port: number;
  /** The UDP port it gossips on; 0 when it does not. */
  readonly gossipPort: number;
  /** I/O threads; 0 where the main thread serves. */
  readonly threads: number;
  /** Settles when the node can't go on; it has then logged why, and should be closed. */
  readonly failure: Promise<Error>;
  /** Settles when the node has left its cluster, as it was told to; it should then be closed. */
  readonly departure: Promise<void>;
  /** Finishes what clients have asked, for at most `drainMs`, tells them, and frees everything. */
  close(): Promise<void>;
}

/** After the last close frame, so much time for it to be read before sockets are cut. */
const LINGER_MS = 150;
/** How often it is looked whether all threads know the cluster. */
const LEARN_MS = 2;
/**
 * Set to 1, it lets SIGUSR2 break the first I/O thread, or the main thread where there is none: a
 * rehearsal of what follows.
 */
const REHEARSAL = 'ORLOP_REHEARSE_FAILURE';

/** Starts a node. Throws `InputError` for what the user has to change. */
export async function startNode(config: Config): Promise<Node> {
  refuseOpenDoor(config);
  const terminal = process.stdout.isTTY === true;
  const log = await createLogger({ level: config.logLevel, format: config.logFormat, terminal });
  const binding = await chooseBinding(config, log);
  const threads = binding === undefined ? 0 : config.threads;
  const durable = await makeStore(config, threads, log);
  const node = new RunningNode(config, binding, log, durable);
  try {
    await node.start();
  } catch (error) {
    await node.abandon();
    throw error;
  }
  return node;
}

class RunningNode implements Node {
  readonly failure: Promise<Error>;
  readonly departure: Promise<void>;
  readonly threads: number;
  readonly #config: Config;
  readonly #binding: NativeBinding | undefined;
  readonly #log: Log;
  readonly #clock: Clock = systemClock;
  readonly #timers: Timers = systemTimers;
  readonly #store: Store;
  readonly #dataLog: DataLog | undefined;
  /** Who answers until the node listens. */
  readonly #loadingServer: DurableStore['loadingServer'];
  readonly #board: Board;
  readonly #lane: StoreLane;
  readonly #view = new ClusterView();
  readonly #station: Station;
  readonly #share: PeersShare | undefined;
  #peers: Peers | undefined;
  readonly #sweeper: Sweeper;
  readonly #reports: Reports;
  readonly #tokenDigest: Uint8Array | undefined;
  #fail: (error: Error) => void = () => {};
  #depart: () => void = () => {};
  #listener: Listener | undefined;
  #cluster: ClusterNode | undefined;
  #supervisor: Supervisor | undefined;
  #closing: Promise<void> | undefined;

  constructor(
    config: Config,
    binding: NativeBinding | undefined,
    log: Log,
    { store, log: dataLog, loadingServer }: DurableStore,
  ) {
    this.#config = config;
    this.#binding = binding;
    this.#log = log;
    this.threads = binding === undefined ? 0 : config.threads;
    this.failure = new Promise((resolve) => {
      this.#fail = resolve;
    });
    this.departure = new Promise((resolve) => {
      this.#depart = resolve;
    });
    this.#store = store;
    this.#dataLog = dataLog;
    this.#loadingServer = loadingServer;
    this.#board = Board.create(this.threads + 1);
    this.#lane = this.#store.openLane(0);
    this.#tokenDigest = TokenGate.digest(config.authToken);
    this.#share = makeShare(config, store);
    this.#station = this.#makeStation();
    const onFailure = (error: unknown): void => this.#station.fail(error);
    this.#sweeper = new Sweeper(this.#lane, this.#clock, this.#timers, onFailure);
    this.#reports = this.#makeReports();
    new LoopDelay(this.#station.tally, this.#timers);
  }

  readonly #rehearse = (): void => {
    if (this.threads > 0) this.#supervisor?.break(1);
    else this.#station.fail(new Error('broken on purpose, as a test asked'));
  };

  get port(): number {
    return this.#listener?.port ?? 0;
  }

  get gossipPort(): number {
    return this.#cluster?.gossipPort ?? 0;
  }

  #makeStation(): Station {
    const limits = limitsOf(this.#config, this.threads, openFilesMax());
    warnOfScarcity(this.#config, limits, this.#log);
    return new Station({
      store: this.#store,
      lane: this.#lane,
      board: this.#board,
      limits,
      tokenDigest: this.#tokenDigest,
      clock: this.#clock,
      timers: this.#timers,
      random: systemRandom,
      peers: this.#share,
      report: (inquiry) => this.#reports.response(inquiry),
      cluster: this.#view,
      log: this.#dataLog,
      onFailure: (error) => this.#failed(error),
    });
  }

  #makeReports(): Reports {
    const { policy, memoryBytes, maxValueBytes } = this.#config;
    return new Reports({
      store: this.#store,
      board: this.#board,
      clock: this.#clock,
      log: this.#dataLog,
      facts: {
        version: VERSION,
        listener: this.#listenerName,
        threads: this.threads,
        policy,
        memoryBytes,
        maxValueBytes,
        startedMs: this.#clock.nowMs(),
      },
      clocks: this.#share?.reach,
    });
  }

  get #listenerName(): string {
    return this.#binding === undefined ? 'portable' : 'native';
  }

  /** The main thread can't go on: there is nobody to replace it. */
  #failed(error: unknown): void {
    const stack = error instanceof Error ? error.stack : undefined;
    this.#log.error({ reason: messageOf(error), stack }, 'the node failed');
    this.#board.state = DRAINING;
    this.#fail(error instanceof Error ? error : new Error(messageOf(error)));
  }

  async start(): Promise<void> {
    this.#listener = await this.#listen();
    this.#sweeper.start();
    await this.#join();
    if (process.env[REHEARSAL] === '1') process.on('SIGUSR2', this.#rehearse);
    if (this.#belongs) await this.#ready();
    else {
      const unlisten = this.#view.onConfiguration(() => {
        if (!this.#belongs) return;
        unlisten();
        void this.#ready();
      });
    }
  }

  /** Whether it has found the cluster that it belongs to, or keeps to itself. */
  get #belongs(): boolean {
    return this.#cluster === undefined || this.#view.selfIndex >= 0;
  }

  /** Serves, once all its threads know the cluster. */
  async #ready(): Promise<void> {
    while (this.#cluster !== undefined && this.#board.knownNumber === 0) {
      await sleep(this.#timers, LEARN_MS);
    }
    if (this.#board.state === DRAINING) return;
    this.#board.state = SERVING;
    const facts = {
      port: this.port,
      listener: this.#listenerName,
      threads: this.threads,
      arenas: this.#store.arenas.length,
    };
    this.#log.info(facts, 'ready');
  }

  /** Where others could interfere and there is no key, a node stays alone. */
  async #join(): Promise<void> {
    const share = this.#share;
    if (share === undefined) {
      this.#log.info({}, 'without a cluster key this node gossips with nobody');
      return;
    }
    const peers = this.#startPeers(share);
    this.#peers = peers;
    this.#reports.tellOfPeers(peers);
    const cluster = await this.#startCluster(share, peers);
    this.#cluster = cluster;
    peers.repairs.serve(cluster.gossip.links);
    const admin = new ClusterAdmin({
      node: cluster,
      timers: this.#timers,
      clock: this.#clock,
      peers,
      thresholdPercent: this.#config.cluster.rebalancePercent,
      figures: this.#reports.figures,
    });
    this.#reports.tellOfCluster(cluster, admin);
    cluster.calls.serve('metrics', this.#reports.families);
    void cluster.departure.done.then(() => this.#left());
  }

  #startCluster(share: PeersShare, peers: Peers): Promise<ClusterNode> {
    const view = this.#view;
    return startCluster({
      config: this.#config,
      port: this.port,
      log: this.#log,
      view,
      haul: (order) => peers.repairs.haul(order),
      shed: (order) => peers.repairs.shed(order),
      // Who can't keep what it agrees to would hold up every move: others are to see it dead.
      failed: (error) => {
        const isFinal = error instanceof DiskFailedError || error instanceof InputError;
        if (isFinal || view.selfIndex < 0) this.#failed(error);
      },
      reach: share.reach,
      heat: share.heat,
      askOwn: (request, settle) => this.#station.switchboard?.inquire(request, settle),
      items: () => this.#store.stats().items,
      known: () => this.#board.knownNumber,
      blank: () => peers.repairs.soundness.lose(),
      rekey: (keys) => share.pass.keys?.replace(keys),
      hasDelivered: (id, number) => peers.leadership.hasDelivered(id, number),
      soundness: peers.repairs.soundness,
    });
  }

  #left(): void {
    this.#log.info({}, 'this node has left its cluster');
    this.#depart();
  }

  #startPeers({ reach, pass }: PeersShare): Peers {
    return new Peers({
      store: this.#store,
      view: this.#view,
      reach,
      pass,
      clock: this.#clock,
      timers: this.#timers,
      random: systemRandom,
      log: this.#log,
      known: () => this.#board.knownNumber,
      forwarder: () => this.#station.switchboard?.forwarder,
      askOwn: (request, settle) => this.#station.switchboard?.inquire(request, settle),
      hints: hintPlaceOf(this.#config),
      touched: touchPlaceOf(this.#config),
      gap: gapPlaceOf(this.#config),
    });
  }

  async #listen(): Promise<Listener> {
    // Any free port may have been asked for, and the loading server has got one.
    const { port } = this.#loadingServer ?? this.#config;
    const host = hostOf(this.#config);
    if (this.#binding === undefined) {
      const { PortableListener } = await import('../server/listeners/node/portableListener.js');
      await this.#loadingServer?.close();
      return PortableListener.open(this.#station, host, port);
    }
    const listener = new NativeListener(this.#binding, this.#station);
    // The threads come first, or early sockets would stay on the main thread for good.
    await this.#startThreads(listener);
    await this.#loadingServer?.close();
    await listener.listen(host, port);
    return listener;
  }

  async #startThreads(source: NativeListener): Promise<void> {
    this.#supervisor = new Supervisor({
      source,
      store: this.#store.handle,
      peers: this.#share,
      board: this.#board,
      limits: this.#station.limits,
      tokenDigest: this.#tokenDigest,
      report: (inquiry) => this.#reports.response(inquiry),
      timers: this.#timers,
      log: this.#log,
      cluster: this.#view,
      dataLog: this.#dataLog,
      takeOver: (lane) => this.#station.guard(() => this.#lane.takeOver(lane, this.#clock.nowMs())),
    });
    await this.#supervisor.start(this.threads);
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    const { drainMs } = this.#config;
    this.#log.info({ connections: this.#board.connections }, 'stopping');
    this.#board.state = DRAINING;
    this.#listener?.stop();
    const hosts = [this.#station, this.#supervisor];
    await drainNode({ clock: this.#clock, hosts, peers: this.#peers }, drainMs);
    await this.#cluster?.leave();
    await sleep(this.#timers, LINGER_MS);
    await this.abandon();
    this.#log.info({}, 'stopped');
  }

  /** Frees everything without asking anybody. */
  async abandon(): Promise<void> {
    process.off('SIGUSR2', this.#rehearse);
    this.#sweeper.stop();
    this.#peers?.stop();
    await this.#loadingServer?.close();
    this.#listener?.stop();
    await this.#cluster?.close();
    await this.#supervisor?.close();
    await this.#listener?.close();
    this.#station.stop();
    await this.#dataLog?.close(() => this.#peers?.repairs.soundness.end());
  }
}
