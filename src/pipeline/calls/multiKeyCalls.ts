/**
 * The fast path for a CALL that is one MGET, EXISTS, MSET or DEL. The core gets all its keys at
 * once, so that their cache misses overlap, and no object is created for a key or a value.
 *
 *   read    read the keys ─▶ check their versions again, and repeat if one has changed
 *   write   close the gate ─▶ check for room ─▶ execute a native request for each ─▶ open the gate
 *
 * It never waits and refuses nothing. In any doubt it leaves the call, unstarted, to `CallRunner`.
 */
import type { Clock } from '../../base/clock.js';
import { maskOfModes, PREFIX_BYTES } from '../../base/databases.js';
import { KIB, MIB } from '../../base/sizes.js';
import { COST, type WorkLimits } from '../../base/workBudget.js';
import { viewOf } from '../../protocol/bytes.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { type ArgumentRanges, lengthOf, spanOf } from '../../protocol/resp/argumentRanges.js';
import type { CallReader } from '../../protocol/resp/call.js';
import type { ReplyWriter } from '../../protocol/resp/replyWriter.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import { OP_GET, OP_SET } from '../../protocol/wire.js';
import {
  appendKeyRequest,
  type MultiKeyCommand,
  multiKeyCommandOf,
  permitsEachKey,
} from '../../redis/datatypes/multiKeyCommands.js';
import { LOCAL_WRITER } from '../../security/principal.js';
import type { ExclusiveSection } from '../../store/exclusiveSection.js';
import { DONE, type Lane, MORE, type StoreLane } from '../../store/lane.js';
import { COMMIT_ATTEMPTS, CONNECTION } from './directLane.js';
import type { PreparedCall } from './preparedCall.js';
import { arenaOfArgument, FORM, type Snapshot } from './snapshot.js';
import type { AccessedStore } from './storeAccess.js';

export interface MultiKeyDeps {
  readonly lane: StoreLane;
  readonly store: AccessedStore;
  readonly clock: Clock;
  readonly work: WorkLimits;
}

/** The writes for one arena. */
interface WriteFrame {
  readonly lane: Lane;
  readonly requests: FrameWriter;
}

/** The writes that have run, and those of them that found or stored their key. */
interface WriteCounts {
  done: number;
  found: number;
}

/** These keep a call to about a millisecond, and within every inbox and outbox. */
const MAX_ARGUMENTS = 2048;
const MAX_REQUEST_BYTES = 256 * KIB;
const MAX_REPLY_BYTES = MIB;
/** At least what `CallRunner` charges, so that a call which it would refuse is left to it. */
const ARGUMENT_COST = 2 * COST.key + 2 * COST.object + COST.lookup;
const REQUEST_BYTE_COST = 2 * COST.textByte;
const REPLY_BYTE_COST = 5 * COST.byte;
const READ_ATTEMPTS = 16;
/** A feed record is less than twice its request, and the end of the ring can waste almost one. */
const FEED_BYTES_PER_REQUEST_BYTE = 4;
const KEEP_BYTES = 64 * KIB;

const { OK } = STATUS;

function withView({ bytes, bounds, count }: CallReader<Buffer>): ArgumentRanges {
  return { bytes, view: viewOf(bytes), bounds, count };
}

const fitsFeed = ({ lane, requests }: WriteFrame): boolean =>
  requests.at * FEED_BYTES_PER_REQUEST_BYTE <= lane.feedFreeBytes;

export class MultiKeyCalls {
  readonly #deps: MultiKeyDeps;
  readonly #section: ExclusiveSection;
  readonly #snapshot: Snapshot;
  readonly #frames: readonly WriteFrame[];
  readonly #response = new ResponseReader();
  /** The mask of the databases whose quota can refuse a write. */
  readonly #limited: number;

  constructor(deps: MultiKeyDeps, section: ExclusiveSection, snapshot: Snapshot) {
    this.#deps = deps;
    this.#section = section;
    this.#snapshot = snapshot;
    this.#frames = deps.lane.arenaLanes.map((lane) => ({ lane, requests: new FrameWriter() }));
    this.#limited = maskOfModes(deps.store.quotas, 'noeviction', 'volatile');
  }

  /** Returns the status, with the reply in the output, or undefined if it has done nothing. */
  tryRun(call: PreparedCall, output: ReplyWriter, mayWrite: boolean): number | undefined {
    const { onlyCommand: args, limits, database } = call;
    const { store, work, clock } = this.#deps;
    if (args === undefined || call.listsWrites) return undefined;
    if (args.count > MAX_ARGUMENTS || call.fetched !== undefined) return undefined;
    const command = multiKeyCommandOf(args, store.geometry.maxValueBytes);
    if (command === undefined || spanOf(args) > MAX_REQUEST_BYTES) return undefined;
    if (limits && !permitsEachKey(limits, command, withView(args), database)) return undefined;
    const maxWork = Math.min(work.maxWork, limits?.maxWork ?? work.maxWork);
    const workLeft = maxWork - args.count * ARGUMENT_COST - spanOf(args) * REQUEST_BYTE_COST;
    if (workLeft <= 0) return undefined;
    const nowMs = clock.nowMs();
    if (command.opcode !== OP_GET)
      return mayWrite ? this.#write(command, database, withView(args), output, nowMs) : undefined;
    const maxBytes = Math.min(MAX_REPLY_BYTES, Math.floor(workLeft / REPLY_BYTE_COST));
    return this.#read(command, call, args, maxBytes, output, nowMs);
  }

  #read(
    { reply }: MultiKeyCommand,
    call: PreparedCall,
    args: CallReader<Buffer>,
    maxBytes: number,
    output: ReplyWriter,
    nowMs: number,
  ): number | undefined {
    const snapshot = this.#snapshot;
    const { database } = call;
    const form = reply === 'count' ? FORM.count : args.version;
    if (!snapshot.setKeys(args)) return undefined;
    for (let attempt = 0; attempt < READ_ATTEMPTS; attempt++) {
      const found = snapshot.read(database, form, maxBytes, nowMs);
      if (found === undefined) break;
      if (!snapshot.isUnchanged(database, true)) continue;
      call.hits = found;
      call.misses = args.count - 1 - found;
      if (reply === 'count') output.integer(found);
      else {
        output.arrayHeader(args.count - 1);
        snapshot.copyValues(args, output);
      }
      return OK;
    }
    return undefined;
  }

  #write(
    command: MultiKeyCommand,
    database: number,
    args: ArgumentRanges,
    output: ReplyWriter,
    nowMs: number,
  ): number | undefined {
    if (!this.#encode(command, database, args)) return undefined;
    const keys = (args.count - 1) / command.step;
    const counts = { done: 0, found: 0 };
    try {
      if (keys > 1 && this.#section.enter() !== 'entered') return undefined;
      if (!this.#frames.every(fitsFeed)) return undefined;
      for (const frame of this.#frames) if (!this.#execute(frame, counts, nowMs)) break;
    } finally {
      if (keys > 1) this.#section.leave();
    }
    // A write can still fail if the disk fails or memory runs out while the others are stored.
    if (counts.done < keys) return counts.done === 0 ? undefined : STATUS.OUTCOME_UNKNOWN;
    if (command.reply === 'ok') output.ascii('+OK\r\n');
    else output.integer(counts.found);
    return OK;
  }

  /** Returns false if an arena or a quota might refuse a value. */
  #encode(command: MultiKeyCommand, database: number, args: ArgumentRanges): boolean {
    const frames = this.#frames;
    const isSet = command.opcode === OP_SET;
    if (isSet && ((this.#limited >> database) & 1) !== 0) return false;
    for (const { requests } of frames) requests.clear(KEEP_BYTES);
    for (let n = 1; n < args.count; n += command.step) {
      const { lane, requests } = frames[arenaOfArgument(args, n, frames.length)] as WriteFrame;
      if (isSet && lane.checkFits(PREFIX_BYTES + lengthOf(args, n), lengthOf(args, n + 1)) !== OK)
        return false;
      appendKeyRequest(requests, n, command, database, args, n);
    }
    return true;
  }

  /** Returns false if it has given up. Only a call that has stored something waits for memory. */
  #execute({ lane, requests }: WriteFrame, counts: WriteCounts, nowMs: number): boolean {
    if (requests.at === 0) return true;
    if (!lane.push(CONNECTION, LOCAL_WRITER.permissions, nowMs, requests.frame()))
      throw new Error('the writes of a call do not fit in the empty inbox');
    for (let attempt = 0; attempt < COMMIT_ATTEMPTS; attempt++) {
      const result = lane.execute(nowMs);
      while (lane.next()) this.#count(lane, counts);
      if (result === DONE) return true;
      if (result !== MORE && counts.done === 0) break;
    }
    lane.takeUnexecuted(nowMs);
    return false;
  }

  #count(lane: Lane, counts: WriteCounts): void {
    const response = this.#response;
    for (response.reset(lane.memory, lane.messageAt, lane.messageLength); response.next(); ) {
      if (response.status < FIRST_ERROR) counts.done++;
      if (response.status === OK) counts.found++;
    }
  }
}
