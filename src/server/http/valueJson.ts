/** A stored value inside the JSON of a transaction's result or of siblings. */

import { isUtf8 } from 'node:buffer';
import { chargeWork } from '../../base/workBudget.js';
import { fitsBudget } from '../../pipeline/budgetedTask.js';
import { readText } from '../../protocol/text.js';
import { type StoredValue, type TypedValue, typedValueOf } from '../../protocol/typedValue.js';
import { ENCODING_UTF8 } from '../../protocol/wire.js';
import { scanCost } from '../operations/jsonShape.js';
import { isJson, MAX_JSON_BYTES } from '../operations/operations.js';
import { convertToJson } from './contentTypes.js';

/** The JSON text of a JSON or MessagePack value, if it is valid and within the budget. */
function documentOf(stored: StoredValue): string | undefined {
  const { encoding, data } = typedValueOf(stored);
  if (encoding === 'msgpack') return convertToJson(data);
  if (encoding !== 'json' || data.length > MAX_JSON_BYTES) return undefined;
  // The document gets embedded, so it must not be able to forge other members.
  const isValid = fitsBudget(() => chargeWork(scanCost(data))) && isJson(data);
  return isValid ? readText(data) : undefined;
}

/** The members for a value that has no JSON form. Bytes need no `encoding`. */
export function base64Members({ encoding, data, typeName }: TypedValue): object {
  const base64 = Buffer.from(data).toString('base64');
  return encoding === 'bytes' ? { base64 } : { base64, encoding, type_name: typeName };
}

/** The members for a value, without braces: `textName`, `jsonName`, or those with `base64`. */
export function membersOf(stored: StoredValue, textName: string, jsonName: string): string {
  if (stored.encoding === ENCODING_UTF8 && isUtf8(stored.value))
    return `"${textName}":${JSON.stringify(readText(stored.value))}`;
  const document = documentOf(stored);
  if (document !== undefined) return `"${jsonName}":${document}`;
  return JSON.stringify(base64Members(typedValueOf(stored))).slice(1, -1);
}
