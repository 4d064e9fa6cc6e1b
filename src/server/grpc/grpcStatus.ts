/** The gRPC status of a failed call. */
import { status as Code, Metadata, type StatusObject } from '@grpc/grpc-js';
import { RefusedChange } from '../../admin/operations.js';
import { badRequest } from '../../protocol/badRequest.js';
import { InvalidArgumentError, StatusError } from '../../protocol/errors.js';
import { STATUS, statusOf } from '../../protocol/status.js';

export function toStatusError(error: unknown): StatusError {
  if (error instanceof StatusError) return error;
  if (error instanceof InvalidArgumentError) return badRequest(error.message);
  return new StatusError(STATUS.INTERNAL, 'internal error');
}

/** A message can quote the request, and clients limit the size of trailers. */
const MAX_MESSAGE_BYTES = 1024;

export function grpcStatusOf(error: StatusError): StatusObject {
  const isRefused = error instanceof RefusedChange;
  const name = isRefused ? 'FAILED_PRECONDITION' : (statusOf(error.status)?.grpc ?? 'UNKNOWN');
  const metadata = new Metadata();
  metadata.set('orlop-status', error.code);
  // This also replaces unpaired surrogates, for which `encodeURI` throws.
  const details = Buffer.from(error.message).toString('utf8', 0, MAX_MESSAGE_BYTES);
  return { code: Code[name as keyof typeof Code], details, metadata };
}
