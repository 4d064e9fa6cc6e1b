/**
 * Sends this node's read notices to the other owners of their keys, and then copies of the keys
 * that those lack. Notices are dropped if a peer is down or slow.
 *
 * A node that joins or returns pulls the same notices, before and after it copies the other keys.
 * Periodic repair does not, or the owners would keep each other's keys in use for ever.
 */
import type { Runtime } from '../../base/runtime.js';
import { KIB, MIB } from '../../base/sizes.js';
import { attempt, runTask, type Task } from '../../base/task.js';
import { TokenBucket } from '../../base/tokenBucket.js';
import { keyEndOf, keyOfEntry, type Page, selectEntries } from '../../pipeline/scan.js';
import { STATUS } from '../../protocol/status.js';
import {
  FIELD_BYTES,
  FLAG_PEEK,
  FLAG_USAGE,
  OP_GET,
  REQUEST_HEADER_BYTES,
  writeRequestHeader,
} from '../../protocol/wire.js';
import type { NoticeBuffer } from '../../store/readNotices.js';
import type { ClusterView } from '../../topology/view.js';
import { fenceForMerges } from '../replication/epochFence.js';
import type { ReplicationProgress } from '../shared/replicationProgress.js';
import { execute, noticeFrame, type SendBatch, selectByStatus } from './batches.js';
import { RecordFetcher } from './recordFetcher.js';

export interface ReadNotifierDeps extends Pick<Runtime, 'clock' | 'timers'> {
  /** Of the cluster to notify, which may be a remote one. */
  readonly view: ClusterView;
  readonly progress: Pick<ReplicationProgress, 'replicaState'>;
  readonly sendLocalBatch: SendBatch;
  readonly isConnected: (id: string) => boolean;
  readonly senderTo: (id: string) => SendBatch;
}

interface Peer {
  /** The size of the pages whose notices have no response yet. */
  unansweredBytes: number;
  /** The notices of the keys that the peer lacks, by page. The first are being copied. */
  readonly copies: Uint8Array[][];
}

/** Lets frames fill, since a frame costs both sides as much as a hundred notices. */
const INTERVAL_MS = 20;
/** A buffer with this much may overflow if the replicator sleeps. */
const BUSY_BYTES = 32 * KIB;
/** These two limit the memory for each peer. */
const MAX_UNANSWERED_BYTES = 2 * MIB;
const MAX_QUEUED_PAGES = 32;
/** For all peers together. One with far less memory would otherwise be sent every value read. */
const COPY_BYTES_PER_SECOND = 32 * MIB;

/** In a page of notices, the usage follows the key and a version. */
const USAGE_BYTES = 4;

function encodeNotices({ body }: Page, entries: readonly number[]): Uint8Array {
  const keyOffset = REQUEST_HEADER_BYTES + FIELD_BYTES;
  let length = 0;
  for (const keyAt of entries) length += keyOffset + keyEndOf(body, keyAt) - keyAt;
  const frame = new Uint8Array(length);
  const view = new DataView(frame.buffer);
  for (let id = 0, at = 0; id < entries.length; id++) {
    const keyAt = entries[id] as number;
    const keyEnd = keyEndOf(body, keyAt);
    const keyBytes = keyEnd - keyAt;
    writeRequestHeader(
      view,
      at,
      keyOffset + keyBytes,
      id,
      OP_GET,
      FLAG_PEEK | FLAG_USAGE,
      keyBytes,
    );
    at += REQUEST_HEADER_BYTES;
    // Keys are short, and `set` would need a new view for each.
    for (let n = 0; n < USAGE_BYTES; n++) frame[at + n] = body[keyEnd + FIELD_BYTES + n] as number;
    at += FIELD_BYTES;
    for (let from = keyAt; from < keyEnd; from++) frame[at++] = body[from] as number;
  }
  return frame;
}

export class ReadNotifier {
  /** Since the start: the notices sent to each peer, and the copies that peers have accepted. */
  readonly stats = { sent: 0, copied: 0 };
  /** Whether notices arrive so fast that `tick` must be called often. */
  isBusy = false;
  readonly #deps: ReadNotifierDeps;
  readonly #bandwidth: TokenBucket;
  readonly #peers = new Map<string, Peer>();
  #dueMs = 0;

  constructor(deps: ReadNotifierDeps) {
    this.#deps = deps;
    const rate = { perSecond: COPY_BYTES_PER_SECOND, burstSeconds: 1 };
    this.#bandwidth = new TokenBucket(deps.clock, rate);
  }

  /** Empties the buffers, and also sends their notices to the `remotes`. */
  tick(nowMs: number, buffers: NoticeBuffer[], remotes: { notifier: ReadNotifier }[] = []): void {
    if (nowMs < this.#dueMs) return;
    this.#dueMs = nowMs + INTERVAL_MS;
    this.isBusy = false;
    for (const buffer of buffers) {
      const body = buffer.take();
      if (body === undefined) continue;
      this.isBusy ||= body.length >= BUSY_BYTES;
      const page = { cursor: 0n, body };
      for (const it of [this, ...remotes.map(({ notifier }) => notifier)])
        for (const [id, entries] of it.#entriesByOwner(page))
          runTask(it.#notify(id, page, entries));
    }
  }

  #entriesByOwner(page: Page): Map<string, number[]> {
    const { view } = this.#deps;
    const byOwner = new Map<string, number[]>();
    for (const entry of selectEntries(page, (bytes, at, end) => !view.isDurable(bytes, at, end))) {
      for (const owners of view.groupsOf(keyOfEntry(page, entry))) {
        for (const { id } of owners) {
          const entries = byOwner.get(id);
          if (entries === undefined) byOwner.set(id, [entry]);
          else if (entries.at(-1) !== entry) entries.push(entry);
        }
      }
    }
    byOwner.delete(view.self);
    return byOwner;
  }

  *#notify(id: string, page: Page, entries: readonly number[]): Task {
    const peer = this.#peers.get(id) ?? { unansweredBytes: 0, copies: [] };
    if (peer.unansweredBytes > MAX_UNANSWERED_BYTES || !this.#deps.isConnected(id)) return;
    this.#peers.set(id, peer);
    peer.unansweredBytes += page.body.length;
    this.stats.sent += entries.length;
    const send = this.#deps.senderTo(id);
    const isAbsent = (status: number): boolean => status === STATUS.NOT_FOUND;
    const absent = yield* selectByStatus(send, encodeNotices(page, entries), isAbsent);
    peer.unansweredBytes -= page.body.length;
    const isCopying = peer.copies.length > 0;
    if (absent.length > 0 && peer.copies.length < MAX_QUEUED_PAGES) peer.copies.push(absent);
    if (isCopying) return;
    for (; peer.copies[0] !== undefined; peer.copies.shift()) {
      yield* attempt(this.#fetcherFor(id).fetch(peer.copies[0]));
      yield* execute(send, noticeFrame(peer.copies[0]));
    }
    if (peer.unansweredBytes === 0) this.#peers.delete(id);
  }

  #fetcherFor(id: string): RecordFetcher {
    const { view, progress, clock, timers, isConnected, senderTo } = this.#deps;
    const sendBatch: SendBatch = (batch) => {
      // Charged whether or not the peer has room for them.
      this.#bandwidth.take(batch.frame.length);
      senderTo(id)({ ...batch, fence: fenceForMerges(view) });
    };
    const deps = {
      clock,
      timers,
      source: { sendBatch: this.#deps.sendLocalBatch },
      target: { sendBatch },
    };
    return new RecordFetcher(deps, {
      // A node that may have missed writes must not spread values whose successors were evicted.
      // One that is cut off loses its lease long before it learns that it was demoted.
      shouldContinue: () =>
        isConnected(id) &&
        progress.replicaState.hasLease(clock.nowMs()) &&
        !progress.replicaState.mayBeStale,
      onBatch: ({ repaired }) => {
        this.stats.copied += repaired;
        return Math.ceil(this.#bandwidth.take(0));
      },
    });
  }
}
