/**
 * The value of a CALL or READ_CALL request: Redis commands that run as one unit on one node. The
 * request's key is the first key of the commands; it decides which node runs them.
 *
 *   value     [limits] | RESP version u8 | number of watched keys u32 | watched keys | commands
 *             | [slots]
 *   version   2 or 3, plus 128 if a blocking command is to leave elements to those that wait,
 *             plus 64 if the sender knows that the call uses no key but the request's
 *   limits    0 u8 | length u32 | JSON | origin, added by the receiving node
 *   origin    length u32 | JSON: the user and the address, for the audit log
 *   watched   version u64 | length u32 | key
 *   command   length u32 | the command in RESP, as an array of bulk strings
 *   slots     the slot of each key u16 | their number u16
 *
 * Only a *part* has slots, and FLAG_SLOTS. It is one node's share of a command on several slots
 * (`assembly/redis/forwardList.ts`), and only a peer may send it.
 */
import { SLOTS } from '../../base/slot.js';
import { chargeObjects } from '../../base/workBudget.js';
import { u16At, u32At, u64Of } from '../bytes.js';
import { FrameWriter } from '../frameWriter.js';
import type { ResponseReader } from '../responseReader.js';
import { RESPONSE_CURSOR } from '../wire.js';
import { decodeCommand, encodedSizeOf, writeCommand } from './command.js';
import type { RespVersion } from './reply.js';

export interface WatchedKey {
  readonly key: Uint8Array;
  /** 0n if the key was absent. */
  readonly version: bigint;
}

/**
 * The response has the status OK and one encoded reply for each command, error replies included,
 * or VERSION_MISMATCH if a watched key has changed and nothing was run. The replies are plain RESP,
 * back to back. After an error status nothing was stored, except after OUTCOME_UNKNOWN.
 */
export interface Call {
  readonly version: RespVersion;
  /** The name and the arguments of each command. */
  readonly commands: readonly (readonly Uint8Array[])[];
  readonly watched: readonly WatchedKey[];
}

/**
 * The keys that the commands have found and not found. A response with the status OK has them in
 * its `CURSOR` field, as two u32, so that the node which received the call can count them.
 */
export interface Lookups {
  hits: number;
  misses: number;
}

/** Its byte arrays are views on the encoded value, and of the same class. */
export interface DecodedCall<Bytes extends Uint8Array> extends Call {
  readonly commands: readonly (readonly Bytes[])[];
  readonly watched: readonly (WatchedKey & { readonly key: Bytes })[];
}

/** A call whose commands are written separately, and take `commandBytes`. */
export interface CallHead extends Omit<Call, 'commands'> {
  readonly commandBytes: number;
  /** Its blocking command has not been given a turn, and will wait if it gets nothing. */
  readonly mayBlock?: boolean;
  /** Only for a part. `writeSlots` must follow its command. */
  readonly slots?: readonly number[] | undefined;
}

/** The offsets of the limits (`security/callLimits.ts`) and of the origin in a CALL's value. */
export interface CallPrefix {
  readonly limitsAt: number;
  readonly limitsEnd: number;
  /** Apart from the limits, so that the clients of one user share the parsed limits. */
  readonly originAt: number;
  readonly end: number;
}

export const NOT_WATCHING = [] as const;

/** Ends the error that every command of a call gets when the call exceeds a limit. */
export const NOTHING_STORED = '; nothing was stored';

const LIMITS_TAG = 0;
const MAY_BLOCK = 0x80;
const ONE_KEY = 0x40;
const LENGTH_BYTES = 4;
export const SLOT_BYTES = 2;
const VERSION_BYTES = 8;
const HITS_BEFORE_BODY = 8;
const MISSES_BEFORE_BODY = 4;

function writeBytes(writer: FrameWriter, bytes: Uint8Array): void {
  writer.u32(bytes.length);
  writer.data(bytes);
}

/** The size of the value of a CALL without limits. */
export function valueSizeOf({ watched, commandBytes, slots }: Omit<CallHead, 'version'>): number {
  let bytes = 1 + LENGTH_BYTES + commandBytes;
  if (slots !== undefined) bytes += SLOT_BYTES * (slots.length + 1);
  for (const { key } of watched) bytes += VERSION_BYTES + LENGTH_BYTES + key.length;
  return bytes;
}

/** Appends the part of a CALL's value that precedes its commands. */
export function writeCallHead(
  writer: FrameWriter,
  { version, watched, mayBlock }: Omit<CallHead, 'commandBytes'>,
): void {
  writer.u8(mayBlock ? version | MAY_BLOCK : version);
  writer.u32(watched.length);
  for (const { key, version } of watched) {
    writer.bigU64(version);
    writeBytes(writer, key);
  }
}

/** Returns the value of a CALL in a new buffer. */
export function encodeCall(call: Call): Uint8Array<ArrayBuffer> {
  const commandBytes = call.commands.reduce(
    (sum, args) => sum + LENGTH_BYTES + encodedSizeOf(args),
    0,
  );
  const writer = new FrameWriter(valueSizeOf({ watched: call.watched, commandBytes }));
  writeCallHead(writer, call);
  for (const args of call.commands) {
    writer.u32(encodedSizeOf(args));
    writeCommand(writer, args);
  }
  return writer.frame();
}

/** The bytes that go in front of a CALL's value to restrict it. */
export function encodeLimits(json: Uint8Array, origin: Uint8Array): Uint8Array {
  const writer = new FrameWriter(1 + 2 * LENGTH_BYTES + json.length + origin.length);
  writer.u8(LIMITS_TAG);
  writeBytes(writer, json);
  writeBytes(writer, origin);
  return writer.frame();
}

/** Whether the value that starts at `at` begins with limits. */
export function hasLimits(bytes: Uint8Array, at: number): boolean {
  return bytes[at] === LIMITS_TAG;
}

/** Counts the commands of a value that has no limits and may be malformed. */
export function countCommands(value: Uint8Array): number {
  let at = 1 + LENGTH_BYTES;
  for (let left = at > value.length ? 0 : u32At(value, 1); left > 0 && at < value.length; left--)
    at = endOfField(value, at + VERSION_BYTES, value.length);
  let count = 0;
  for (; at < value.length; count++) at = endOfField(value, at, value.length);
  return count;
}

/** The end of the length and bytes at `at`. It is beyond `end` if they are truncated. */
function endOfField(bytes: Uint8Array, at: number, end: number): number {
  const start = at + LENGTH_BYTES;
  return start > end ? start : start + u32At(bytes, at);
}

/** The limits in front of the value `bytes[at, end)`, if any. Truncated ones are empty. */
export function decodeLimits(bytes: Uint8Array, at: number, end: number): CallPrefix | undefined {
  if (at === end || !hasLimits(bytes, at)) return undefined;
  const limitsEnd = endOfField(bytes, at + 1, end);
  const originEnd = endOfField(bytes, limitsEnd, end);
  if (originEnd > end) return { limitsAt: end, limitsEnd: end, originAt: end, end };
  const limitsAt = at + 1 + LENGTH_BYTES;
  return { limitsAt, limitsEnd, originAt: limitsEnd + LENGTH_BYTES, end: originEnd };
}

/** Where the slots of the part with the value `bytes[at, end)` start; `at` if it is too short. */
export function slotsOffsetOf(bytes: Uint8Array, at: number, end: number): number {
  return Math.max(at, end - SLOT_BYTES * (1 + u16At(bytes, end - SLOT_BYTES)));
}

/** Ends the value of a part. */
export function writeSlots(writer: FrameWriter, slots: readonly number[]): void {
  for (const slot of slots) writer.u16(slot);
  writer.u16(slots.length);
}

/** The slots of the part with the value `bytes[at, end)`. */
export function slotsOf(bytes: Uint8Array, at: number, end: number): number[] {
  const slots: number[] = [];
  for (let it = slotsOffsetOf(bytes, at, end); it < end - SLOT_BYTES; it += SLOT_BYTES)
    slots.push(u16At(bytes, it) % SLOTS);
  return slots;
}

/** Whether the value at `at` has no limits, and says that it uses only the request's key. */
export function isMarkedOneKey(bytes: Uint8Array, at: number): boolean {
  return ((bytes[at] as number) & ONE_KEY) !== 0;
}

/** Whether the value `bytes[at, end)` watches keys. A `CallReader` would decode them all. */
export function hasWatches(bytes: Uint8Array, at: number, end: number): boolean {
  return u32At(bytes, (decodeLimits(bytes, at, end)?.end ?? at) + 1) !== 0;
}

/**
 * A cursor over the commands of the value `bytes[at, end)`, which it does not look into. It charges
 * the running budget for the watched keys, and so may throw `OverBudgetError`.
 */
export class CallReader<Bytes extends Uint8Array> {
  readonly bytes: Bytes;
  /** The bounds of the current command. */
  commandAt = 0;
  commandEnd = 0;
  readonly version: RespVersion;
  readonly mayBlock: boolean;
  readonly watched: DecodedCall<Bytes>['watched'];
  /** Known once `next` has returned false. */
  isMalformed: boolean;
  #at: number;
  readonly #end: number;

  constructor(bytes: Bytes, at: number, end: number) {
    const versionAt = decodeLimits(bytes, at, end)?.end ?? at;
    const version = (bytes[versionAt] as number) & ~(MAY_BLOCK | ONE_KEY);
    this.mayBlock = ((bytes[versionAt] as number) & MAY_BLOCK) !== 0;
    this.bytes = bytes;
    this.version = version === 3 ? 3 : 2;
    this.isMalformed = version !== this.version;
    this.#at = versionAt + 1;
    this.#end = end;
    const count = this.#readCount(VERSION_BYTES + LENGTH_BYTES);
    this.watched = count === 0 ? NOT_WATCHING : this.#readWatched(count);
  }

  /** The number of entries of a list, each of at least `minBytes`; 0 if they cannot be there. */
  #readCount(minBytes: number): number {
    const at = this.#at;
    this.#at += LENGTH_BYTES;
    const count = this.#at > this.#end ? 0 : u32At(this.bytes, at);
    this.isMalformed ||= count * minBytes > this.#end - this.#at;
    if (this.isMalformed) return 0;
    chargeObjects(count);
    return count;
  }

  #readWatched(count: number): DecodedCall<Bytes>['watched'] {
    const { bytes } = this;
    const watched: (WatchedKey & { key: Bytes })[] = [];
    while (watched.length < count) {
      const at = this.#at;
      this.#at = endOfField(bytes, at + VERSION_BYTES, this.#end);
      this.isMalformed = this.#at > this.#end;
      if (this.isMalformed) break;
      const key = bytes.subarray(at + VERSION_BYTES + LENGTH_BYTES, this.#at) as Bytes;
      watched.push({ version: u64Of(u32At(bytes, at), u32At(bytes, at + 4)), key });
    }
    return watched;
  }

  /** Whether the current command is the last. */
  get isAtEnd(): boolean {
    return this.#at === this.#end;
  }

  /** Advances to the next command; false after the last one, or at a truncated one. */
  next(): boolean {
    if (this.isMalformed || this.isAtEnd) return false;
    this.commandAt = this.#at + LENGTH_BYTES;
    this.commandEnd = endOfField(this.bytes, this.#at, this.#end);
    this.#at = this.commandEnd;
    this.isMalformed = this.#at > this.#end;
    return !this.isMalformed;
  }
}

/** Fills in the field of a response whose body starts at `bodyAt`. */
export function writeLookups(view: DataView, bodyAt: number, { hits, misses }: Lookups): void {
  view.setInt32(bodyAt - HITS_BEFORE_BODY, hits, true);
  view.setInt32(bodyAt - MISSES_BEFORE_BODY, misses, true);
}

/** For the response to a CALL, like the next one. */
export function hitsOf({ flags, view, bodyAt }: ResponseReader): number {
  return flags & RESPONSE_CURSOR ? view.getInt32(bodyAt - HITS_BEFORE_BODY, true) : 0;
}

export function missesOf({ flags, view, bodyAt }: ResponseReader): number {
  return flags & RESPONSE_CURSOR ? view.getInt32(bodyAt - MISSES_BEFORE_BODY, true) : 0;
}

/** Returns undefined if the value is malformed. Charges like `CallReader`. */
export function decodeCall<Bytes extends Uint8Array>(bytes: Bytes): DecodedCall<Bytes> | undefined {
  const reader = new CallReader(bytes, 0, bytes.length);
  const { version, watched } = reader;
  const commands: Bytes[][] = [];
  while (reader.next()) {
    const args = decodeCommand(bytes, reader.commandAt, reader.commandEnd);
    if (args === undefined) return undefined;
    commands.push(args);
  }
  return reader.isMalformed ? undefined : { version, commands, watched };
}
