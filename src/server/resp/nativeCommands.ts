/**
 * The fast path: translates the common commands on one key from the parser's bytes to native
 * requests, without allocating. It takes only the forms whose replies are certain to equal those of
 * the `KeyspaceCommand`; every other form, valid or not, travels as a CALL.
 *
 * A command is a row of `NATIVE_COMMANDS`, with an encoder for the shape of its arguments and a
 * kind of reply (`nativeReplies.ts`).
 */
import type { Limits } from '../../pipeline/limits.js';
import { PERMISSION, requiredPermissions } from '../../protocol/commands.js';
import type { FrameWriter } from '../../protocol/frameWriter.js';
import {
  type ArgumentRanges,
  appendArgument,
  beginRequest,
  endOf,
  lengthOf,
  spanOf,
  startOf,
} from '../../protocol/resp/argumentRanges.js';
import * as wire from '../../protocol/wire.js';
import { NameTable } from '../../redis/engine/nameTable.js';
import { MAX_ELEMENTS } from './elementReplies.js';
import {
  type AppendElement,
  appendField,
  appendIndex,
  appendMember,
  appendScored,
  positiveArgument,
} from './nativeOperands.js';
import { REPLY_KIND, type ReplyKindName } from './nativeReplies.js';

/** Appends the request, except for `endRequest`. Returns false if this form is not translated. */
type Shape = (request: NativeRequest, args: ArgumentRanges) => boolean;

export interface NativeCommand {
  readonly name: string;
  /** The `PERMISSION` bits that it needs. */
  readonly permissions: number;
  readonly opcode: number;
  /** Those of every form. */
  readonly flags: number;
  /** The `TYPE_…` of a command on a collection; otherwise 0. */
  readonly type: number;
  /** A shape may choose another. */
  readonly replyKind: number;
  readonly shape: Shape;
}

/** How a number of seconds or milliseconds becomes the field of `flag`. */
interface TimeUnit {
  readonly flag: number;
  readonly ms: number;
}

const { FLAG_TTL, FLAG_EXPIRY, FLAG_NO_VALUE, FLAG_RETURN_OLD, MAX_TTL_MS } = wire;
const ENCODING_AT = wire.REQUEST_ENCODING_AT;
/** An absolute expiry nearer than this may have passed when the request runs. */
const EXPIRY_MARGIN_MS = 1000;

const EX: TimeUnit = { flag: FLAG_TTL, ms: 1000 };
const PX: TimeUnit = { flag: FLAG_TTL, ms: 1 };
const EXAT: TimeUnit = { flag: FLAG_EXPIRY, ms: 1000 };
const PXAT: TimeUnit = { flag: FLAG_EXPIRY, ms: 1 };

/** Returns a function that finds the meaning of argument `n` among the options. */
function optionsOf<T>(options: Record<string, T>) {
  const table = new NameTable(Object.entries(options).map(([name, value]) => ({ name, value })));
  return (args: ArgumentRanges, n: number): T | undefined =>
    table.find(args.bytes, startOf(args, n), endOf(args, n))?.value;
}

const timeOption = optionsOf({ ex: EX, px: PX, exat: EXAT, pxat: PXAT });
const setCondition = optionsOf({ nx: wire.FLAG_IF_ABSENT, xx: wire.FLAG_IF_PRESENT });
const expireCondition = optionsOf({ nx: wire.FLAG_IF_PERSISTENT, xx: wire.FLAG_IF_EXPIRING });
const getExCondition = optionsOf({ persist: wire.FLAG_IF_EXPIRING });

/** `key` */
const keyOnly: Shape = (request, args) => args.count === 2 && request.addKey(args);

/** `key value` */
const keyAndValue: Shape = (request, args) =>
  args.count === 3 && request.addKey(args) && request.addValue(args, 2);

/** `key value [NX | XX] [EX time | …]`, with the options in any order */
const valueAndOptions: Shape = (request, args) => {
  let hasCondition = false;
  for (let n = 3; n < args.count; n++) {
    const unit = timeOption(args, n);
    if (unit !== undefined) {
      if (++n === args.count || !request.setTime(args, n, unit)) return false;
    } else if (hasCondition || !request.setFlag(setCondition(args, n))) return false;
    else hasCondition = true;
  }
  return args.count >= 3 && request.addKey(args) && request.addValue(args, 2);
};

/** `key time value` */
const timeAndValue =
  (unit: TimeUnit): Shape =>
  (request, args) =>
    args.count === 4 &&
    request.setTime(args, 2, unit) &&
    request.addKey(args) &&
    request.addValue(args, 3);

/** `key time [NX | XX]` */
const timeAndCondition =
  (unit: TimeUnit): Shape =>
  (request, args) =>
    (args.count === 3 || (args.count === 4 && request.setFlag(expireCondition(args, 3)))) &&
    request.setTime(args, 2, unit) &&
    request.addKey(args);

/** `key PERSIST` or `key EX time | …` */
const expiryOption: Shape = (request, args) => {
  if (args.count === 3) return request.setFlag(getExCondition(args, 2)) && request.addKey(args);
  const unit = args.count === 4 ? timeOption(args, 2) : undefined;
  return unit !== undefined && request.setTime(args, 3, unit) && request.addKey(args);
};

/** `key`, for a change by `delta` */
const fixedDelta =
  (delta: number): Shape =>
  (request, args) =>
    args.count === 2 && request.setDelta(delta) && request.addKey(args);

/** `key amount` */
const signedAmount =
  (sign: number): Shape =>
  (request, args) =>
    args.count === 3 && request.setDelta(sign * positiveArgument(args, 2)) && request.addKey(args);

/** `key`, for the number of elements */
const countQuery: Shape = (request, args) =>
  args.count === 2 && request.addCollection(args) && request.addCode(wire.QUERY_COUNT);

/** `key member` */
const memberQuery: Shape = (request, args) =>
  args.count === 3 &&
  request.addCollection(args) &&
  request.addCode(wire.QUERY_FIND) &&
  request.addValue(args, 2);

/** `key index` */
const indexQuery: Shape = (request, args) =>
  args.count === 3 &&
  request.addCollection(args) &&
  request.addCode(wire.QUERY_RANGE) &&
  appendIndex(request.frame, args, 2) &&
  request.addNumber(1);

/** `key element…`, where an element is `width` arguments and becomes the operation `code` */
const elements =
  (code: number, width: number, append: AppendElement, maxCount = MAX_ELEMENTS): Shape =>
  (request, args) => {
    const operands = args.count - 2;
    if (operands === 0 || operands % width !== 0 || operands > maxCount * width) return false;
    if (!request.addCollection(args)) return false;
    for (let n = 2; n < args.count; n += width) {
      request.addCode(code);
      if (!append(request.frame, args, n)) return false;
    }
    return true;
  };

/** `key index element` */
const indexAndElement: Shape = (request, args) =>
  args.count === 4 &&
  request.addCollection(args) &&
  request.addCode(wire.EDIT_SET) &&
  appendIndex(request.frame, args, 2) &&
  appendMember(request.frame, args, 3);

/** `key [count]` */
const optionalCount =
  (code: number, replyWithCount: ReplyKindName): Shape =>
  (request, args) => {
    const count = args.count === 2 ? 1 : positiveArgument(args, 2);
    if (args.count > 3 || count === 0 || count > MAX_ELEMENTS) return false;
    if (args.count === 3) request.replyKind = REPLY_KIND[replyWithCount];
    return request.addCollection(args) && request.addCode(code) && request.addNumber(count);
  };

function native(
  name: string,
  opcode: number,
  flags: number,
  shape: Shape,
  reply: ReplyKindName,
  morePermissions = 0,
  type = 0,
): NativeCommand {
  const permissions = requiredPermissions(opcode, flags) | morePermissions;
  return { name, permissions, opcode, flags, type, replyKind: REPLY_KIND[reply], shape };
}

function query(name: string, type: number, shape: Shape, reply: ReplyKindName): NativeCommand {
  return native(name, wire.OP_ELEMENTS, 0, shape, reply, 0, type);
}

function edit(
  name: string,
  type: number,
  shape: Shape,
  reply: ReplyKindName,
  flags = 0,
): NativeCommand {
  return native(name, wire.OP_EDIT, wire.FLAG_KEEP_TTL | flags, shape, reply, 0, type);
}

const { OP_GET, OP_SET, OP_DELETE, OP_TOUCH, OP_INCR, FLAG_NO_SIBLINGS } = wire;
const { TYPE_HASH, TYPE_LIST, TYPE_SET, TYPE_SORTED_SET, EDIT_PUT } = wire;
const READ_EXPIRY = FLAG_NO_VALUE | wire.FLAG_WITH_EXPIRY;
const removals = elements(wire.EDIT_REMOVE, 1, appendMember);
const increment = elements(wire.EDIT_INCREMENT, 2, appendScored, 1);
const popLeft = optionalCount(wire.EDIT_DROP_LEFT, 'poppedLeft');
const popRight = optionalCount(wire.EDIT_DROP_RIGHT, 'poppedRight');

export const NATIVE_COMMANDS: readonly NativeCommand[] = [
  native('get', OP_GET, 0, keyOnly, 'bulk'),
  native('exists', OP_GET, FLAG_NO_VALUE, keyOnly, 'count'),
  native('type', OP_GET, FLAG_NO_VALUE, keyOnly, 'type'),
  native('ttl', OP_GET, FLAG_NO_VALUE, keyOnly, 'ttl'),
  native('pttl', OP_GET, FLAG_NO_VALUE, keyOnly, 'ttlMs'),
  native('expiretime', OP_GET, READ_EXPIRY, keyOnly, 'expiry'),
  native('pexpiretime', OP_GET, READ_EXPIRY, keyOnly, 'expiryMs'),
  native('set', OP_SET, 0, valueAndOptions, 'ok'),
  native('setex', OP_SET, 0, timeAndValue(EX), 'ok'),
  native('psetex', OP_SET, 0, timeAndValue(PX), 'ok'),
  native('setnx', OP_SET, wire.FLAG_IF_ABSENT, keyAndValue, 'count'),
  native('del', OP_DELETE, 0, keyOnly, 'count'),
  native('unlink', OP_DELETE, 0, keyOnly, 'count'),
  native('getdel', OP_DELETE, FLAG_RETURN_OLD | wire.FLAG_IF_PRESENT, keyOnly, 'bulk'),
  native('expire', OP_TOUCH, FLAG_NO_SIBLINGS, timeAndCondition(EX), 'count'),
  native('pexpire', OP_TOUCH, FLAG_NO_SIBLINGS, timeAndCondition(PX), 'count'),
  native('expireat', OP_TOUCH, FLAG_NO_SIBLINGS, timeAndCondition(EXAT), 'count'),
  native('pexpireat', OP_TOUCH, FLAG_NO_SIBLINGS, timeAndCondition(PXAT), 'count'),
  native('persist', OP_TOUCH, FLAG_NO_SIBLINGS | wire.FLAG_IF_EXPIRING, keyOnly, 'count'),
  native('getex', OP_TOUCH, FLAG_RETURN_OLD, expiryOption, 'bulk', PERMISSION.get),
  native('incr', OP_INCR, 0, fixedDelta(1), 'integer'),
  native('decr', OP_INCR, 0, fixedDelta(-1), 'integer'),
  native('incrby', OP_INCR, 0, signedAmount(1), 'integer'),
  native('decrby', OP_INCR, 0, signedAmount(-1), 'integer'),
  query('hget', TYPE_HASH, memberQuery, 'element'),
  query('hexists', TYPE_HASH, memberQuery, 'found'),
  query('hlen', TYPE_HASH, countQuery, 'length'),
  edit('hset', TYPE_HASH, elements(EDIT_PUT, 2, appendField), 'added'),
  edit('hdel', TYPE_HASH, removals, 'removed'),
  query('sismember', TYPE_SET, memberQuery, 'found'),
  query('scard', TYPE_SET, countQuery, 'length'),
  edit('sadd', TYPE_SET, elements(EDIT_PUT, 1, appendMember), 'added'),
  edit('srem', TYPE_SET, removals, 'removed'),
  query('zscore', TYPE_SORTED_SET, memberQuery, 'score'),
  query('zcard', TYPE_SORTED_SET, countQuery, 'length'),
  edit('zadd', TYPE_SORTED_SET, elements(EDIT_PUT, 2, appendScored), 'added'),
  edit('zincrby', TYPE_SORTED_SET, increment, 'score', FLAG_RETURN_OLD),
  edit('zrem', TYPE_SORTED_SET, removals, 'removed'),
  query('lindex', TYPE_LIST, indexQuery, 'element'),
  query('llen', TYPE_LIST, countQuery, 'length'),
  edit('lpush', TYPE_LIST, elements(wire.EDIT_PUSH_LEFT, 1, appendMember), 'length'),
  edit('rpush', TYPE_LIST, elements(wire.EDIT_PUSH_RIGHT, 1, appendMember), 'length'),
  edit('lpop', TYPE_LIST, popLeft, 'element', FLAG_RETURN_OLD),
  edit('rpop', TYPE_LIST, popRight, 'element', FLAG_RETURN_OLD),
  edit('lset', TYPE_LIST, indexAndElement, 'replaced', wire.FLAG_IF_PRESENT),
];

/**
 * Builds the request for a shape, and is reused for every command of a thread. The `set…` methods
 * come before `addKey`, and the value after it. Each returns false if the form is not translated.
 */
export class NativeRequest {
  /** A shape may append a value of its own to it. */
  frame!: FrameWriter;
  replyKind = 0;
  readonly #limits: Limits;
  readonly #nowMs: () => number;
  #opcode = 0;
  #type = 0;
  #database = 0;
  #flags = 0;
  /** No form has more than one optional field. */
  #field = 0;

  constructor(limits: Limits, nowMs: () => number) {
    this.#limits = limits;
    this.#nowMs = nowMs;
  }

  /** Appends the request, except for `endRequest`. Appends nothing if it returns false. */
  encode(
    frame: FrameWriter,
    args: ArgumentRanges,
    command: NativeCommand,
    database: number,
  ): boolean {
    const start = frame.at;
    this.frame = frame;
    this.#opcode = command.opcode;
    this.#type = command.type;
    this.replyKind = command.replyKind;
    this.#database = database;
    this.#flags = command.flags;
    if (command.shape(this, args)) return true;
    frame.truncate(start);
    return false;
  }

  setFlag(flag: number | undefined): boolean {
    this.#flags |= flag ?? 0;
    return flag !== undefined;
  }

  setDelta(delta: number): boolean {
    this.#field = delta;
    this.#flags |= wire.FLAG_DELTA;
    return delta !== 0;
  }

  /** Sets the expiry from argument `n`. */
  setTime(args: ArgumentRanges, n: number, { flag, ms }: TimeUnit): boolean {
    if ((this.#flags & (FLAG_TTL | FLAG_EXPIRY)) !== 0) return false;
    this.#field = positiveArgument(args, n) * ms;
    this.#flags |= flag;
    const marginMs = flag === FLAG_EXPIRY ? EXPIRY_MARGIN_MS : 0;
    const ttlMs = flag === FLAG_EXPIRY ? this.#field - this.#nowMs() : this.#field;
    return ttlMs > marginMs && ttlMs <= MAX_TTL_MS - marginMs;
  }

  addKey(args: ArgumentRanges): true {
    beginRequest(this.frame, this.#opcode, this.#flags, this.#field, this.#database, args, 1);
    return true;
  }

  /** Like `addKey`, for ELEMENTS and EDIT. */
  addCollection(args: ArgumentRanges): boolean {
    if (spanOf(args) > this.#limits.maxValueBytes) return false;
    const { frame } = this;
    const start = frame.at;
    this.addKey(args);
    frame.bytes[start + ENCODING_AT] = this.#type;
    return true;
  }

  addCode(code: number): true {
    this.frame.u8(code);
    return true;
  }

  addNumber(value: number): true {
    this.frame.u32(value);
    return true;
  }

  addValue(args: ArgumentRanges, n: number): boolean {
    if (lengthOf(args, n) > this.#limits.maxValueBytes) return false;
    appendArgument(this.frame, args, n);
    return true;
  }
}
