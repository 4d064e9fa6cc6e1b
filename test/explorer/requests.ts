/**
 * Request builders for scenarios. Reads and writes ask for the version, which the checker needs.
 */
import { OP_CALL, TYPE_LIST } from '../../src/protocol/wire.js';
import { commandsOf } from '../support/collections.js';
import type { Operation } from '../support/elements.js';
import type { RespCommand } from '../support/respClient.js';
import { START_MS } from '../support/rig.js';
import { FLAG, OP, type Request } from '../support/wire.js';

const VERSION_COUNTER_BITS = 22n;

/** A value of `bytes` bytes that repeats the writer's name, so that torn values are detected. */
export function taggedValue(writer: string, bytes: number): string {
  return `${writer}|`.repeat(Math.ceil(bytes / (writer.length + 1))).slice(0, bytes);
}

export const get = (key: string): Request => ({ op: OP.GET, key, flags: FLAG.WITH_META });

export const set = (key: string, value: string, more: Partial<Request> = {}): Request => ({
  op: OP.SET,
  key,
  value,
  ...more,
  flags: FLAG.WITH_META | (more.flags ?? 0),
});

/** SET if absent. */
export const add = (key: string, value: string): Request =>
  set(key, value, { flags: FLAG.IF_ABSENT });

/** SET that returns the old value. */
export const swap = (key: string, value: string): Request =>
  set(key, value, { flags: FLAG.RETURN_OLD });

export const remove = (key: string): Request => ({ op: OP.DELETE, key });

export const incr = (key: string, delta = 1n): Request => ({
  op: OP.INCR,
  key,
  delta,
  flags: FLAG.WITH_META,
});

export const touch = (key: string, ttlMs: number): Request => ({
  op: OP.TOUCH,
  key,
  ttlMs,
  flags: FLAG.WITH_META,
});

/** The version of a record written `ms` milliseconds after the start of the scenario. */
export const versionAt = (ms: number, counter = 0): bigint =>
  (BigInt(START_MS + ms) << VERSION_COUNTER_BITS) + BigInt(counter);

export const merge = (key: string, value: string, version: bigint): Request => ({
  op: OP.MERGE,
  key,
  value,
  version,
});

/** MERGE of a tombstone. */
export const mergeTombstone = (key: string, version: bigint): Request => ({
  op: OP.MERGE,
  key,
  version,
  flags: FLAG.TOMBSTONE,
});

/** A transaction of Redis commands on one collection. */
export interface CallRequest extends Request {
  readonly commands: readonly RespCommand[];
  /** The operations of an edit, whose last two commands read the count and the TTL. */
  readonly operations?: readonly Operation[];
}

const CALL = { op: OP_CALL, flags: FLAG.WITH_META };

export function edit(type: number, key: string, operations: readonly Operation[]): CallRequest {
  const count = [type === TYPE_LIST ? 'LLEN' : 'ZCARD', key];
  const commands = [...commandsOf(type, key, operations), count, ['PTTL', key]];
  return { ...CALL, key, encoding: type, operations, commands };
}

/** Reads all elements, and so makes a large collection a tree. */
export const readElements = (key: string): CallRequest => ({
  ...CALL,
  key,
  commands: [['orlop.elements', key, 0, 100]],
});

/** Commands on any keys, whose words are separated by spaces. */
export const transaction = (...commands: readonly string[]): CallRequest => ({
  op: OP_CALL,
  commands: commands.map((command) => command.split(' ')),
});

export const isTransaction = (request: Request): request is CallRequest =>
  request.op === OP_CALL && request.key === undefined;

export const clear = (): Request => ({ op: OP.CLEAR });

/** Value size at which a segment holds four items. */
const FILLER_BYTES = 900;

/** SET of the n-th filler key, used to create memory pressure. */
export const filler = (n: number, bytes = FILLER_BYTES): Request =>
  set(`filler ${String(n).padStart(4, '0')}`, taggedValue(`f${n}`, bytes));

/** SET of the same size as a filler, for a race that continues where filling stopped. */
export const racingFiller = (n: number, bytes = FILLER_BYTES): Request =>
  set(`racer. ${String(n).padStart(4, '0')}`, taggedValue(`r${n}`, bytes));

export interface PartRequest extends Request {
  /** The value that the series of parts stores. */
  readonly whole?: Uint8Array;
}
