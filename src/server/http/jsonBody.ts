/** Parses and validates JSON request bodies. */

import { isUtf8 } from 'node:buffer';
import type { z } from 'zod';
import { messageOf } from '../../base/errors.js';
import { COST, chargeWork } from '../../base/workBudget.js';
import { InvalidArgumentError } from '../../protocol/errors.js';
import { readText, textBytes } from '../../protocol/text.js';
import { chargeTree, scanCost, shapeOf } from '../operations/jsonShape.js';

/** An issue can quote the input, such as the names of all unknown fields. */
const MAX_MESSAGE_LENGTH = 200;
/** Above the limit of a value, so that one which exceeds that fails alone. */
const MAX_DEPTH = 500;

function parseJson(body: Uint8Array): unknown {
  if (body.length === 0) return {};
  if (!isUtf8(body)) throw new InvalidArgumentError('the body is not UTF-8');
  // The text is decoded, parsed, checked, and encoded again.
  chargeWork(scanCost(body) + 4 * body.length * COST.textByte);
  const shape = shapeOf(body, MAX_DEPTH);
  if (shape.verdict === 'too deep') throw new InvalidArgumentError('a value is nested too deeply');
  chargeTree(shape);
  try {
    return JSON.parse(readText(body));
  } catch (error) {
    throw new InvalidArgumentError(`the body is not JSON: ${messageOf(error)}`);
  }
}

/**
 * An empty body counts as `{}`. Charges the running budget before it builds anything. Throws
 * `InvalidArgumentError` that names the first bad field.
 */
export function parseBody<Body>(schema: z.ZodType<Body>, body: Uint8Array): Body {
  const result = schema.safeParse(parseJson(body));
  if (result.success) return result.data;
  const { path, message } = result.error.issues[0] as z.core.$ZodIssue;
  const steps = path.map((step) => (typeof step === 'number' ? `[${step}]` : `.${String(step)}`));
  const field = steps.join('').slice(1) || 'the body';
  throw new InvalidArgumentError(`${field}: ${message.slice(0, MAX_MESSAGE_LENGTH)}`);
}

/** Parsing has rounded such a number, so the stored document would differ from the one sent. */
function rejectRounded(_: string, value: unknown): unknown {
  if (typeof value !== 'number' || Math.abs(value) <= Number.MAX_SAFE_INTEGER) return value;
  throw new InvalidArgumentError('a number beyond 2^53 must be given as a string');
}

/** The bytes to store for a JSON value inside a body. Throws `InvalidArgumentError`. */
export function jsonBytesOf(value: unknown): Uint8Array {
  return textBytes(JSON.stringify(value, rejectRounded));
}
