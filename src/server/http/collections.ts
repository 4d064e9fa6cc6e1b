/** `GET /v1/collections/{key}` lists the elements of a collection. */

import { COST, chargeWork } from '../../base/workBudget.js';
import { badRequest } from '../../protocol/badRequest.js';
import { packedFormOf } from '../../protocol/collections.js';
import { jsonElements } from '../../protocol/packed.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS, type StatusName } from '../../protocol/status.js';
import { elementsRequest, type Query, readElements } from '../../protocol/storedItems.js';
import { readText } from '../../protocol/text.js';
import { etagOf } from './etags.js';
import type { Reply } from './exchange.js';
import type { KeyCall } from './keyCall.js';
import { codeReply, jsonReply, statusReply } from './replies.js';

export const DEFAULT_PAGE_ELEMENTS = 100;
export const MAX_PAGE_ELEMENTS = 1000;
const POSITIONS = ['offset', 'member', 'before'];
const FAILURES: readonly (readonly [RegExp, StatusName])[] = [
  [/^WRONGTYPE/, 'WRONG_TYPE'],
  [/^NOGROUP/, 'NOT_FOUND'],
  [/^NOPERM/, 'FORBIDDEN'],
  [/^MISMATCH/, 'VERSION_MISMATCH'],
  [/^EXISTS/, 'EXISTS'],
  [/ exceeds? /, 'TOO_LARGE'],
  [/ is corrupt/, 'CORRUPT'],
];

/** Throws `StatusError`. */
export function parseRange(parameters: URLSearchParams): [offset: number, limit: number] {
  const offset = parameters.get('offset') ?? '0';
  const limit = parameters.get('limit') ?? `${DEFAULT_PAGE_ELEMENTS}`;
  if (!/^\d{1,10}$/.test(offset)) throw badRequest('offset must be a position, counted from 0');
  if (!/^[1-9]\d*$/.test(limit) || Number(limit) > MAX_PAGE_ELEMENTS)
    throw badRequest(`limit must be 1 to ${MAX_PAGE_ELEMENTS}`);
  return [Number(offset), Number(limit)];
}

/** Throws `StatusError`. */
function parsePageQuery(query: string): Query {
  const parameters = new URLSearchParams(query);
  if (POSITIONS.filter((name) => parameters.has(name)).length > 1)
    throw badRequest('give only one of offset, member and before');
  const member = parameters.get('member');
  const before = parameters.get('before');
  if (member !== null) return [member];
  const [offset, limit] = parseRange(parameters);
  if (before === null) return [offset, limit];
  if (!/^(end|\d+-\d+)$/.test(before)) throw badRequest("before must be an entry's id, or end");
  return [before === 'end' ? '+' : `(${before}`, limit, 'last'];
}

/** The reply for a call that has failed, or else undefined. Each reply must be one line. */
export function callFailure(response: ResponseReader): Reply | undefined {
  if (response.status !== STATUS.OK) return codeReply(response.status);
  const error = /^-(.*)/m.exec(readText(response.bytes, response.bodyAt, response.bodyEnd))?.[1];
  if (error === undefined) return undefined;
  const status = FAILURES.find(([pattern]) => pattern.test(error))?.[1] ?? 'BAD_REQUEST';
  return statusReply(status, error.replace(/^[A-Z]+ /, ''));
}

/** `response` is that to an `elementsRequest`. */
function collectionReply(response: ResponseReader): Reply {
  const result = readElements(response);
  if (result === undefined) return callFailure(response) ?? codeReply(STATUS.NOT_FOUND);
  const { type, encoding, count, packed, version } = result;
  const maxElements = Math.min(packed.length, MAX_PAGE_ELEMENTS);
  chargeWork(packed.length * COST.textByte + maxElements * COST.object);
  const elements = jsonElements(packedFormOf(encoding) ?? type, packed);
  const page = { type, length: count, elements };
  return jsonReply(200, page, [['etag', etagOf(version)]]);
}

export function getCollection(call: KeyCall): void {
  const flags = call.readFlags([...POSITIONS, 'limit']);
  const query = parsePageQuery(call.exchange.query);
  call.execute(elementsRequest(call.storedKey, flags, query), collectionReply);
}
