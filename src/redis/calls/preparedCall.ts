/** A CALL request, and what its attempts have learned so far. It keeps only the request's bytes. */

import { bufferAt } from '../../base/byteRanges.js';
import { databaseOf, isInMask, prefixLength, storedKey } from '../../base/databases.js';
import { slotOfName } from '../../base/slot.js';
import type { CallView } from '../../pipeline/callRunner.js';
import { u16At, u32At } from '../../protocol/bytes.js';
import { isLevelOne } from '../../protocol/consistencyLevel.js';
import { RequestReader, valueOffsetOf } from '../../protocol/requestReader.js';
import {
  CallReader,
  decodeLimits,
  hasWatches,
  type Lookups,
  slotsOffsetOf,
} from '../../protocol/resp/call.js';
import { ArgumentReader, decodeCommand } from '../../protocol/resp/command.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_SLOTS,
  FLAG_WITH_META,
  OP_READ_CALL,
  REQUEST_FLAGS_AT,
  REQUEST_KEY_LENGTH_AT,
} from '../../protocol/wire.js';
import { type CallLimits, parseLimits } from '../../security/callLimits.js';
import { commandNamed, keyspaceCommandOf } from '../engine/commandTable.js';
import { hasValidArity, isBlind, type KeyspaceCommand, keysOf } from '../engine/redisCommand.js';
import type { SubscriberCounts } from './scriptMessages.js';
import type { TagVerdicts } from './tagVerdicts.js';

/** A frame of well-framed CALL requests. */
export class CallFrame {
  readonly bytes: Buffer;
  readonly request: RequestReader;
  /** These two are kept because their getters are slow. */
  readonly #memory: ArrayBufferLike;
  readonly #offset: number;

  constructor(bytes: Uint8Array) {
    this.#memory = bytes.buffer;
    this.#offset = bytes.byteOffset;
    this.bytes = this.viewOf(0, bytes.length);
    this.request = new RequestReader(bytes);
  }

  viewOf(at: number, end: number): Buffer {
    return bufferAt(this.#memory, this.#offset + at, end - at);
  }
}

function isSame(a: Uint8Array, at: number, end: number, b: Uint8Array, from: number, to: number) {
  if (to - from !== end - at) return false;
  for (let n = 0; n < end - at; n++) if (a[at + n] !== b[from + n]) return false;
  return true;
}

/** After `onlyCommandOf`, it is on the name of that command. */
const onlyArgs = new ArgumentReader();

/** The command of the well-framed call at `at`, if it has only one and watches no key. */
export function onlyCommandOf(frame: Uint8Array, at: number): KeyspaceCommand | undefined {
  const valueAt = valueOffsetOf(frame, at);
  const requestEnd = at + u32At(frame, at);
  const isPart = (u32At(frame, at + REQUEST_FLAGS_AT) & FLAG_SLOTS) !== 0;
  const end = isPart ? slotsOffsetOf(frame, valueAt, requestEnd) : requestEnd;
  if (hasWatches(frame, valueAt, end)) return undefined;
  const reader = new CallReader(frame, valueAt, end);
  if (!reader.next() || !reader.isAtEnd) return undefined;
  const hasName = onlyArgs.reset(frame, reader.commandAt, reader.commandEnd).next();
  return hasName ? commandNamed(frame, onlyArgs.at, onlyArgs.end) : undefined;
}

/** See `CallRunner.hasOnlyKey`. It costs less than `describe`. */
export function hasOnlyKey(frame: Uint8Array, at: number): boolean {
  const keys = onlyCommandOf(frame, at)?.keys;
  if (keys === undefined || !('last' in keys) || keys.last !== 1 || keys.hasStore) return false;
  if (!onlyArgs.next()) return false;
  const keyEnd = valueOffsetOf(frame, at);
  const keyAt = keyEnd - u16At(frame, at + REQUEST_KEY_LENGTH_AT);
  const nameAt = keyAt + prefixLength(frame, keyAt, keyEnd);
  return isSame(frame, onlyArgs.at, onlyArgs.end, frame, nameAt, keyEnd);
}

/** Commands that run as one unit, and what their attempts have learned so far. */
export abstract class Call implements Lookups {
  /** The commands and watches have names in it. */
  database = 0;
  limits: CallLimits | undefined;
  /** Whether the keys of its database can have different owners. */
  isSharded = false;
  /** False for a READ_CALL. */
  mayWrite = true;
  /** Whether the response lists the keys that it has read and written. */
  listsKeys = false;
  /** The response will be held until other owners have the call's writes. */
  awaitsReplicas = false;
  /** Even its blind writes need this node's lease; see `ClusterView.expectsLease`. */
  needsLease = false;
  isExclusive = false;
  /** Whether `max-work` applies to it. */
  hasBudget = true;
  conflicts = 0;
  /** The drafts that it has begun (`assembly/redis/drafts.ts`). Undefined if it may fill none. */
  drafts: number | undefined;
  /** The attempts in a row that have found no memory, and cleaned. */
  cleanings = 0;
  /** The lookups of the latest attempt, so that a repeated call does not count them twice. */
  hits = 0;
  misses = 0;
  /** Set once the channels of a script's messages have been looked up. */
  subscribers: SubscriberCounts | undefined;
  /** Set once it has met an entry with tags. */
  verdicts: TagVerdicts | undefined;
  /** By SHA-1. The thread's cache may be too small for all scripts of a transaction. */
  fetchedScripts: Map<string, Buffer | undefined> | undefined;

  /** A cursor before the first command. It charges the running budget. */
  abstract read(): CallReader<Uint8Array>;

  /** If `isSharded`: whether it may use the key with the name `bytes[at, end)`. */
  abstract isLocal(bytes: Uint8Array, at: number, end: number): boolean;
}

export class PreparedCall extends Call {
  readonly id: number;
  readonly opcode: number;
  readonly level: number;
  readonly deadlineMs: number;
  readonly frame: CallFrame;
  override drafts = 0;
  /** On the monotonic clock: since when it has waited, and for another thread's section. */
  stalledSinceMs: number | undefined;
  takenSinceMs: number | undefined;
  /** The duration of its attempts in the exclusive section that have ended in a wait. */
  stalledAttemptsMs = 0;
  /** The status of a call that is refused, or for which something that it waited for has failed. */
  failure: number | undefined;
  readonly #nameAt: number;
  readonly #valueAt: number;
  readonly #end: number;
  readonly #view: CallView;

  /** For the current request of `frame`. A part is invalid unless it `isFromPeer`. */
  constructor(frame: CallFrame, view: CallView, isFromPeer = false) {
    super();
    const { bytes, request } = frame;
    const { keyAt, valueAt } = request;
    const isPart = isFromPeer && (request.flags & FLAG_SLOTS) !== 0;
    if (isPart) request.flags ^= FLAG_SLOTS;
    this.id = request.id;
    this.opcode = request.opcode;
    this.mayWrite = request.opcode !== OP_READ_CALL;
    this.level = request.level;
    this.deadlineMs = request.deadlineMs;
    this.listsKeys = (request.flags & FLAG_WITH_META) !== 0;
    this.database = databaseOf(bytes, keyAt, valueAt);
    // The coordinator has checked the slots of a part.
    this.isSharded = view.hasPeers && !isPart && !isInMask(view.unsharded, this.database);
    this.needsLease = isFromPeer && view.expectsLease;
    this.frame = frame;
    this.#nameAt = keyAt + prefixLength(bytes, keyAt, valueAt);
    this.#valueAt = valueAt;
    this.#end = isPart ? slotsOffsetOf(bytes, valueAt, request.end) : request.end;
    this.#view = view;
    this.awaitsReplicas = this.mayWrite && view.hasPeers && !isLevelOne(request.level);
    const status = request.validate();
    this.failure = status === STATUS.OK ? this.#readLimits() : status;
  }

  /** Returns the status of an invalid call. */
  #readLimits(): number | undefined {
    const { bytes } = this.frame;
    const prefix = decodeLimits(bytes, this.#valueAt, this.#end);
    if (prefix === undefined) return undefined;
    this.limits = parseLimits(bytes, prefix.limitsAt, prefix.limitsEnd);
    return this.limits === undefined ? STATUS.BAD_REQUEST : undefined;
  }

  /** The JSON of the user and the address, if it has limits. */
  origin(): Buffer | undefined {
    const prefix = decodeLimits(this.frame.bytes, this.#valueAt, this.#end);
    return prefix && this.frame.viewOf(prefix.originAt, prefix.end);
  }

  read(): CallReader<Buffer> {
    return new CallReader(this.frame.bytes, this.#valueAt, this.#end);
  }

  /** The valid commands' rows, and the keys that they and the watches name. Charges like `read`. */
  describe(): Record<'isReadOnly' | 'isPlain' | 'isBlind', boolean> & { readonly keys: Buffer[] } {
    const reader = this.read();
    const keys: Buffer[][] = [reader.watched.map(({ key }) => key)];
    let isReadOnly = true;
    let isPlain = true;
    let hasReads = false;
    while (reader.next()) {
      const args = decodeCommand(reader.bytes, reader.commandAt, reader.commandEnd) ?? [];
      const command = keyspaceCommandOf(args);
      if (command === undefined || !hasValidArity(command, args)) continue;
      isReadOnly &&= command.category === 'read';
      hasReads ||= command.category === 'read';
      isPlain &&=
        command.category === 'read' || (reader.watched.length === 0 && isBlind(command, args));
      keys.push(keysOf(command.keys, args));
    }
    return { isReadOnly, isPlain, isBlind: isPlain && !isReadOnly && !hasReads, keys: keys.flat() };
  }

  /** A key is local if it has the same owners as the request's key. */
  isLocal(bytes: Uint8Array, at: number, end: number): boolean {
    if (isSame(bytes, at, end, this.frame.bytes, this.#nameAt, this.#valueAt)) return true;
    const own = this.frame.viewOf(this.#nameAt, this.#valueAt);
    if (slotOfName(bytes, at, end) !== slotOfName(own)) return false;
    // Under range partitioning, keys of one slot can have different owners.
    const view = this.#view;
    if (view.topology?.partitioner !== 'range') return true;
    const partitionOf = (name: Uint8Array) => view.partitionOf(storedKey(this.database, name));
    return partitionOf(bytes.subarray(at, end)) === partitionOf(own);
  }
}
