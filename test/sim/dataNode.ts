/**
 * A simulated node that holds data: the release core under the production request pipeline,
 * coordinator and replicator, connected by simulated links. The test sets its topology directly.
 */

import { storedKey } from '../../src/base/databases.js';
import type { Timer } from '../../src/base/timers.js';
import type { HandoverServices } from '../../src/cluster/masters/masterHandover.js';
import { Rebalancer, type RebalancerDeps } from '../../src/cluster/rebalance/rebalancer.js';
import type { ClearBaseline } from '../../src/cluster/repair/clusterClear.js';
import { decodeRepairRequest } from '../../src/cluster/repair/repairMessage.js';
import type { PeerLag } from '../../src/cluster/replication/peerLag.js';
import { Replicator } from '../../src/cluster/replicator.js';
import {
  MessageBarrier,
  type MessageBarrierDeps,
} from '../../src/cluster/requests/delivery/messageBarrier.js';
import { ReplicaChecks } from '../../src/cluster/requests/delivery/replicaChecks.js';
import { ReplicationProgress } from '../../src/cluster/shared/replicationProgress.js';
import { Forwarder } from '../../src/cluster/transport/forwarder.js';
import { NO_CREDENTIALS } from '../../src/cluster/transport/peerCredentials.js';
import type { Rpc } from '../../src/cluster/transport/rpc.js';
import { PositionTable } from '../../src/persistence/wal/positionTable.js';
import type { Pipeline } from '../../src/pipeline/pipeline.js';
import { Session } from '../../src/pipeline/sessions/session.js';
import { TokenState } from '../../src/pipeline/sessions/tokenState.js';
import { SharedState } from '../../src/pipeline/sharedState.js';
import { dotSource } from '../../src/pipeline/siblings/register.js';
import type { ConsistencyLevel } from '../../src/protocol/consistencyLevel.js';
import { joinPacked } from '../../src/protocol/packed.js';
import { nextPartCursor, readPartRequest } from '../../src/protocol/parts.js';
import { type Request, requestFrame } from '../../src/protocol/request.js';
import { ResponseReader } from '../../src/protocol/responseReader.js';
import type { SessionToken } from '../../src/protocol/sessionToken.js';
import { STATUS } from '../../src/protocol/status.js';
import {
  FLAG_PEEK,
  FLAG_WITH_EXPIRY,
  FLAG_WITH_META,
  OP_GET,
  PART_HEADER_BYTES,
} from '../../src/protocol/wire.js';
import { RedisCallRunner } from '../../src/redis/calls/callRunner.js';
import { CLIENT, PEER, type Principal } from '../../src/security/principal.js';
import { buildPipeline } from '../../src/server/stages.js';
import { ClientWaiters } from '../../src/services/blocking/clientWaiters.js';
import { Broker } from '../../src/services/pubsub/broker.js';
import { PubSub } from '../../src/services/pubsub/pubSub.js';
import { PubSubService } from '../../src/services/pubsub/pubSubService.js';
import type { StoreLane } from '../../src/store/lane.js';
import type { Store } from '../../src/store/store.js';
import { NORMAL_STATE } from '../../src/topology/masters.js';
import type { Topology } from '../../src/topology/topology.js';
import { ClusterView } from '../../src/topology/view.js';
import { LIMITS as CONNECTION_LIMITS } from '../support/connectionHarness.js';
import { localScripts } from '../support/localScripts.js';
import { simulateWakeups } from '../support/simulatedWakeups.js';
import type { Host, Process } from './host.js';
import { SimTransport } from './links.js';
import { createStore } from './store.js';

const MIB = 1024 * 1024;
const KIB = 1024;
/** Long enough that expired items linger between sweeps. */
const SWEEP_EVERY_MS = 5_000;
/** The instance id of every member, even after a wipe. */
export const INSTANCE_ID = '0'.repeat(16);
/** Small, so that a slow peer's backlog turns into hints in many seeds. */
const LIMITS = { window: 8 * KIB, capacity: 32 * KIB };
export const SILENT_LOG = { trace() {}, debug() {}, info() {}, warn() {}, error() {}, fatal() {} };

/** The saved baseline survives a restart exactly when the store does. */
const CLEAR_BASELINES = new WeakMap<Store, ClearBaseline | undefined>();

/** Only a `FullNode` has consensus, and so a lease. With primaries, the test confirms the roles. */
function handoverServices(rpc: Rpc, view: ClusterView): HandoverServices {
  const lease = { state: NORMAL_STATE, actsAlone: true, release() {}, haveGrantsEnded: () => true };
  return {
    rpc,
    lease,
    ownDataWait: () => (view.hasPrimaries ? { waitsFor: 'threads' } : undefined),
  };
}

/** A session that passes its responses to a callback. */
export class CallbackSession extends Session {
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

/** The state of a key on one node. */
export interface KeyState {
  readonly status: number;
  readonly version: bigint;
  /** Decoded as Latin-1. */
  readonly value: string;
  /** Unix milliseconds; absent if the key does not expire. */
  readonly expiryMs?: number;
}

/** Reads the state of a key without side effects, on a lane that no pipeline uses. */
export function peekKey(
  store: Store,
  lane: StoreLane,
  nowMs: number,
  key: string,
  database = 0,
): KeyState {
  const flags = FLAG_PEEK | FLAG_WITH_META | FLAG_WITH_EXPIRY;
  const permissions = store.constant('PERMISSIONS_ALL');
  const reader = new ResponseReader();
  const read = (frame: Uint8Array): Uint8Array => {
    if (!lane.push(1, permissions, nowMs, frame)) throw new Error('the inbox is full');
    lane.execute(nowMs);
    if (!lane.next()) throw new Error('the core returned no response');
    reader.reset(lane.memory, lane.messageAt, lane.messageLength);
    reader.next();
    return Buffer.from(reader.body());
  };
  let value = read(requestFrame({ id: 0, opcode: OP_GET, flags, key, database }));
  const version = reader.version() ?? 0n;
  const expiryMs = reader.expiryMs();
  if (reader.status === STATUS.TOO_LARGE) {
    const parts: Uint8Array[] = [];
    const stored = storedKey(database, Buffer.from(key));
    do parts.push(read(readPartRequest(stored, nextPartCursor(reader))));
    while (nextPartCursor(reader) !== 0n);
    value = joinPacked(parts.slice(0, -1).map((part) => part.subarray(PART_HEADER_BYTES)));
  }
  const state = { status: reader.status, version, value: Buffer.from(value).toString('latin1') };
  return expiryMs === 0 ? state : { ...state, expiryMs };
}

function sweep(lane: StoreLane, nowMs: number): void {
  lane.sweep(nowMs, lane.sweepLines());
}

function fail(error: unknown): never {
  throw error;
}

export class DataNode implements Process {
  readonly store: Store;
  readonly view = new ClusterView();
  defaultLevel: ConsistencyLevel = 'one';
  readonly #host: Host;
  readonly #observer: StoreLane;
  readonly #pipeline: Pipeline;
  readonly #replicator: Replicator;
  readonly #progress: ReplicationProgress;
  readonly #peerSessions = new Map<string, CallbackSession>();
  readonly #client: CallbackSession;
  readonly #pending = new Map<number, (response: ResponseReader) => void>();
  readonly #sweepTimer: Timer;
  readonly #transport: SimTransport;
  readonly #forwarder: Forwarder;
  readonly #waits: ClientWaiters;
  readonly #pubSub: PubSub;
  readonly #positions = new PositionTable();
  #nextId = 1;

  /**
   * Pass the `store` of a crashed node to model recovery from the data log. Set `isRecovering` if
   * the node lost its data instead.
   */
  constructor(
    host: Host,
    topology: Topology,
    maxSkewMs?: number,
    hasRepair = false,
    store = createStore(host, 2),
    isRecovering = false,
  ) {
    this.#host = host;
    this.store = store;
    const [{ view }, { clock, timers, random }] = [this, host];
    const lane = this.store.openLane(0);
    this.#observer = this.store.openLane(1);
    // Peers react to a new run id with repair. Without repair nodes never crash and send none.
    const runId = hasRepair ? host.runId : undefined;
    const progress = ReplicationProgress.create(store.lanes, runId, maxSkewMs);
    progress.replicaState.setLostWrites(isRecovering);
    simulateWakeups(progress, timers);
    this.#progress = progress;
    view.identify(host.id, INSTANCE_ID);
    this.#transport = new SimTransport(host, progress.runId, this.#serve.bind(this));
    const makeLink = this.#transport.link.bind(this.#transport);
    const shared = { clock, timers, random, credentials: NO_CREDENTIALS, makeLink, view, lane };
    const forwarder = new Forwarder({ ...shared, self: () => host.id });
    this.#forwarder = forwarder;
    this.#waits = new ClientWaiters({ ...shared, forwarder, guard: (work) => work() });
    const replicaChecks = new ReplicaChecks({ ...shared, progress, forwarder });
    this.#pubSub = this.#createPubSub({ ...shared, progress, forwarder, replicaChecks });
    this.#pipeline = buildPipeline({
      pubSub: new PubSubService(this.#pubSub, CONNECTION_LIMITS, timers),
      publisher: this.#pubSub,
      scriptCache: localScripts(),
      waitQueues: this.#waits.queues,
      ...shared,
      counters: SharedState.create(2).counters(0),
      log: undefined,
      callRunner: RedisCallRunner,
      onFailure: fail,
      maxPipelinedBytes: 64 * MIB,
      cluster: { progress, positions: this.#positions, forwarder },
      peerServices: [replicaChecks],
      defaultLevel: () => this.defaultLevel,
      store,
      nextDot: dotSource(host.runId, SharedState.create(1)),
    });
    this.#replicator = new Replicator({
      ...shared,
      store: this.store,
      progress,
      positions: this.#positions,
      log: SILENT_LOG,
      limits: LIMITS,
      clearBaseline: {
        load: () => CLEAR_BASELINES.get(store),
        save: (baseline) => CLEAR_BASELINES.set(store, baseline),
      },
      topologyVersion: () => view.topology?.version ?? 0,
      minThreadGeneration: () => view.generation,
      forwarder: () => forwarder,
      sendLocal: (request, callback) => this.#pipeline.callLocal(request, callback),
      pipeline: () => this.#pipeline,
      callLocalFrame: (frame, callback) => this.#pipeline.callLocalFrame(frame, callback),
    });
    this.#serveRpc(hasRepair);
    this.#sweepTimer = timers.every(SWEEP_EVERY_MS, () => sweep(lane, clock.nowMs()));
    this.#client = new CallbackSession(CLIENT, (all) => this.#dispatchResponses(all));
    this.#pipeline.open(this.#client);
    view.setTopology(topology);
  }

  #serveRpc(hasRepair: boolean): void {
    const { view } = this;
    const addressOf = (id: string): string => view.memberOf(id)?.host ?? '';
    if (hasRepair) this.#replicator.repairs.serve(this.#transport.createRpc(addressOf));
    this.#replicator.handover.start(handoverServices(this.#transport.createRpc(addressOf), view));
  }

  #createPubSub(deps: Omit<MessageBarrierDeps, 'guard'>): PubSub {
    return new PubSub({
      ...deps,
      forwarder: this.#forwarder,
      barrier: new MessageBarrier({ ...deps, guard: (task) => task() }),
      connect: new Broker().connect,
      counters: SharedState.create(1).counters(0),
      limits: CONNECTION_LIMITS,
      pipeline: () => this.#pipeline,
      onFailure: fail,
    });
  }

  #serve(peer: string, frame: Uint8Array, respond: (responses: Uint8Array) => void): void {
    let session = this.#peerSessions.get(peer);
    if (session === undefined) {
      session = new CallbackSession(PEER, respond);
      this.#peerSessions.set(peer, session);
      this.#pipeline.open(session);
    }
    this.#pipeline.submit(session, frame);
  }

  #dispatchResponses(responses: Uint8Array): void {
    const reader = new ResponseReader();
    reader.reset(responses);
    while (reader.next()) {
      const callback = this.#pending.get(reader.id);
      this.#pending.delete(reader.id);
      callback?.(reader);
    }
  }

  /** The parts of a thread that a protocol's connections use. */
  get thread() {
    const { clock, timers } = this.#host;
    const services = { waits: this.#waits, pubSub: this.#pubSub };
    return { pipeline: this.#pipeline, view: this.view, ...services, clock, timers };
  }

  /** Sends a request as a client of this node. */
  send(request: Omit<Request, 'id'>, callback: (response: ResponseReader) => void): void {
    const id = this.#nextId++;
    this.#pending.set(id, callback);
    this.#pipeline.submit(this.#client, requestFrame({ ...request, id }));
  }

  /** Sends requests in one frame. `callback` gets each response and the index of its request. */
  sendFrame(
    requests: readonly Omit<Request, 'id'>[],
    callback: (response: ResponseReader, index: number) => void,
  ): void {
    const encoded = requests.map((request, index) => {
      const id = this.#nextId++;
      this.#pending.set(id, (response) => callback(response, index));
      return requestFrame({ ...request, id });
    });
    this.#pipeline.submit(this.#client, Buffer.concat(encoded));
  }

  /**
   * Sends a request with a read-your-writes token. `callback` also receives the updated token, and
   * is not called if the connection would have been lost.
   */
  sendWithToken(
    token: SessionToken,
    request: Omit<Request, 'id'>,
    callback: (response: ResponseReader, token: SessionToken) => void,
  ): void {
    const frame = requestFrame({ ...request, id: 1 });
    const tokenState = new TokenState(1, token);
    this.#pipeline.call(CLIENT, frame, (response) => callback(response, token), tokenState);
  }

  /** Sends a request on behalf of a principal other than a full client. */
  callAs(
    principal: Principal,
    request: Request,
    callback: (response: ResponseReader) => void,
  ): void {
    this.#pipeline.call(principal, requestFrame(request), callback);
  }

  /** Reads the local state of a key without side effects and without advancing virtual time. */
  peek(key: string): KeyState {
    return peekKey(this.store, this.#observer, this.#host.clock.nowMs(), key);
  }

  /** Creates the rebalancer that migrates partitions to this node and reports their progress. */
  createRebalancer(
    addressOf: (id: string) => string,
    deps: Pick<RebalancerDeps, 'isController' | 'commit'>,
  ): Rebalancer {
    const { clock, timers } = this.#host;
    const rpc = this.#transport.createRpc(addressOf);
    // A repair begins with a status request, which a stream does not need.
    this.#replicator.repairs.serve({
      serve: (topic, handler) => rpc.serve(topic, handler),
      request: (to, topic, body, timeoutMs, callback) => {
        if (decodeRepairRequest(body)?.kind !== 'status')
          rpc.request(to, topic, body, timeoutMs, callback);
        else timers.soon(() => callback(undefined));
      },
    });
    return new Rebalancer({
      ...deps,
      view: this.view,
      clock,
      timers,
      rpc,
      bootId: '0'.repeat(16),
      stream: (order) => this.#replicator.repairs.operations.stream(order),
      isRecovering: () => this.isRecovering,
      onStreamEvent: () => undefined,
      bytesPerSecond: 32 * MIB,
    });
  }

  /** Whether peer `id` has every write made here before topology `version` was learned. */
  hasDelivered(id: string, version: number): boolean {
    const isKnown = (this.view.topology?.version ?? 0) >= version;
    return isKnown && this.#replicator.handover.hasDeliveredTo(id);
  }

  /** Whether the node lost its data and does not count toward quorums yet. */
  get isRecovering(): boolean {
    return this.#progress.replicaState.isRecovering;
  }

  /** The number of requests that it has forwarded on the fast path. */
  get relayed(): number {
    return this.#forwarder.relayed;
  }

  lags(): PeerLag[] {
    return this.#replicator.lags();
  }

  /** Number of writes that peers have not acknowledged. */
  get lag(): number {
    return this.lags().reduce((sum, { records }) => sum + records, 0);
  }

  get clockIssue(): string | undefined {
    return this.#replicator.clockIssue;
  }

  /** Bytes of hints stored for peers. */
  get hintBytes(): number {
    return this.#replicator.hintBytes;
  }

  prepareStop(): Promise<void> {
    return this.#pipeline.prepareStop();
  }

  stop(): void {
    this.#sweepTimer.cancel();
    this.#replicator.stop();
    this.#pipeline.stop();
  }
}
