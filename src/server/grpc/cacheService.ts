/** The service `Cache`. */

import { badRequest } from '../../protocol/badRequest.js';
import { StatusError } from '../../protocol/errors.js';
import { STATUS } from '../../protocol/status.js';
import { MAX_BATCH_OPERATIONS } from '../operations/operationSession.js';
import { OPCODES, type Operation, type OperationResult } from '../operations/operations.js';
import { scanPage } from '../ports/adminRequests.js';
import type { GrpcCall } from './grpcCall.js';
import { toStatusError } from './grpcStatus.js';
import { addLeaseMethods } from './leaseMethods.js';
import {
  type KeyRequest,
  type Kind,
  levelOf,
  METHODS,
  operationOf,
  responseOf,
} from './operationMessages.js';
import { PipelineStream } from './pipelineStream.js';
import type { Reply, ServiceBuilder } from './serviceBuilder.js';
import { runOperation } from './unaryCalls.js';

interface BatchRequest {
  /** Of `BatchGet`. The other batches have `requests`. */
  readonly keys?: readonly Uint8Array[];
  readonly requests?: readonly KeyRequest[];
  readonly consistency: number;
  readonly database: number;
}

interface ScanRequest {
  readonly prefix: string;
  readonly page_size: number;
  readonly cursor: string;
  readonly database: number;
}

/** Adds the five methods for a single key. */
export function addKeyMethods(service: ServiceBuilder, isStrong: boolean): void {
  for (const [name, kind] of METHODS) {
    service.unary<KeyRequest>(name, (request, call, reply) =>
      runOperation(kind, request, isStrong, call, reply),
    );
  }
}

function runBatch(kind: Kind, batch: BatchRequest, call: GrpcCall, reply: Reply): void {
  const requests: readonly KeyRequest[] =
    batch.requests ?? batch.keys?.map((key) => ({ key })) ?? [];
  if (requests.length > MAX_BATCH_OPERATIONS) {
    const message = `a batch is limited to ${MAX_BATCH_OPERATIONS} operations`;
    throw new StatusError(STATUS.TOO_LARGE, message);
  }
  const level = levelOf(batch.consistency);
  const operations: Operation[] = [];
  const refusals = requests.map((request) => {
    try {
      if (request.consistency && levelOf(request.consistency) !== level)
        throw badRequest('an entry cannot have another consistency level than its batch');
      if (request.database && request.database !== batch.database)
        throw badRequest('an entry cannot have another database than its batch');
      operations.push({ ...operationOf(kind, request), database: batch.database });
      return undefined;
    } catch (error) {
      return toStatusError(error);
    }
  });
  call.execute(operations, level, false, (results) => {
    const failed = { opcode: OPCODES[kind], database: batch.database };
    for (const refusal of refusals)
      if (refusal) call.owner.host.pipeline.recordFailure('grpc', failed, refusal.status);
    let next = 0;
    const responses = refusals.map((refusal) =>
      responseOf(kind, refusal ?? (results[next++] as OperationResult)),
    );
    reply({ responses });
  });
}

async function* scan(request: ScanRequest, call: GrpcCall): AsyncGenerator<object> {
  const { host } = call.owner;
  const { database, prefix } = request;
  const limit = request.page_size || undefined;
  let cursor = request.cursor || undefined;
  do {
    const refusal = await new Promise((resolve) => call.login(resolve));
    if (refusal !== undefined) throw refusal;
    if (host.isDraining) throw new StatusError(STATUS.SHUTTING_DOWN);
    call.isRecorded = true;
    const page = await scanPage(host, call.client, call.principal, {
      database,
      prefix,
      limit,
      cursor,
    });
    cursor = page.cursor ?? undefined;
    const keys = page.keys.map(({ key, key_base64 }) =>
      key_base64 === undefined ? Buffer.from(key) : Buffer.from(key_base64, 'base64'),
    );
    yield { keys, cursor };
  } while (cursor !== undefined);
}

export function addCacheService(service: ServiceBuilder): void {
  addKeyMethods(service, false);
  for (const [name, kind] of METHODS) {
    service.unary<BatchRequest>(`Batch${name}`, (batch, call, reply) =>
      runBatch(kind, batch, call, reply),
    );
  }
  addLeaseMethods(service);
  service.serverStream('Scan', scan);
  const types = service.typesOf('Pipeline');
  service.duplex('Pipeline', (stream, call) => new PipelineStream(stream, call, types).start());
}
