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
import { collectionTypeOf } from '../../protocol/collections.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { encodeRequest } from '../../protocol/request.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_CURSOR,
  FLAG_NO_VALUE,
  FLAG_PEEK,
  FLAG_WITH_EXPIRY,
  FLAG_WITH_META,
  OP_GET,
} from '../../protocol/wire.js';
import type { StoreLane } from '../../store/lane.js';
import { DONE } from '../../store/lane.js';
import { Store } from '../../store/store.js';
import { isResourceExhausted } from '../disk/device.js';
import { createThrottle, type Throttle } from '../disk/throttle.js';
import type { DamageLocation } from '../format/damage.js';
import type { FileScan } from '../format/fileScan.js';
import { LogFile } from '../format/logFile.js';
import { encodeRecord, type RecordCursor } from '../format/record.js';
import { scanFinishedFile } from '../format/verify.js';
import type { LoadDeps, LoadFile } from '../recovery/load.js';
import type { SaveTask } from '../recovery/residentFile.js';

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
    const file = LogFile.create(deps.device, task.folder, task.header);
    try {
      return new Compaction(task, deps, file).run();
    } finally {
      file.close();
    }
  } catch (error) {
    // Classify the error here, because its code is lost when it crosses threads.
    if (!isResourceExhausted(error)) throw error;
    return { damage: undefined, stopped: true, records: 0, bytes: 0 };
  }
}

class Compaction {
  readonly #task: CompactTask;
  readonly #deps: CompactDeps;
  readonly #file: LogFile;
  readonly #stop: Int32Array;
  readonly #liveness: LivenessFilter;
  readonly #throttle: Throttle;
  #unsynced = 0;

  constructor(task: CompactTask, deps: CompactDeps, file: LogFile) {
    this.#task = task;
    this.#deps = deps;
    this.#file = file;
    this.#stop = new Int32Array(task.stop);
    this.#liveness = new LivenessFilter(Store.attach(task.store), task.lane, deps.clock);
    this.#throttle = createThrottle(deps.clock, deps.pause, task.bytesPerSecond);
  }

  run(): CompactResult {
    this.#copyClears();
    for (const file of this.#task.files) {
      const damage = this.#copy(file);
      if (damage !== undefined || this.#stopped) return this.#result(damage);
    }
    this.#file.finish();
    return this.#result(undefined);
  }

  get #stopped(): boolean {
    return Atomics.load(this.#stop, 0) !== 0;
  }

  #result(damage: DamageLocation | undefined): CompactResult {
    const { footer, length } = this.#file;
    return { damage, stopped: this.#stopped, records: footer.records, bytes: length };
  }

  #copyClears(): void {
    for (const [encoding, version] of this.#task.clearVersions.entries()) {
      const fields = { kind: 'clear', encoding, version, expiryMs: 0 } as const;
      if (version !== 0n) this.#file.add(encodeRecord({ ...fields, key: EMPTY, value: EMPTY }));
    }
  }

  #copy(file: LoadFile): DamageLocation | undefined {
    const damage = scanFinishedFile(this.#deps.device, this.#task.folder, file, (scan, cursor) => {
      this.#copyBlock(scan, cursor);
      this.#throttle(scan.recordsEnd - scan.recordsAt);
      if (this.#stopped) scan.abort('cancelled');
    });
    return this.#stopped ? undefined : damage;
  }

  #copyBlock(scan: FileScan, cursor: RecordCursor): void {
    for (const record of this.#liveness.findLive(scan.bytes, cursor)) {
      this.#file.add(record);
      this.#unsynced += record.length;
    }
    if (this.#file.pendingBytes >= WRITE_BYTES) this.#file.flush();
    if (this.#unsynced < SYNC_BYTES) return;
    this.#unsynced = 0;
    this.#file.flush();
    this.#file.sync();
  }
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
  readonly #response = new ResponseReader();
  #candidates: Candidate[] = [];
  #live: Uint8Array[] = [];

  constructor(store: Store, lane: number, clock: Clock) {
    this.#lane = store.openLane(lane);
    this.#permissions = store.constant('PERMISSIONS_ALL');
    this.#clock = clock;
  }

  /** Returns the records to write in place of the cursor's remaining ones. */
  findLive(bytes: Uint8Array, cursor: RecordCursor): readonly Uint8Array[] {
    this.#candidates = [];
    this.#live = [];
    this.#frame.clear();
    const nowMs = this.#clock.nowMs();
    while (cursor.next()) {
      const { kind, expiryMs } = cursor;
      if (kind === 'put') this.#addLookup(bytes, cursor, STATUS.OK);
      else if (kind === 'remove' && expiryMs > nowMs)
        this.#addLookup(bytes, cursor, STATUS.NOT_FOUND);
    }
    if (this.#candidates.length > 0) this.#execute();
    return this.#live;
  }

  #addLookup(bytes: Uint8Array, cursor: RecordCursor, status: number): void {
    const { at, size, encoding } = cursor;
    const [key, version] = [cursor.key(), cursor.version()];
    encodeRequest(this.#frame, {
      id: this.#candidates.length,
      opcode: OP_GET,
      flags: collectionTypeOf(encoding) === undefined ? LOOKUP_FLAGS : COLLECTION_FLAGS,
      cursor: version,
      key,
    });
    this.#candidates.push({ record: bytes.subarray(at, at + size), key, version, status });
  }

  #execute(): void {
    const nowMs = this.#clock.nowMs();
    if (!this.#lane.push(0, this.#permissions, nowMs, this.#frame.frame())) {
      throw new Error('a log block has more keys than fit in one request frame');
    }
    for (let result = -1; result !== DONE; ) {
      result = this.#lane.execute(this.#clock.nowMs());
      while (this.#lane.next()) this.#readResponses();
    }
  }

  #readResponses(): void {
    const { memory, messageAt, messageLength } = this.#lane;
    const response = this.#response;
    response.reset(memory, messageAt, messageLength);
    while (response.next()) {
      const candidate = this.#candidates[response.id];
      if (candidate?.status !== response.status) continue;
      if (response.hasValue) this.#live.push(putOf(candidate.key, response));
      else if (response.version() === candidate.version) this.#live.push(candidate.record);
    }
  }
}

/** Encodes the item in a GET response as a record. */
function putOf(key: Uint8Array, response: ResponseReader): Uint8Array {
  const { encoding, bytes, bodyAt, bodyEnd } = response;
  const fields = { encoding, version: response.version() ?? 0n, expiryMs: response.expiryMs() };
  return encodeRecord({ kind: 'put', ...fields, key, value: bytes.subarray(bodyAt, bodyEnd) });
}
