/**
 * Resolves a batch (`peekBatch.ts`) of reads at `quorum` or `all`. As in Cassandra's digest reads,
 * only one owner, this node, reads the values. Owners that report the same version, or that all
 * have none, are a quorum with nothing to resolve or repair: `quorumRead.ts` would give the same
 * response if they were the first to respond.
 */
import type { Session } from '../../../pipeline/sessions/session.js';
import { ResponseReader } from '../../../protocol/responseReader.js';
import { STATUS } from '../../../protocol/status.js';
import {
  FLAG_NO_VALUE,
  FLAG_WITH_META,
  ID_AT,
  RESPONSE_FIELD_FLAGS,
  RESPONSE_FLAGS_AT,
  RESPONSE_HEADER_BYTES,
  SIZE_AT,
  TYPE_MASK,
  TYPE_SIBLINGS,
  TYPE_TAGGED,
} from '../../../protocol/wire.js';
import { copyShared } from '../../../store/sharedMemoryCopy.js';
import type { KeyRequest } from '../keyRequest.js';
import type { RequestContext } from '../requestContext.js';
import type { BatchRequests, Comparison } from './peekBatch.js';
import { VersionAgreement } from './versionAgreement.js';

export interface ReadBatchDeps extends Pick<RequestContext, 'deliver'> {
  /** Called for each read after its response has been delivered. */
  readonly finish: (request: KeyRequest) => void;
}

export class ReadComparison implements Comparison {
  readonly #deps: ReadBatchDeps;
  readonly #requests: BatchRequests;
  readonly #agreement: VersionAgreement;

  constructor(deps: ReadBatchDeps, requests: BatchRequests) {
    this.#deps = deps;
    this.#requests = requests;
    this.#agreement = new VersionAgreement(requests.length);
  }

  onPeerResponse(index: number, response: ResponseReader): void {
    this.#agreement.record(index, response);
  }

  onPeersDone(): boolean {
    return true;
  }

  localFlags(request: KeyRequest | undefined): number {
    return (request?.flags ?? 0) & FLAG_NO_VALUE || FLAG_WITH_META;
  }

  /** Rewrites the responses for the clients. Consecutive ones for a session share a message. */
  onLocalResponses(responses: Uint8Array): number {
    const bytes = new Uint8Array(responses.length);
    copyShared(bytes, 0, responses);
    const view = new DataView(bytes.buffer);
    const response = new ResponseReader();
    response.reset(bytes);
    const run: number[] = [];
    let session: Session | undefined;
    let count = 0;
    let runAt = 0;
    let end = 0;
    for (; response.next(); count++) {
      const index = response.id;
      const request = this.#requests[index];
      if (request === undefined || !this.#agreement.record(index, response)) continue;
      if (!isResolvable(request, response.encoding & TYPE_MASK)) continue;
      if (session !== undefined && session !== request.session) {
        this.#deliver(session, run.splice(0), bytes.subarray(runAt, end));
        runAt = end;
      }
      session = request.session;
      run.push(index);
      const size = moveResponse(response, end, request.flags !== 0);
      view.setUint32(end + SIZE_AT, size, true);
      view.setUint32(end + ID_AT, request.id, true);
      end += size;
    }
    if (session !== undefined) this.#deliver(session, run, bytes.subarray(runAt, end));
    return count;
  }

  #deliver(session: Session, run: readonly number[], responses: Uint8Array): void {
    // If the client is not reading, leave its reads to `quorumRead.ts`, which has a memory budget.
    if (session.isPaused && session.isBackpressured) return;
    this.#deps.deliver(session, responses);
    for (const index of run) {
      const request = this.#requests[index];
      this.#requests[index] = undefined;
      if (request !== undefined) this.#deps.finish(request);
    }
  }
}

/**
 * Whether a batch may answer a read of an item of `type`. `quorumRead.ts` refuses other types,
 * joins siblings and judges tags, but reads all values: too costly for a read that omits them.
 */
function isResolvable({ flags }: KeyRequest, type: number): boolean {
  if (type === TYPE_SIBLINGS || type === TYPE_TAGGED) return false;
  return type === 0 || (flags & FLAG_NO_VALUE) !== 0;
}

/**
 * Moves the response to a peek down to `to` in its own buffer, without the parts that only peers
 * get: all fields and the body of a miss, and the fields of a hit unless `withMeta`. Returns its
 * new size.
 */
function moveResponse(response: ResponseReader, to: number, withMeta: boolean): number {
  const { bytes, at, bodyAt, bodyEnd, flags } = response;
  if (withMeta && response.status === STATUS.OK) {
    bytes.copyWithin(to, at, bodyEnd);
    return bodyEnd - at;
  }
  for (let n = 0; n < RESPONSE_HEADER_BYTES; n++) bytes[to + n] = bytes[at + n] as number;
  bytes[to + RESPONSE_FLAGS_AT] = flags & ~RESPONSE_FIELD_FLAGS;
  if (response.status !== STATUS.OK) return RESPONSE_HEADER_BYTES;
  bytes.copyWithin(to + RESPONSE_HEADER_BYTES, bodyAt, bodyEnd);
  return RESPONSE_HEADER_BYTES + bodyEnd - bodyAt;
}
