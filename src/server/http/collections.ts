/** The query and the reply of `GET /v1/collections/{key}`; `keyRoutes.ts` has the route. */
import { COST, chargeWork } from '../../base/workBudget.js';
import { collectionTypeOf } from '../../protocol/collections.js';
import { decodeElementsResult, type Query } from '../../protocol/elements.js';
import { jsonElements } from '../../protocol/packed.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { OP_ELEMENTS } from '../../protocol/wire.js';
import { etagOf } from './etags.js';
import type { Reply } from './exchange.js';
import { badRequest, type Rejection } from './preconditions.js';
import { codeReply, jsonReply, statusReply } from './replies.js';

export const DEFAULT_PAGE_ELEMENTS = 100;
export const MAX_PAGE_ELEMENTS = 1000;
/** The start of a range is an i32. */
const MAX_START = 2 ** 31 - 1;

export function parsePageQuery(query: string): Query | Rejection {
  const parameters = new URLSearchParams(query);
  const member = parameters.get('member');
  if (member !== null) {
    if (!parameters.has('offset')) return { kind: 'find', member: Buffer.from(member) };
    return badRequest('give either member or offset');
  }
  const offset = parameters.get('offset') ?? '0';
  const limit = parameters.get('limit') ?? `${DEFAULT_PAGE_ELEMENTS}`;
  if (!/^\d{1,10}$/.test(offset)) return badRequest('offset must be a position, counted from 0');
  if (!/^[1-9]\d*$/.test(limit) || Number(limit) > MAX_PAGE_ELEMENTS)
    return badRequest(`limit must be 1 to ${MAX_PAGE_ELEMENTS}`);
  return { kind: 'range', start: Math.min(Number(offset), MAX_START), limit: Number(limit) };
}

/** `response` is the result of an `AnyTypeRead` with a query and the metadata. */
export function collectionReply(response: ResponseReader): Reply {
  if (response.status === STATUS.BAD_REQUEST && response.opcode === OP_ELEMENTS)
    return statusReply('BAD_REQUEST', 'a list has no members to find; use offset');
  if (response.status !== STATUS.OK) return codeReply(response.status);
  const type = collectionTypeOf(response.encoding);
  if (type === undefined) {
    return statusReply('WRONG_TYPE', 'the key holds no hash, list, set or sorted set');
  }
  const body = response.bytes.subarray(response.bodyAt, response.bodyEnd);
  const { count, packed } = decodeElementsResult(body);
  const maxElements = Math.min(packed.length, MAX_PAGE_ELEMENTS);
  chargeWork(packed.length * COST.textByte + maxElements * COST.object);
  const page = { type, length: count, elements: jsonElements(type, packed) };
  return jsonReply(200, page, [['etag', etagOf(response.version() ?? 0n)]]);
}
