/**
 * Copies a durable database as of one moment, on the main thread of its master. The method is the
 * pre-copy of live migration (Clark et al., NSDI 2005), with keys for pages:
 *
 *   walk ─▶ copy the keys that have changed meanwhile ─▶ read the rest in the exclusive section
 *                   ▲─────── until they are few ──┘
 *
 * A changed key gets a remove, which undoes its earlier records, and then its value, if it has one.
 * Large trees wait for the end. The section only reads their roots, and a snapshot keeps the nodes.
 *
 * Appending the feeds' records instead would need memory for every write while the reader pauses,
 * and a restore that applies edits to items with new versions. A clear names no keys, so all keys
 * that were sent count as changed. The backup fails if those are too many, or if a partition gets a
 * new master.
 */
import { asBuffer } from '../../base/asBuffer.js';
import { copyInto } from '../../base/byteRanges.js';
import { CLEAR_ALL, clearTarget, clearVersionOf, databaseOf } from '../../base/databases.js';
import { invariant } from '../../base/invariant.js';
import type { Runtime } from '../../base/runtime.js';
import { sleep } from '../../base/timers.js';
import { peekRequest } from '../../cluster/replication/replicaRequests.js';
import {
  encodeRecord,
  KIND,
  RECORD_HEADER_BYTES,
  recordBytes,
  recordOfResponse,
  writeRecordHeader,
} from '../../persistence/format/record.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import { decodeWalkPage, type Selection, walkRequest } from '../../pipeline/walk.js';
import { u16At, u32At, u64Of } from '../../protocol/bytes.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { partEnd } from '../../protocol/parts.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS, statusName } from '../../protocol/status.js';
import { toLatin1 } from '../../protocol/text.js';
import type { ChangeRecorder } from '../../services/watch/changeRecorder.js';
import { ExclusiveSection } from '../../store/exclusiveSection.js';
import type { FeedReader } from '../../store/feedReader.js';
import type { Lane, StoreLane } from '../../store/lane.js';
import type { Store } from '../../store/store.js';
import { type Change, ChangedKeys } from './changedKeys.js';

/** The keys to copy. */
export interface Share {
  readonly database: number;
  readonly selection: Selection;
  has(bytes: Uint8Array, keyAt: number, keyEnd: number): boolean;
  /** Whether the store has their acknowledged writes now. */
  isCurrent(): boolean;
}

export interface PointInTimeCopyDeps extends Pick<Runtime, 'clock' | 'timers'> {
  readonly store: Store;
  readonly lane: StoreLane;
  readonly pipeline: Pick<Pipeline, 'callLocal'>;
  readonly recorder: Pick<ChangeRecorder, 'follow' | 'isComplete' | 'recordCut'>;
}

/** Pages of records, of which some are empty. */
type Pages<Result = void> = AsyncGenerator<Uint8Array, Result>;
/** A result of `Lane.peekRecord`, and the version of the key's latest change. */
type Read = readonly [record: Uint8Array, changed: bigint];

const BATCH_BYTES = 256 * 1024;
const BATCH_KEYS = 1024;
const SMALL_TREE_BYTES = 64 * 1024;
/** So many keys stop the writers for about a millisecond. Each stall allows eight times as many. */
const FEW_KEYS = 1024;
/** The most that is read while the writers are stopped. */
const MAX_LAST_BYTES = 32 * 1024 * 1024;
/** A stall is a round that does not halve the changed keys, or a failed attempt to finish. */
const MAX_STALLS = 10;
/** From this fullness of the changed keys on, a round interrupts the walk. */
const MIN_ROUND_FULLNESS = 0.25;
/** Below the timeout of a request for a page. */
const MAX_WAIT_MS = 10_000;
const EMPTY = new Uint8Array(0);

/** The kinds that `peekRecord` gives a value that it has not copied. */
const ON_DISK = 0;
const ROOTS = KIND.edit;

const kindOf = (record: Uint8Array, at = 0): number | undefined => record[at + 4];
const versionOf = (record: Uint8Array): bigint => u64Of(u32At(record, 8), u32At(record, 12));
const valueBytesOf = (record: Uint8Array): number => u32At(record, 24);
const keyEndOf = (record: Uint8Array, at = 0): number =>
  at + RECORD_HEADER_BYTES + u16At(record, at + 6);
const keyOf = (record: Uint8Array): Uint8Array =>
  record.subarray(RECORD_HEADER_BYTES, keyEndOf(record));

/** In a merge, it wins over the key's earlier values, and loses to the one that was read. */
function writeRemove(page: FrameWriter, [record, changed]: Read): void {
  const version = kindOf(record) === KIND.remove ? changed : versionOf(record) - 1n;
  const keyLength = keyEndOf(record) - RECORD_HEADER_BYTES;
  const at = page.extend(recordBytes(keyLength, 0));
  const fields = { kind: 'remove', encoding: 0, version, expiryMs: 0 } as const;
  const keyAt = writeRecordHeader(page.view, at, fields, keyLength, 0);
  copyInto(page.bytes, keyAt, record, RECORD_HEADER_BYTES, keyEndOf(record));
}

function* batchesOf(reads: readonly Read[]): Generator<Read[]> {
  for (let at = 0; at < reads.length; ) {
    const from = at;
    for (let bytes = 0; at < reads.length && bytes < BATCH_BYTES; at++)
      bytes += (reads[at] as Read)[0].length;
    yield reads.slice(from, at);
  }
}

export class PointInTimeCopy {
  readonly changes = new ChangedKeys();
  readonly #deps: PointInTimeCopyDeps;
  readonly #share: Share;
  readonly #snapshots = new Map<Lane, number>();

  constructor(deps: PointInTimeCopyDeps, share: Share) {
    this.#deps = deps;
    this.#share = share;
  }

  /** Throws if the records so far cannot be completed. */
  async *pages(): Pages {
    const { recorder } = this.#deps;
    const unfollow = recorder.follow((feed) => this.#onChange(feed));
    try {
      await this.#retry(() => recorder.isComplete && this.#share.isCurrent());
      yield* this.#walk();
      for (let stalls = 0, before = Number.POSITIVE_INFINITY; stalls < MAX_STALLS; ) {
        yield* this.#copy(this.changes.takeCleared(), SMALL_TREE_BYTES);
        const { size } = this.changes;
        const isDue = size <= FEW_KEYS * 8 ** stalls;
        if (isDue && (yield* this.#finish())) return;
        if (isDue || size > before / 2) stalls++;
        before = size;
        yield* this.#copy(this.changes.list(), SMALL_TREE_BYTES);
      }
      throw new Error('its values change faster than the backup is read');
    } finally {
      unfollow();
    }
  }

  #onChange(feed: FeedReader): void {
    const { database, has } = this.#share;
    const { kind, encoding, memory, keyAt, valueAt } = feed;
    if (kind === 'clear') {
      const isCleared = encoding === CLEAR_ALL || encoding === clearTarget(database);
      if (isCleared) this.changes.onClear(feed.version());
    } else if (databaseOf(memory, keyAt, valueAt) === database && has(memory, keyAt, valueAt))
      this.changes.add(asBuffer(feed.key()).toString('latin1'), feed.version());
  }

  async *#walk(): Pages {
    let cursor = 0n;
    let roundAt = MIN_ROUND_FULLNESS;
    do {
      const response = await this.#call(
        walkRequest(this.#share.selection, { kind: 'puts' }, cursor),
      );
      const page = decodeWalkPage(response);
      if (page === undefined) throw new Error(`SCAN failed with ${statusName(response.status)}`);
      const { frame } = page;
      const large: Change[] = [];
      let length = 0;
      for (let at = 0, end = 0; at < frame.length; at = end) {
        end = at + u32At(frame, at);
        const keyAt = at + RECORD_HEADER_BYTES;
        const keyEnd = keyEndOf(frame, at);
        if (kindOf(frame, at) === KIND.put) {
          this.changes.onCopied(frame, keyAt, keyEnd);
          if (length < at) frame.copyWithin(length, at, end);
          length += end - at;
        } else large.push([toLatin1(frame.subarray(keyAt, keyEnd)), 0n]);
      }
      yield frame.slice(0, length);
      const unchanged = large.filter(([key]) => !this.changes.has(key));
      yield* this.#copy(unchanged, this.#deps.store.geometry.maxValueBytes);
      if (this.changes.fullness > roundAt) {
        yield* this.#copy(this.changes.list(), SMALL_TREE_BYTES);
        // Keys that are changed again at once must not keep the walk from advancing.
        roundAt = Math.max(MIN_ROUND_FULLNESS, 1.5 * this.changes.fullness);
      }
      cursor = page.cursor;
    } while (cursor !== 0n);
  }

  /** Copies keys while the writers run. A tree above `maxTreeBytes` is left for the end. */
  async *#copy(changes: Iterable<Change>, maxTreeBytes: number): Pages {
    this.#checkChanges();
    const reads: Read[] = [];
    let bytes = 0;
    let keys = 0;
    for (const change of changes) {
      const peek = (): Uint8Array | undefined => this.#peek(change, maxTreeBytes);
      const record = peek() ?? (await this.#retry(peek));
      if (kindOf(record) === ROOTS) this.changes.add(...change);
      else reads.push([record, this.changes.take(change)]);
      bytes += valueBytesOf(record);
      if (bytes < BATCH_BYTES && ++keys < BATCH_KEYS) continue;
      yield* this.#write(reads.splice(0));
      bytes = keys = 0;
    }
    if (reads.length > 0) yield* this.#write(reads);
  }

  /** The removes come first, because a restore waits for them before it goes on. */
  async *#write(reads: readonly Read[]): Pages {
    const page = new FrameWriter();
    for (const read of reads) if (read[1] !== 0n) writeRemove(page, read);
    const records = reads.map(([record]) => record);
    const stubs = records.filter((record) => kindOf(record) === ON_DISK);
    const loaded = await Promise.all(stubs.map((stub) => this.#load(keyOf(stub))));
    for (const record of [...records, ...loaded]) {
      if (kindOf(record) !== KIND.put) continue;
      this.changes.onCopied(record, RECORD_HEADER_BYTES, keyEndOf(record));
      page.data(record);
    }
    yield page.frame();
  }

  /** A key that has been removed or has grown since its peek is among the changes again. */
  async #load(key: Uint8Array): Promise<Uint8Array> {
    const response = await this.#call(peekRequest(key, true));
    const { status } = response;
    if (status === STATUS.OK) return encodeRecord(recordOfResponse(key, response));
    if (status === STATUS.NOT_FOUND || status === STATUS.TOO_LARGE) return EMPTY;
    throw new Error(`GET failed with ${statusName(status)}`);
  }

  /** Copies all changed keys as of one moment. Returns false if another round is needed. */
  async *#finish(): Pages<boolean> {
    try {
      const reads = await this.#atCut(() => this.#readAll());
      if (reads === undefined) return false;
      const trees = reads.map(([record]) => record).filter((it) => kindOf(it) === ROOTS);
      for (const batch of batchesOf(reads)) yield* this.#write(batch);
      for (const [at, roots] of trees.entries()) {
        if (yield* this.#copyTree(roots)) continue;
        for (const it of trees.slice(at)) this.changes.add(toLatin1(keyOf(it)), versionOf(it));
        return false;
      }
      return true;
    } finally {
      for (const [lane, snapshot] of this.#snapshots) lane.core.functions.releaseTrees(snapshot);
      this.#snapshots.clear();
    }
  }

  /** Runs `read` while no transaction or clear is under way, and all changes are known. */
  async #atCut<T>(read: () => T): Promise<T> {
    const { lane, store, recorder } = this.#deps;
    const section = new ExclusiveSection(lane);
    let attempts = 0;
    const tryRead = (): [T] | undefined => {
      const entry = section.enter();
      if (entry === 'closing' && ++attempts % 8 !== 0) return undefined;
      const clears = store.arenas.map((it) =>
        clearVersionOf(it.clearVersions, this.#share.database),
      );
      const isCut = entry === 'entered' && new Set(clears).size === 1 && recorder.recordCut();
      const result: [T] | undefined = isCut && this.#share.isCurrent() ? [read()] : undefined;
      section.leave();
      return result;
    };
    return (await this.#retry(tryRead).finally(() => section.leave()))[0];
  }

  #readAll(): Read[] | undefined {
    this.#checkChanges();
    if (this.changes.hasClear) return undefined;
    const reads: Read[] = [];
    let bytes = 0;
    for (const change of this.changes.list()) {
      const record = this.#peek(change, bytes < MAX_LAST_BYTES / 2 ? SMALL_TREE_BYTES : 0);
      if (record === undefined || kindOf(record) === ON_DISK || bytes > MAX_LAST_BYTES) return;
      if (kindOf(record) === ROOTS) {
        const lane = this.#laneOf(keyOf(record));
        const snapshot = this.#snapshots.get(lane) ?? lane.core.functions.keepTrees();
        if (snapshot === 0) return undefined;
        this.#snapshots.set(lane, snapshot);
      }
      reads.push([record, change[1]]);
      bytes += record.length;
    }
    invariant(this.changes.size === reads.length, 'no key changes at the moment of a backup');
    this.changes.reset();
    return reads;
  }

  /** Returns false if the snapshot has ended, because memory was short or the reader paused. */
  async *#copyTree(roots: Uint8Array): Pages<boolean> {
    const lane = this.#laneOf(keyOf(roots));
    const snapshot = this.#snapshots.get(lane) ?? 0;
    invariant(snapshot !== 0, 'the roots of a tree are read only under a snapshot');
    this.changes.onCopied(roots, RECORD_HEADER_BYTES, keyEndOf(roots));
    for (let start = 0; ; ) {
      const nowMs = this.#deps.clock.nowMs();
      const part = await this.#retry(() => lane.peekPart(roots, snapshot, start, nowMs));
      if (kindOf(part) !== KIND.part && kindOf(part) !== KIND.put) return false;
      yield part;
      if (kindOf(part) === KIND.put) return true;
      start = partEnd(part[5] as number, part.subarray(keyEndOf(part)));
    }
  }

  #peek([text]: Change, maxTreeBytes: number): Uint8Array | undefined {
    const key = Buffer.from(text, 'latin1');
    return this.#laneOf(key).peekRecord(key, maxTreeBytes, this.#deps.clock.nowMs());
  }

  #laneOf(key: Uint8Array): Lane {
    return this.#deps.lane.arenaLanes[this.#deps.store.arenaOf(key)] as Lane;
  }

  #checkChanges(): void {
    if (this.changes.failure !== undefined) throw new Error(this.changes.failure);
  }

  async #retry<T>(attempt: () => T | undefined | false): Promise<T> {
    const { clock, timers } = this.#deps;
    for (const deadlineMs = clock.monotonicMs() + MAX_WAIT_MS; ; await sleep(timers, 1)) {
      const result = attempt();
      if (result) return result;
      if (clock.monotonicMs() < deadlineMs) continue;
      throw new Error(this.changes.failure ?? 'its master does not serve it');
    }
  }

  #call(request: Uint8Array): Promise<ResponseReader> {
    return new Promise((resolve, reject) =>
      this.#deps.pipeline.callLocal(request, (response) =>
        response ? resolve(response.copy()) : reject(new Error('the node is overloaded')),
      ),
    );
  }
}
