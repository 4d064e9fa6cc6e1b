/**
 * When in doubt, forget. A copy is *in doubt* if a write that no node can deliver any more may have
 * replaced it. One walk offers such copies to a *witness*, and drops those that it does not
 * confirm. Nodes evict different keys, so the lack of a key proves nothing without a cause:
 *
 *   lost_writes   this node has missed writes, and a peer has evicted keys   `forgetting.ts`
 *   scan          a client has scanned a master that has evicted keys        `unlistedCopies.ts`
 *   absence       this node was away for longer than tombstones last         `staleReplicaCheck.ts`
 *   migration     this node gets a partition back that it has old copies of  `operations.ts`
 *   lost_backlog  this cluster has lost writes for a remote one              `remote/forgetting.ts`
 */

import { messageOf } from '../../base/errors.js';
import * as field from '../../base/fieldCodec.js';
import { interrupt, type Task } from '../../base/task.js';
import { versionTimeMs } from '../../base/versionTime.js';
import type { Device } from '../../persistence/disk/device.js';
import { readLine, writeLine } from '../../persistence/disk/lineFile.js';
import { hasValue, OFFERS, type Selection, type WalkPage, walk } from '../../pipeline/walk.js';
import { firstRequest } from '../../protocol/requestReader.js';
import { STATUS } from '../../protocol/status.js';
import type { NodeContext } from '../replication/nodeContext.js';
import {
  evictFrame,
  executeAll,
  requestsOf,
  type SendBatch,
  type StoreLink,
  versionOf,
} from './batches.js';
import { scanDoubtCodec } from './repairMessage.js';

export const CAUSES = ['lost_writes', 'scan', 'absence', 'migration', 'lost_backlog'] as const;

export interface Doubt {
  readonly cause: (typeof CAUSES)[number];
  /** The other node, for the log. */
  readonly peer: string;
  readonly selection: Selection;
  /** Versions after this Unix time are not in doubt. */
  readonly untilMs: number;
  /** Returns the offers that the witnesses do not confirm. */
  readonly findUnconfirmed: (offers: Uint8Array[]) => Task<Uint8Array[]>;
  /** The requests that drop copies. By default they evict, so that no repair brings them back. */
  readonly removalOf?: (offers: readonly Uint8Array[]) => Uint8Array;
  /** The store with the copies, if it is another node's, and how to pace and resume its walk. */
  readonly holder?: StoreLink;
  readonly cursor?: bigint;
  readonly afterPage?: (page: WalkPage) => Task;
}

/** What a node must still know after a crash. The times are Unix milliseconds. */
const recordCodec = field.struct({
  /** The masters' scans whose walks have not ended. */
  scans: field.list(field.u16, scanDoubtCodec),
  /** The data log may have evicted values up to this time that lost writes have replaced. */
  loggedUntilMs: field.count,
  /** This cluster has no later write that a remote one may lack; 0 if it never had any. */
  wroteUntilMs: field.count,
});
export type DoubtRecord = field.ValueOf<typeof recordCodec>;

const FILE_NAME = 'cluster.doubts';
const LINE = /^1 ([0-9a-f]+)$/;

/** `load` returns undefined if the file is missing or damaged. */
export function doubtFile(device: Device, folder: string) {
  return {
    load(): DoubtRecord | undefined {
      const [, hex = ''] = LINE.exec(readLine(device, folder, FILE_NAME) ?? '') ?? [];
      return field.decodeIfValid(recordCodec, Uint8Array.from(Buffer.from(hex, 'hex')));
    },
    save(record: DoubtRecord): void {
      const hex = Buffer.from(field.encode(recordCodec, record)).toString('hex');
      writeLine(device, folder, FILE_NAME, `1 ${hex}`);
    },
  };
}

export interface DoubtsDeps extends Pick<NodeContext, 'clock' | 'log' | 'sendLocal'> {
  readonly sendLocalBatch: SendBatch;
  /** Whether the store had no keys at the start. */
  readonly isEmpty: boolean;
  /** Absent without a data directory. */
  readonly doubtStore?: ReturnType<typeof doubtFile> | undefined;
}

/** `wroteUntilMs` runs this far ahead, so that it is saved and known before most writes. */
const WRITES_AHEAD_MS = 30_000;

export class Doubts {
  /** By cause, the complete walks and the dropped copies since the node started. */
  readonly stats = CAUSES.map((cause) => ({ cause, walks: 0, dropped: 0 }));
  readonly #deps: DoubtsDeps;
  #record: DoubtRecord;

  constructor(deps: DoubtsDeps) {
    this.#deps = deps;
    const saved = deps.doubtStore?.load();
    // Nothing tells where the keys of an earlier release have come from.
    const wroteUntilMs = deps.isEmpty ? 0 : Math.ceil(deps.clock.nowMs());
    this.#record = saved ?? { scans: [], loggedUntilMs: 0, wroteUntilMs };
    if (saved === undefined) this.update({});
  }

  get record(): DoubtRecord {
    return this.#record;
  }

  update(changes: Partial<DoubtRecord>): void {
    this.#record = { ...this.#record, ...changes };
    try {
      this.#deps.doubtStore?.save(this.#record);
    } catch (error) {
      this.#deps.log.warn({ reason: messageOf(error) }, 'failed to save which keys are in doubt');
    }
  }

  /** Call for as long as a remote cluster may lack a write of this one. `nowMs` is Unix time. */
  noteWrites(nowMs: number): void {
    if (nowMs + WRITES_AHEAD_MS / 2 > this.#record.wroteUntilMs)
      this.update({ wroteUntilMs: Math.ceil(nowMs) + WRITES_AHEAD_MS });
  }

  /** Drops the copies in doubt that are not confirmed. Is interrupted if a request fails. */
  *resolve(doubt: Doubt): Task {
    const { sendLocal, sendLocalBatch, log } = this.#deps;
    const { cause, peer, untilMs, findUnconfirmed, removalOf = evictFrame } = doubt;
    const { send, sendBatch } = doubt.holder ?? { send: sendLocal, sendBatch: sendLocalBatch };
    const stats = this.stats.find((it) => it.cause === cause) ?? interrupt();
    const isInDoubt = (offer: Uint8Array): boolean =>
      versionTimeMs(versionOf(offer)) <= untilMs && hasValue(firstRequest(offer));
    const result = { cause, peer, checked: 0, dropped: 0, complete: false };
    function* checkPage(page: WalkPage): Task {
      const offers = requestsOf(page.frame).filter(isInDoubt);
      const statuses = yield* executeAll(sendBatch, removalOf(yield* findUnconfirmed(offers)));
      // Any other status means that the key has been written or removed meanwhile.
      const dropped = statuses.filter((it) => it === STATUS.OK).length;
      result.checked += offers.length;
      result.dropped += dropped;
      stats.dropped += dropped;
      if (doubt.afterPage !== undefined) yield* doubt.afterPage(page);
    }
    try {
      yield* walk(send, doubt.selection, OFFERS, checkPage, doubt.cursor);
      result.complete = true;
      stats.walks++;
    } finally {
      log[result.dropped > 0 ? 'info' : 'debug'](result, 'checked the keys that are in doubt');
    }
  }
}
