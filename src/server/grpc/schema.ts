/**
 * Loads `schemas/proto/`, and decodes and encodes its messages. `protobufjs` is used directly,
 * because `@grpc/proto-loader` copies every message once more and cannot limit the work of
 * decoding.
 */

import protobuf from 'protobufjs';
import { packageFile } from '../../base/packageRoot.js';
import { COST, chargeWork } from '../../base/workBudget.js';
import { isFromBudget } from '../../pipeline/budgetedTask.js';
import { badRequest } from '../../protocol/badRequest.js';
import { StatusError } from '../../protocol/errors.js';
import { STATUS } from '../../protocol/status.js';
import { MAX_BATCH_OPERATIONS } from '../operations/operationSession.js';

export const PROTO_FILES = ['cache', 'strong', 'cluster'].map((name) => `orlop/v1/${name}.proto`);

/** In decoded messages, an `optional` field that is absent is null, and not 0. */
export function loadSchema(): protobuf.Root {
  const root = new protobuf.Root();
  root.resolvePath = (_, file) => packageFile('schemas', 'proto', file);
  root.loadSync(PROTO_FILES, { keepCase: true }).resolveAll();
  for (const type of (root.lookup('orlop.v1') as protobuf.Namespace).nestedArray) {
    if (!(type instanceof protobuf.Type)) continue;
    for (const { name, options } of type.fieldsArray)
      if (options?.proto3_optional) Reflect.set(type.ctor.prototype, name, null);
  }
  return root;
}

/** More than twice the tags and lengths of the largest valid batch. */
const MAX_READS = 64 * MAX_BATCH_OPERATIONS;

/** A shorter message cannot have enough fields to be worth counting. */
const MIN_COUNTED_BYTES = 1024;

/** Two bytes can encode an object, so the size limit alone would allow millions of them. */
class LimitedReader extends protobuf.BufferReader {
  #reads = 0;

  override uint32(): number {
    if (++this.#reads > MAX_READS)
      throw new StatusError(STATUS.TOO_LARGE, 'the message has too many fields');
    // A field takes two reads: its tag, and its length or value.
    chargeWork(COST.object / 2);
    return super.uint32();
  }
}

/** Fields of the type `bytes` are views of `bytes`. Charges its work. Throws `StatusError`. */
export function decode<Request>(type: protobuf.Type, bytes: Buffer): Request {
  chargeWork(bytes.length * COST.byte);
  try {
    const input = bytes.length < MIN_COUNTED_BYTES ? bytes : new LimitedReader(bytes);
    return type.decode(input) as Request;
  } catch (error) {
    if (error instanceof StatusError || isFromBudget(error)) throw error;
    throw badRequest(`the message is not a valid ${type.name}`);
  }
}

/** Leaves out the fields that are undefined or that the type does not have. */
export function encode(type: protobuf.Type, message: object): Buffer {
  return type.encode(message).finish() as Buffer;
}

/** A 64-bit integer, as `protobufjs` reads and writes it. */
export interface Long {
  readonly low: number;
  readonly high: number;
}

const scratch = new DataView(new ArrayBuffer(8));

export function toLong(value: bigint): Long {
  scratch.setBigUint64(0, value);
  return { low: scratch.getInt32(4), high: scratch.getInt32(0) };
}

export function toSigned({ low, high }: Long): bigint {
  scratch.setInt32(0, high);
  scratch.setInt32(4, low);
  return scratch.getBigInt64(0);
}

export function toUnsigned(long: Long): bigint {
  return BigInt.asUintN(64, toSigned(long));
}

/** For an unsigned integer. Rounds above 2^53. */
export function toNumber({ low, high }: Long): number {
  return (high >>> 0) * 2 ** 32 + (low >>> 0);
}
