/**
 * Reads the records of durable databases from the feeds, and groups them by cut and partition. A
 * *cut* is a point in all feeds at which no transaction is in progress (`store/consistentCut.ts`).
 *
 * The reader has no tail of its own in the feeds, but shares those of the cache's fan-out. The
 * fan-out may release records between two cuts, so the reader copies them into a buffer first.
 */
import { databaseOf, isInMask } from '../../base/databases.js';
import { u32At } from '../../protocol/bytes.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { REQUEST_HEADER_BYTES } from '../../protocol/wire.js';
import { takeCut } from '../../store/consistentCut.js';
import type { FeedReader } from '../../store/feedReader.js';
import { durablePartitionOf } from '../../topology/replicaSets.js';
import type { Topology } from '../../topology/topology.js';
import type { NodeContext } from '../replication/nodeContext.js';
import { encodeReplicatedWrite } from '../replication/replicatedWrite.js';

export interface CutReaderDeps extends Pick<NodeContext, 'clock'> {
  readonly feeds: readonly FeedReader[];
  readonly topology: Topology;
  readonly databases: number;
  /** Whether the record at which the feed stands is to be replicated. */
  readonly accepts: (partition: number, record: FeedReader) => boolean;
  readonly onClear: () => void;
}

/** The buffer of records keeps at most this much memory from one cut to the next. */
const KEPT_BYTES = 256 * 1024;

export class CutReader {
  readonly #deps: CutReaderDeps;
  readonly #records = new FrameWriter();
  /** The offsets of the records since the last cut, by partition. */
  #offsets = new Map<number, number[]>();

  /** The `changeSequence` of the latest cut. */
  sequence = 0;

  constructor(deps: CutReaderDeps) {
    this.#deps = deps;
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
    const { topology, databases, accepts, onClear, clock } = this.#deps;
    let nowMs = 0;
    while (feed.nextMarked()) {
      const { kind, memory, keyAt, valueAt } = feed;
      if (kind === 'clear') onClear();
      if (kind === 'clear' || kind === 'purge' || feed.isCheckpoint) continue;
      if (!isInMask(databases, databaseOf(memory, keyAt, valueAt))) continue;
      const partition = durablePartitionOf(topology, memory, keyAt, valueAt);
      if (!accepts(partition, feed)) continue;
      const offsets = this.#offsets.get(partition);
      if (offsets === undefined) this.#offsets.set(partition, [this.#records.at]);
      else offsets.push(this.#records.at);
      nowMs ||= clock.nowMs();
      encodeReplicatedWrite(this.#records, 0, feed, nowMs);
    }
  }
}
