/**
 * Compaction, on a thread of the job pool: of the oldest files of a log, what still counts is
 * copied into a new file, and the old ones are then dropped.
 *
 * A record counts if the store holds the very version it has; anything else was overwritten,
 * deleted, evicted or has expired. That a key's newest record can be dropped at all is owed to the
 * order of the files: of a key, no file holds a version older than one in a file before it. Before
 * compaction begins, the log has begun a new file for what comes (`Writer.divide`), and the copies
 * go before that one. So what is dropped from the oldest files hides nothing anywhere.
 *
 * A removal counts only among peers, as long as the store remembers it: one that was away may still
 * have the key.
 *
 * Clears are the exception: what they removed may have been written behind them, by a thread that
 * was slower. So the highest clear is copied always.
 */

import type { Clock } from '../../base/clock.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { encodeRequest } from '../../protocol/request.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_NO_VALUE,
  FLAG_PEEK,
  FLAG_WITH_META,
  ID_AT,
  OP_GET,
  RESPONSE_FLAGS_AT,
  RESPONSE_HEADER_BYTES,
  RESPONSE_STATUS_AT,
  RESPONSE_VERSION,
} from '../../protocol/wire.js';
import { DONE } from '../../store/lane.js';
import { Store, type StoreHandle } from '../../store/store.js';
import type { StoreLane } from '../../store/storeLane.js';
import { type Device, isShortage } from '../disk/device.js';
import { logName, logPath } from '../disk/names.js';
import { Throttle } from '../disk/throttle.js';
import type { DamagePlace } from '../format/damage.js';
import { FileScan } from '../format/fileScan.js';
import { LogFile, type NewFileHeader } from '../format/logFile.js';
import { encodeRecord, type RecordWalk } from '../format/record.js';
import { scanBlocks } from '../format/survey.js';
import { judge } from '../format/tail.js';
import type { LoadFile } from '../recovery/load.js';

/** So much is copied between two syncs, so that no sync of the log has to wait for a large one. */
const SYNC_BYTES = 4 << 20;
const WRITE_BYTES = 256 * 1024;
const NOTHING = new Uint8Array(0);

/** What is to be compacted. */
export interface CompactTask {
  readonly folder: string;
  /** The oldest files of the log, in their order. */
  readonly files: readonly LoadFile[];
  /** The header of the file that takes their place. */
  readonly header: NewFileHeader;
  readonly store: StoreHandle;
  /** A lane that is this thread's. */
  readonly lane: number;
  /** The highest clear of the whole log; what is not above it does not count. */
  readonly cleared: bigint;
  /** Bytes of old files that are read in a second at most. */
  readonly bytesPerSecond: number;
  /** Its first word is not 0 once the work is to be given up. */
  readonly stop: SharedArrayBuffer;
}

/** What came of it. */
export interface CompactResult {
  /** Nothing was done, because an old file is damaged. */
  readonly damage: DamagePlace | undefined;
  /** It was given up, because it was told to or the disk is full. */
  readonly stopped: boolean;
  readonly records: number;
  /** Bytes of the new file. */
  readonly bytes: number;
}

/** What compaction needs from outside. */
export interface CompactDeps {
  readonly device: Device;
  readonly clock: Clock;
  /** Blocks the thread. */
  readonly pause: (ms: number) => void;
}

/** Copies what counts; the new file is on disk when it returns, but not part of the log. */
export function compactFiles(task: CompactTask, deps: CompactDeps): CompactResult {
  try {
    const file = LogFile.create(deps.device, task.folder, task.header);
    try {
      return new Compaction(task, deps, file).run();
    } finally {
      file.close();
    }
  } catch (error) {
    // Errors lose their codes on the way to another thread.
    if (!isShortage(error)) throw error;
    return { damage: undefined, stopped: true, records: 0, bytes: 0 };
  }
}

class Compaction {
  readonly #task: CompactTask;
  readonly #deps: CompactDeps;
  readonly #file: LogFile;
  readonly #stop: Int32Array;
  readonly #living: Living;
  readonly #throttle: Throttle;
  #unsynced = 0;

  constructor(task: CompactTask, deps: CompactDeps, file: LogFile) {
    this.#task = task;
    this.#deps = deps;
    this.#file = file;
    this.#stop = new Int32Array(task.stop);
    const store = Store.attach(task.store);
    const grants = store.constant('GRANTS_ALL');
    const lane = store.openLane(task.lane);
    this.#living = new Living(lane, grants, deps);
    this.#throttle = new Throttle(deps.clock, deps.pause, task.bytesPerSecond);
  }

  run(): CompactResult {
    this.#keepClear();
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

  #result(damage: DamagePlace | undefined): CompactResult {
    const { summary, length } = this.#file;
    return { damage, stopped: this.#stopped, records: summary.records, bytes: length };
  }

  #keepClear(): void {
    const { cleared } = this.#task;
    if (cleared === 0n) return;
    const fields = { kind: 'clear', encoding: 0, version: cleared, expiryMs: 0 } as const;
    this.#file.add(encodeRecord({ ...fields, key: NOTHING, value: NOTHING }));
  }

  #copy({ number, end }: LoadFile): DamagePlace | undefined {
    const { folder } = this.#task;
    const scan = new FileScan(this.#deps.device, logPath(folder, number), end);
    try {
      scanBlocks(scan, (walk) => {
        this.#copyBlock(scan, walk);
        this.#throttle.took(scan.recordsEnd - scan.recordsAt);
        if (this.#stopped) scan.refuse('it was given up');
      });
      if (this.#stopped || judge(scan, false, end !== undefined) === 'whole') return undefined;
      const reason = scan.problem || 'the end of the file is missing';
      return { folder, file: logName(number), offset: scan.next, reason };
    } finally {
      scan.close();
    }
  }

  #copyBlock(scan: FileScan, walk: RecordWalk): void {
    const places = this.#living.among(scan.bytes, walk);
    for (const { at, size } of places) {
      this.#file.add(scan.bytes.subarray(at, at + size));
      this.#unsynced += size;
    }
    if (this.#file.pendingBytes >= WRITE_BYTES) this.#file.flush();
    if (this.#unsynced < SYNC_BYTES) return;
    this.#unsynced = 0;
    this.#file.flush();
    this.#file.sync();
  }
}

/** Where a record lies in the bytes of its block. */
interface Place {
  readonly at: number;
  readonly size: number;
  readonly high: number;
  readonly low: number;
  /** What the store says of the key if the record counts. */
  readonly status: number;
}

/** Asks the store which records hold the versions that it has. */
class Living {
  readonly #lane: StoreLane;
  readonly #grants: number;
  readonly #deps: CompactDeps;
  readonly #frame = new FrameWriter(1 << 16);
  #places: Place[] = [];
  #found: Place[] = [];

  constructor(lane: StoreLane, grants: number, deps: CompactDeps) {
    this.#lane = lane;
    this.#grants = grants;
    this.#deps = deps;
  }

  /** Those of the records that `walk` comes by which the store has. */
  among(bytes: Uint8Array, walk: RecordWalk): readonly Place[] {
    this.#places = [];
    this.#found = [];
    this.#frame.clear();
    const nowMs = this.#deps.clock.nowMs();
    while (walk.next()) {
      const { kind, expiryMs } = walk;
      if (kind === 'put') this.#ask(bytes, walk, STATUS.OK);
      else if (kind === 'remove' && expiryMs > nowMs) this.#ask(bytes, walk, STATUS.NOT_FOUND);
    }
    if (this.#places.length > 0) this.#execute();
    return this.#found;
  }

  #ask(bytes: Uint8Array, walk: RecordWalk, status: number): void {
    const { at, size, keyAt, keyLength } = walk;
    encodeRequest(this.#frame, {
      id: this.#places.length,
      opcode: OP_GET,
      flags: FLAG_PEEK | FLAG_NO_VALUE | FLAG_WITH_META,
      key: bytes.subarray(keyAt, keyAt + keyLength),
    });
    this.#places.push({ at, size, high: walk.versionHigh(), low: walk.versionLow(), status });
  }

  #execute(): void {
    const nowMs = this.#deps.clock.nowMs();
    if (!this.#lane.push(0, this.#grants, nowMs, this.#frame.frame())) {
      throw new Error('a block of the log has more keys than a frame takes');
    }
    for (let result = -1; result !== DONE; ) {
      result = this.#lane.execute(this.#deps.clock.nowMs());
      while (this.#lane.next()) this.#readResponses();
    }
  }

  #readResponses(): void {
    const { memory, messageAt, messageLength } = this.#lane;
    const view = new DataView(memory.buffer, messageAt, messageLength);
    for (let at = 0; at < messageLength; at += view.getUint32(at, true)) {
      const place = this.#places[view.getUint32(at + ID_AT, true)];
      if (place?.status !== view.getUint8(at + RESPONSE_STATUS_AT)) continue;
      if ((view.getUint8(at + RESPONSE_FLAGS_AT) & RESPONSE_VERSION) === 0) continue;
      const low = view.getUint32(at + RESPONSE_HEADER_BYTES, true);
      const high = view.getUint32(at + RESPONSE_HEADER_BYTES + 4, true);
      if (place.low === low && place.high === high) this.#found.push(place);
    }
  }
}
