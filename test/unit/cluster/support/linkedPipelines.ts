/** Request pipelines over real stores, linked in memory and without replication between them. */

import type { Quota } from '../../../../src/base/databases.js';
import { seededRandom } from '../../../../src/base/random.js';
import { Delivery } from '../../../../src/cluster/requests/delivery/delivery.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import { Forwarder } from '../../../../src/cluster/transport/forwarder.js';
import { NO_CREDENTIALS } from '../../../../src/cluster/transport/peerCredentials.js';
import type { Link, PeerLinkDeps } from '../../../../src/cluster/transport/peerLink.js';
import { PositionTable } from '../../../../src/persistence/wal/positionTable.js';
import type { TierLink } from '../../../../src/pipeline/executor.js';
import type { Pipeline } from '../../../../src/pipeline/pipeline.js';
import { FrameCall } from '../../../../src/pipeline/sessions/localClient.js';
import type { SessionMemoryLimits } from '../../../../src/pipeline/sessions/sessionMemory.js';
import { SharedState } from '../../../../src/pipeline/sharedState.js';
import { dotSource } from '../../../../src/pipeline/siblings/register.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { RedisCallRunner } from '../../../../src/redis/calls/callRunner.js';
import { CLIENT, PEER } from '../../../../src/security/principal.js';
import { buildPipeline } from '../../../../src/server/stages.js';
import { Store } from '../../../../src/store/store.js';
import type { Topology } from '../../../../src/topology/topology.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { localScripts } from '../../../support/localScripts.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { RecordingSession } from '../../../support/pipelineHarness.js';
import { HASH_KEY } from '../../../support/rig.js';
import { skipHandovers } from './skipHandovers.js';

const MIB = 1024 * 1024;

export interface NodeOptions {
  readonly arenas?: number;
  readonly maxPipelinedBytes?: number;
  readonly budget?: SessionMemoryLimits;
  /** Makes writes advance the feed's position. Nothing reads the feed. */
  readonly feedBytes?: number;
  /** Enables the disk tier. */
  readonly reader?: TierLink['reader'];
  readonly quotas?: readonly Quota[];
  readonly maxSkewMs?: number;
  /** The test itself confirms the roles and settles the view. */
  readonly hasHandovers?: boolean;
}

export class LinkedNode {
  readonly view = new ClusterView();
  readonly progress: ReplicationProgress;
  readonly forwarder: Forwarder;
  readonly pipeline: Pipeline;
  readonly #store: Store;
  /** The frames that peers have sent to this node. */
  readonly received: Uint8Array[] = [];
  /** While it is set, the handling of those frames is queued here. */
  stalled: (() => void)[] | undefined;
  /** Each function breaks one inbound link for good. */
  readonly disconnects: (() => void)[] = [];

  constructor(cluster: LinkedPipelines, id: string, options: NodeOptions) {
    const { arenas = 1, maxPipelinedBytes = 64 * MIB, budget, reader, feedBytes = 0 } = options;
    const { timers } = cluster;
    this.progress = ReplicationProgress.create(1, undefined, options.maxSkewMs);
    const { view, progress } = this;
    const tier = reader && { minValueBytes: 256, stubs: 1000 };
    const sizes = { memoryBytes: arenas * 8 * MIB, maxValueBytes: 64 * 1024 };
    const contents = { tier, quotas: options.quotas ?? [], hashKey: HASH_KEY };
    const store = Store.create({ ...sizes, ...contents, arenas, lanes: 1, feedBytes });
    this.#store = store;
    if (feedBytes > 0) store.publish(true, 'peers');
    const lane = store.openLane(0);
    const counters = SharedState.create(1).counters(0);
    const shared = { clock: timers, timers };
    view.identify(id);
    if (!options.hasHandovers) skipHandovers(view);
    this.forwarder = new Forwarder({
      ...shared,
      self: () => id,
      credentials: NO_CREDENTIALS,
      random: seededRandom(1),
      makeLink: (deps) => cluster.node(deps.host).#accept(deps),
    });
    const { forwarder } = this;
    const delivery = new Delivery({ ...shared, view, lane, progress, forwarder });
    this.pipeline = buildPipeline({
      scriptCache: localScripts(),
      ...shared,
      view,
      lane,
      counters,
      maxPipelinedBytes,
      budget,
      log: undefined,
      callRunner: RedisCallRunner,
      tier: reader && { reader },
      cluster: { progress, positions: new PositionTable(), forwarder, delivery },
      store,
      nextDot: dotSource(store.runId, SharedState.create(1)),
      onFailure: (error) => {
        throw error;
      },
    });
  }

  #accept({ timers, onUp, onDown, onResponses }: PeerLinkDeps): Link {
    const session = new FrameCall(PEER, (responses) => {
      const reader = new ResponseReader();
      reader.reset(new Uint8Array(responses));
      timers.soon(() => {
        onResponses(reader);
        // A real link reuses its buffer.
        reader.bytes.fill(0xff);
      });
    });
    this.pipeline.open(session);
    const send = (bytes: Uint8Array): void => {
      const frame = new Uint8Array(bytes);
      const handle = (): void => this.pipeline.submit(session, frame);
      this.received.push(frame);
      if (this.stalled === undefined) timers.soon(handle);
      else this.stalled.push(handle);
    };
    const start = (): void => onUp(send, undefined);
    const link = { up: true, failed: false, start, drop() {}, stop() {} };
    this.disconnects.push(() => {
      link.failed = true;
      onDown();
    });
    return link;
  }

  /** Handles the frames that were queued while the node was stalled. */
  resume(): void {
    const { stalled = [] } = this;
    this.stalled = undefined;
    for (const handle of stalled) handle();
  }

  setLease(untilMs: number): void {
    this.#store.setLease(untilMs, 0);
    this.progress.replicaState.setLeaseEnd(untilMs);
  }

  openClient(): RecordingSession {
    const session = new RecordingSession(CLIENT);
    this.pipeline.open(session);
    return session;
  }
}

/** The host of each member must be its id. */
export class LinkedPipelines {
  readonly timers = new ManualTimers();
  readonly nodes = new Map<string, LinkedNode>();

  constructor(topology: Topology, options: NodeOptions = {}) {
    for (const { id } of topology.target.members) {
      this.nodes.set(id, new LinkedNode(this, id, options));
    }
    for (const { view } of this.nodes.values()) {
      view.setTopology(topology);
      view.confirm();
    }
  }

  node(id: string): LinkedNode {
    const node = this.nodes.get(id);
    if (node === undefined) throw new Error(`there is no node ${id}`);
    return node;
  }

  /** Runs everything that is due within `spanMs`. */
  run(spanMs = 0): void {
    this.timers.runUntilIdle();
    for (let ms = 0; ms < spanMs; ms++) {
      this.timers.advance(1);
      this.timers.runUntilIdle();
    }
  }
}
