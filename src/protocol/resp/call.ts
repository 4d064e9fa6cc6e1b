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
import { type ArgumentRanges, appendArgument, lengthOf } from './argumentRanges.js';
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

/** Its byte arrays are views on the encoded value, and of the same class. */
export interface DecodedCall<Bytes extends Uint8Array> extends Call {
  readonly commands: readonly (readonly Bytes[])[];
  readonly watched: readonly (WatchedKey & { readonly key: Bytes })[];
}

export interface CallPrefix<Bytes extends Uint8Array> {
  /** See `security/callLimits.ts`. */
  readonly limits?: Bytes;
  /** Apart from the limits, so that the clients of one user share the parsed limits. */
  readonly origin?: Bytes;
}

/** Ends the error that every command of a call gets when the call exceeds a limit. */
export const NOTHING_STORED = '; nothing was stored';

const LIMITS_TAG = 0;
const LENGTH_BYTES = 4;
const VERSION_BYTES = 8;

function writeLength(writer: FrameWriter, length: number): void {
  writer.reserve(LENGTH_BYTES);
  writer.view.setUint32(writer.at, length, true);
  writer.at += LENGTH_BYTES;
}

function writeBytes(writer: FrameWriter, bytes: Uint8Array): void {
  writeLength(writer, bytes.length);
  writer.data(bytes);
}

function writeByte(writer: FrameWriter, byte: number): void {
  writer.reserve(1);
  writer.bytes[writer.at++] = byte;
}

/** Appends the value of a CALL. After `encodeRequest`, the caller must correct its size. */
export function writeCall(writer: FrameWriter, { version, commands, watched }: Call): void {
  writeByte(writer, version);
  writeLength(writer, watched.length);
  for (const { key, version } of watched) {
    writer.reserve(VERSION_BYTES);
    writer.bigU64(version);
    writeBytes(writer, key);
  }
  for (const args of commands) {
    writeLength(writer, args.length);
    for (const argument of args) writeBytes(writer, argument);
  }
}

/** Returns the value of a CALL in a new buffer. `writeCall` saves that allocation. */
export function encodeCall(call: Call): Uint8Array<ArrayBuffer> {
  const writer = new FrameWriter(64);
  writeCall(writer, call);
  return writer.frame();
}

/** The bytes that go in front of a CALL's value to restrict it. */
export function encodeLimits(json: Uint8Array, origin: Uint8Array): Uint8Array {
  const writer = new FrameWriter(1 + 2 * LENGTH_BYTES + json.length + origin.length);
  writeByte(writer, LIMITS_TAG);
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

/** The limits in front of the value that starts at `at`, without decoding its commands. */
export function decodeLimits<Bytes extends Uint8Array>(
  bytes: Bytes,
  at: number,
): CallPrefix<Bytes> {
  return new Cursor(bytes, at).prefix();
}

/** Reading beyond the end sets `isTruncated` and yields zeros. */
class Cursor<Bytes extends Uint8Array> {
  at: number;
  isTruncated = false;
  readonly #bytes: Bytes;

  constructor(bytes: Bytes, at: number) {
    this.#bytes = bytes;
    this.at = at;
  }

  #skip(length: number): number {
    const { at } = this;
    this.isTruncated ||= length > this.#bytes.length - at;
    this.at = this.isTruncated ? this.#bytes.length : at + length;
    return at;
  }

  u8(): number {
    return this.#bytes[this.#skip(1)] ?? 0;
  }

  u32(): number {
    const at = this.#skip(LENGTH_BYTES);
    return this.isTruncated ? 0 : u32At(this.#bytes, at);
  }

  bytes(): Bytes {
    chargeObjects(1);
    const at = this.#skip(this.u32());
    return this.#bytes.subarray(at, this.at) as Bytes;
  }

  prefix(): CallPrefix<Bytes> {
    if (!hasLimits(this.#bytes, this.at)) return {};
    this.u8();
    return { limits: this.bytes(), origin: this.bytes() };
  }
}

/**
 * Decodes `bytes` from `at` to their end. Returns undefined if they are malformed, and throws
 * `OverBudgetError` if they hold more arguments than the running budget allows.
 */
export function decodeCall<Bytes extends Uint8Array>(
  bytes: Bytes,
  at = 0,
): DecodedCall<Bytes> | undefined {
  const cursor = new Cursor(bytes, at);
  cursor.prefix();
  const version = cursor.u8();
  if (version !== 2 && version !== 3) return undefined;
  const watched: (WatchedKey & { key: Bytes })[] = [];
  for (let left = cursor.u32(); left > 0 && !cursor.isTruncated; left--)
    watched.push({ version: u64Of(cursor.u32(), cursor.u32()), key: cursor.bytes() });
  const commands: Bytes[][] = [];
  while (cursor.at < bytes.length) {
    chargeObjects(1);
    const args: Bytes[] = [];
    for (let left = cursor.u32(); left > 0 && !cursor.isTruncated; left--)
      args.push(cursor.bytes());
    if (args.length === 0) return undefined;
    commands.push(args);
  }
  return cursor.isTruncated ? undefined : { version, commands, watched };
}

/** `writeCall` for one command, or for those of its arguments that are `selected`. */
export function writeSingleCommand(
  writer: FrameWriter,
  version: RespVersion,
  args: ArgumentRanges,
  selected?: readonly number[],
): void {
  const count = selected?.length ?? args.count;
  writeByte(writer, version);
  writeLength(writer, 0);
  writeLength(writer, count);
  for (let index = 0; index < count; index++) {
    const n = selected?.[index] ?? index;
    writeLength(writer, lengthOf(args, n));
    appendArgument(writer, args, n);
  }
}

const NO_BYTES = new Uint8Array(0);
const NO_VIEW = new DataView(NO_BYTES.buffer);

/** Decodes, in place, a call that has one command and watches nothing. */
export class SingleCommand implements ArgumentRanges {
  bytes: Uint8Array = NO_BYTES;
  view: DataView = NO_VIEW;
  readonly bounds: Int32Array;
  count = 0;
  version: RespVersion = 2;

  constructor(maxArguments: number) {
    this.bounds = new Int32Array(2 * maxArguments);
  }

  /** Takes the value from `start` to the end of `bytes`. Returns false for any other call. */
  decode(bytes: Uint8Array, view: DataView, start: number): boolean {
    const { bounds } = this;
    const end = bytes.length;
    let at = start;
    if (hasLimits(bytes, at)) {
      at++;
      for (let n = 0; n < 2; n++)
        at += LENGTH_BYTES + (at + LENGTH_BYTES <= end ? view.getUint32(at, true) : 0);
    }
    if (at + 1 + 2 * LENGTH_BYTES > end) return false;
    const version = bytes[at];
    if ((version !== 2 && version !== 3) || view.getUint32(at + 1, true) !== 0) return false;
    const count = view.getUint32(at + 1 + LENGTH_BYTES, true);
    if (count === 0 || 2 * count > bounds.length) return false;
    at += 1 + 2 * LENGTH_BYTES;
    for (let n = 0; n < count; n++) {
      if (at + LENGTH_BYTES > end) return false;
      bounds[2 * n] = at + LENGTH_BYTES;
      at += LENGTH_BYTES + view.getUint32(at, true);
      bounds[2 * n + 1] = at;
    }
    this.bytes = bytes;
    this.view = view;
    this.count = count;
    this.version = version;
    return at === end;
  }

  /** Drops the reference to the request so that it can be garbage collected. */
  release(): void {
    this.bytes = NO_BYTES;
    this.view = NO_VIEW;
  }
}
