/**
 * The value of a CALL request: Redis commands that run as one unit on one node. The request's key
 * is the first key of the commands; it decides which node runs them.
 *
 *   value     [limits] | RESP version u8 | number of watched keys u32 | watched keys | commands
 *   limits    0 u8 | length u32 | JSON | origin, added by the receiving node
 *   origin    length u32 | JSON: the user and the address, for the audit log
 *   watched   version u64 | length u32 | key
 *   command   number of arguments u32 | for each, including the name: length u32 | bytes
 */
import { chargeObjects } from '../../base/workBudget.js';
import { u32At, u64Of } from '../bytes.js';
import { FrameWriter } from '../frameWriter.js';
import type { ResponseReader } from '../responseReader.js';
import { RESPONSE_CURSOR } from '../wire.js';
import type { RespVersion } from './reply.js';
import { copyRange } from './replyWriter.js';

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
}

/** A command in a buffer: argument `n` is `bytes[bounds[2n], bounds[2n + 1])`, the name first. */
export interface CommandBytes {
  readonly bytes: Uint8Array;
  readonly bounds: ArrayLike<number>;
  readonly count: number;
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
const LENGTH_BYTES = 4;
const VERSION_BYTES = 8;
const HITS_BEFORE_BODY = 8;
const MISSES_BEFORE_BODY = 4;

function writeBytes(writer: FrameWriter, bytes: Uint8Array): void {
  writer.u32(bytes.length);
  writer.data(bytes);
}

/** The size of the value of a CALL without limits. */
export function valueSizeOf({ watched, commandBytes }: Omit<CallHead, 'version'>): number {
  let bytes = 1 + LENGTH_BYTES + commandBytes;
  for (const { key } of watched) bytes += VERSION_BYTES + LENGTH_BYTES + key.length;
  return bytes;
}

/** The bytes that `writeCommands` appends. */
export function commandsSizeOf(commands: Call['commands']): number {
  let bytes = 0;
  for (const args of commands) {
    bytes += LENGTH_BYTES;
    for (const { length } of args) bytes += LENGTH_BYTES + length;
  }
  return bytes;
}

/** Appends the part of a CALL's value that precedes its commands. */
export function writeCallHead(
  writer: FrameWriter,
  { version, watched }: Omit<Call, 'commands'>,
): void {
  writer.u8(version);
  writer.u32(watched.length);
  for (const { key, version } of watched) {
    writer.bigU64(version);
    writeBytes(writer, key);
  }
}

export function writeCommands(writer: FrameWriter, commands: Call['commands']): void {
  for (const args of commands) {
    writer.u32(args.length);
    for (const argument of args) writeBytes(writer, argument);
  }
}

/** The bytes that `writeCommand` appends, up to the end of the first `count` arguments. */
export function encodedSizeOf(
  command: CommandBytes,
  leading: readonly Uint8Array[],
  count = command.count,
): number {
  const { bounds } = command;
  let bytes = LENGTH_BYTES * (1 + count);
  for (const { length } of leading) bytes += length;
  for (let n = leading.length; n < count; n++)
    bytes += (bounds[2 * n + 1] as number) - (bounds[2 * n] as number);
  return bytes;
}

/** Appends a command, with `leading` in place of as many of its first arguments. */
export function writeCommand(
  writer: FrameWriter,
  { view, bounds, count }: CommandBytes & { readonly view: DataView },
  leading: readonly Uint8Array[],
): void {
  writer.u32(count);
  for (const argument of leading) writeBytes(writer, argument);
  for (let n = leading.length; n < count; n++) {
    const at = bounds[2 * n] as number;
    const end = bounds[2 * n + 1] as number;
    writer.u32(end - at);
    copyRange(view, at, end, writer);
  }
}

/** The arguments of a command that `writeCommand` has encoded, as views. */
export function decodeCommand<Bytes extends Uint8Array>(bytes: Bytes): Bytes[] {
  const args: Bytes[] = [];
  for (let at = LENGTH_BYTES; at < bytes.length; ) {
    const end = endOfField(bytes, at, bytes.length);
    args.push(bytes.subarray(at + LENGTH_BYTES, end) as Bytes);
    at = end;
  }
  return args;
}

/** Returns the value of a CALL in a new buffer. */
export function encodeCall(call: Call): Uint8Array<ArrayBuffer> {
  const writer = new FrameWriter(64);
  writeCallHead(writer, call);
  writeCommands(writer, call.commands);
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
  let at = 1;
  const skipList = (fixedBytes: number): void => {
    let left = at + LENGTH_BYTES <= value.length ? u32At(value, at) : 0;
    for (at += LENGTH_BYTES; left > 0 && at + fixedBytes + LENGTH_BYTES <= value.length; left--)
      at += fixedBytes + LENGTH_BYTES + u32At(value, at + fixedBytes);
  };
  skipList(VERSION_BYTES);
  let count = 0;
  for (; at < value.length; count++) skipList(0);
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

/**
 * A cursor over the commands of the value `bytes[at, end)`. It creates no object for an argument,
 * but charges the running budget for one, and so may throw `OverBudgetError`.
 */
export class CallReader<Bytes extends Uint8Array> implements CommandBytes {
  readonly bytes: Bytes;
  bounds: number[] = [];
  count = 0;
  readonly version: RespVersion;
  readonly watched: DecodedCall<Bytes>['watched'];
  /** Known once `next` has returned false. */
  isMalformed: boolean;
  #at: number;
  readonly #end: number;

  constructor(bytes: Bytes, at: number, end: number) {
    const versionAt = decodeLimits(bytes, at, end)?.end ?? at;
    const version = bytes[versionAt];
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

  /** Advances to the next command; false after the last one, or at a malformed one. */
  next(): boolean {
    const end = this.#end;
    if (this.isMalformed || this.#at === end) return false;
    chargeObjects(1);
    const count = this.#readCount(LENGTH_BYTES);
    if (this.bounds.length < 2 * count) this.bounds = new Array<number>(2 * count);
    const { bytes, bounds } = this;
    let at = this.#at;
    for (let n = 0; n < count && at <= end; n++) {
      bounds[2 * n] = at + LENGTH_BYTES;
      at = endOfField(bytes, at, end);
      bounds[2 * n + 1] = at;
    }
    this.#at = at;
    this.count = count;
    this.isMalformed = count === 0 || at > end;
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
  const argumentAt = (_: unknown, n: number) =>
    bytes.subarray(reader.bounds[2 * n], reader.bounds[2 * n + 1]);
  const commands: Bytes[][] = [];
  while (reader.next()) commands.push(Array.from({ length: reader.count }, argumentAt) as Bytes[]);
  return reader.isMalformed ? undefined : { version, commands, watched };
}
