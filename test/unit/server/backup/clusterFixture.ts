/** Real stores that reach each other without sockets, and replicate nothing by themselves. */
import { setImmediate } from 'node:timers/promises';
import { firstVersionAt } from '../../../../src/base/versionTime.js';
import { localBatchSender } from '../../../../src/cluster/repair/batches.js';
import { tombstoneRequest } from '../../../../src/cluster/replication/replicaRequests.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import { requestFrame } from '../../../../src/protocol/request.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { FLAG_VERSION, OP_MERGE } from '../../../../src/protocol/wire.js';
import type { SourceDeps } from '../../../../src/server/backup/sourceNodes.js';
import type { Topology } from '../../../../src/topology/topology.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';
import { firstTopology, member, viewIn } from '../../cluster/support/clusters.js';

export interface FixtureNode {
  readonly harness: PipelineHarness;
  readonly deps: SourceDeps;
}

export class ClusterFixture {
  readonly topology: Topology;
  /** The nodes that do not respond. */
  readonly silent = new Set<string>();
  readonly runs = new Map<string, string>();
  /** Called before a node executes another's request. */
  onRequest: (to: string, opcode: number) => void = () => {};
  /** How far each tick advances the clocks. */
  tickMs = 0;
  readonly #nodes = new Map<string, FixtureNode>();

  /** Each character of `ids` names a node. */
  constructor(ids: string, replicas: number) {
    this.topology = firstTopology(
      [...ids].map((id) => member(id)),
      replicas,
    );
    for (const id of ids) this.#nodes.set(id, this.#create(id));
  }

  #create(self: string): FixtureNode {
    const harness = new PipelineHarness();
    const { timers, pipeline } = harness;
    const view = viewIn(this.topology, self);
    const forwarder: SourceDeps['forwarder'] = {
      canReach: (it) => !this.silent.has(it.id),
      runOf: (id) => this.runs.get(id) ?? 'first',
      request: ({ id }, request, _, callback) => {
        const reader = new RequestReader(request);
        if (reader.next()) this.onRequest(id, reader.opcode);
        if (this.silent.has(id)) timers.soon(() => callback(undefined));
        else this.node(id).deps.callLocal(request, callback);
      },
      requestBatch: ({ id }, batch) => {
        if (this.silent.has(id)) timers.soon(() => batch.done(false));
        else this.node(id).deps.sendLocalBatch(batch);
      },
    };
    const progress = ReplicationProgress.create(1);
    const callLocal = pipeline.callLocal.bind(pipeline);
    const sendLocalBatch = localBatchSender(pipeline.callLocalFrame.bind(pipeline));
    const deps = { view, progress, forwarder, clock: timers, timers, callLocal, sendLocalBatch };
    return { harness, deps };
  }

  node(id: string): FixtureNode {
    return this.#nodes.get(id) as FixtureNode;
  }

  /** Stores a value, or else a tombstone, on each of the nodes. A higher `age` is older. */
  put(ids: string, name: string | Uint8Array, value?: string | Uint8Array, age = 0): void {
    const key = typeof name === 'string' ? Buffer.from(name) : name;
    for (const id of ids) {
      const { pipeline, timers } = this.node(id).harness;
      const version = firstVersionAt(1_700_000_000_000 - age);
      const request =
        value === undefined
          ? tombstoneRequest(key, version, timers.nowMs())
          : requestFrame({ id: 0, opcode: OP_MERGE, flags: FLAG_VERSION, key, version, value });
      pipeline.callLocal(request, () => {});
      pipeline.flush();
    }
  }

  /** Runs one iteration of every node's event loop, and of the real one. */
  async tick(): Promise<void> {
    for (const { harness } of this.#nodes.values()) {
      harness.timers.advance(this.tickMs);
      harness.timers.tick();
    }
    await setImmediate();
  }

  /** Runs the nodes until `work` has settled. */
  async run<T>(work: Promise<T>): Promise<T> {
    const state = { isSettled: false };
    void Promise.allSettled([work]).then(() => Object.assign(state, { isSettled: true }));
    while (!state.isSettled) await this.tick();
    return work;
  }
}
