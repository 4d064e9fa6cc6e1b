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
 * was down may still have the key.
 *
 * Edits are never copied. A put that only edits have followed is replaced by the key's current
 * value and version. A copy of the put would be placed after newer files, and so outlive their
 * edits.
 *
 * Clears are the exception. A slower thread may log a write after the clear that removed it, so the
 * highest clear of each target is copied, until it has ended (`Compactor.hasDroppedClears`).
 */

import type { Clock } from '../../base/clock.js';
import type { ClearVersions } from '../../base/databases.js';
import { TokenBucket } from '../../base/tokenBucket.js';
import { collectionTypeOf } from '../../protocol/collections.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { encodeRequest } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_CURSOR,
  FLAG_NO_VALUE,
  FLAG_PEEK,
  FLAG_WITH_EXPIRY,
  FLAG_WITH_META,
  OP_GET,
} from '../../protocol/wire.js';
import { DONE, readOutbox, type StoreLane } from '../../store/lane.js';
import { Store } from '../../store/store.js';
import { closing, isResourceExhausted } from '../disk/device.js';
import type { DamageLocation } from '../format/damage.js';
import type { FileScan } from '../format/fileScan.js';
import { LogFile } from '../format/logFile.js';
import { encodeRecord, type RecordCursor } from '../format/record.js';
import { scanFinishedFile } from '../format/verify.js';
import type { LoadDeps, LoadFile } from '../recovery/load.js';
import { isCancelled, type SaveTask } from '../recovery/residentFile.js';

/** The output is synced in steps of this size, so that a WAL sync never waits for a large one. */
const SYNC_BYTES = 4 << 20;
const WRITE_BYTES = 256 * 1024;
const LOOKUP_FLAGS = FLAG_PEEK | FLAG_NO_VALUE | FLAG_WITH_META;
/** The response then has the current value, if it is the result of edits to this version. */
const COLLECTION_FLAGS = LOOKUP_FLAGS | FLAG_CURSOR | FLAG_WITH_EXPIRY;
const EMPTY = new Uint8Array(0);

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
  /** The job was cancelled, or ran out of disk space or file descriptors. */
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
    if (!isResourceExhausted(error)) throw error;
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
  const liveness = new LivenessFilter(Store.attach(task.store), task.lane, deps.clock);
  let unsyncedBytes = 0;
  const copy = throttledScan(task, deps, (scan, cursor) => {
    for (const record of liveness.findLive(scan.bytes, cursor)) {
      output.add(record);
      unsyncedBytes += record.length;
    }
    if (output.pendingBytes >= WRITE_BYTES) output.flush();
    if (unsyncedBytes < SYNC_BYTES) return;
    unsyncedBytes = 0;
    output.flush();
    output.sync();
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

/** A record to check, as views of its block. */
interface Candidate {
  readonly record: Uint8Array;
  readonly key: Uint8Array;
  readonly version: bigint;
  /** The response status that the store returns if the record is live. */
  readonly status: number;
}

/** Finds the live records of a block by looking up their keys in the store. */
class LivenessFilter {
  readonly #lane: StoreLane;
  readonly #permissions: number;
  readonly #clock: Clock;
  readonly #frame = new FrameWriter(1 << 16);

  constructor(store: Store, lane: number, clock: Clock) {
    this.#lane = store.openLane(lane);
    this.#permissions = store.constant('PERMISSIONS_ALL');
    this.#clock = clock;
  }

  /** Returns the records to write in place of the cursor's remaining ones. */
  findLive(bytes: Uint8Array, cursor: RecordCursor): readonly Uint8Array[] {
    const candidates: Candidate[] = [];
    this.#frame.clear();
    const nowMs = this.#clock.nowMs();
    while (cursor.next()) {
      const { kind, expiryMs, at, size, encoding } = cursor;
      const isTombstone = kind === 'remove' && expiryMs > nowMs;
      if (kind !== 'put' && !isTombstone) continue;
      const id = candidates.length;
      const key = cursor.key();
      const version = cursor.version();
      const flags = collectionTypeOf(encoding) === undefined ? LOOKUP_FLAGS : COLLECTION_FLAGS;
      encodeRequest(this.#frame, { id, opcode: OP_GET, flags, cursor: version, key });
      const status = isTombstone ? STATUS.NOT_FOUND : STATUS.OK;
      candidates.push({ record: bytes.subarray(at, at + size), key, version, status });
    }
    return candidates.length > 0 ? this.#lookUp(candidates) : [];
  }

  #lookUp(candidates: readonly Candidate[]): Uint8Array[] {
    if (!this.#lane.push(0, this.#permissions, this.#clock.nowMs(), this.#frame.frame())) {
      throw new Error('a log block has more keys than fit in one request frame');
    }
    const live: Uint8Array[] = [];
    for (let result = -1; result !== DONE; ) {
      result = this.#lane.execute(this.#clock.nowMs());
      readOutbox(this.#lane, (response) => {
        const candidate = candidates[response.id];
        if (candidate?.status !== response.status) return;
        if (response.hasValue) live.push(putOf(candidate.key, response));
        else if (response.version() === candidate.version) live.push(candidate.record);
      });
    }
    return live;
  }
}

/** Encodes the item in a GET response as a record. */
function putOf(key: Uint8Array, response: ResponseReader): Uint8Array {
  const { encoding, bytes, bodyAt, bodyEnd } = response;
  const fields = { encoding, version: response.version() ?? 0n, expiryMs: response.expiryMs() };
  return encodeRecord({ kind: 'put', ...fields, key, value: bytes.subarray(bodyAt, bodyEnd) });
}
