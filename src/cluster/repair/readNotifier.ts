/**
 * Sends this node's read notices to the other owners of their keys, and then copies of the keys
 * that those lack (`keysInUse.ts`). Notices are dropped if a peer is down or slow.
 */
import type { Runtime } from '../../base/runtime.js';
import { KIB, MIB } from '../../base/sizes.js';
import { TokenBucket } from '../../base/tokenBucket.js';
import { keyOfEntry, type Page, selectEntries } from '../../pipeline/scan.js';
import type { NoticeBuffer } from '../../store/readNotices.js';
import type { ClusterView } from '../../topology/view.js';
import { fenceOf } from '../replication/epochFence.js';
import type { ReplicationProgress } from '../replication/replicationProgress.js';
import type { SendBatch } from './batches.js';
import { sendNotices } from './keysInUse.js';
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
  /** The keys that the peer lacks. The first of them are being copied. */
  readonly copies: { readonly page: Page; readonly absent: readonly number[] }[];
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
        for (const [id, entries] of it.#entriesByOwner(page)) it.#notify(id, page, entries);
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

  #notify(id: string, page: Page, entries: readonly number[]): void {
    const peer = this.#peers.get(id) ?? { unansweredBytes: 0, copies: [] };
    if (peer.unansweredBytes > MAX_UNANSWERED_BYTES || !this.#deps.isConnected(id)) return;
    this.#peers.set(id, peer);
    peer.unansweredBytes += page.body.length;
    this.stats.sent += entries.length;
    sendNotices(this.#deps.senderTo(id), page, entries, (absent) => {
      peer.unansweredBytes -= page.body.length;
      const isCopying = peer.copies.length > 0;
      if (absent.length > 0 && peer.copies.length < MAX_QUEUED_PAGES)
        peer.copies.push({ page, absent });
      if (!isCopying) this.#copyNext(id, peer);
    });
  }

  #copyNext(id: string, peer: Peer): void {
    const [next] = peer.copies;
    if (next === undefined) {
      if (peer.unansweredBytes === 0) this.#peers.delete(id);
      return;
    }
    this.#fetcherFor(id).fetch(next.page, next.absent, () =>
      sendNotices(this.#deps.senderTo(id), next.page, next.absent, () => {
        peer.copies.shift();
        this.#copyNext(id, peer);
      }),
    );
  }

  /** A fetcher with its two sides swapped: it reads this node's store and merges at the peer. */
  #fetcherFor(id: string): RecordFetcher {
    const { view, progress, clock, timers, isConnected, senderTo } = this.#deps;
    const sendLocalBatch: SendBatch = (batch) => {
      // Charged whether or not the peer has room for them.
      this.#bandwidth.take(batch.frame.length);
      senderTo(id)({ ...batch, fence: view.hasPrimaries ? fenceOf(view, 0, 0) : undefined });
    };
    const deps = { clock, timers, sendRemoteBatch: this.#deps.sendLocalBatch, sendLocalBatch };
    return new RecordFetcher(deps, {
      // A node that may have missed writes must not spread values whose successors were evicted.
      shouldContinue: () =>
        isConnected(id) && !progress.replicaState.isCatchingUp && !view.mayHaveDiverged,
      onBatch: ({ repaired }) => {
        this.stats.copied += repaired;
        return Math.ceil(this.#bandwidth.take(0));
      },
    });
  }
}
