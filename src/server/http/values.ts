import { badRequest } from '../../protocol/badRequest.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  ENCODING_GZIP,
  ENCODING_MSGPACK,
  FLAG_INSPECT,
  FLAG_KEEP_TTL,
  FLAG_TTL,
  FLAG_WITH_META,
  OP_DELETE,
  OP_GET,
  OP_SET,
  OP_TOUCH,
  TYPE_TAGGED,
} from '../../protocol/wire.js';
import { NOT_DECOMPRESSED } from '../operations/decompression.js';
import { compressedRepresentationOf, representationOf } from './contentTypes.js';
import { etagOf, matches, parseEtags } from './etags.js';
import type { Reply } from './exchange.js';
import type { KeyCall } from './keyCall.js';
import { withoutTags } from './keyMeta.js';
import { parseCondition } from './preconditions.js';
import { parseTtl } from './queryParameters.js';
import {
  CONDITION_NOT_FOUND,
  codeReply,
  errorReply,
  NO_SNIFFING,
  NOT_FOUND,
  statusReply,
} from './replies.js';

const NOT_A_VALUE =
  'the key holds another type of item: /v1/meta/{key} names it, ' +
  'and /v1/collections/{key} or /v1/siblings/{key} reads it';
const NOT_CONVERTIBLE =
  'the value is too large to convert to JSON, or is malformed; accept application/vnd.msgpack';
const NEEDS_GZIP = `${NOT_DECOMPRESSED}; accept gzip and the value's own content type`;

export function getValue(call: KeyCall): void {
  const { exchange, key } = call;
  const { ifMatch, ifNoneMatch } = exchange.headers;
  // An empty If-None-Match lists no version that the client has, so it gets the value.
  for (const header of [ifMatch, ifNoneMatch || undefined]) {
    if (header !== undefined && parseEtags(header) === undefined)
      throw badRequest('If-Match and If-None-Match must list quoted entity tags');
  }
  const flags = call.readFlags();
  const encoding = flags & FLAG_INSPECT ? TYPE_TAGGED : 0;
  const request = { id: 0, opcode: OP_GET, flags, encoding, key };
  call.execute(request, (response) => readReply(call, response));
}

export function putValue(call: KeyCall): void {
  const { exchange, key } = call;
  const condition = parseCondition('PUT', exchange.headers);
  call.checkQuery(['ttl']);
  const ttl = parseTtl(exchange.query, 'keep');
  const ttlMs = typeof ttl === 'number' ? ttl : 0;
  const ttlFlag = ttl === 'keep' ? FLAG_KEEP_TTL : ttl === undefined ? 0 : FLAG_TTL;
  const flags = condition.flags | FLAG_WITH_META | ttlFlag;
  const { version = 0n } = condition;
  call.collectValue(({ value, encoding }) => {
    const request = { id: 0, opcode: OP_SET, flags, version, ttlMs, encoding, key, value };
    call.execute(request, (response) => writeReply(response, condition.flags));
  });
}

export function deleteValue(call: KeyCall): void {
  const { exchange, key } = call;
  const condition = parseCondition('DELETE', exchange.headers);
  call.checkQuery([]);
  // DELETE has no if-present flag: it already fails on an absent key.
  const flags = condition.version === undefined ? 0 : condition.flags;
  const request = { id: 0, opcode: OP_DELETE, flags, version: condition.version ?? 0n, key };
  call.execute(request, (response) => writeReply(response, condition.flags));
}

export function touchValue(call: KeyCall): void {
  const { exchange, key } = call;
  call.checkQuery(['ttl']);
  const condition = parseCondition('PATCH', exchange.headers);
  const ttl = parseTtl(exchange.query, 'never');
  const ttlMs = ttl === 'never' ? 0 : ttl;
  if (ttlMs === undefined) throw badRequest('expected ?ttl=10s or ?ttl=never');
  // Like DELETE, TOUCH has no if-present flag.
  const versionFlag = condition.version === undefined ? 0 : condition.flags;
  const flags = versionFlag | FLAG_WITH_META | (ttl === 'never' ? 0 : FLAG_TTL);
  const request = { id: 0, opcode: OP_TOUCH, flags, version: condition.version ?? 0n, key, ttlMs };
  call.execute(request, (response) => writeReply(response, condition.flags));
}

export function metaHeaders(response: ResponseReader): [string, string][] {
  const headers: [string, string][] = [];
  const version = response.version();
  if (version !== undefined) headers.push(['etag', etagOf(version)]);
  const ttlMs = response.ttlMs();
  if (ttlMs !== undefined) headers.push(['orlop-ttl-ms', String(ttlMs)]);
  return headers;
}

function failureReply(status: number, isConditional: boolean): Reply {
  if (status !== STATUS.NOT_FOUND) return codeReply(status);
  return isConditional ? CONDITION_NOT_FOUND : NOT_FOUND;
}

/** Builds the reply to GET or HEAD, evaluating the conditional headers. */
export function readReply({ exchange, deps }: KeyCall, response: ResponseReader): Reply {
  const { ifMatch, ifNoneMatch } = exchange.headers;
  if (response.status === STATUS.WRONG_TYPE) return statusReply('WRONG_TYPE', NOT_A_VALUE);
  if (response.status !== STATUS.OK) return failureReply(response.status, ifMatch !== undefined);
  const version = response.version() ?? 0n;
  const required = ifMatch === undefined ? undefined : parseEtags(ifMatch);
  if (required !== undefined && !matches(required, version)) {
    return statusReply('VERSION_MISMATCH');
  }
  const stored = withoutTags(response);
  const headers = metaHeaders(response);
  if ((stored.encoding & ~ENCODING_GZIP) === ENCODING_MSGPACK) headers.push(['vary', 'accept']);
  const isCompressed = (stored.encoding & ENCODING_GZIP) !== 0;
  if (isCompressed) headers.push(['vary', 'accept-encoding']);
  const known = ifNoneMatch ? parseEtags(ifNoneMatch) : undefined;
  if (known !== undefined && matches(known, version)) {
    return { status: 304, headers, body: '' };
  }
  const representation = isCompressed
    ? compressedRepresentationOf(stored, exchange.headers, deps.limits.maxValueBytes)
    : representationOf(stored, exchange.headers.accept);
  if (representation === undefined)
    return errorReply(406, 'NOT_ACCEPTABLE', isCompressed ? NEEDS_GZIP : NOT_CONVERTIBLE);
  const { type, body, isGzipped } = representation;
  if (isGzipped) headers.push(['content-encoding', 'gzip']);
  return { status: 200, headers: [['content-type', type], NO_SNIFFING, ...headers], body };
}

/** Builds the reply to PUT or DELETE. A conditional write to an absent key is a 412. */
export function writeReply(response: ResponseReader, conditionFlags: number): Reply {
  if (response.status === STATUS.OK)
    return { status: 204, headers: metaHeaders(response), body: '' };
  return failureReply(response.status, conditionFlags !== 0);
}
