/** `/v1/leases/{key}`. A lease is named by an entity tag, as the version of a value is. */
import { badRequest } from '../../protocol/badRequest.js';
import { InvalidArgumentError } from '../../protocol/errors.js';
import {
  fillRequest,
  leaseRequest,
  releaseRequest,
  renewRequest,
} from '../../protocol/leaseRequests.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { FLAG_TTL, OP_SET } from '../../protocol/wire.js';
import { checkLeaseMs } from '../operations/leases.js';
import type { Reply } from './exchange.js';
import type { KeyCall } from './keyCall.js';
import { parseCondition } from './preconditions.js';
import { parseTtl } from './queryParameters.js';
import { codeReply, errorReply, statusReply } from './replies.js';
import { metaHeaders, readReply } from './values.js';

const HELD = statusReply('EXISTS', 'another caller holds the lease; ask again');
const LOST: Reply = {
  ...errorReply(412, 'NOT_FOUND', 'the key no longer has this lease'),
  code: STATUS.NOT_FOUND,
};

/** Throws `InvalidArgumentError`. The schema has checked `leaseMs`. */
export function acquireLease(call: KeyCall, leaseMs: number | undefined, waits: boolean): void {
  const { exchange, key } = call;
  if ((exchange.headers.ifMatch ?? exchange.headers.ifNoneMatch) !== undefined)
    throw new InvalidArgumentError('a request for a lease takes no conditional header');
  const translate = (response: ResponseReader): Reply => {
    if (response.status === STATUS.EXISTS) return HELD;
    if (response.status !== STATUS.OK || response.hasValue) return readReply(call, response);
    return { status: 201, headers: metaHeaders(response), body: '' };
  };
  const request = leaseRequest(key, checkLeaseMs(leaseMs));
  if (waits) call.awaitLease(request, translate);
  else call.execute(request, translate);
}

export function fillLease(call: KeyCall): void {
  call.checkQuery(['ttl']);
  const lease = parseLease(call);
  const ttlMs = parseTtl(call.exchange.query);
  call.collectValue(({ value, encoding }) => {
    const flags = ttlMs === undefined ? 0 : FLAG_TTL;
    const set = { id: 0, opcode: OP_SET, flags, ttlMs, encoding, key: call.key, value };
    call.execute(fillRequest(set, lease), fillReply);
  });
}

export function renewLease(call: KeyCall): void {
  call.checkQuery(['ttl']);
  const leaseMs = checkLeaseMs(parseTtl<never>(call.exchange.query));
  call.execute(renewRequest(call.key, parseLease(call), leaseMs), fillReply);
}

export function releaseLease(call: KeyCall): void {
  call.checkQuery([]);
  call.execute(releaseRequest(call.key, parseLease(call)), fillReply);
}

function parseLease({ exchange }: KeyCall): bigint {
  const { version } = parseCondition(exchange.method, exchange.headers);
  if (version === undefined) throw badRequest('If-Match must have the ETag of the lease');
  return version;
}

function fillReply({ status }: ResponseReader): Reply {
  if (status === STATUS.OK) return { status: 204, headers: [], body: '' };
  return status === STATUS.NOT_FOUND ? LOST : codeReply(status);
}
