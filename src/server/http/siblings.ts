/** The query parameter and the reply of `/v1/siblings/{key}`; `keyRoutes.ts` has the routes. */

import { isUtf8 } from 'node:buffer';
import { COST, chargeWork } from '../../base/workBudget.js';
import { toBase64Url } from '../../protocol/base64Url.js';
import { StatusError } from '../../protocol/errors.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { parseContext, splitRegister, storedValuesOf } from '../../protocol/siblings.js';
import { STATUS } from '../../protocol/status.js';
import { readText } from '../../protocol/text.js';
import { type StoredValue, typedValueOf } from '../../protocol/typedValue.js';
import { ENCODING_UTF8 } from '../../protocol/wire.js';
import type { HttpExchange, Reply } from './exchange.js';
import { codeReply } from './replies.js';
import { base64Members, documentOf } from './valueJson.js';

const JSON_TYPE = 'application/json';

/** Throws `StatusError`. A DELETE needs a context, because without one it would delete nothing. */
export function parseContextParameter({ method, query }: HttpExchange): Uint8Array {
  const text = new URLSearchParams(query).get('context');
  if (text === null && method === 'DELETE')
    throw new StatusError(STATUS.BAD_CONTEXT, 'DELETE needs ?context= from a GET of this key');
  try {
    return parseContext(text ?? '');
  } catch {
    throw new StatusError(STATUS.BAD_CONTEXT);
  }
}

function siblingJson(stored: StoredValue): string {
  if (stored.encoding === ENCODING_UTF8 && isUtf8(stored.value))
    return JSON.stringify({ text: readText(stored.value) });
  const json = documentOf(stored);
  return json === undefined
    ? JSON.stringify(base64Members(typedValueOf(stored)))
    : `{"json":${json}}`;
}

/** A miss is a key without siblings, so that a first write needs no special case. */
export function siblingsReply(response: ResponseReader): Reply {
  const { status, bytes, bodyAt, bodyEnd } = response;
  if (status !== STATUS.OK && status !== STATUS.NOT_FOUND) return codeReply(status);
  chargeWork((bodyEnd - bodyAt) * COST.textByte);
  const parts = splitRegister(bytes.subarray(bodyAt, bodyEnd));
  const context = parts === undefined ? '' : toBase64Url(parts.context);
  const siblings = storedValuesOf(parts?.siblings ?? []).map(siblingJson);
  const body = `{"context":"${context}","siblings":[${siblings.join()}]}\n`;
  return { status: 200, code: status, headers: [['content-type', JSON_TYPE]], body };
}
