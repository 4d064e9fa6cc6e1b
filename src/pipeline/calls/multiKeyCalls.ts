/**
 * The fast path for a CALL that is one MGET, EXISTS, MSET or DEL. Its keys become native requests,
 * which the core runs as a batch, and no object is created for a key or a value.
 *
 *   read    digest the versions ─▶ execute ─▶ digest them again, and repeat if they differ
 *   write   close the gate ─▶ check for room ─▶ execute ─▶ open the gate
 *
 * It never waits and refuses nothing. In any doubt it leaves the call, unstarted, to `CallRunner`.
 */

import type { Clock } from '../../base/clock.js';
import { databaseOf, maskOfModes, PREFIX_BYTES } from '../../base/databases.js';
import { KIB, MIB } from '../../base/sizes.js';
import { slotOf, slotOfName } from '../../base/slot.js';
import type { WorkLimits } from '../../base/workBudget.js';
import { COST } from '../../base/workBudget.js';
import { viewOf } from '../../protocol/bytes.js';
import { endOf, lengthOf, startOf } from '../../protocol/resp/argumentRanges.js';
import { decodeLimits, hasLimits, SingleCommand } from '../../protocol/resp/call.js';
import { type MultiKeyCommand, multiKeyCommandOf } from '../../protocol/resp/multiKeyCommands.js';
import type { ReplyWriter } from '../../protocol/resp/replyWriter.js';
import { encodeResponse } from '../../protocol/response.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import * as wire from '../../protocol/wire.js';
import { parseLimits } from '../../security/callLimits.js';
import type { ExclusiveSection } from '../../store/exclusiveSection.js';
import { DONE, MORE, type StoreLane } from '../../store/lane.js';
import type { QueuedFrame } from '../frameQueue.js';
import { type KeyFrame, KeyFrames } from './keyFrames.js';
import { type CallView, hasPeersIn } from './preparedCall.js';
import type { AccessedStore } from './storeAccess.js';

export interface MultiKeyDeps {
  readonly lane: StoreLane;
  readonly store: AccessedStore;
  readonly view: CallView;
  readonly clock: Clock;
  readonly work: WorkLimits;
}

/** These keep a call to about a millisecond, and its requests within every inbox. */
const MAX_ARGUMENTS = 2048;
const MAX_REQUEST_BYTES = 256 * KIB;
const MAX_RESPONSE_BYTES = MIB;
/** At least what `CallRunner` charges, so that a call which it would refuse is left to it. */
const ARGUMENT_COST = 2 * COST.key + 2 * COST.object + COST.lookup;
const REQUEST_BYTE_COST = 2 * COST.textByte;
const RESPONSE_BYTE_COST = 5 * COST.byte;
const READ_ATTEMPTS = 16;
/** Other lanes are outside the section, so only a sweep can hold memory back from a write. */
const WRITE_ATTEMPTS = 100_000;
/** A feed record is less than twice its request, and the end of the ring can waste almost one. */
const FEED_BYTES_PER_REQUEST_BYTE = 4;

const { OK } = STATUS;
const { OP_CALL, OP_GET, OP_SET, REQUEST_HEADER_BYTES } = wire;

export class MultiKeyCalls {
  readonly #deps: MultiKeyDeps;
  readonly #section: ExclusiveSection;
  readonly #frames: KeyFrames;
  readonly #args = new SingleCommand(MAX_ARGUMENTS);
  /** The mask of the databases whose quota can refuse a write. */
  readonly #limited: number;
  /** Of the current call. */
  #database = 0;
  #workLeft = 0;

  constructor(deps: MultiKeyDeps, section: ExclusiveSection) {
    this.#deps = deps;
    this.#section = section;
    this.#frames = new KeyFrames(deps.lane);
    this.#limited = maskOfModes(deps.store.quotas, 'noeviction', 'volatile');
  }

  /** Runs a well-framed CALL on the lent lane and appends its response, or returns false. */
  tryRun({ bytes, arrivalMs }: QueuedFrame, output: ReplyWriter, mayWrite: boolean): boolean {
    const command = this.#accept(bytes);
    const isDone = command !== undefined && this.#run(command, arrivalMs, output, mayWrite);
    this.#args.release();
    return isDone;
  }

  #accept(bytes: Uint8Array): MultiKeyCommand | undefined {
    const { store, view, work } = this.#deps;
    const args = this.#args;
    const header = viewOf(bytes);
    // Level one, and no namespace, flag or encoding.
    const isPlain =
      header.getUint32(wire.REQUEST_OPCODE_AT, true) === OP_CALL &&
      header.getUint16(wire.REQUEST_FLAGS_AT, true) === 0 &&
      header.getUint16(wire.REQUEST_ENCODING_AT, true) === 0;
    const valueAt = REQUEST_HEADER_BYTES + header.getUint16(wire.REQUEST_KEY_LENGTH_AT, true);
    if (!isPlain || valueAt === REQUEST_HEADER_BYTES || bytes.length > MAX_REQUEST_BYTES)
      return undefined;
    if (!args.decode(bytes, header, valueAt)) return undefined;
    const command = multiKeyCommandOf(args, store.geometry.maxValueBytes);
    if (command === undefined) return undefined;
    if (hasPeersIn(view) && !this.#isInSlot(command, slotOf(bytes, REQUEST_HEADER_BYTES, valueAt)))
      return undefined;
    this.#database = databaseOf(bytes, REQUEST_HEADER_BYTES, valueAt);
    let { maxWork } = work;
    if (hasLimits(bytes, valueAt)) {
      const limits = parseLimits(decodeLimits(bytes, valueAt).limits as Uint8Array);
      if (!limits?.permitsEachKey(command, args, this.#database)) return undefined;
      maxWork = Math.min(maxWork, limits.maxWork);
    }
    this.#workLeft = maxWork - args.count * ARGUMENT_COST - bytes.length * REQUEST_BYTE_COST;
    return this.#workLeft > 0 ? command : undefined;
  }

  /** Under range partitioning, keys of one slot can have different owners. */
  #isInSlot({ step }: MultiKeyCommand, slot: number): boolean {
    const args = this.#args;
    if (this.#deps.view.topology?.partitioner === 'range') return false;
    for (let n = 1; n < args.count; n += step)
      if (slotOfName(args.bytes, startOf(args, n), endOf(args, n)) !== slot) return false;
    return true;
  }

  #run(command: MultiKeyCommand, arrivalMs: number, output: ReplyWriter, mayWrite: boolean) {
    const { view, version } = this.#args;
    const nowMs = this.#deps.clock.nowMs();
    const deadlineMs = view.getUint16(wire.REQUEST_DEADLINE_AT, true);
    const isRead = command.opcode === OP_GET;
    if ((deadlineMs !== 0 && nowMs - arrivalMs > deadlineMs) || !(isRead || mayWrite)) return false;
    this.#frames.encode(command, this.#database, this.#args);
    const id = view.getUint32(wire.ID_AT, true);
    const start = output.at;
    const flags = isRead ? wire.RESPONSE_READ_ONLY : 0;
    encodeResponse(output, { id, opcode: OP_CALL, status: OK, flags });
    output.version = version;
    const status = isRead
      ? this.#read(command, output, nowMs)
      : this.#write(command, output, nowMs);
    if (status === OK) output.view.setUint32(start + wire.SIZE_AT, output.at - start, true);
    else output.at = start;
    if (status === undefined) return false;
    if (status !== OK) encodeResponse(output, { id, opcode: OP_CALL, status });
    return true;
  }

  #read(command: MultiKeyCommand, output: ReplyWriter, nowMs: number): number | undefined {
    const { used } = this.#frames;
    for (let attempt = 0; attempt < READ_ATTEMPTS; attempt++) {
      let change = 0n;
      for (const frame of used) {
        frame.push(nowMs);
        change += frame.lane.versionDigest(false);
      }
      if (!this.#executeReads(nowMs)) return undefined;
      for (const { lane } of used) change -= lane.versionDigest(true);
      if (change === 0n) return this.#writeReply(command, output);
    }
    return undefined;
  }

  /** Returns false if the gate is closed, a value is on disk, or the values are too large. */
  #executeReads(nowMs: number): boolean {
    let isComplete = true;
    let bytes = 0;
    for (const { lane } of this.#frames.used) {
      const isDone = lane.execute(nowMs) === DONE;
      if (!isDone || lane.pendingReadCount > 0) isComplete = false;
      bytes += lane.responseBytes;
      if (isDone) lane.clearPendingReads();
      else lane.takeUnexecuted(nowMs);
    }
    return isComplete && bytes <= MAX_RESPONSE_BYTES && bytes * RESPONSE_BYTE_COST < this.#workLeft;
  }

  #writeReply({ reply }: MultiKeyCommand, output: ReplyWriter): number | undefined {
    const args = this.#args;
    let found = 0;
    if (reply === 'values') output.arrayHeader(args.count - 1);
    for (let n = 1; n < args.count; n++) {
      const response = this.#frames.frameOf(args, n).nextResponse();
      if (response === undefined || response.status >= FIRST_ERROR) return undefined;
      if (reply === 'count') found += Number(response.status === OK);
      else if (response.status !== OK) output.null();
      else output.bulkRange(response.view, response.bodyAt, response.bodyEnd);
    }
    if (reply === 'count') output.integer(found);
    return OK;
  }

  #write(command: MultiKeyCommand, output: ReplyWriter, nowMs: number): number | undefined {
    if (command.opcode === OP_SET && !this.#canStoreValues()) return undefined;
    const keys = (this.#args.count - 1) / command.step;
    const tally = { done: 0, found: 0 };
    try {
      if (keys > 1 && this.#section.enter() !== 'entered') return undefined;
      const { used } = this.#frames;
      if (!used.every(fitsFeed)) return undefined;
      for (const frame of used) if (!executeWrites(frame, tally, nowMs)) break;
    } finally {
      if (keys > 1) this.#section.leave();
    }
    // A write can still fail if the disk fails or memory runs out while the others are stored.
    if (tally.done < keys) return tally.done === 0 ? undefined : STATUS.OUTCOME_UNKNOWN;
    if (command.reply === 'ok') output.ascii('+OK\r\n');
    else output.integer(tally.found);
    return OK;
  }

  #canStoreValues(): boolean {
    const args = this.#args;
    if (((this.#limited >> this.#database) & 1) !== 0) return false;
    for (let n = 1; n < args.count; n += 2) {
      const { lane } = this.#frames.frameOf(args, n);
      if (lane.checkFits(PREFIX_BYTES + lengthOf(args, n), lengthOf(args, n + 1)) !== OK)
        return false;
    }
    return true;
  }
}

const fitsFeed = ({ lane, requests }: KeyFrame): boolean =>
  requests.at * FEED_BYTES_PER_REQUEST_BYTE <= lane.feedFreeBytes;

/** Returns false if it has given up. Only a call that has stored something waits for memory. */
function executeWrites(frame: KeyFrame, tally: { done: number; found: number }, nowMs: number) {
  frame.push(nowMs);
  for (let attempt = 0; attempt < WRITE_ATTEMPTS; attempt++) {
    const result = frame.lane.execute(nowMs);
    for (let response = frame.nextResponse(); response; response = frame.nextResponse()) {
      if (response.status < FIRST_ERROR) tally.done++;
      if (response.status === OK) tally.found++;
    }
    if (result === DONE) return true;
    if (result !== MORE && tally.done === 0) break;
  }
  frame.lane.takeUnexecuted(nowMs);
  return false;
}
