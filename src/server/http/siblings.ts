/** `/v1/siblings/{key}`: GET, PUT and DELETE of a key's siblings. */

import { COST, chargeWork } from '../../base/workBudget.js';
import { badRequest } from '../../protocol/badRequest.js';
import { toBase64Url } from '../../protocol/base64Url.js';
import { StatusError } from '../../protocol/errors.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import {
  encodeSiblingWrite,
  parseContext,
  splitRegister,
  storedValuesOf,
} from '../../protocol/siblings.js';
import { STATUS } from '../../protocol/status.js';
import type { StoredValue } from '../../protocol/typedValue.js';
import {
  FLAG_NO_VALUE,
  FLAG_TTL,
  OP_GET,
  OP_PUT_SIBLING,
  TYPE_SIBLINGS,
} from '../../protocol/wire.js';
import type { HttpExchange, Reply } from './exchange.js';
import type { KeyCall } from './keyCall.js';
import { parseTtl } from './queryParameters.js';
import { codeReply, JSON_TYPE } from './replies.js';
import { membersOf } from './valueJson.js';
import { writeReply } from './values.js';

const NO_VALUE: StoredValue = { value: new Uint8Array(0), encoding: 0 };

/** Throws `StatusError`. A DELETE needs a context, because without one it would delete nothing. */
function parseContextParameter({ method, query }: HttpExchange): Uint8Array {
  const text = new URLSearchParams(query).get('context');
  if (text === null && method === 'DELETE')
    throw new StatusError(STATUS.BAD_CONTEXT, 'DELETE needs ?context= from a GET of this key');
  try {
    return parseContext(text ?? '');
  } catch {
    throw new StatusError(STATUS.BAD_CONTEXT);
  }
}

const siblingJson = (stored: StoredValue): string => `{${membersOf(stored, 'text', 'json')}}`;

/** A miss is a key without siblings, so that a first write needs no special case. */
function siblingsReply(response: ResponseReader): Reply {
  const { status, bytes, bodyAt, bodyEnd } = response;
  if (status !== STATUS.OK && status !== STATUS.NOT_FOUND) return codeReply(status);
  chargeWork((bodyEnd - bodyAt) * COST.textByte);
  const parts = splitRegister(bytes.subarray(bodyAt, bodyEnd));
  const context = parts === undefined ? '' : toBase64Url(parts.context);
  const siblings = storedValuesOf(parts?.siblings ?? []).map(siblingJson);
  const body = `{"context":"${context}","siblings":[${siblings.join()}]}\n`;
  return { status: 200, code: status, headers: [JSON_TYPE], body };
}

function checkNoCondition({ headers }: HttpExchange): void {
  if ((headers.ifMatch ?? headers.ifNoneMatch) !== undefined)
    throw badRequest('siblings have no entity tag; write with their context');
}

export function getSiblings(call: KeyCall): void {
  const { exchange, key } = call;
  checkNoCondition(exchange);
  const request = { id: 0, opcode: OP_GET, flags: call.readFlags(), encoding: TYPE_SIBLINGS, key };
  call.execute(request, siblingsReply);
}

export function writeSibling(call: KeyCall, action: 'put' | 'delete'): void {
  const { exchange, key } = call;
  checkNoCondition(exchange);
  call.checkQuery(['context', 'ttl']);
  const context = parseContextParameter(exchange);
  const ttlMs = parseTtl(exchange.query);
  const put = ({ value, encoding }: StoredValue, flags: number): void => {
    const expiry = ttlMs === undefined ? { flags } : { flags: flags | FLAG_TTL, ttlMs };
    const body = encodeSiblingWrite(context, value);
    const request = { id: 0, opcode: OP_PUT_SIBLING, key, encoding, value: body, ...expiry };
    call.execute(request, (response) => writeReply(response, 0));
  };
  if (action === 'delete') put(NO_VALUE, FLAG_NO_VALUE);
  else call.collectValue((stored) => put(stored, 0));
}
