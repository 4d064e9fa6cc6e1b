/** The query parameter and the reply of `/v1/siblings/{key}`; `keyRoutes.ts` has the routes. */
import { toBase64Url } from '../../protocol/base64Url.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { parseContext, splitRegister, storedValuesOf } from '../../protocol/siblings.js';
import { STATUS } from '../../protocol/status.js';
import { readText } from '../../protocol/text.js';
import { ENCODING_UTF8 } from '../../protocol/wire.js';
import { representationOf, type StoredValue } from './contentTypes.js';
import type { HttpExchange, Reply } from './exchange.js';
import type { Rejection } from './preconditions.js';
import { codeReply, statusText } from './replies.js';

export const SIBLINGS_PATH = '/v1/siblings/';

const JSON_TYPE = 'application/json';

/** A DELETE needs a context, because without one it would delete nothing. */
export function parseContextParameter({ method, query }: HttpExchange): Uint8Array | Rejection {
  const text = new URLSearchParams(query).get('context');
  if (text === null && method === 'DELETE')
    return { status: 'BAD_CONTEXT', message: 'DELETE needs ?context= from a GET of this key' };
  try {
    return parseContext(text ?? '');
  } catch {
    return { status: 'BAD_CONTEXT', message: statusText('BAD_CONTEXT') };
  }
}

/** The JSON text of a structured value. A stored document is checked, since it gets embedded. */
function jsonOf(stored: StoredValue): string | undefined {
  const { type, body = '' } = representationOf(stored, JSON_TYPE) ?? {};
  if (type !== JSON_TYPE) return undefined;
  try {
    const text = typeof body === 'string' ? body : readText(body);
    JSON.parse(text);
    return text;
  } catch {
    return undefined;
  }
}

function siblingJson(stored: StoredValue): string {
  const bytes = Buffer.from(stored.value);
  if (stored.encoding === ENCODING_UTF8) return JSON.stringify({ text: bytes.toString() });
  const json = jsonOf(stored);
  return json === undefined
    ? JSON.stringify({ base64: bytes.toString('base64') })
    : `{"json":${json}}`;
}

/** A miss is a key without siblings, so that a first write needs no special case. */
export function siblingsReply(response: ResponseReader): Reply {
  const { status, bytes, bodyAt, bodyEnd } = response;
  if (status !== STATUS.OK && status !== STATUS.NOT_FOUND) return codeReply(status);
  const parts = splitRegister(bytes.subarray(bodyAt, bodyEnd));
  const context = parts === undefined ? '' : toBase64Url(parts.context);
  const siblings = storedValuesOf(parts?.siblings ?? []).map(siblingJson);
  const body = `{"context":"${context}","siblings":[${siblings.join()}]}\n`;
  return { status: 200, headers: [['content-type', JSON_TYPE]], body };
}
