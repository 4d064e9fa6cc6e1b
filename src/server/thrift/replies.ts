/** Encodes the replies of schemas/thrift/orlop.thrift. Each function returns a whole frame. */
import type { KeyPage } from '../../protocol/http/diagnostics.js';
import { STATUS, statusName } from '../../protocol/status.js';
import { VALUE_ENCODINGS } from '../../protocol/typedValue.js';
import {
  type Failure,
  isError,
  messageOf,
  type OperationResult,
} from '../operations/operations.js';
import type { KeyCall } from './calls.js';
import { MESSAGE_TYPE, TYPE } from './library.js';
import type { MessageHeader } from './messageReader.js';
import { MessageWriter } from './messageWriter.js';

/** The fields of the body of a reply: the return value, or the declared exception. */
const SUCCESS = 0;
const CACHE_ERROR = 1;

/** A `CacheError` or an `EntryError`. */
function writeError(writer: MessageWriter, id: number, failure: Failure): void {
  writer.beginStruct(id);
  writer.string(1, statusName(failure.status));
  writer.string(2, messageOf(failure));
  writer.endStruct();
}

function writeGetFields(writer: MessageWriter, { value, version, ttlMs }: OperationResult): void {
  writer.bool(1, value !== undefined);
  if (value === undefined) return;
  writer.beginStruct(2);
  writer.binary(1, value.data);
  writer.i32(2, VALUE_ENCODINGS.indexOf(value.encoding));
  if (value.typeName !== undefined) writer.string(3, value.typeName);
  writer.endStruct();
  if (version !== undefined) writer.i64(3, version);
  if (ttlMs !== undefined) writer.i64(4, BigInt(ttlMs));
}

function writeWriteFields(writer: MessageWriter, result: OperationResult): void {
  const { status, version, counter } = result;
  writer.bool(1, status === STATUS.OK);
  if (status !== STATUS.OK && !isError(result)) writer.i32(2, status);
  if (version !== undefined) writer.i64(3, version);
  if (counter !== undefined) writer.i64(4, counter);
}

export function errorReply(header: MessageHeader, failure: Failure): Buffer {
  const writer = new MessageWriter(header, MESSAGE_TYPE.REPLY);
  writeError(writer, CACHE_ERROR, failure);
  return writer.finish();
}

export function keyReply(
  header: MessageHeader,
  { kind, isBatch }: KeyCall,
  results: readonly OperationResult[],
): Buffer {
  const single = isBatch ? undefined : results[0];
  if (single !== undefined && isError(single)) return errorReply(header, single);
  const writer = new MessageWriter(header, MESSAGE_TYPE.REPLY);
  if (isBatch) writer.beginList(SUCCESS, TYPE.STRUCT, results.length);
  for (const result of results) {
    writer.beginStruct(isBatch ? undefined : SUCCESS);
    if (kind === 'get') writeGetFields(writer, result);
    else writeWriteFields(writer, result);
    if (isError(result)) writeError(writer, 5, result);
    writer.endStruct();
  }
  return writer.finish();
}

export function scanReply(header: MessageHeader, { keys, cursor }: KeyPage): Buffer {
  const writer = new MessageWriter(header, MESSAGE_TYPE.REPLY);
  writer.beginStruct(SUCCESS);
  writer.beginList(1, TYPE.STRING, keys.length);
  for (const { key, key_base64: base64 } of keys)
    writer.binaryElement(base64 === undefined ? Buffer.from(key) : Buffer.from(base64, 'base64'));
  if (cursor !== null) writer.string(2, cursor);
  writer.endStruct();
  return writer.finish();
}

export function voidReply(header: MessageHeader): Buffer {
  return new MessageWriter(header, MESSAGE_TYPE.REPLY).finish();
}

/**
 * A `TApplicationException`; `type` is one of `APPLICATION_ERROR`. The class of Thrift 0.24.0
 * never sends the type, because it stores it as `type` and writes it from `code`.
 */
export function applicationErrorReply(
  header: MessageHeader,
  type: number,
  message: string,
): Buffer {
  const writer = new MessageWriter(header, MESSAGE_TYPE.EXCEPTION);
  writer.string(1, message);
  writer.i32(2, type);
  return writer.finish();
}
