/** Runs the one request of a unary call. */
import { withoutCharge } from '../../base/workBudget.js';
import { StatusError } from '../../protocol/errors.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { FIRST_ERROR } from '../../protocol/status.js';
import { isError, messageOf, type OperationResult } from '../operations/operations.js';
import type { GrpcCall } from './grpcCall.js';
import {
  type KeyRequest,
  type Kind,
  levelOf,
  operationOf,
  responseOf,
} from './operationMessages.js';
import type { Reply } from './serviceBuilder.js';

export function runOperation(
  kind: Kind,
  request: KeyRequest,
  isStrong: boolean,
  call: GrpcCall,
  reply: Reply,
): void {
  const level = levelOf(request.consistency);
  call.execute([operationOf(kind, request)], level, isStrong, (results) => {
    const result = results[0] as OperationResult;
    if (isError(result)) reply(new StatusError(result.status, messageOf(result)));
    else reply(responseOf(kind, result));
  });
}

/** Runs one request, and replies with its error or its translated response. */
export function submit(
  frame: Uint8Array,
  call: GrpcCall,
  reply: Reply,
  translate: (response: ResponseReader) => object,
): void {
  const { pipeline } = call.owner.host;
  const respond = (response: ResponseReader): void =>
    reply(response.status >= FIRST_ERROR ? new StatusError(response.status) : translate(response));
  call.isRecorded = true;
  call.onClose = withoutCharge(() =>
    pipeline.call(call.principal, frame, respond, undefined, call.client),
  );
}
