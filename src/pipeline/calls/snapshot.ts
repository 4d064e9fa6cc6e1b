/** The host's side of `assembly/exec/snapshot.ts`, on lanes whose inboxes are empty. */
import { PREFIX_BYTES } from '../../base/databases.js';
import { viewOf } from '../../protocol/bytes.js';
import { maxNameBytes } from '../../protocol/request.js';
import {
  endOf,
  lengthOf,
  rangesOf,
  slotOfArgument,
  startOf,
} from '../../protocol/resp/argumentRanges.js';
import type { CommandBytes } from '../../protocol/resp/call.js';
import type { RespVersion } from '../../protocol/resp/reply.js';
import { copyRange, type ReplyWriter } from '../../protocol/resp/replyWriter.js';
import type { Lane, StoreLane } from '../../store/lane.js';
import { arenaOfSlot } from '../../store/multi/placement.js';
import { copyShared } from '../../store/sharedMemoryCopy.js';

/** Besides these, a RESP version stands for reading the values. */
export const FORM = { nothing: 0, count: 1 } as const;
type Form = (typeof FORM)[keyof typeof FORM] | RespVersion;

const UNREAD = -1;
const ENTRY_WORDS = 3;
const ENTRY_BYTES = 4 * ENTRY_WORDS;
/** From this size on, `copyShared` is faster than `copyRange`. */
const SHORT_BYTES = 512;
const NO_NAME = new Uint8Array(0);

/** The index of the arena of the key that is argument `n`. */
export function arenaOfArgument(args: CommandBytes, n: number, arenas: number): number {
  if (arenas === 1) return 0;
  return arenaOfSlot(slotOfArgument(args, n), arenas);
}

/** The keys of one arena. */
class KeyList {
  readonly lane: Lane;
  readonly inbox: Uint8Array;
  count = 0;
  readonly #outboxAt: number;
  readonly #outbox: DataView;
  readonly #entries: Int32Array;
  /** The replies that have been copied. */
  #copied = 0;

  constructor(lane: Lane) {
    this.lane = lane;
    this.inbox = lane.inbox();
    this.#outbox = viewOf(lane.outbox());
    this.#outboxAt = this.#outbox.byteOffset;
    this.#entries = new Int32Array(lane.buffer, this.inbox.byteOffset, this.inbox.length >>> 2);
  }

  clear(): void {
    this.count = 0;
    this.#copied = 0;
  }

  add(at: number, length: number): void {
    const entry = ENTRY_WORDS * this.count++;
    this.#entries[entry] = at;
    this.#entries[entry + 1] = length;
  }

  /** The bytes of the first `count` replies. */
  replyBytes(count: number): number {
    return count === 0 ? 0 : (this.#entries[ENTRY_WORDS * count - 1] as number);
  }

  /** Appends the next `count` replies. */
  copyReplies(count: number, output: ReplyWriter): void {
    const at = this.replyBytes(this.#copied);
    this.#copied += count;
    const end = this.replyBytes(this.#copied);
    if (end - at <= SHORT_BYTES) copyRange(this.#outbox, at, end, output);
    else {
      const replies = new Uint8Array(this.lane.buffer, this.#outboxAt + at, end - at);
      const to = output.extend(end - at);
      copyShared(output.bytes, to, replies);
    }
  }
}

/** The keys are the arguments from 1 on, with at least two bytes before each. */
export class Snapshot {
  readonly #lists: readonly KeyList[];

  constructor({ arenaLanes }: StoreLane) {
    this.#lists = arenaLanes.map((lane) => new KeyList(lane));
  }

  /** Copies the keys to the inboxes of their arenas. Returns false if they do not fit. */
  setKeys(args: CommandBytes): boolean {
    const lists = this.#lists;
    const from = startOf(args, 1) - PREFIX_BYTES;
    const names = args.bytes.subarray(from, endOf(args, args.count - 1));
    const namesAt = ENTRY_BYTES * args.count;
    if (namesAt + names.length > (lists[0] as KeyList).inbox.length) return false;
    for (const list of lists) list.clear();
    for (let n = 1; n < args.count; n++)
      this.#listOf(args, n).add(namesAt + startOf(args, n) - from, lengthOf(args, n));
    for (const { count, inbox } of lists) if (count > 0) copyShared(inbox, namesAt, names);
    return true;
  }

  #listOf(args: CommandBytes, n: number): KeyList {
    return this.#lists[arenaOfArgument(args, n, this.#lists.length)] as KeyList;
  }

  /**
   * Returns the number of keys that exist. Returns undefined if the gate is closed, a value is on
   * disk, or the replies exceed `maxBytes`.
   */
  read(database: number, form: Form, maxBytes: number, nowMs: number): number | undefined {
    let found = 0;
    let bytesLeft = maxBytes;
    for (const list of this.#lists) {
      if (list.count === 0) continue;
      const result = list.lane.readKeys(list.count, database, form, bytesLeft, nowMs);
      if (result === UNREAD) return undefined;
      found += result;
      if (form > FORM.count) bytesLeft -= list.replyBytes(list.count);
    }
    return found;
  }

  /** `isNext` means that the lanes have done nothing since `read`. */
  isUnchanged(database: number, isNext: boolean): boolean {
    for (const { lane, count } of this.#lists)
      if (count > 0 && !lane.areKeysUnchanged(count, database, isNext)) return false;
    return true;
  }

  /** Appends the values of the last `read`, in the order of the keys. */
  copyValues(args: CommandBytes, output: ReplyWriter): void {
    const first = this.#listOf(args, 1);
    if (first.count === args.count - 1) first.copyReplies(first.count, output);
    else for (let n = 1; n < args.count; n++) this.#listOf(args, n).copyReplies(1, output);
  }

  /**
   * Runs `read`, which uses the lanes for no other keys than these, and returns a status if it has
   * finished. The result is `changed` if one of them has changed meanwhile.
   */
  check<T>(database: number, keys: readonly Uint8Array[], nowMs: number, read: () => T) {
    // Reading any other key is an error.
    const storable = keys.filter((key) => key.length <= maxNameBytes(database, key));
    if (storable.length === 0) return read();
    const args = rangesOf([NO_NAME, ...storable]);
    if (!this.setKeys(args)) return 'changed';
    if (this.read(database, FORM.nothing, 0, nowMs) === undefined) return 'stalled';
    const result = read();
    if (typeof result !== 'number') return result;
    this.setKeys(args);
    return this.isUnchanged(database, false) ? result : 'changed';
  }
}
