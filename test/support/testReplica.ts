/** In-process replicas for testing anti-entropy repair. */

import { expect } from 'vitest';
import { systemClock } from '../../src/base/clock.js';
import { NO_CLEARS } from '../../src/base/databases.js';
import { decodeIfValid, encode } from '../../src/base/fieldCodec.js';
import { ignore } from '../../src/base/ignore.js';
import { runTask, type Task } from '../../src/base/task.js';
import { systemTimers } from '../../src/base/timers.js';
import {
  localBatchSender,
  type SendBatch,
  type StoreLink,
} from '../../src/cluster/repair/batches.js';
import { HashTreeCache } from '../../src/cluster/repair/hashTreeCache.js';
import { RepairClient } from '../../src/cluster/repair/repairClient.js';
import { handleRepairRequest } from '../../src/cluster/repair/repairHandler.js';
import { requestCodec, responseCodec } from '../../src/cluster/repair/repairMessage.js';
import {
  type RepairReport,
  RepairSession,
  type RepairSessionOptions,
} from '../../src/cluster/repair/repairSession.js';
import { RepairStats } from '../../src/cluster/repair/repairStats.js';
import { ReplicationProgress } from '../../src/cluster/shared/replicationProgress.js';
import type { Rpc, RpcHandler } from '../../src/cluster/transport/rpc.js';
import type { SendRequest } from '../../src/pipeline/scan.js';
import { ResponseReader } from '../../src/protocol/responseReader.js';
import { ClusterView } from '../../src/topology/view.js';
import { firstTopology, member } from '../unit/cluster/support/clusters.js';
import { MIB, Rig, START_MS } from './rig.js';
import { FLAG, OP, STATUS } from './wire.js';

/** The lowest version at the test's start time. */
export const FIRST_VERSION = BigInt(START_MS) << 22n;
export const CLUSTER = '1'.repeat(16);

/** Overrides for one repair session. */
export interface RepairOptions extends Partial<RepairSessionOptions> {
  readonly loss?: number;
  readonly sendBatch?: SendBatch;
}

export function resultOf<T>(task: Task<T>): Promise<T> {
  return new Promise((resolve) => runTask(task, resolve));
}

/** Sends batches to a rig. */
export function batchSenderFor(rig: Rig): SendBatch {
  return localBatchSender((frame, callback) => {
    const copy = frame.slice();
    systemTimers.soon(() => {
      for (const { bytes } of rig.send(copy)) callback(bytes);
    });
    return () => {};
  });
}

const NO_LOSSES = { evictedFromMs: undefined, lostUntilMs: 0, lostFor: [], hasHints: false };

/** A store on the release core, with the handler that serves repair requests from peers. */
export class TestReplica {
  readonly rig: Rig;
  readonly clock = { nowMs: () => this.rig.nowMs, monotonicMs: () => systemClock.monotonicMs() };
  readonly view = new ClusterView();
  readonly progress = ReplicationProgress.create(1);
  readonly stats = new RepairStats();
  readonly trees: HashTreeCache;
  /** The cluster's latest clear version. */
  #clearVersions = NO_CLEARS;
  /** Selects the requests from a peer that get no response. */
  shouldDrop: (request: Uint8Array) => boolean = () => false;

  constructor(options: ConstructorParameters<typeof Rig>[0] = {}) {
    this.rig = new Rig({
      build: 'release',
      memoryBytes: 24 * MIB,
      feedBytes: 16 * MIB,
      ...options,
    });
    this.rig.store.publish(true, 'peers');
    this.view.setTopology({ ...firstTopology([member('a'), member('b')], 2), cluster: CLUSTER });
    this.trees = new HashTreeCache({ ...this.#deps, sendLocal: this.send });
  }

  get #deps() {
    const { clock, view, progress, stats, trees, rig } = this;
    return { clock, view, progress, stats, trees, timers: systemTimers, store: rig.store };
  }

  readonly handler: RpcHandler = (from, body, reply) => {
    const request = decodeIfValid(requestCodec, body) ?? expect.fail();
    const deps = {
      ...this.#deps,
      checkpoints: { of: () => undefined },
      unlisted: { isOverdue: false, onNotice: () => false },
      forgetting: { report: () => NO_LOSSES },
      changeCount: () => this.rig.lane.changeCount(),
      onRepairRequested: ignore,
      onPeriodicRepair: ignore,
      deletionHorizonMs: () => this.rig.nowMs,
      clearVersions: () => this.#clearVersions,
    };
    reply(encode(responseCodec(request.kind), handleRepairRequest(deps, from, request)));
  };

  readonly send: SendRequest = (request, callback) => {
    systemTimers.soon(() => {
      const [message] = this.rig.send(request);
      const reader = new ResponseReader();
      reader.reset(message?.bytes ?? new Uint8Array(0));
      reader.next();
      callback(reader);
    });
  };

  /** Like `send`, but subject to `shouldDrop`. */
  readonly sendFromPeer: SendRequest = (request, callback) => {
    if (this.shouldDrop(request)) systemTimers.soon(() => callback(undefined));
    else this.send(request, callback);
  };

  readonly sendBatch: SendBatch = (batch) => batchSenderFor(this.rig)(batch);

  /** Like `sendBatch`, but subject to `shouldDrop`. */
  readonly sendBatchFromPeer: SendBatch = (batch) => {
    if (this.shouldDrop(batch.frame)) systemTimers.soon(() => batch.done(false));
    else this.sendBatch(batch);
  };

  /** The store as its peers see it. */
  readonly link: StoreLink = { send: this.sendFromPeer, sendBatch: this.sendBatchFromPeer };

  /** Runs a session against `other`, with new trees. Every `loss`th handler response is lost. */
  repairWith(other: TestReplica, options: RepairOptions = {}): Promise<RepairReport> {
    for (const { trees } of [this, other]) trees.clear();
    return this.repairAgainWith(other, options);
  }

  /** Like `repairWith`, with the trees that both have. */
  repairAgainWith(
    other: TestReplica,
    { loss = 0, sendBatch = this.sendBatch, ...options }: RepairOptions = {},
  ): Promise<RepairReport> {
    let responses = 0;
    const rpc: Rpc = {
      serve: ignore,
      request: (_, __, body, ___, callback) =>
        systemTimers.soon(() =>
          other.handler('a', body, (response) =>
            callback(loss > 0 && ++responses % loss === 0 ? undefined : response),
          ),
        ),
    };
    const client = new RepairClient({
      ...this.#deps,
      forwarder: { request: () => expect.fail(), requestBatch: () => expect.fail() },
      connected: () => undefined,
      rpc,
    });
    const deps = {
      ...this.#deps,
      client,
      maxSkewMs: 500,
      source: other.link,
      target: { send: this.send, sendBatch },
    };
    return resultOf(
      new RepairSession(deps, {
        peer: 'b',
        selection: {},
        shouldContinue: () => true,
        ...options,
      }).run(),
    );
  }

  /** Merges an item or a tombstone. */
  merge(key: string, version: bigint, isTombstone = false): void {
    const flags = FLAG.VERSION | (isTombstone ? FLAG.TOMBSTONE | FLAG.EXPIRY : 0);
    const expiryMs = BigInt(this.rig.nowMs + 24 * 3_600_000);
    const { status } = this.rig.call({
      op: OP.MERGE,
      key,
      version,
      flags,
      ...(isTombstone ? { expiryMs } : { value: `${key} ${version}` }),
    });
    expect(status).toBe(STATUS.OK);
  }

  /** Applies a replicated CLEAR up to `version`. */
  clear(version: bigint): void {
    const { status } = this.rig.call({ op: OP.CLEAR, flags: FLAG.VERSION, version });
    expect(status).toBe(STATUS.OK);
    this.#clearVersions = this.rig.store.clearVersions;
  }

  /** The stored version of a key. */
  versionOf(key: string): bigint | undefined {
    return this.rig.call({ op: OP.GET, key, flags: FLAG.PEEK | FLAG.WITH_META }).version;
  }

  /** When a key expires, in Unix milliseconds; NaN if it is absent or never does. */
  expiryOf(key: string): number {
    const { ttlMs = Number.NaN } = this.rig.call({ op: OP.GET, key, flags: FLAG.WITH_META });
    return this.rig.nowMs + ttlMs;
  }

  /** Consumes the change feed to free space in it. */
  drain(): void {
    for (const feed of this.rig.store.openFeeds(0, 'peers')) {
      while (feed.next()) if (feed.pendingBytes > 1000) feed.release();
      feed.release();
    }
  }
}
