/**
 * Reads the records of durable databases from the feeds, and groups them by cut and partition. A
 * *cut* is a point in all feeds at which no transaction is in progress (`store/consistentCut.ts`).
 *
 * The reader has no tail of its own in the feeds, but shares those of the cache's fan-out. The
 * fan-out may release records between two cuts, so the main thread's reader copies them into a
 * buffer first. While the stream is delegated, the fan-out releases nothing after the last cut.
 */
import { type ClearVersions, databaseOf, isInMask } from '../../base/databases.js';
import { u32At } from '../../protocol/bytes.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { REQUEST_HEADER_BYTES } from '../../protocol/wire.js';
import { takeCut } from '../../store/consistentCut.js';
import type { FeedReader } from '../../store/feedReader.js';
import { durablePartitionOf } from '../../topology/replicaSets.js';
import type { Topology } from '../../topology/topology.js';
import type { NodeContext } from '../replication/nodeContext.js';
import { encodeReplicatedWrite } from '../replication/replicatedWrite.js';
import type { CutMark } from '../shared/delegation.js';
import { clearRequests } from './messages.js';

export interface CutReaderDeps extends Pick<NodeContext, 'clock' | 'view'> {
  readonly feeds: readonly FeedReader[];
  readonly topology: Topology;
  readonly databases: number;
  /** The partitions that this node has taken over. */
  readonly sets: ReadonlyMap<number, unknown>;
  readonly clearVersions: () => ClearVersions;
}

/** The buffer of records keeps at most this much memory from one cut to the next. */
const KEPT_BYTES = 256 * 1024;

export class CutReader {
  readonly #deps: CutReaderDeps;
  readonly #records = new FrameWriter();
  /** The offsets of the records since the last cut, by partition. */
  #offsets = new Map<number, number[]>();
  #clears: { readonly topology: unknown; readonly requests: Uint8Array } | undefined;

  /** The `changeSequence` of the latest cut. */
  sequence = 0;

  constructor(deps: CutReaderDeps) {
    this.#deps = deps;
  }

  /** Whether it holds records that no cut has taken yet. */
  get hasRecords(): boolean {
    return this.#offsets.size > 0;
  }

  /** This node's latest clears, as of the records that were read or later. */
  get clears(): Uint8Array {
    const { view, clearVersions } = this.#deps;
    if (this.#clears === undefined || this.#clears.topology !== view.topology) {
      const requests = clearRequests(clearVersions(), view.durable);
      this.#clears = { topology: view.topology, requests };
    }
    return this.#clears.requests;
  }

  markOf(round: number): CutMark {
    const positions = this.#deps.feeds.map(({ position }) => position);
    return { round, sequence: this.sequence, positions };
  }

  /** Skips the records that the readers of other threads have taken, which may include clears. */
  continueFrom({ sequence, positions }: CutMark): void {
    for (const [n, feed] of this.#deps.feeds.entries()) feed.skipTo(positions[n] as number);
    this.sequence = sequence;
    this.#clears = undefined;
  }

  /** Copies a feed's new records. Call it before the fan-out releases them to be overwritten. */
  readAll(feedIndex: number): void {
    const feed = this.#deps.feeds[feedIndex] as FeedReader;
    feed.markHead();
    this.#read(feed);
  }

  /**
   * Takes a cut, and calls `visit` with each partition's MERGE requests since the previous one. The
   * requests are valid only during that call. Returns false, and visits nothing, if no cut is
   * possible because a thread is in the middle of a transaction.
   */
  takeCut(visit: (partition: number, records: readonly Uint8Array[]) => void): boolean {
    const sequence = takeCut(this.#deps.feeds);
    if (sequence === undefined) return false;
    this.sequence = sequence;
    for (const feed of this.#deps.feeds) this.#read(feed);
    if (this.#offsets.size === 0) return true;
    // An edit must follow the earlier writes of its key, which may be in another thread's feed. A
    // key's versions only grow, so sorting by version restores their order.
    for (const [partition, offsets] of this.#offsets)
      visit(partition, this.#spansOf(offsets.sort(this.#byVersion)));
    this.#offsets = new Map();
    this.#records.clear(KEPT_BYTES);
    return true;
  }

  readonly #byVersion = (a: number, b: number): number => {
    const { bytes } = this.#records;
    const at = REQUEST_HEADER_BYTES;
    const high = u32At(bytes, a + at + 4) - u32At(bytes, b + at + 4);
    return high || u32At(bytes, a + at) - u32At(bytes, b + at);
  };

  /** Returns views of the records at `offsets`. Records that are adjacent share one view. */
  #spansOf(offsets: readonly number[]): Uint8Array[] {
    const { bytes } = this.#records;
    const spans: Uint8Array[] = [];
    for (let n = 0; n < offsets.length; ) {
      const start = offsets[n] as number;
      let end = start;
      for (; offsets[n] === end; n++) end += u32At(bytes, end);
      spans.push(bytes.subarray(start, end));
    }
    return spans;
  }

  #read(feed: FeedReader): void {
    const { topology, databases, sets, view, clock } = this.#deps;
    let nowMs = 0;
    while (feed.nextMarked()) {
      const { kind, memory, keyAt, valueAt } = feed;
      if (kind === 'clear') this.#clears = undefined;
      if (kind === 'clear' || kind === 'purge' || feed.isCheckpoint) continue;
      if (!isInMask(databases, databaseOf(memory, keyAt, valueAt))) continue;
      const partition = durablePartitionOf(topology, memory, keyAt, valueAt);
      // A master replicates even the merges that peers have sent it, since those come from a
      // restore, a remote cluster or a rollback. In other partitions, a peer's merges are the
      // master's stream and are skipped, while a local write is kept for `EntryStream.discard`.
      if (!sets.has(partition) && (feed.fromPeer || !view.isDurable(memory, keyAt, valueAt)))
        continue;
      const offsets = this.#offsets.get(partition);
      if (offsets === undefined) this.#offsets.set(partition, [this.#records.at]);
      else offsets.push(this.#records.at);
      nowMs ||= clock.nowMs();
      encodeReplicatedWrite(this.#records, 0, feed, nowMs);
    }
  }
}
