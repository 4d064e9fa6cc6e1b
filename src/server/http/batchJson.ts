/** Translates the items of a batch request to operations, and their results to JSON. */

import { isUtf8 } from 'node:buffer';
import type { z } from 'zod';
import { asBuffer } from '../../base/asBuffer.js';
import { COST, chargeWork } from '../../base/workBudget.js';
import { STATUS, statusName, statusOf } from '../../protocol/status.js';
import { readText, textBytes } from '../../protocol/text.js';
import type { TypedValue } from '../../protocol/typedValue.js';
import {
  checkCost,
  isJson,
  type Operation,
  type OperationResult,
} from '../operations/operations.js';
import { jsonBytesOf } from './jsonBody.js';
import type { BatchSetRequest, ValueInput } from './requestSchemas.js';

/** The items of a get and of a delete have some of these fields. */
export type BatchItem = Partial<z.infer<typeof BatchSetRequest>['items'][number]>;

function typedValueOf(value: z.infer<typeof ValueInput>): TypedValue {
  const { encoding } = value;
  if ('base64' in value)
    return { encoding, data: Buffer.from(value.base64, 'base64'), typeName: value.type_name };
  return {
    encoding,
    data: value.encoding === 'text' ? textBytes(value.data) : jsonBytesOf(value.data),
  };
}

/** Throws `InvalidArgumentError`. */
export function operationOf(kind: Operation['kind'], item: BatchItem): Operation {
  return {
    kind,
    key: item.key_base64 === undefined ? (item.key ?? '') : Buffer.from(item.key_base64, 'base64'),
    value: item.value && typedValueOf(item.value),
    ttlMs: item.ttl_ms,
    keepTtl: item.keep_ttl,
    ifAbsent: item.if_absent,
    ifPresent: item.if_present,
    ifVersion: item.if_version === undefined ? undefined : BigInt(item.if_version),
  };
}

/**
 * A document is included verbatim, so that its numbers are not rounded. The binary protocol stores
 * anything, so it is checked first: a malformed one could forge the results after it.
 */
function valueText({ encoding, data, typeName }: TypedValue): string {
  if (encoding === 'text' && isUtf8(data))
    return JSON.stringify({ encoding, data: readText(data) });
  if (encoding === 'json' && isJson(data)) return `{"encoding":"json","data":${readText(data)}}`;
  return JSON.stringify({
    encoding: encoding === 'text' || encoding === 'json' ? 'bytes' : encoding,
    base64: asBuffer(data).toString('base64'),
    type_name: typeName,
  });
}

function resultText({ status, message, value, version, ttlMs }: OperationResult): string {
  const code = statusName(status);
  if (status !== STATUS.OK)
    return JSON.stringify({ code, detail: message ?? statusOf(status)?.message });
  const text = JSON.stringify({ code, version: version?.toString(), ttl_ms: ttlMs });
  return value === undefined ? text : `${text.slice(0, -1)},"value":${valueText(value)}}`;
}

const NO_ROOM = resultText({
  status: STATUS.TOO_LARGE,
  message: 'the response exceeds the size limit; read this key with a GET',
});

/** Values that do not fit in `limitBytes` become errors: escapes can make text six times longer. */
export function batchResultText(results: readonly OperationResult[], limitBytes: number): string {
  let roomBytes = limitBytes;
  const texts = results.map((result) => {
    if (result.value === undefined) return resultText(result);
    if (result.value.data.length > roomBytes) return NO_ROOM;
    chargeWork(result.value.data.length * COST.textByte + checkCost(result.value));
    const text = resultText(result);
    // Also counted if it does not fit, which bounds the work.
    roomBytes -= Buffer.byteLength(text);
    return roomBytes < 0 ? NO_ROOM : text;
  });
  return `{"results":[${texts.join()}]}\n`;
}
