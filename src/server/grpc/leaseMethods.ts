/** The methods of the service `Cache` for leases. */
import { withoutCharge } from '../../base/workBudget.js';
import { StatusError } from '../../protocol/errors.js';
import {
  fillRequest,
  leaseRequest,
  releaseRequest,
  renewRequest,
} from '../../protocol/leaseRequests.js';
import { type Request, requestFrame } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { FLAG_WITH_META } from '../../protocol/wire.js';
import { awaitLease, checkLeaseMs } from '../operations/leases.js';
import { isError, requestOf } from '../operations/operations.js';
import type { GrpcCall } from './grpcCall.js';
import { type KeyRequest, levelOf, operationOf } from './operationMessages.js';
import { type Long, toLong, toNumber, toUnsigned } from './schema.js';
import type { Reply, ServiceBuilder } from './serviceBuilder.js';
import { runOperation, submit } from './unaryCalls.js';

/** A field is undefined if the method lacks it. */
interface LeaseMessage extends KeyRequest {
  readonly lease: Long;
  readonly wait?: boolean;
}

const leaseMsOf = ({ ttl_ms }: LeaseMessage): number =>
  checkLeaseMs(ttl_ms ? toNumber(ttl_ms) : undefined);

function frameOf(request: Request, { key, database, consistency }: LeaseMessage): Uint8Array {
  // It checks the key and the database.
  request.database = requestOf({ kind: 'get', key, database }).database;
  request.level = levelOf(consistency);
  return requestFrame(request);
}

function acquire(message: LeaseMessage, call: GrpcCall, reply: Reply): void {
  const { key, database, consistency } = message;
  const frame = frameOf(leaseRequest(key, leaseMsOf(message)), message);
  const { host } = call.owner;
  // A read decompresses the value, and keeps it within the connection's memory.
  const read = (): void =>
    runOperation('get', { key, database, consistency } as KeyRequest, false, call, (result) =>
      reply(result instanceof StatusError ? result : { item: result }),
    );
  const respond = (response: ResponseReader): void => {
    if (isError(response)) reply(new StatusError(response.status));
    else if (response.hasValue) host.timers.soon(read);
    else if (response.status !== STATUS.OK) reply({});
    else reply({ granted: true, lease: toLong(response.version() ?? 0n) });
  };
  call.isRecorded = true;
  call.onClose = withoutCharge(() =>
    message.wait
      ? awaitLease(host, call, frame, respond)
      : host.pipeline.call(call.principal, frame, respond, undefined, call.client),
  );
}

function fillOf(message: LeaseMessage, lease: bigint): Request {
  const set = requestOf(operationOf('set', message));
  set.flags = (set.flags ?? 0) & ~FLAG_WITH_META;
  return fillRequest(set, lease);
}

function holderMethod(build: (message: LeaseMessage, lease: bigint) => Request) {
  return (message: LeaseMessage, call: GrpcCall, reply: Reply): void => {
    const frame = frameOf(build(message, toUnsigned(message.lease)), message);
    submit(frame, call, reply, ({ status }) => ({ applied: status === STATUS.OK }));
  };
}

export function addLeaseMethods(service: ServiceBuilder): void {
  const renew = holderMethod((it, lease) => renewRequest(it.key, lease, leaseMsOf(it)));
  const release = holderMethod((it, lease) => releaseRequest(it.key, lease));
  service.unary('AcquireLease', acquire);
  service.unary('FillLease', holderMethod(fillOf));
  service.unary('RenewLease', renew);
  service.unary('ReleaseLease', release);
}
