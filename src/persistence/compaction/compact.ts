/**
 * The copy phase of log compaction, run on the job pool: copies the live records of the oldest
 * files into a new file, after which the old files can be dropped.
 *
 * A record is live if the store holds exactly its version; any other record was overwritten,
 * deleted, evicted or has expired. Dropping even the newest record of a key is safe because of the
 * file order invariant: no file holds an older version of a key than an earlier file does. The log
 * is rotated before compaction starts (`WalWriter.forceRotate`) and the output is placed before the
 * new active file, so dropping a record never uncovers an older version.
 *
 * A remove record is live only in a cluster, while the store keeps its tombstone: a replica that
 * was down may still have the key. For the same reason, the write that has let a key expire is
 * replaced by a remove record.
 *
 * Edits are never copied. A put that only edits have followed is replaced by the key's current
 * value and version. A copy of the put would be placed after newer files, and so outlive their
 * edits. The first part of a collection is replaced in the same way, and the others are dropped.
 *
 * Renewals are not copied either. A put that is the base of the stored item is live, and a new
 * renewal follows its copy, for the same reason.
 *
 * Clears are the exception. A slower thread may log a write after the clear that removed it, so the
 * highest clear of each target is copied, until it has ended (`Compactor.hasDroppedClears`).
 */

import { asBuffer } from '../../base/asBuffer.js';
import type { Clock } from '../../base/clock.js';
import { type ClearVersions, databaseOf, isInMask } from '../../base/databases.js';
import { ignore } from '../../base/ignore.js';
import { interrupt, TaskInterrupted } from '../../base/task.js';
import { TokenBucket } from '../../base/tokenBucket.js';
import { copyView, u32At } from '../../protocol/bytes.js';
import { collectionTypeOf } from '../../protocol/collections.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import {
  closeSnapshotRequest,
  isPart,
  nextPartCursor,
  PART_START_AT,
  readPartRequest,
} from '../../protocol/parts.js';
import { requestFrame } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import {
  FIELD_BYTES,
  FLAG_CURSOR,
  FLAG_NO_VALUE,
  FLAG_PEEK,
  FLAG_WITH_EXPIRY,
  FLAG_WITH_META,
  MAX_U64,
  OP_GET,
  REQUEST_HEADER_BYTES,
  writeRequestHeader,
} from '../../protocol/wire.js';
import { DONE, readOutbox, type StoreLane } from '../../store/lane.js';
import { Store } from '../../store/store.js';
import { closing, isResourceExhausted } from '../disk/device.js';
import type { DamageLocation } from '../format/damage.js';
import type { FileScan } from '../format/fileScan.js';
import { LogFile } from '../format/logFile.js';
import {
  encodeRecord,
  RENEWAL_MIN_BYTES,
  RecordCursor,
  recordOfResponse,
  renewalOfResponse,
} from '../format/record.js';
import { scanFinishedFile } from '../format/verify.js';
import type { LoadDeps, LoadFile } from '../recovery/load.js';
import { isCancelled, type SaveTask } from '../recovery/residentFile.js';

/** The output is synced in steps of this size, so that a WAL sync never waits for a large one. */
const SYNC_BYTES = 4 << 20;
const WRITE_BYTES = 256 * 1024;
const LOOKUP_FLAGS = FLAG_PEEK | FLAG_NO_VALUE | FLAG_WITH_META;
/**
 * The response then has the current value, if it is the result of edits to this version, or the
 * value's digest, if this version has been renewed.
 */
const BASE_FLAGS = LOOKUP_FLAGS | FLAG_CURSOR | FLAG_WITH_EXPIRY;
const EMPTY = new Uint8Array(0);
const REMOVE = { kind: 'remove', encoding: 0, value: EMPTY } as const;
/** How long to wait for a collection that is arriving in parts, or for a free snapshot. */
const BUSY_WAIT_MS = 60_000;
const BUSY_RETRY_MS = 100;

export interface CompactTask extends SaveTask {
  /** The oldest files of the log, in manifest order. */
  readonly files: readonly LoadFile[];
  /** The highest clears in the input files, which are copied to the output. */
  readonly clearVersions: ClearVersions;
  /** Read rate limit. */
  readonly bytesPerSecond: number;
}

export interface CompactResult {
  /** Set if an input file is damaged, in which case the output must be discarded. */
  readonly damage: DamageLocation | undefined;
  /** The job was cancelled, ran out of disk space or descriptors, or could not read a key. */
  readonly stopped: boolean;
  readonly records: number;
  /** Size of the output file. */
  readonly bytes: number;
}

export interface CompactDeps extends LoadDeps {
  readonly clock: Clock;
}

/** Copies the live records. On success the output is durable but not yet in the manifest. */
export function compactFiles(task: CompactTask, deps: CompactDeps): CompactResult {
  try {
    return closing(LogFile.create(deps.device, task.folder, task.header), (file) => {
      const damage = copyLiveRecords(task, deps, file);
      return {
        damage,
        stopped: isCancelled(task),
        records: file.footer.records,
        bytes: file.length,
      };
    });
  } catch (error) {
    // Classify the error here, because its code is lost when it crosses threads.
    if (!isResourceExhausted(error) && !(error instanceof TaskInterrupted)) throw error;
    return { damage: undefined, stopped: true, records: 0, bytes: 0 };
  }
}

/**
 * Returns a `scanFinishedFile` that ends when the job is cancelled. It sleeps while the job is
 * ahead of its average rate, so that its reads do not saturate the disk.
 */
export function throttledScan(
  task: Pick<CompactTask, 'folder' | 'bytesPerSecond' | 'stop'>,
  { device, clock, pause }: CompactDeps,
  onBlock: (scan: FileScan, cursor: RecordCursor) => void,
): (file: LoadFile) => DamageLocation | undefined {
  const rate = { perSecond: task.bytesPerSecond, burstSeconds: Number.POSITIVE_INFINITY };
  const bucket = new TokenBucket(clock, { ...rate, startsEmpty: true });
  return (file) => {
    const damage = scanFinishedFile(device, task.folder, file, (scan, cursor) => {
      onBlock(scan, cursor);
      const aheadMs = bucket.take(scan.recordsEnd - scan.recordsAt);
      if (aheadMs >= 1) pause(aheadMs);
      if (isCancelled(task)) scan.abort('cancelled');
    });
    return isCancelled(task) ? undefined : damage;
  };
}

/** Finishes `output`, unless the job is cancelled or finds damage, which it returns. */
function copyLiveRecords(task: CompactTask, deps: CompactDeps, output: LogFile) {
  const liveness = new LivenessFilter(task, deps);
  let unsyncedBytes = 0;
  const copy = throttledScan(task, deps, (scan, cursor) => {
    for (const record of liveness.findLive(scan.bytes, cursor)) {
      output.add(record);
      unsyncedBytes += record.length;
      if (output.pendingBytes >= WRITE_BYTES) output.flush();
      if (unsyncedBytes < SYNC_BYTES) continue;
      unsyncedBytes = 0;
      output.flush();
      output.sync();
    }
  });
  for (const [encoding, version] of task.clearVersions.entries()) {
    const fields = { kind: 'clear', encoding, version, expiryMs: 0 } as const;
    if (version !== 0n) output.add(encodeRecord({ ...fields, key: EMPTY, value: EMPTY }));
  }
  for (const file of task.files) {
    const damage = copy(file);
    if (damage !== undefined || isCancelled(task)) return damage;
  }
  output.finish();
  return undefined;
}

/** Whether a record is copied if the store still has its version. */
function isCopied(record: RecordCursor, expiredMs: number): boolean {
  const isTombstone = record.kind === 'remove' && record.expiryMs > expiredMs;
  return (record.kind === 'put' || isTombstone) && !isPart(record.encoding);
}

function mayExpire(record: RecordCursor): boolean {
  return record.kind !== 'remove' && record.kind !== 'part' && record.expiryMs !== 0;
}

/** Adds what stands for a record to `live`, given the response to its lookup. */
function keepIfLive(
  bytes: Uint8Array,
  record: RecordCursor,
  response: ResponseReader,
  live: Uint8Array[],
): void {
  const isRenewed = response.status === STATUS.OK && response.bodyEnd > response.bodyAt;
  if (response.hasValue) live.push(encodeRecord(recordOfResponse(record.key(), response)));
  else if (isRenewed || response.hasVersion(record.versionHigh(), record.versionLow())) {
    live.push(bytes.subarray(record.at, record.at + record.size));
    if (isRenewed)
      live.push(encodeRecord(renewalOfResponse(record.key(), record.version(), response)));
  }
}

/** Finds the live records of a block by looking up their keys in the store. */
class LivenessFilter {
  readonly #store: Store;
  readonly #lane: StoreLane;
  readonly #permissions: number;
  readonly #graceMs: number;
  readonly #task: CompactTask;
  readonly #deps: CompactDeps;
  /** The keys whose parts have been replaced, by their bytes as Latin-1 strings. */
  readonly #replaced = new Set<string>();
  readonly #frame = new FrameWriter(1 << 16);
  /** The record that the current response is about. */
  readonly #record = new RecordCursor();

  constructor(task: CompactTask, deps: CompactDeps) {
    const store = Store.attach(task.store);
    this.#store = store;
    this.#lane = store.openLane(task.lane);
    this.#permissions = store.constant('PERMISSIONS_ALL');
    this.#graceMs = store.constant('TOMBSTONE_GRACE_MS');
    this.#task = task;
    this.#deps = deps;
  }

  /** Returns the records to write in place of the cursor's remaining ones. */
  *findLive(bytes: Uint8Array, cursor: RecordCursor): Generator<Uint8Array> {
    const expiredMs = this.#store.removableUntilMs(this.#deps.clock.nowMs());
    for (const key of this.#encodeLookups(cursor, expiredMs)) yield* this.#replaceParts(key);
    if (this.#frame.at === 0) return;
    const live: Uint8Array[] = [];
    const oversized: Uint8Array[] = [];
    const record = this.#record;
    this.#execute(this.#frame.frame(), (response) => {
      record.reset(bytes, response.id, bytes.length);
      record.next();
      if (response.status === STATUS.TOO_LARGE) oversized.push(record.key());
      else if (response.status === STATUS.NOT_FOUND) this.#keepExpiry(response, live);
      const liveStatus = record.kind === 'put' ? STATUS.OK : STATUS.NOT_FOUND;
      if (response.status === liveStatus && isCopied(record, expiredMs))
        keepIfLive(bytes, record, response, live);
    });
    yield* live;
    for (const key of oversized) yield* this.#partsOf(key);
  }

  /**
   * Fills the frame with a request for each record that may leave something, with the record's
   * offset as its id. Returns the keys of the first parts of collections.
   */
  #encodeLookups(cursor: RecordCursor, expiredMs: number): Uint8Array[] {
    const frame = this.#frame;
    const keys: Uint8Array[] = [];
    frame.clear();
    while (cursor.next()) {
      const { kind, at, keyAt, keyLength } = cursor;
      if (kind === 'part' && u32At(cursor.value(), PART_START_AT) === 0) keys.push(cursor.key());
      const mayBeLive = isCopied(cursor, expiredMs);
      if (!mayBeLive && !(mayExpire(cursor) && cursor.expiryMs <= expiredMs)) continue;
      const mayBeBase =
        mayBeLive &&
        (cursor.valueLength >= RENEWAL_MIN_BYTES ||
          collectionTypeOf(cursor.encoding) !== undefined);
      const size = REQUEST_HEADER_BYTES + (mayBeBase ? FIELD_BYTES : 0) + keyLength;
      const to = frame.extend(size);
      const flags = mayBeBase ? BASE_FLAGS : LOOKUP_FLAGS;
      writeRequestHeader(frame.view, to, size, at, OP_GET, flags, keyLength);
      if (mayBeBase) frame.view.setBigUint64(to + REQUEST_HEADER_BYTES, cursor.version(), true);
      copyView(frame.view, to + size - keyLength, cursor.view, keyAt, keyAt + keyLength);
    }
    return keys;
  }

  /** The tombstone of an expiry is one version below its write. */
  #keepExpiry(response: ResponseReader, live: Uint8Array[]): void {
    const record = this.#record;
    const version = mayExpire(record) ? response.version() : undefined;
    if (version === undefined || version !== record.version() - 1n) return;
    const key = record.key();
    if (isInMask(this.#store.durableDatabases, databaseOf(key))) return;
    live.push(encodeRecord({ ...REMOVE, key, version, expiryMs: record.expiryMs + this.#graceMs }));
  }

  /** Waits for a series that is still arriving, because its first parts are about to be dropped. */
  *#replaceParts(key: Uint8Array): Generator<Uint8Array> {
    const name = asBuffer(key).toString('latin1');
    if (this.#replaced.has(name)) return;
    this.#replaced.add(name);
    const lookup = { id: 0, opcode: OP_GET, flags: BASE_FLAGS, cursor: MAX_U64, key };
    const response = this.#request(requestFrame(lookup));
    if (response.status === STATUS.TOO_LARGE) yield* this.#partsOf(key);
    else if (response.hasValue) yield encodeRecord(recordOfResponse(key, response));
  }

  /** A key that is no longer a tree has a later record, or has been evicted. */
  *#partsOf(key: Uint8Array): Generator<Uint8Array> {
    let cursor = 0n;
    try {
      do {
        const response = this.#request(readPartRequest(key, cursor));
        if (response.status >= FIRST_ERROR) interrupt();
        cursor = nextPartCursor(response);
        if (isPart(response.encoding)) yield encodeRecord(recordOfResponse(key, response));
      } while (cursor !== 0n);
    } finally {
      if (cursor !== 0n) this.#execute(closeSnapshotRequest(key, cursor), ignore);
    }
  }

  #request(request: Uint8Array): ResponseReader {
    for (let ms = 0; ms < BUSY_WAIT_MS && !isCancelled(this.#task); ms += BUSY_RETRY_MS) {
      const responses: ResponseReader[] = [];
      this.#execute(request, (response) => responses.push(response.copy()));
      if (responses[0]?.status !== STATUS.BUSY) return responses[0] ?? interrupt();
      this.#deps.pause(BUSY_RETRY_MS);
    }
    return interrupt();
  }

  #execute(frame: Uint8Array, onResponse: (response: ResponseReader) => void): void {
    const { clock } = this.#deps;
    if (!this.#lane.push(0, this.#permissions, clock.nowMs(), frame)) {
      throw new Error('a log block has more keys than fit in one request frame');
    }
    for (let result = -1; result !== DONE; ) {
      result = this.#lane.execute(clock.nowMs());
      readOutbox(this.#lane, onResponse);
    }
  }
}
