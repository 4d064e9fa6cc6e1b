/**
 * Copies given keys from one store to another in batches: a frame of peeks to the source, whose
 * responses become frames of merges for the target. Every value that is too large for the page of a
 * walk, or is on disk, travels this way. An oversized collection follows its batch in parts.
 *
 * Offers have the sizes of their values. For other requests, the number of keys in a batch follows
 * the average size in the previous one. A batch that is far larger than expected is cut short, and
 * the rest is fetched again. As many batches are under way as the window allows.
 */

import { maxFrameBytes } from '../../base/frameLimit.js';
import type { Runtime } from '../../base/runtime.js';
import { sumOf } from '../../base/sum.js';
import { attempt, interrupt, pause, type Task } from '../../base/task.js';
import { versionTimeMs } from '../../base/versionTime.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { encodeRequest } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { NO_SPACE_STATUSES, STATUS } from '../../protocol/status.js';
import {
  FLAG_EXPIRY,
  FLAG_TOMBSTONE,
  FLAG_VERSION,
  OP_GET,
  OP_MERGE,
} from '../../protocol/wire.js';
import { copyInParts, type WritePart } from '../replication/partCopy.js';
import {
  isRefusal,
  type RefusalDeps,
  type RefusedWrite,
  removalBefore,
} from '../replication/refusedWrites.js';
import { mergeRequest, peekFlags, type ReplicaResponse } from '../replication/replicaRequests.js';
import { TOMBSTONE_GRACE_MS } from '../replication/replicatedWrite.js';
import {
  execute,
  frameFor,
  itemBytesOf,
  keyOf,
  requestSenderOf,
  type StoreLink,
} from './batches.js';
import { TransferWindow } from './transferWindow.js';

export interface RecordFetcherDeps
  extends Pick<Runtime, 'clock' | 'timers'>,
    Pick<RefusalDeps, 'isDurable'> {
  /** Writes further than this in the future are deferred. Unlimited by default. */
  readonly maxSkewMs?: number | undefined;
  /** Larger values count as refused: a merge that exceeds the inbox would stay queued forever. */
  readonly maxValueBytes?: number;
  /** If given, a key that either store fails to read from disk is reported here and skipped. */
  readonly onUnreadable?: () => void;
  /** Asked about a key for which there is no room. If it returns true, the key is not skipped. */
  readonly waitsForRoom?: ((key: Uint8Array) => boolean) | undefined;
  readonly source: Pick<StoreLink, 'sendBatch'>;
  readonly target: Pick<StoreLink, 'sendBatch'>;
  /** Takes the frames of merges in place of the target. Each is valid until the task ends. */
  readonly collect?: (frame: Uint8Array) => Task;
  /** Takes the requests for oversized collections in place of the target. */
  readonly onOversized?: (request: Uint8Array) => void;
}

/** The number and size of the items and tombstones applied locally. */
export interface Applied {
  readonly repaired: number;
  readonly bytes: number;
  /**
   * The Unix time in milliseconds at which the first write deferred for its future timestamp
   * becomes acceptable; Infinity if none was deferred.
   */
  readonly deferredUntilMs: number;
}

export interface FetchOptions {
  /** That of the source, if other requests share it. */
  readonly window?: TransferWindow;
  /** Nothing is merged once this returns false. */
  readonly shouldContinue: () => boolean;
  /** Called after each batch. Returns the pause before the next one, in milliseconds. */
  readonly onBatch: (applied: Applied) => number;
}

const INITIAL_BATCH_KEYS = 64;
const MAX_BATCH_KEYS = 2048;
/** The intended size of a batch, and the limit of a frame of several merges. */
const BATCH_BYTES = 512 * 1024;
/** A batch accepts no further records once it holds this much. */
const MAX_BATCH_BYTES = 4 * BATCH_BYTES;
/** The results of a copy in parts, besides a refusal, that a retry would not change. */
const FINAL_STATUSES: readonly number[] = [STATUS.OK, STATUS.NOT_FOUND, STATUS.EXISTS];

/** The delay while the source has no free snapshot, or the target gets the key from another. */
const BUSY_RETRY_MS = 250;

interface MergeFrame {
  readonly writer: FrameWriter;
  /** For each merge, the position of its key in the batch, and the size of its key and value. */
  readonly indexes: number[];
  readonly sizes: number[];
}

/** Removes the target's older copy of a key whose value it cannot hold. */
function* removeOlder(deps: RecordFetcherDeps, write: RefusedWrite): Task {
  const removal = removalBefore(deps, write);
  if (removal !== undefined) yield* execute(deps.target.sendBatch, removal);
}

/** Fetches the keys of one transfer. */
export class RecordFetcher {
  readonly #deps: RecordFetcherDeps;
  readonly #options: FetchOptions;
  readonly #window: TransferWindow;
  /** Reused for the first frame of each batch. */
  readonly #spareWriters: FrameWriter[] = [];
  #batchKeys = INITIAL_BATCH_KEYS;

  constructor(deps: RecordFetcherDeps, options: FetchOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#window = options.window ?? new TransferWindow(deps.clock);
  }

  /**
   * Fetches and merges the keys of `requests`. After a failure it retries with a single key, and is
   * interrupted if that fails too. One call at a time.
   */
  *fetch(requests: readonly Uint8Array[]): Task {
    const { shouldContinue, onBatch } = this.#options;
    const left = [...requests];
    const underWay: RecordBatch[] = [];
    while (left.length + underWay.length > 0) {
      if (!shouldContinue()) interrupt();
      this.#startBatches(left, underWay);
      const batch = underWay.shift() as RecordBatch;
      yield* batch.merge(shouldContinue);
      batch.writer.clear(BATCH_BYTES);
      this.#spareWriters.push(batch.writer);
      const pauseMs = onBatch(batch);
      const retries = batch.unfinished();
      if (batch.keys === 1 && retries.length > 0) interrupt();
      this.#batchKeys = retries.length > 0 ? 1 : this.#batchKeysAfter(batch);
      left.unshift(...retries);
      yield* pause(this.#deps.timers, pauseMs);
      for (const request of batch.oversized) yield* this.#fetchParts(request);
    }
  }

  /** Moves requests from `left` into batches while the window has room. */
  #startBatches(left: Uint8Array[], underWay: RecordBatch[]): void {
    while (left.length > 0) {
      let keys = 0;
      let bytes = 0;
      for (; keys < Math.min(left.length, this.#batchKeys); keys++) {
        const itemBytes = itemBytesOf(left[keys] as Uint8Array);
        if (keys > 0 && bytes + itemBytes > BATCH_BYTES) break;
        bytes += itemBytes;
      }
      // A small batch counts as a whole one, because its values may have grown.
      const sizes = [bytes, ...underWay.map(({ expectedBytes }) => expectedBytes)];
      const windowBytes = sumOf(sizes, (size) => Math.max(size, BATCH_BYTES));
      if (underWay.length > 0 && windowBytes > this.#window.bytes) return;
      const writer = this.#spareWriters.pop() ?? new FrameWriter();
      underWay.push(new RecordBatch(this.#deps, left.splice(0, keys), writer, this.#window));
    }
  }

  #batchKeysAfter({ keys, expectedBytes, receivedBytes }: RecordBatch): number {
    const isAsExpected = receivedBytes <= 2 * expectedBytes;
    const fitting = isAsExpected ? MAX_BATCH_KEYS : (keys * BATCH_BYTES) / receivedBytes;
    return Math.max(1, Math.min(Math.floor(fitting), 2 * this.#batchKeys, MAX_BATCH_KEYS));
  }

  *#fetchParts(request: Uint8Array): Task {
    const { source, timers, waitsForRoom, onOversized } = this.#deps;
    if (onOversized !== undefined) return onOversized(request);
    const key = keyOf(request);
    const send = requestSenderOf(source.sendBatch);
    let version = 0n;
    let encoding = 0;
    const write: WritePart = (part, isLast) => {
      version = part.version ?? 0n;
      encoding = part.encoding;
      return this.#mergePart(key, part, isLast);
    };
    let status = yield* copyInParts(send, key, write);
    while (status === STATUS.BUSY && this.#options.shouldContinue()) {
      yield* pause(timers, BUSY_RETRY_MS);
      status = yield* copyInParts(send, key, write);
    }
    const isFinal = FINAL_STATUSES.includes(status) || isRefusal(status);
    if (!isFinal || (NO_SPACE_STATUSES.includes(status) && waitsForRoom?.(key))) interrupt();
    if (isRefusal(status)) yield* removeOlder(this.#deps, { key, version, encoding, status });
  }

  *#mergePart(key: Uint8Array, part: ReplicaResponse, isLast: boolean): Task<number> {
    const { target, clock, timers, maxValueBytes = Number.POSITIVE_INFINITY } = this.#deps;
    const { shouldContinue, onBatch } = this.#options;
    if (!shouldContinue()) interrupt();
    const request = mergeRequest(key, part, clock.nowMs());
    if (request.length > maxFrameBytes(maxValueBytes)) return STATUS.TOO_LARGE;
    const [status = STATUS.UNAVAILABLE] = yield* execute(target.sendBatch, request);
    if (status !== STATUS.OK) return status;
    const applied = { repaired: Number(isLast), bytes: part.value.length };
    yield* pause(timers, onBatch({ ...applied, deferredUntilMs: Number.POSITIVE_INFINITY }));
    return status;
  }
}

class RecordBatch implements Applied {
  repaired = 0;
  bytes = 0;
  deferredUntilMs = Number.POSITIVE_INFINITY;
  receivedBytes = 0;
  readonly keys: number;
  readonly expectedBytes: number;
  readonly writer: FrameWriter;
  /** The requests whose keys have to be copied in parts. */
  readonly oversized: Uint8Array[] = [];
  readonly #deps: RecordFetcherDeps;
  readonly #requests: readonly Uint8Array[];
  readonly #isFinished: Uint8Array;
  readonly #frames: MergeFrame[];
  /** The source's version and encoding of each key that it has sent. */
  readonly #versions: bigint[] = [];
  readonly #encodings: number[] = [];
  /** The writes whose values the target cannot hold. */
  readonly #refused: RefusedWrite[] = [];
  readonly #nowMs: number;
  readonly #responses: Task;

  /** Sends the peeks. */
  constructor(
    deps: RecordFetcherDeps,
    requests: readonly Uint8Array[],
    writer: FrameWriter,
    window: TransferWindow,
  ) {
    this.keys = requests.length;
    this.expectedBytes = sumOf(requests, itemBytesOf);
    this.writer = writer;
    this.#deps = deps;
    this.#requests = requests;
    this.#isFinished = new Uint8Array(requests.length);
    this.#frames = [{ writer, indexes: [], sizes: [] }];
    this.#nowMs = deps.clock.nowMs();
    this.#responses = window.start(this.#peek(), this.expectedBytes);
  }

  /** The requests that have to be fetched again. */
  unfinished(): Uint8Array[] {
    return this.#requests.filter((_, index) => this.#isFinished[index] === 0);
  }

  *#peek(): Task {
    const peeks = frameFor(this.#requests, OP_GET, peekFlags(true));
    const statuses = yield* execute(this.#deps.source.sendBatch, peeks, (index, response) =>
      this.#onRecord(index, response),
    );
    if (statuses.includes(STATUS.UNAVAILABLE)) interrupt();
  }

  /** Waits for the responses, and merges those that have come. */
  *merge(shouldContinue: () => boolean): Task {
    yield* attempt(this.#responses);
    for (const frame of this.#frames)
      if (frame.indexes.length > 0 && shouldContinue()) yield* this.#mergeFrame(frame);
    for (const write of this.#refused) if (shouldContinue()) yield* removeOlder(this.#deps, write);
  }

  #onRecord(index: number, response: ResponseReader): void {
    const isFull = this.receivedBytes >= MAX_BATCH_BYTES;
    this.receivedBytes += response.size;
    const { status, bodyAt, bodyEnd } = response;
    if (this.#skipUnreadable(status)) this.#isFinished[index] = 1;
    if (status === STATUS.TOO_LARGE) {
      if (!this.#defer(response.version() ?? 0n))
        this.oversized.push(this.#requests[index] as Uint8Array);
      this.#isFinished[index] = 1;
    }
    if (isFull || (status !== STATUS.OK && status !== STATUS.NOT_FOUND)) return;
    const version = response.version();
    const isTooLarge = bodyEnd - bodyAt > (this.#deps.maxValueBytes ?? Number.POSITIVE_INFINITY);
    this.#versions[index] = version ?? 0n;
    this.#encodings[index] = response.encoding;
    if (version === undefined || this.#defer(version)) this.#isFinished[index] = 1;
    else if (isTooLarge) this.#refuse(index, STATUS.TOO_LARGE);
    else this.#appendMerge(index, version, response);
  }

  #refuse(index: number, status: number): void {
    const version = this.#versions[index] ?? 0n;
    const encoding = this.#encodings[index] ?? 0;
    this.#refused.push({ key: this.#keyOf(index), version, encoding, status });
    this.#isFinished[index] = 1;
  }

  /** Returns true if the key of a response with this status is skipped. */
  #skipUnreadable(status: number): boolean {
    const { onUnreadable } = this.#deps;
    if (status !== STATUS.INTERNAL || onUnreadable === undefined) return false;
    onUnreadable();
    return true;
  }

  /** Returns true if the version is too far in the future to be merged now. */
  #defer(version: bigint): boolean {
    const { maxSkewMs, clock } = this.#deps;
    if (maxSkewMs === undefined) return false;
    const dueMs = versionTimeMs(version) - maxSkewMs;
    if (dueMs <= this.#nowMs || dueMs <= clock.nowMs()) return false;
    this.deferredUntilMs = Math.min(this.deferredUntilMs, dueMs);
    return true;
  }

  #keyOf(index: number): Uint8Array {
    return keyOf(this.#requests[index] as Uint8Array);
  }

  /** Encodes the same request as `mergeRequest`, without copying the value twice. */
  #appendMerge(index: number, version: bigint, response: ResponseReader): void {
    const key = this.#keyOf(index);
    const isTombstone = response.status === STATUS.NOT_FOUND;
    const value = response.bytes.subarray(response.bodyAt, isTombstone ? 0 : response.bodyEnd);
    const expiryMs = isTombstone ? this.#nowMs + TOMBSTONE_GRACE_MS : response.expiryMs();
    const flags =
      FLAG_VERSION | (expiryMs === 0 ? 0 : FLAG_EXPIRY) | (isTombstone ? FLAG_TOMBSTONE : 0);
    const size = key.length + value.length;
    const { writer, indexes, sizes } = this.#frameWithRoomFor(size);
    const { encoding } = response;
    const id = indexes.length;
    encodeRequest(writer, { id, opcode: OP_MERGE, flags, key, version, expiryMs, encoding, value });
    indexes.push(index);
    sizes.push(size);
  }

  /** A large value gets a frame of its own: the frame limit is just above the largest value. */
  #frameWithRoomFor(size: number): MergeFrame {
    const last = this.#frames.at(-1) as MergeFrame;
    if (last.writer.at === 0 || last.writer.at + size <= BATCH_BYTES) return last;
    const frame = { writer: new FrameWriter(), indexes: [], sizes: [] };
    this.#frames.push(frame);
    return frame;
  }

  *#mergeFrame({ writer, indexes, sizes }: MergeFrame): Task {
    const { collect, target, waitsForRoom } = this.#deps;
    if (collect !== undefined) {
      for (const index of indexes) this.#isFinished[index] = 1;
      return yield* collect(writer.frame());
    }
    for (const [id, status] of (yield* execute(target.sendBatch, writer.frame())).entries()) {
      const index = indexes[id] as number;
      if (NO_SPACE_STATUSES.includes(status) && waitsForRoom?.(this.#keyOf(index))) continue;
      if (status === STATUS.OK) {
        this.repaired++;
        this.bytes += sizes[id] as number;
      } else if (isRefusal(status)) this.#refuse(index, status);
      else if (status !== STATUS.EXISTS && !this.#skipUnreadable(status)) continue;
      this.#isFinished[index] = 1;
    }
  }
}
