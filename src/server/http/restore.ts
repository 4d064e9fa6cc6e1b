/**
 * `POST /cache/restore`: sets every item of a backup, which is the body of the request.
 *
 * Items are set as by any client, by the nodes that have the say about their keys. So they get
 * versions of their own, and win over whatever was done to their keys before. With `merge` they
 * keep the versions that they had, and win only over what is older. One frame of them is under way
 * at a time, and the client is asked to wait. If some of a frame can't be set for now, everything
 * from the first of those on is asked for again, so that of a key that comes twice the later one
 * stays.
 *
 * Asking is not enough: a socket that always has more is read on within one turn of the event loop,
 * which leaves no time to restore anything. So what comes too early waits in a `Spool`.
 * `orlop restore` sends a backup in parts, which are too small for that.
 */
import type { Clock } from '../../base/clock.js';
import { codeOf, messageOf } from '../../base/errors.js';
import type { Timers } from '../../base/timers.js';
import { timeOf } from '../../base/versionTime.js';
import { BackupReader } from '../../persistence/backup/backupReader.js';
import { Spool } from '../../persistence/backup/spool.js';
import type { DataKeys } from '../../persistence/disk/dataKeys.js';
import type { RecordWalk } from '../../persistence/format/record.js';
import type { Gather } from '../../pipeline/executor.js';
import { Party } from '../../pipeline/session.js';
import { ResponseReader } from '../../protocol/answerReader.js';
import type { FrameWriter } from '../../protocol/frameWriter.js';
import { encodeRequest } from '../../protocol/request.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { STATUS, type StatusName, statusName, statusOf } from '../../protocol/status.js';
import { FLAG_EXPIRY, FLAG_VERSION, OP_MERGE, OP_SET } from '../../protocol/wire.js';
import type { BodyFlow } from './exchange.js';
import { FRAME_BYTES, READY_MAX, type RestoreRoom } from './restoreRoom.js';

/** Until what could not be set is asked for again … */
const AGAIN_MS = 10;
/** … at most so often, one after the other. */
const AGAIN_MAX = 300;

/** Why something is asked for again, and what is said when that does not help. */
const PASSING: Readonly<Record<number, string>> = {
  [STATUS.BUSY]: 'the node has no memory free',
  [STATUS.UNAVAILABLE]: 'too few owners of some items are reached',
  // It may have been set; to set it twice does no harm.
  [STATUS.UNDECIDED]: 'too few owners are known to have some items',
};

/** What became of the items of a backup. */
export interface Restored {
  readonly items: number;
  readonly restored: number;
  /** Not merged, for there is something newer. */
  readonly older: number;
  readonly expired: number;
  /** Larger than this node takes, or merged and from the future. */
  readonly refused: number;
}

/** A frame of so many requests, whose ids count from 0. */
interface Batch {
  readonly writer: FrameWriter;
  readonly requests: number;
}

/** Why a backup was not restored as a whole. */
export interface RestoreFailure {
  readonly status: StatusName;
  readonly message: string;
}

/** What restoring works with. */
export interface RestoreDeps {
  readonly gather: Gather;
  readonly grants: number;
  readonly merge: boolean;
  /** How far ahead of the clock here a version may be that is merged, in milliseconds. */
  readonly maxSkewMs: number;
  /** Why nothing may be merged now, if that is so. */
  readonly mergeObstacle: () => string | undefined;
  readonly clock: Clock;
  readonly timers: Timers;
  /** The longest frame that the node takes, in bytes. */
  readonly maxFrameBytes: number;
  /** Keys that the backup may be encrypted with. */
  readonly keys: DataKeys;
  /** Nobody else uses it meanwhile. */
  readonly room: RestoreRoom;
  readonly done: (result: Restored | RestoreFailure) => void;
}

/** One backup on its way back; see the top of this file. */
export class Restore extends Party {
  readonly #deps: RestoreDeps;
  readonly #backup: BackupReader;
  readonly #reader = new ResponseReader();
  #flow: BodyFlow | undefined;
  #writer: FrameWriter;
  /** Requests in the writer. */
  #written = 0;
  /** Frames that are ready. */
  readonly #ready: Batch[] = [];
  /** The frame in work, and the answers to it that are still to come. */
  #frame: Batch | undefined;
  #owed = 0;
  /** The first request of the frame that is to be asked for again, and the newest reason. */
  #again = Number.POSITIVE_INFINITY;
  #reason: number = STATUS.BUSY;
  #tries = 0;
  #spool: Spool | undefined;
  /** Whether all of the body has come; some may still be in the spool. */
  #whole = false;
  /** What is wrong with the body, from some place on. */
  #damage: string | undefined;
  #over = false;
  #restored = 0;
  #older = 0;
  #expired = 0;
  #refused = 0;
  /** The same since the first request that is asked for again. */
  readonly #outcomes = new Map<number, number>();

  constructor(deps: RestoreDeps) {
    super();
    this.grants = deps.grants;
    this.#deps = deps;
    this.#writer = deps.room.take();
    this.#backup = new BackupReader(
      deps.maxFrameBytes,
      (walk, bytes) => this.#add(walk, bytes),
      deps.keys,
      deps.room.bytes,
    );
  }

  /** Begins; the pieces of the body come through `take`, which may have been called already. */
  start(flow: BodyFlow): void {
    this.#flow = flow;
    if (!this.#over) this.#balance();
  }

  /** The client has gone: what was read so far stays. */
  stop(): void {
    this.#end({ status: 'BAD_REQUEST', message: 'the client has gone' });
  }

  #end(result: Restored | RestoreFailure): void {
    if (this.#over) return;
    this.#over = true;
    this.#spool?.close();
    const frames = [this.#frame, ...this.#ready].map((batch) => batch?.writer);
    for (const writer of [this.#writer, ...frames]) this.#deps.room.give(writer);
    if (this.slot >= 0) this.#deps.gather.leave(this);
    this.#deps.done(result);
  }

  #fail(status: StatusName, reason: string): void {
    const before = this.#restored === 0 ? '' : `; ${this.#restored} items before that are restored`;
    this.#end({ status, message: `${reason}${before}` });
  }

  /** Takes a piece of the body. */
  take(piece: Uint8Array, isLast: boolean): void {
    if (this.#over || this.#damage !== undefined) return;
    if (this.slot < 0) this.#deps.gather.join(this);
    this.#whole = isLast;
    const isEarly = this.#isSpooled || (this.#ready.length >= READY_MAX && piece.length > 0);
    if (!isEarly) this.#read(piece);
    else if (!this.#withSpool((spool) => spool.add(piece))) return;
    this.#balance();
    this.#goOn();
  }

  #goOn(): void {
    if (!this.#over && this.#frame === undefined) this.#submit();
  }

  get #isSpooled(): boolean {
    return this.#spool?.isEmpty === false;
  }

  /** False when the spool has failed, and with it the restoration. */
  #withSpool(work: (spool: Spool) => void): boolean {
    try {
      this.#spool ??= new Spool();
      work(this.#spool);
    } catch (error) {
      const why = `the body comes faster than it is restored, and can't wait (${codeOf(error)})`;
      this.#fail('TOO_LARGE', `${why}: use orlop restore`);
    }
    return !this.#over;
  }

  /** Makes frames of the next piece of the backup. */
  #read(piece: Uint8Array): void {
    const isLast = this.#whole && !this.#isSpooled;
    try {
      this.#backup.take(piece);
      if (isLast) this.#backup.finish();
    } catch (error) {
      // What came before it was checked, and is on its way.
      this.#damage = messageOf(error);
    }
    if (isLast || this.#damage !== undefined) this.#close();
  }

  #add(walk: RecordWalk, bytes: Uint8Array): void {
    const { expiryMs, encoding } = walk;
    if (expiryMs !== 0 && expiryMs <= this.#deps.clock.nowMs()) {
      this.#expired++;
      return;
    }
    const { merge } = this.#deps;
    if (merge && this.#isAhead(walk)) {
      this.#refused++;
      return;
    }
    const flags = (expiryMs === 0 ? 0 : FLAG_EXPIRY) | (merge ? FLAG_VERSION : 0);
    const opcode = merge ? OP_MERGE : OP_SET;
    const value = bytes.subarray(walk.valueAt, walk.valueAt + walk.valueLength);
    const fields = { id: this.#written, opcode, flags, encoding, expiryMs, key: walk.key(), value };
    const at = this.#writer.at;
    encodeRequest(this.#writer, merge ? { ...fields, version: walk.version() } : fields);
    if (this.#writer.at - at > this.#deps.maxFrameBytes) {
      this.#writer.at = at;
      this.#refused++;
      return;
    }
    this.#written++;
    if (this.#writer.at >= FRAME_BYTES) this.#close();
  }

  /**
   * Whether an item is from the future. Versions only ever grow, so all that is done after a clear
   * of such an item would be from there as well, and no other node would take it.
   */
  #isAhead(walk: RecordWalk): boolean {
    const { clock, maxSkewMs } = this.#deps;
    return timeOf(walk.version()) > clock.nowMs() + maxSkewMs;
  }

  /** Makes a frame of what is written. */
  #close(): void {
    if (this.#written === 0) return;
    this.#ready.push({ writer: this.#writer, requests: this.#written });
    this.#writer = this.#deps.room.take();
    this.#written = 0;
  }

  /** Reads on only while nothing waits. */
  #balance(): void {
    if (this.#ready.length > 0 || this.#frame !== undefined || this.#isSpooled) this.#flow?.pause();
    else this.#flow?.resume();
  }

  /** Has the next frame executed, if there is one. */
  #submit(): void {
    const isDue = this.#ready.length === 0 && this.#isSpooled && this.#damage === undefined;
    if (isDue && !this.#withSpool((spool) => this.#read(spool.take()))) return;
    this.#deps.room.give(this.#frame?.writer);
    this.#frame = this.#ready.shift();
    this.#tries = 0;
    if (this.#frame !== undefined) this.#execute(this.#frame, 0);
    else if (this.#damage !== undefined) this.#fail('BAD_REQUEST', this.#damage);
    else if (this.#isSpooled) this.#deps.timers.soon(() => this.#goOn());
    else if (this.#whole) this.#finish();
    else this.#balance();
  }

  #finish(): void {
    const { skipped, items } = this.#backup;
    this.#end({
      items: items + skipped,
      restored: this.#restored,
      older: this.#older,
      expired: this.#expired,
      refused: this.#refused + skipped,
    });
  }

  /** Has a frame executed from one of its requests on. */
  #execute({ writer, requests }: Batch, first: number): void {
    const { gather, merge, mergeObstacle } = this.#deps;
    const obstacle = merge ? mergeObstacle() : undefined;
    if (obstacle !== undefined) {
      this.#fail('UNAVAILABLE', obstacle);
      return;
    }
    this.#owed = requests - first;
    this.#again = Number.POSITIVE_INFINITY;
    gather.ask(this, from(writer.frame(), first));
  }

  override deliver(responses: Uint8Array, closeCode: number): boolean {
    if (this.#over) return false;
    if (closeCode !== 0) {
      this.#fail('INTERNAL', `the core refused a frame with ${closeCode}`);
      return false;
    }
    this.#reader.reset(responses);
    while (!this.#over && this.#reader.next()) this.#note(this.#reader.id, this.#reader.status);
    this.#reader.release();
    if (!this.#over && this.#owed === 0) this.#settle();
    return false;
  }

  #note(id: number, status: number): void {
    this.#owed--;
    if (status in PASSING) {
      this.#again = Math.min(this.#again, id);
      this.#reason = status;
    } else if (isOutcome(status)) this.#outcomes.set(id, status);
    else this.#fail(nameOf(status), statusOf(status)?.message ?? 'no more items are taken');
  }

  /** All answers to a frame have come. */
  #settle(): void {
    const again = this.#again;
    for (const [id, status] of this.#outcomes) if (id < again) this.#count(status);
    this.#outcomes.clear();
    const { timers } = this.#deps;
    const frame = this.#frame;
    if (frame === undefined || again === Number.POSITIVE_INFINITY) {
      timers.soon(() => {
        if (!this.#over) this.#submit();
      });
      return;
    }
    if (++this.#tries > AGAIN_MAX) {
      this.#fail(nameOf(this.#reason), PASSING[this.#reason] ?? '');
      return;
    }
    timers.after(AGAIN_MS, () => {
      if (!this.#over) this.#execute(frame, again);
    });
  }

  #count(status: number): void {
    if (status === STATUS.OK) this.#restored++;
    else if (status === STATUS.EXISTS) this.#older++;
    else this.#refused++;
  }

  override ease(): void {
    // One frame is under way at a time, whatever its answers wait for.
  }

  override overflow(): void {
    this.#fail('INTERNAL', 'a frame is longer than what a connection may have waiting');
  }
}

const OUTCOMES: readonly number[] = [
  STATUS.OK,
  STATUS.EXISTS,
  STATUS.TOO_LARGE,
  STATUS.NO_SPACE,
  // A record that is not possible here, such as one of a clock far ahead.
  STATUS.BAD_REQUEST,
];

const isOutcome = (status: number): boolean => OUTCOMES.includes(status);

function nameOf(status: number): StatusName {
  const name = statusName(status);
  return Object.hasOwn(STATUS, name) ? (name as StatusName) : 'INTERNAL';
}

/** The requests of a frame from the one with that id on. */
function from(frame: Uint8Array, id: number): Uint8Array {
  const reader = new RequestReader(frame);
  while (reader.next() && reader.id !== id);
  return frame.subarray(reader.at);
}
