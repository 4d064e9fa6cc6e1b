/** In-process replicas for testing anti-entropy repair. */

import { expect } from 'vitest';
import { systemClock } from '../../src/base/clock.js';
import { type ClearVersions, NO_CLEARS } from '../../src/base/databases.js';
import { seededRandom } from '../../src/base/random.js';
import { systemTimers } from '../../src/base/timers.js';
import { localBatchSender, type SendBatch } from '../../src/cluster/repair/batches.js';
import { RepairHandler } from '../../src/cluster/repair/repairHandler.js';
import { type RepairReport, RepairSession } from '../../src/cluster/repair/repairSession.js';
import type { Rpc, RpcHandler } from '../../src/cluster/transport/rpc.js';
import type { SendRequest } from '../../src/pipeline/scan.js';
import { ResponseReader } from '../../src/protocol/responseReader.js';
import { MIB, Rig, START_MS } from './rig.js';
import { seed } from './seed.js';
import { FLAG, OP, STATUS } from './wire.js';

/** The lowest version at the test's start time. */
export const FIRST_VERSION = BigInt(START_MS) << 22n;
export const CLUSTER = '1'.repeat(16);

/** Overrides for one repair session. */
export interface RepairOptions {
  readonly topologyVersion?: number;
  readonly loss?: number;
  readonly isShared?: (slot: number) => boolean;
  readonly maxSkewMs?: number;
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

/** A store on the release core, with the handler that serves repair requests from peers. */
export class TestReplica {
  readonly rig = new Rig({ build: 'release', memoryBytes: 24 * MIB, feedBytes: 16 * MIB });
  readonly clock = { nowMs: () => this.rig.nowMs, monotonicMs: () => systemClock.monotonicMs() };
  handler: RpcHandler | undefined;
  readonly repairHandler: RepairHandler;
  isRecovering = false;
  /** The cluster's latest clear version. */
  #clearVersions = NO_CLEARS;
  /** Selects the requests from a peer that get no response. */
  shouldDrop: (request: Uint8Array) => boolean = () => false;

  constructor(isShared: (slot: number) => boolean = () => true) {
    this.rig.store.publish(true, 'peers');
    this.repairHandler = new RepairHandler({
      timers: systemTimers,
      clock: systemClock,
      sendLocal: this.send,
      changeCount: () => this.rig.lane.changeCount(),
      onRepairRequested: () => {},
      deletionHorizonMs: () => this.rig.nowMs,
      clearVersions: () => this.#clearVersions,
      isRecovering: () => this.isRecovering,
      sharedWith: (_, cluster, number) =>
        cluster === CLUSTER && number === 1 ? isShared : undefined,
    });
    const rpc: Rpc = {
      request: () => {},
      serve: (_, handler) => {
        this.handler = handler;
      },
    };
    this.repairHandler.serve(rpc);
  }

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

  readonly sendBatch = batchSenderFor(this.rig);

  /** Like `sendBatch`, but subject to `shouldDrop`. */
  readonly sendBatchFromPeer: SendBatch = (batch) => {
    if (this.shouldDrop(batch.frame)) systemTimers.soon(() => batch.done(false));
    else this.sendBatch(batch);
  };

  readonly requestClearVersions = (callback: (versions: ClearVersions) => void): void => {
    systemTimers.soon(() => callback(this.#clearVersions));
  };

  /** Runs a repair session against `other`. Every `loss`th handler response is lost. */
  repairWith(
    other: TestReplica,
    { topologyVersion = 1, loss = 0, isShared = () => true, maxSkewMs = 500 }: RepairOptions = {},
  ): Promise<RepairReport> {
    let responses = 0;
    return new Promise<RepairReport>((resolve) => {
      new RepairSession(
        {
          timers: systemTimers,
          clock: this.clock,
          random: seededRandom(seed),
          maxSkewMs,
          requestClearVersions: other.requestClearVersions,
          sendLocal: this.send,
          sendRemote: other.sendFromPeer,
          sendLocalBatch: this.sendBatch,
          sendRemoteBatch: other.sendBatchFromPeer,
          cluster: CLUSTER,
          topologyVersion,
          isShared,
          sendToHandler: (request, callback) => {
            systemTimers.soon(() => {
              other.handler?.('a', request, (response) => {
                callback(loss > 0 && ++responses % loss === 0 ? undefined : response);
              });
            });
          },
          shouldContinue: () => true,
        },
        resolve,
      ).start();
    });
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
