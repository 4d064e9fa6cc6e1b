/**
 * Decodes the calls of schemas/thrift/orlop.thrift directly to operations. Generated code would
 * trust the sizes of lists, and build several more objects for each key. The tests keep this file
 * and `replies.ts` true to the IDL by using generated clients.
 *
 * After a change of the IDL, `npm run generate -- thrift` regenerates those clients.
 */

import type { ScanPageRequest } from '../../admin/diagnostics/keyListRequest.js';
import { DATABASE_RULE, isDatabase } from '../../base/databases.js';
import { badRequest } from '../../protocol/badRequest.js';
import { decodeLevel } from '../../protocol/consistencyLevel.js';
import { StatusError } from '../../protocol/errors.js';
import { passwordToken } from '../../protocol/hello.js';
import { STATUS } from '../../protocol/status.js';
import { type TypedValue, VALUE_ENCODINGS } from '../../protocol/typedValue.js';
import { OP_SCAN } from '../../protocol/wire.js';
import { MAX_BATCH_OPERATIONS } from '../operations/operationSession.js';
import { OPCODES, type Operation } from '../operations/operations.js';
import type { MessageReader } from './messageReader.js';

type Kind = Operation['kind'];
type Mutable<T> = { -readonly [Field in keyof T]: T[Field] };

export interface KeyCall {
  readonly type: 'keys';
  readonly kind: Kind;
  readonly isBatch: boolean;
  readonly operations: readonly Operation[];
  /** A `LEVEL_…` constant, which is also the number in the IDL. */
  readonly level: number;
}

export type Call =
  | KeyCall
  | { readonly type: 'login'; readonly token: string }
  | { readonly type: 'scan'; readonly request: ScanPageRequest };

function readValue(reader: MessageReader): TypedValue {
  let data: Uint8Array | undefined;
  let code = 0;
  let typeName: string | undefined;
  reader.beginStruct();
  while (reader.nextField()) {
    if (reader.fieldId === 1) data = reader.binary();
    else if (reader.fieldId === 2) code = reader.i32();
    else if (reader.fieldId === 3) typeName = reader.string();
    else reader.skip();
  }
  const encoding = VALUE_ENCODINGS[code];
  if (encoding === undefined) throw badRequest(`unknown encoding ${code}`);
  if (data === undefined) throw badRequest('a value needs data');
  return { encoding, data, typeName };
}

/** The ids of the fields of each request struct. */
const FIELD_IDS: Readonly<Record<Exclude<Kind, 'get'>, readonly number[]>> = {
  set: [1, 2, 3, 4, 5, 6, 7],
  delete: [1, 7],
  touch: [1, 3, 7],
  increment: [1, 3, 6, 8, 9],
};

/** A missing key or value is left to `OperationSession`, which fails only that operation. */
function readOperation(reader: MessageReader, kind: Kind): Operation {
  if (kind === 'get') return { kind, key: reader.binary() };
  const operation: Mutable<Operation> = { kind, key: '', value: undefined, ttlMs: undefined };
  const known = FIELD_IDS[kind];
  reader.beginStruct();
  while (reader.nextField()) {
    const id = reader.fieldId;
    if (!known.includes(id)) reader.skip();
    else if (id === 1) operation.key = reader.binary();
    else if (id === 2) operation.value = readValue(reader);
    else if (id === 3) operation.ttlMs = Number(reader.i64());
    else if (id === 4) operation.keepTtl = reader.bool();
    else if (id === 5) operation.ifAbsent = reader.bool();
    else if (id === 6) operation.ifPresent = reader.bool();
    else if (id === 7) operation.ifVersion = BigInt.asUintN(64, reader.i64());
    else if (id === 8) operation.delta = reader.i64();
    else operation.initial = reader.i64();
  }
  return operation;
}

function readBatch(reader: MessageReader, kind: Kind): Operation[] {
  const size = reader.beginList();
  if (size > MAX_BATCH_OPERATIONS) {
    const message = `a batch is limited to ${MAX_BATCH_OPERATIONS} entries`;
    throw new StatusError(STATUS.TOO_LARGE, message);
  }
  const operations: Operation[] = [];
  for (let index = 0; index < size; index++) operations.push(readOperation(reader, kind));
  return operations;
}

function readKeyCall(reader: MessageReader, kind: Kind, isBatch: boolean): KeyCall {
  let operations: Operation[] | undefined;
  let level = 0;
  let database = 0;
  reader.beginStruct();
  while (reader.nextField()) {
    if (reader.fieldId === 1)
      operations = isBatch ? readBatch(reader, kind) : [readOperation(reader, kind)];
    else if (reader.fieldId === 2) level = reader.i32();
    else if (reader.fieldId === 3) database = reader.i32();
    else reader.skip();
  }
  if (operations === undefined) throw badRequest('the first argument is missing');
  if (decodeLevel(level) === undefined) throw badRequest(`unknown consistency ${level}`);
  if (!isDatabase(database)) throw badRequest(`the database must be ${DATABASE_RULE}`);
  if (database !== 0) operations = operations.map((operation) => ({ ...operation, database }));
  return { type: 'keys', kind, isBatch, operations, level };
}

/** Calls `readField` for each field of the call's only argument, which is a struct. */
function readArgument(reader: MessageReader, readField: (id: number) => void): void {
  reader.beginStruct();
  while (reader.nextField()) {
    if (reader.fieldId !== 1) {
      reader.skip();
      continue;
    }
    reader.beginStruct();
    while (reader.nextField()) readField(reader.fieldId);
  }
}

function readLogin(reader: MessageReader): Call {
  let token = '';
  let username = '';
  let password = '';
  readArgument(reader, (id) => {
    if (id === 1) token = reader.string();
    else if (id === 2) username = reader.string();
    else if (id === 3) password = reader.string();
    else reader.skip();
  });
  if (username === '' && password === '') return { type: 'login', token };
  if (token !== '') throw badRequest('give either a token or a username and a password');
  return { type: 'login', token: passwordToken(username, password) };
}

function readScan(reader: MessageReader): Call {
  const request: Mutable<ScanPageRequest> = { prefix: '' };
  readArgument(reader, (id) => {
    if (id === 1) request.prefix = reader.string();
    else if (id === 2) request.limit = reader.i32();
    else if (id === 3) request.cursor = reader.string() || undefined;
    else if (id === 4) request.database = reader.i32();
    else reader.skip();
  });
  return { type: 'scan', request };
}

const KINDS: Readonly<Record<string, Kind>> = {
  get: 'get',
  put: 'set',
  remove: 'delete',
  touch: 'touch',
  increment: 'increment',
};

const METHODS = new Map([
  ['login', readLogin],
  ['scan', readScan],
]);
for (const [name, kind] of Object.entries(KINDS)) {
  METHODS.set(name, (reader) => readKeyCall(reader, kind, false));
  METHODS.set(`${name}_batch`, (reader) => readKeyCall(reader, kind, true));
}

/** The command that a method stands for, or 0. */
export function opcodeOf(method: string): number {
  if (!METHODS.has(method)) return 0;
  const kind = KINDS[method.replace('_batch', '')];
  return kind === undefined ? OP_SCAN : OPCODES[kind];
}

/**
 * Undefined for an unknown method. Throws `StatusError` for invalid arguments, and any other error
 * for a malformed message.
 */
export function readCall(reader: MessageReader): Call | undefined {
  return METHODS.get(reader.header.name)?.(reader);
}
