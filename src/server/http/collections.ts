/** The query and the reply of `GET /v1/collections/{key}`; `keyRoutes.ts` has the route. */
import { COST, chargeWork } from '../../base/workBudget.js';
import { collectionTypeOf } from '../../protocol/collections.js';
import { ReplyError } from '../../protocol/resp/reply.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { collectionPage } from '../../redis/datatypes/collectionJson.js';
import { etagOf } from './etags.js';
import type { Reply } from './exchange.js';
import type { Rejection } from './preconditions.js';
import { codeReply, jsonReply, statusReply } from './replies.js';

export const DEFAULT_PAGE_ELEMENTS = 100;
export const MAX_PAGE_ELEMENTS = 1000;

interface PageQuery {
  readonly offset: number;
  readonly limit: number;
}

export function parsePageQuery(query: string): PageQuery | Rejection {
  const parameters = new URLSearchParams(query);
  const offset = parameters.get('offset') ?? '0';
  const limit = parameters.get('limit') ?? `${DEFAULT_PAGE_ELEMENTS}`;
  if (!/^\d{1,10}$/.test(offset)) {
    return { status: 'BAD_REQUEST', message: 'offset must be a position, counted from 0' };
  }
  if (!/^[1-9]\d*$/.test(limit) || Number(limit) > MAX_PAGE_ELEMENTS) {
    return { status: 'BAD_REQUEST', message: `limit must be 1 to ${MAX_PAGE_ELEMENTS}` };
  }
  return { offset: Number(offset), limit: Number(limit) };
}

/** `response` is that of a GET with the value and its metadata. */
export function collectionReply(response: ResponseReader, { offset, limit }: PageQuery): Reply {
  if (response.status !== STATUS.OK) return codeReply(response.status);
  const type = collectionTypeOf(response.encoding);
  if (type === undefined) {
    return statusReply('WRONG_TYPE', 'the key holds no hash, list, set or sorted set');
  }
  const value = response.bytes.subarray(response.bodyAt, response.bodyEnd);
  chargeWork(value.length * COST.textByte + limit * COST.object);
  const etag = etagOf(response.version() ?? 0n);
  try {
    return jsonReply(200, collectionPage(type, value, offset, limit), [['etag', etag]]);
  } catch (error) {
    if (!(error instanceof ReplyError)) throw error;
    return statusReply('WRONG_TYPE', `the stored ${type} is corrupt`);
  }
}
