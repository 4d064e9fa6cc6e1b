/**
 * Transactions as JSON, shaped like the client's `Transaction` and its result. A version is
 * a decimal string, because a JSON number cannot hold it. A `value` is stored like the body of a
 * PUT: a string as text, and anything else as a JSON document. `base64` in its place carries bytes,
 * or data in the given `encoding`, with a `type_name` for protobuf and custom values.
 */
import { isUtf8 } from 'node:buffer';
import { messageOf } from '../../base/errors.js';
import { InvalidArgumentError } from '../../protocol/errors.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { readBigCounter } from '../../protocol/results.js';
import { STATUS } from '../../protocol/status.js';
import { readText, textBytes } from '../../protocol/text.js';
import { nestedResponses, type Transaction } from '../../protocol/transactionBuilder.js';
import {
  type StoredValue,
  type TypedValue,
  toStoredValue,
  typedValueOf,
} from '../../protocol/typedValue.js';
import { PackedValue } from '../../protocol/value.js';
import { ENCODING_UTF8, OP_GET, OP_INCR } from '../../protocol/wire.js';
import { checkValue } from '../operations/operations.js';
import { storedValueOf } from './contentTypes.js';
import { base64Members, documentOf } from './valueJson.js';

type JsonObject = Record<string, unknown>;

/** msgpackr's record extension lets one byte repeat a key of any length. */
const MAX_TEXT_PER_BYTE = 8;

function reject(message: string): never {
  throw new InvalidArgumentError(message);
}

function objectOf(value: unknown, name: string): JsonObject {
  const isObject = typeof value === 'object' && value !== null && !Array.isArray(value);
  return isObject ? (value as JsonObject) : reject(`${name} must be a JSON object`);
}

/** Parsing has rounded such a number, so the stored document would differ from the one sent. */
function rejectRounded(_: string, value: unknown): unknown {
  const isRounded = typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER;
  return isRounded ? reject('a number beyond 2^53 must be given as a string') : value;
}

function parseValue(value: unknown): unknown {
  if (typeof value === 'string') return new PackedValue(textBytes(value), ENCODING_UTF8);
  const stored = storedValueOf('application/json', textBytes(JSON.stringify(value, rejectRounded)));
  return 'status' in stored
    ? reject('it is nested too deeply')
    : new PackedValue(stored.value, stored.encoding);
}

function parseBase64(text: unknown): Uint8Array {
  const bytes = Buffer.from(typeof text === 'string' ? text : '', 'base64');
  // Buffer skips invalid characters.
  return bytes.toString('base64') === text ? bytes : reject('it must be padded base64');
}

function parseEncoded(text: unknown, { encoding = 'bytes', type_name }: JsonObject): PackedValue {
  // `toStoredValue` validates the encoding and the type name.
  const typed = { encoding, typeName: type_name, data: parseBase64(text) } as TypedValue;
  checkValue(typed);
  const stored = toStoredValue(typed);
  return new PackedValue(stored.value, stored.encoding);
}

function parseVersion(text: unknown): bigint {
  const isValid = typeof text === 'string' && /^\d{1,20}$/.test(text) && BigInt(text) < 2n ** 64n;
  return isValid ? BigInt(text) : reject('it must be an unsigned 64-bit integer in a string');
}

function parseInteger(value: unknown): bigint {
  const isValid =
    typeof value === 'string' ? /^-?\d{1,19}$/.test(value) : Number.isSafeInteger(value);
  return isValid ? BigInt(value as string) : reject('it must be an integer; beyond 2^53, a string');
}

function oneOf(...types: readonly string[]): (value: unknown) => unknown {
  return (value) =>
    types.includes(typeof value) ? value : reject(`it must be a ${types.join(' or a ')}`);
}

/** `transactionRequest` checks which of these fields a step may have. */
const FIELD_PARSERS = new Map<string, (value: unknown, step: JsonObject) => unknown>([
  ['key', oneOf('string')],
  ['value', parseValue],
  ['base64', parseEncoded],
  ['version', parseVersion],
  ['absent', oneOf('boolean')],
  ['ttl', oneOf('number', 'string')],
  ['keepTtl', oneOf('boolean')],
  ['by', parseInteger],
  ['initial', parseInteger],
]);

function parseStep(json: unknown, path: string): JsonObject {
  const step = objectOf(json, path);
  const values = ['value', 'base64'].filter((name) => name in step).length;
  if (values > 1 || (values === 0 && step.op === 'set'))
    reject(`${path} must have either value or base64`);
  const { encoding: _encoding, type_name: _typeName, ...withoutEncoding } = step;
  const fields = Object.entries('base64' in step ? withoutEncoding : step).map(([name, value]) => {
    const parse = FIELD_PARSERS.get(name);
    try {
      return [name === 'base64' ? 'value' : name, parse ? parse(value, step) : value];
    } catch (error) {
      const reason = error instanceof RangeError ? 'it is nested too deeply' : messageOf(error);
      return reject(`invalid ${path}.${name}: ${reason}`);
    }
  });
  return Object.fromEntries(fields);
}

function parseJson(body: Uint8Array): unknown {
  if (!isUtf8(body)) reject('the transaction is not UTF-8');
  try {
    return JSON.parse(readText(body));
  } catch (error) {
    return reject(`the transaction is not JSON: ${messageOf(error)}`);
  }
}

/** Throws `InvalidArgumentError`. `transactionRequest` completes the validation. */
export function parseTransaction(body: Uint8Array): Transaction {
  const sections = Object.entries(objectOf(parseJson(body), 'the transaction'));
  return Object.fromEntries(
    sections.map(([name, steps]) => [
      name,
      Array.isArray(steps) ? steps.map((step, at) => parseStep(step, `${name}[${at}]`)) : steps,
    ]),
  );
}

/** The members for a stored value: `value` if it has a JSON form, and otherwise `base64`. */
function storedMembers(stored: StoredValue): string {
  const { value, encoding } = stored;
  const isText = encoding === ENCODING_UTF8 && isUtf8(value);
  const text = isText
    ? JSON.stringify(readText(value))
    : documentOf(stored, MAX_TEXT_PER_BYTE * value.length + 64);
  if (text !== undefined) return `"value":${text}`;
  return JSON.stringify(base64Members(typedValueOf(stored))).slice(1, -1);
}

function valueMember(response: ResponseReader): string | undefined {
  if (response.status !== STATUS.OK) return undefined;
  if (response.opcode === OP_INCR) {
    const count = readBigCounter(response);
    return Number.isSafeInteger(Number(count)) ? `"value":${count}` : `"value":"${count}"`;
  }
  if (response.opcode !== OP_GET) return undefined;
  const value = response.bytes.subarray(response.bodyAt, response.bodyEnd);
  return storedMembers({ value, encoding: response.encoding });
}

/** The JSON text for a successful response to a TXN. A stored document is included verbatim. */
export function transactionResultText(response: ResponseReader): string {
  const [succeeded, nested] = nestedResponses(response);
  const results: string[] = [];
  while (nested.next()) {
    const [version, ttlMs] = [nested.version(), nested.ttlMs()];
    const members = [
      `"ok":${nested.status === STATUS.OK}`,
      valueMember(nested),
      version === undefined ? undefined : `"version":"${version}"`,
      ttlMs === undefined ? undefined : `"ttlMs":${ttlMs}`,
    ];
    results.push(`{${members.filter(Boolean).join()}}`);
  }
  return `{"succeeded":${succeeded},"results":[${results.join()}]}\n`;
}
