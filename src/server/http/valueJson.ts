/** A stored value inside the JSON of a transaction's result or of siblings. */

import { chargeWork } from '../../base/workBudget.js';
import { fitsBudget } from '../../pipeline/budgetedTask.js';
import { readText } from '../../protocol/text.js';
import { type StoredValue, type TypedValue, typedValueOf } from '../../protocol/typedValue.js';
import { scanCost } from '../operations/jsonShape.js';
import { isJson, MAX_JSON_BYTES } from '../operations/operations.js';
import { convertToJson } from './contentTypes.js';

/** The JSON text of a JSON or MessagePack value, if it is valid and within the budget. */
export function documentOf(stored: StoredValue): string | undefined {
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
