/**
 * Sends this node's read notices to the other owners of their keys, and then copies of the keys
 * that those lack. Notices are dropped if a peer is down or slow.
 *
 * A node that joins or returns pulls the same notices, before and after it copies the other keys.
 * Periodic repair does not, or the owners would keep each other's keys in use for ever.
 */
import type { Runtime } from '../../base/runtime.js';
import { KIB, MIB } from '../../base/sizes.js';
import { sumOf } from '../../base/sum.js';
import { attempt, runTask, type Task } from '../../base/task.js';
import { TokenBucket } from '../../base/tokenBucket.js';
import { entriesOf, type ScanEntry } from '../../pipeline/scan.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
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

const NOTICE_BYTES = REQUEST_HEADER_BYTES + FIELD_BYTES;

function encodeNotices(entries: readonly ScanEntry[]): Uint8Array {
  const writer = new FrameWriter(sumOf(entries, ({ key }) => NOTICE_BYTES + key.length));
  const flags = FLAG_PEEK | FLAG_USAGE;
  for (const [id, { key, detail: usage }] of entries.entries()) {
    const at = writer.extend(REQUEST_HEADER_BYTES);
    writeRequestHeader(writer.view, at, NOTICE_BYTES + key.length, id, OP_GET, flags, key.length);
    writer.u64(usage);
    writer.data(key);
  }
  return writer.frame();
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
      const page = entriesOf(body);
      for (const it of [this, ...remotes.map(({ notifier }) => notifier)])
        for (const [id, entries] of it.#entriesByOwner(page))
          runTask(it.#notify(id, body.length, entries));
    }
  }

  #entriesByOwner(page: readonly ScanEntry[]): Map<string, ScanEntry[]> {
    const { view } = this.#deps;
    const byOwner = new Map<string, ScanEntry[]>();
    for (const entry of page) {
      if (view.isDurable(entry.key, 0, entry.key.length)) continue;
      for (const owners of view.groupsOf(entry.key)) {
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

  *#notify(id: string, pageBytes: number, entries: ScanEntry[]): Task {
    const peer = this.#peers.get(id) ?? { unansweredBytes: 0, copies: [] };
    if (peer.unansweredBytes > MAX_UNANSWERED_BYTES || !this.#deps.isConnected(id)) return;
    this.#peers.set(id, peer);
    peer.unansweredBytes += pageBytes;
    this.stats.sent += entries.length;
    const send = this.#deps.senderTo(id);
    const isAbsent = (status: number): boolean => status === STATUS.NOT_FOUND;
    // The entries take several times the memory of their page, so they are not kept for the wait.
    const absent = yield* selectByStatus(send, encodeNotices(entries.splice(0)), isAbsent);
    peer.unansweredBytes -= pageBytes;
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
    const { progress, clock, timers, isConnected, senderTo } = this.#deps;
    const sendBatch: SendBatch = (batch) => {
      // Charged whether or not the peer has room for them.
      this.#bandwidth.take(batch.frame.length);
      senderTo(id)(batch);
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
