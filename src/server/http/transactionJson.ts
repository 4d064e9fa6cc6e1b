/**
 * Transactions as JSON, shaped like the client's `Transaction` and its result. A version is
 * a decimal string, because a JSON number cannot hold it. A `value` is stored like the body of a
 * PUT: a string as text, and anything else as a JSON document. `base64` in its place carries bytes,
 * or data in the given `encoding`, with a `type_name` for protobuf and custom values.
 */

import type { z } from 'zod';
import { COST, chargeWork } from '../../base/workBudget.js';
import { fitsBudget } from '../../pipeline/budgetedTask.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { readBigCounter } from '../../protocol/results.js';
import { STATUS } from '../../protocol/status.js';
import { textBytes } from '../../protocol/text.js';
import { nestedResponses, type Transaction } from '../../protocol/transactionBuilder.js';
import { type TypedValue, toStoredValue, type ValueEncoding } from '../../protocol/typedValue.js';
import { PackedValue } from '../../protocol/value.js';
import { OP_GET, OP_INCR } from '../../protocol/wire.js';
import { checkValue } from '../operations/operations.js';
import { jsonBytesOf, parseBody } from './jsonBody.js';
import {
  type TransactionComparison,
  type TransactionOperation,
  TransactionRequest,
} from './requestSchemas.js';
import { membersOf } from './valueJson.js';

type Step = z.infer<typeof TransactionComparison> | z.infer<typeof TransactionOperation>;

/** The fields that any step can have, and that the client names or types differently. */
interface StepFields {
  readonly value?: unknown;
  readonly base64?: string | undefined;
  readonly encoding?: ValueEncoding | undefined;
  readonly type_name?: string | undefined;
  readonly version?: string | undefined;
  readonly by?: number | string | undefined;
  readonly initial?: number | string | undefined;
  readonly keep_ttl?: boolean | undefined;
}

function stepValueOf({ value, base64, encoding = 'bytes', type_name }: StepFields): TypedValue {
  if (base64 !== undefined)
    return { encoding, typeName: type_name, data: Buffer.from(base64, 'base64') };
  if (typeof value === 'string') return { encoding: 'text', data: textBytes(value) };
  return { encoding: 'json', data: jsonBytesOf(value) };
}

function packedValueOf(step: StepFields): PackedValue {
  const typed = stepValueOf(step);
  checkValue(typed);
  const { value, encoding } = toStoredValue(typed);
  return new PackedValue(value, encoding);
}

function convertStep(step: Step & StepFields): object {
  const { value, base64, encoding, type_name, version, by, initial, keep_ttl, ...same } = step;
  return {
    ...same,
    ...((value !== undefined || base64 !== undefined) && { value: packedValueOf(step) }),
    ...(version !== undefined && { version: BigInt(version) }),
    ...(by !== undefined && { by: BigInt(by) }),
    ...(initial !== undefined && { initial: BigInt(initial) }),
    ...(keep_ttl !== undefined && { keepTtl: keep_ttl }),
  };
}

/** Throws `InvalidArgumentError`. `transactionRequest` completes the validation. */
export function parseTransaction(body: Uint8Array): Transaction {
  const { compare, on_success, on_failure } = parseBody(TransactionRequest, body);
  return {
    compare: compare?.map(convertStep),
    onSuccess: on_success?.map(convertStep),
    onFailure: on_failure?.map(convertStep),
  } as Transaction;
}

function valueMember(response: ResponseReader): string | undefined {
  if (response.status !== STATUS.OK) return undefined;
  if (response.opcode === OP_INCR) {
    const count = readBigCounter(response);
    return Number.isSafeInteger(Number(count)) ? `"value":${count}` : `"value":"${count}"`;
  }
  if (response.opcode !== OP_GET) return undefined;
  const value = response.bytes.subarray(response.bodyAt, response.bodyEnd);
  return membersOf({ value, encoding: response.encoding }, 'value', 'value');
}

/** The JSON text for a successful response to a TXN. A stored document is included verbatim. */
export function transactionResultText(response: ResponseReader): string {
  // The transaction has run, so the charge may delay its reply but must not refuse it.
  fitsBudget(() => chargeWork(response.size * COST.textByte));
  const [succeeded, nested] = nestedResponses(response);
  const results: string[] = [];
  while (nested.next()) {
    const version = nested.version();
    const ttlMs = nested.ttlMs();
    const members = [
      `"ok":${nested.status === STATUS.OK}`,
      valueMember(nested),
      version === undefined ? undefined : `"version":"${version}"`,
      ttlMs === undefined ? undefined : `"ttl_ms":${ttlMs}`,
    ];
    results.push(`{${members.filter(Boolean).join()}}`);
  }
  return `{"succeeded":${succeeded},"results":[${results.join()}]}\n`;
}
