/**
 * The fast path: translates the commonest commands from the parser's bytes to native requests, and
 * their responses to replies, without allocating. It takes only the forms whose replies are certain
 * to equal those of the `KeyspaceCommand`; every other form, valid or not, travels as a CALL.
 */
import { needsPrefix, PREFIX_BYTES, PREFIX_MARK } from '../../base/databases.js';
import type { Limits } from '../../pipeline/limits.js';
import { requiredPermissions } from '../../protocol/commands.js';
import type { FrameWriter } from '../../protocol/frameWriter.js';
import { error } from '../../protocol/resp/reply.js';
import { copyRange, type ReplyWriter } from '../../protocol/resp/replyWriter.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  FIELD_BYTES,
  FLAG_DELTA,
  FLAG_EXPIRY,
  FLAG_IF_ABSENT,
  FLAG_IF_PRESENT,
  FLAG_NO_VALUE,
  FLAG_TTL,
  MAX_KEY_BYTES,
  MAX_TTL_MS,
  OP_DELETE,
  OP_GET,
  OP_INCR,
  OP_SET,
  REQUEST_HEADER_BYTES,
} from '../../protocol/wire.js';
import type { CommandParser } from './commandParser.js';
import { statusErrorText } from './errorReplies.js';

/** How a response becomes a reply. The request id carries it, so nothing is kept per request. */
export const REPLY_KIND = {
  bulk: 0,
  ok: 1,
  count: 2,
  integer: 3,
  encoded: 4,
  callback: 5,
} as const;
export const REPLY_KIND_BITS = 3;

const { OK, NOT_FOUND, EXISTS } = STATUS;
const TWO_32 = 2 ** 32;
/** A number with this many digits is exact as a double. */
const MAX_DIGITS = 15;
/** An absolute expiry nearer than this may have passed when the request runs. */
const EXPIRY_MARGIN_MS = 1000;

/** A word of up to six letters as a small integer, ignoring case; 0 for any other bytes. */
function wordAt(bytes: Uint8Array, at: number, end: number): number {
  if (end - at > 6) return 0;
  let word = 0;
  for (let n = at; n < end; n++) {
    const letter = ((bytes[n] as number) | 0x20) - 0x60;
    if (letter < 1 || letter > 26) return 0;
    word = (word << 5) | letter;
  }
  return word;
}

const wordOf = (text: string): number => wordAt(Buffer.from(text), 0, text.length);
const [EX, PX, EXAT, PXAT, NX, XX] = ['ex', 'px', 'exat', 'pxat', 'nx', 'xx'].map(wordOf);

function wordArgument({ bytes, bounds }: CommandParser, n: number): number {
  return wordAt(bytes, bounds[2 * n] as number, bounds[2 * n + 1] as number);
}

/** A positive integer in its shortest form, or 0 if the argument is anything else. */
function positiveArgument({ bytes, bounds }: CommandParser, n: number): number {
  const at = bounds[2 * n] as number;
  const end = bounds[2 * n + 1] as number;
  if (end - at > MAX_DIGITS || bytes[at] === 0x30) return 0;
  let value = 0;
  for (let index = at; index < end; index++) {
    const digit = (bytes[index] as number) - 0x30;
    if (digit < 0 || digit > 9) return 0;
    value = value * 10 + digit;
  }
  return value;
}

export interface NativeCommand {
  readonly name: string;
  /** The `PERMISSION` bit that it needs. */
  readonly permission: number;
  readonly opcode: number;
  readonly replyKind: number;
  readonly flags: number;
  /** The number of arguments of the form that is translated; 0 for SET, which has options. */
  readonly count: number;
  /** The position of the value, or 0. */
  readonly valueAt: number;
  /** The factor from the argument after the key to the TTL in milliseconds, or to the delta. */
  readonly scale: number;
}

function native(name: string, opcode: number, traits: Partial<NativeCommand>): NativeCommand {
  const { replyKind = REPLY_KIND.count, flags = 0, count = 2, valueAt = 0, scale = 0 } = traits;
  const permission = requiredPermissions(opcode, flags);
  return { name, permission, opcode, replyKind, flags, count, valueAt, scale };
}

const SET_WITH_TTL = { replyKind: REPLY_KIND.ok, flags: FLAG_TTL, count: 4, valueAt: 3 };
const COUNTER = { replyKind: REPLY_KIND.integer, flags: FLAG_DELTA };

const GET = native('get', OP_GET, { replyKind: REPLY_KIND.bulk });
const GET_WORD = wordOf('get');
const BY_WORD = new Map(
  [
    native('set', OP_SET, { replyKind: REPLY_KIND.ok, count: 0, valueAt: 2 }),
    native('setex', OP_SET, { ...SET_WITH_TTL, scale: 1000 }),
    native('psetex', OP_SET, { ...SET_WITH_TTL, scale: 1 }),
    native('setnx', OP_SET, { flags: FLAG_IF_ABSENT, count: 3, valueAt: 2 }),
    native('del', OP_DELETE, {}),
    native('unlink', OP_DELETE, {}),
    native('exists', OP_GET, { flags: FLAG_NO_VALUE }),
    native('incr', OP_INCR, { ...COUNTER, scale: 1 }),
    native('decr', OP_INCR, { ...COUNTER, scale: -1 }),
    native('incrby', OP_INCR, { ...COUNTER, count: 3, scale: 1 }),
    native('decrby', OP_INCR, { ...COUNTER, count: 3, scale: -1 }),
  ].map((command) => [wordOf(command.name), command]),
);

/** Reused for every command of a thread: `translate` fills it, and `encode` appends it. */
export class NativeRequest {
  readonly #limits: Limits;
  readonly #nowMs: () => number;
  #flags = 0;
  /** No form has more than one optional field. */
  #field = 0;

  constructor(limits: Limits, nowMs: () => number) {
    this.#limits = limits;
    this.#nowMs = nowMs;
  }

  /** Returns undefined unless the parser's current command has a native form. */
  translate(parser: CommandParser): NativeCommand | undefined {
    const { count, bounds } = parser;
    const word = wordArgument(parser, 0);
    const command = word === GET_WORD ? GET : BY_WORD.get(word);
    if (command === undefined) return undefined;
    if (command.count === 0 ? count < 3 : count !== command.count) return undefined;
    const keyBytes = (bounds[3] as number) - (bounds[2] as number);
    if (keyBytes === 0 || keyBytes > MAX_KEY_BYTES - PREFIX_BYTES) return undefined;
    this.#flags = command.flags;
    this.#field = 0;
    return command === GET || this.#translateArguments(parser, command) ? command : undefined;
  }

  #translateArguments(parser: CommandParser, command: NativeCommand): boolean {
    const { count, bounds } = parser;
    const { valueAt, scale } = command;
    const valueBytes = (bounds[2 * valueAt + 1] as number) - (bounds[2 * valueAt] as number);
    if (valueBytes > this.#limits.maxValueBytes) return false;
    if (command.count === 0) return this.#translateSetOptions(parser);
    if (scale === 0) return true;
    this.#field = count === 2 ? scale : scale * positiveArgument(parser, 2);
    return this.#field !== 0 && (command.opcode === OP_INCR || this.#field <= MAX_TTL_MS);
  }

  #translateSetOptions(parser: CommandParser): boolean {
    for (let n = 3; n < parser.count; n++) {
      const word = wordArgument(parser, n);
      if (word === NX || word === XX) {
        if (this.#flags & (FLAG_IF_ABSENT | FLAG_IF_PRESENT)) return false;
        this.#flags |= word === NX ? FLAG_IF_ABSENT : FLAG_IF_PRESENT;
        continue;
      }
      const isAbsolute = word === EXAT || word === PXAT;
      if (!(isAbsolute || word === EX || word === PX)) return false;
      if (this.#field !== 0 || ++n === parser.count) return false;
      this.#field = positiveArgument(parser, n) * (word === EX || word === EXAT ? 1000 : 1);
      this.#flags |= isAbsolute ? FLAG_EXPIRY : FLAG_TTL;
      const marginMs = isAbsolute ? EXPIRY_MARGIN_MS : 0;
      const ttlMs = isAbsolute ? this.#field - this.#nowMs() : this.#field;
      if (ttlMs <= marginMs || ttlMs > MAX_TTL_MS - marginMs) return false;
    }
    return true;
  }

  /** Appends the request for the command that `translate` has just returned. */
  encode(
    frame: FrameWriter,
    parser: CommandParser,
    command: NativeCommand,
    id: number,
    database: number,
  ): void {
    const { view: source, bounds } = parser;
    const keyAt = bounds[2] as number;
    const keyEnd = bounds[3] as number;
    const valueAt = bounds[2 * command.valueAt] as number;
    const valueEnd = command.valueAt === 0 ? valueAt : (bounds[2 * command.valueAt + 1] as number);
    const prefixBytes = needsPrefix(database, parser.bytes, keyAt, keyEnd) ? PREFIX_BYTES : 0;
    const keyBytes = prefixBytes + keyEnd - keyAt;
    frame.reserve(REQUEST_HEADER_BYTES + FIELD_BYTES + keyBytes + valueEnd - valueAt);
    const { view, at: start } = frame;
    view.setInt32(start + 4, id, true);
    view.setInt32(start + 8, command.opcode, true);
    view.setInt32(start + 12, this.#flags | (keyBytes << 16), true);
    view.setInt32(start + 16, 0, true);
    let at = start + REQUEST_HEADER_BYTES;
    const field = this.#field;
    if (field !== 0) {
      view.setInt32(at, field | 0, true);
      view.setInt32(at + 4, Math.floor(field / TWO_32), true);
      at += FIELD_BYTES;
    }
    if (prefixBytes !== 0) view.setUint16(at, PREFIX_MARK | (database << 8), true);
    frame.at = at + prefixBytes;
    copyRange(source, keyAt, keyEnd, frame);
    if (valueEnd > valueAt) copyRange(source, valueAt, valueEnd, frame);
    view.setInt32(start, frame.at - start, true);
  }
}

/** Writes the reply for a response of any kind but `callback`. */
export function writeNativeReply(
  writer: ReplyWriter,
  kind: number,
  response: ResponseReader,
): void {
  const { status, view, bodyAt, bodyEnd } = response;
  if (status !== OK) {
    if (status !== NOT_FOUND && status !== EXISTS) writer.write(error(statusErrorText(status)));
    else if (kind === REPLY_KIND.count) writer.ascii(':0\r\n');
    else writer.null();
  } else if (kind === REPLY_KIND.bulk) writer.bulkRange(view, bodyAt, bodyEnd);
  else if (kind === REPLY_KIND.ok) writer.ascii('+OK\r\n');
  else if (kind === REPLY_KIND.count) writer.ascii(':1\r\n');
  else {
    if (kind === REPLY_KIND.integer) writer.ascii(':');
    writer.reserve(bodyEnd - bodyAt);
    copyRange(view, bodyAt, bodyEnd, writer);
    if (kind === REPLY_KIND.integer) writer.ascii('\r\n');
  }
}
