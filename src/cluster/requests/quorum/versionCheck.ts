/**
 * The first phase of a write at `quorum` or `all`, as in the ABD register (Attiya, Bar-Noy and
 * Dolev, "Sharing Memory Robustly in Message-Passing Systems"): before this node executes the
 * write, it reads the key's version from a quorum, and fetches the item if its own is older.
 *
 * Any two quorums overlap, so this node then has every write that was acknowledged at these levels
 * before. The core gives the new write a higher version than the stored item's, whatever the clocks
 * show, and a condition or a counter sees the current value.
 *
 * An owner without the item reports the version up to which it has evicted keys instead. If that is
 * ahead of this node's clock, the write waits until the clock has passed it.
 *
 * A call is checked for every key that it names. For a READ_CALL, the check is the quorum read: its
 * commands then find the newest items here. As in `quorumRead.ts`, owners with an older value are
 * repaired, unless it is a collection, which may be large and differs during every edit.
 */

import type { Clock } from '../../../base/clock.js';
import { VERSION_COUNTER_BITS, versionTimeMs } from '../../../base/versionTime.js';
import { u32At } from '../../../protocol/bytes.js';
import { collectionTypeOf } from '../../../protocol/collections.js';
import { isReadModifyWrite } from '../../../protocol/commands.js';
import { FrameWriter } from '../../../protocol/frameWriter.js';
import { encodeRequest } from '../../../protocol/request.js';
import { RequestReader } from '../../../protocol/requestReader.js';
import { ResponseReader } from '../../../protocol/responseReader.js';
import {
  FIELD_BYTES,
  FLAG_NO_VALUE,
  FLAG_RETURN_OLD,
  FLAG_WITH_META,
  OP_SET,
  RESPONSE_CURSOR,
  RESPONSE_HEADER_BYTES,
  RESPONSE_VERSION,
} from '../../../protocol/wire.js';
import { versionTimeAt } from '../../replication/clockMonitor.js';
import { FrameCopier, KeyRequest } from '../keyRequest.js';
import type { RequestContext } from '../requestContext.js';
import { syncKey } from './keySync.js';
import type { OwnerSets } from './ownerSets.js';
import { type BatchRequests, type Comparison, PeekBatcher } from './peekBatch.js';
import { VersionAgreement } from './versionAgreement.js';

export interface VersionCheckDeps extends RequestContext {
  readonly ownerSets: OwnerSets;
  /** Called asynchronously, once for each request. Must set their `versionCheck`. */
  readonly onChecked: (requests: readonly KeyRequest[], outcome: Outcome) => void;
}

type Outcome = 'passed' | 'failed';
type Pass = (requests: readonly KeyRequest[]) => void;

/** The check of a CALL with several keys, each of which is checked as a request of its own. */
interface CallCheck {
  readonly call: KeyRequest;
  uncheckedKeys: number;
  outcome: Outcome;
}

/** A version without the value, which does not count as an access for eviction. */
const VERSION_ONLY = FLAG_NO_VALUE | FLAG_WITH_META;

export class VersionCheck {
  readonly #deps: VersionCheckDeps;
  readonly #writes: PeekBatcher;
  readonly #reads: PeekBatcher;
  /** The checks of calls with several keys, by the request for each of those keys. */
  readonly #calls = new Map<KeyRequest, CallCheck>();

  constructor(deps: VersionCheckDeps) {
    this.#deps = deps;
    const pass: Pass = (requests) => this.#report(requests, 'passed');
    const fallBack = (request: KeyRequest): void => this.#checkAlone(request);
    this.#reads = new PeekBatcher({
      ...deps,
      // These peeks count as accesses, so that the peers do not evict keys that are being read.
      peerFlags: FLAG_NO_VALUE,
      createComparison: (requests) => new ReadCallComparison(requests, deps.clock, pass),
      fallBack,
    });
    this.#writes = new PeekBatcher({
      ...deps,
      peerFlags: VERSION_ONLY,
      createComparison: (requests) => new WriteComparison(requests, deps.clock, pass),
      fallBack,
    });
  }

  /** The request must have a memory reservation. */
  start(request: KeyRequest): void {
    request.versionCheck = 'running';
    const { callKeys } = request;
    const batcher = request.isRead ? this.#reads : this.#writes;
    const isOwn = (key: Uint8Array) =>
      key === request.key || Buffer.compare(key, request.key) === 0;
    if (callKeys === undefined || callKeys.every(isOwn)) {
      batcher.add(request);
      return;
    }
    const check: CallCheck = { call: request, uncheckedKeys: callKeys.length, outcome: 'passed' };
    for (const part of requestsFor(request, callKeys, this.#deps.view.unsharded)) {
      this.#calls.set(part, check);
      batcher.add(part);
    }
  }

  #report(requests: readonly KeyRequest[], outcome: Outcome): void {
    const whole = this.#calls.size === 0 ? requests : requests.filter((it) => !this.#calls.has(it));
    this.#deps.onChecked(whole, outcome);
    if (whole.length < requests.length)
      for (const request of requests) this.#reportPart(request, outcome);
  }

  #reportPart(part: KeyRequest, outcome: Outcome): void {
    const check = this.#calls.get(part);
    if (check === undefined) return;
    this.#calls.delete(part);
    check.call.notBeforeMs = Math.max(check.call.notBeforeMs, part.notBeforeMs);
    if (outcome === 'failed') check.outcome = outcome;
    if (--check.uncheckedKeys === 0) this.#deps.onChecked([check.call], check.outcome);
  }

  #checkAlone(request: KeyRequest): void {
    const { view, ownerSets } = this.#deps;
    const { key, level, deadlineMs } = request;
    if (ownerSets.choosePeers(ownerSets.ofRequest(request), level) === undefined) {
      this.#report([request], 'failed');
      return;
    }
    const sync = { request, level, deadlineMs, groups: view.groupsOf(key), target: view.self };
    syncKey(this.#deps, sync, (result) => {
      if (result === 'outdated') this.#checkAlone(request);
      else if (result === 'failed') this.#report([request], 'failed');
      else {
        for (const { evictionWatermark } of result)
          waitUntilAfter(request, versionTimeMs(evictionWatermark));
        this.#report([request], 'passed');
      }
    });
  }
}

/** An empty call for each stored key, with the level, deadline and reservation of `call`. */
function requestsFor(
  call: KeyRequest,
  keys: readonly Uint8Array[],
  unsharded: number,
): KeyRequest[] {
  const { session, id, opcode, level, timeoutMs, deadlineMs } = call;
  const arrivalMs = deadlineMs - timeoutMs;
  const writer = new FrameWriter();
  for (const key of keys) encodeRequest(writer, { id, opcode, key, deadlineMs: timeoutMs });
  const copier = new FrameCopier(writer.frame());
  const requests: KeyRequest[] = [];
  for (const reader = new RequestReader(writer.frame()); reader.next(); ) {
    const request = new KeyRequest(session, copier, reader, level, arrivalMs, unsharded);
    request.reservation = call.reservation;
    requests.push(request);
  }
  return requests;
}

function waitUntilAfter(request: KeyRequest, timeMs: number): void {
  request.notBeforeMs = Math.max(request.notBeforeMs, timeMs + 1);
}

/** Whether neither the effect nor the response of a write depends on the stored item. */
function isBlind({ opcode, flags }: KeyRequest): boolean {
  return opcode === OP_SET && !isReadModifyWrite(opcode, flags) && (flags & FLAG_RETURN_OLD) === 0;
}

const COUNTER_MASK = 2 ** VERSION_COUNTER_BITS - 1;

/** Passes the writes of a batch for which this node does not have to fetch anything. */
class WriteComparison implements Comparison {
  readonly #requests: BatchRequests;
  readonly #clock: Clock;
  readonly #pass: Pass;
  /** Per key, the time and the counter of the peers' highest version; 0 if they have none. */
  readonly #newest: Float64Array;

  constructor(requests: BatchRequests, clock: Clock, pass: Pass) {
    this.#requests = requests;
    this.#clock = clock;
    this.#pass = pass;
    this.#newest = new Float64Array(2 * requests.length);
  }

  onPeerResponse(index: number, response: ResponseReader): void {
    const { bytes, at, flags, bodyAt, bodyEnd } = response;
    const request = this.#requests[index];
    if (request === undefined) return;
    if (flags & RESPONSE_CURSOR)
      waitUntilAfter(request, versionTimeAt(bytes, bodyAt - FIELD_BYTES));
    if (flags & RESPONSE_VERSION) this.#raiseNewest(index, bytes, at + RESPONSE_HEADER_BYTES);
    // The body of a miss is the version of the last clear.
    if (bodyEnd - bodyAt === FIELD_BYTES) this.#raiseNewest(index, bytes, bodyAt);
  }

  #raiseNewest(index: number, bytes: Uint8Array, at: number): void {
    if (this.#reachesNewest(index, bytes, at)) {
      this.#newest[2 * index] = versionTimeAt(bytes, at);
      this.#newest[2 * index + 1] = u32At(bytes, at) & COUNTER_MASK;
    }
  }

  /** Whether the version at `at` is at least as high as the peers' highest. */
  #reachesNewest(index: number, bytes: Uint8Array, at: number): boolean {
    const laterMs = versionTimeAt(bytes, at) - (this.#newest[2 * index] as number);
    if (laterMs !== 0) return laterMs > 0;
    return (u32At(bytes, at) & COUNTER_MASK) >= (this.#newest[2 * index + 1] as number);
  }

  /** A blind write needs no local peek if this node's clock alone puts it above the peers. */
  onPeersDone(): boolean {
    const nowMs = this.#clock.nowMs();
    const passed: number[] = [];
    for (let index = 0; index < this.#requests.length; index++) {
      const request = this.#requests[index] as KeyRequest;
      const timeMs = this.#newest[2 * index] as number;
      if (timeMs === 0 || (timeMs < nowMs && isBlind(request))) passed.push(index);
    }
    const needsLocalFrame = passed.length < this.#requests.length;
    this.#resolve(passed);
    return needsLocalFrame;
  }

  localFlags(): number {
    return VERSION_ONLY;
  }

  onLocalResponses(responses: Uint8Array): number {
    const response = new ResponseReader();
    response.reset(responses);
    const current: number[] = [];
    let count = 0;
    for (; response.next(); count++) {
      const request = this.#requests[response.id];
      if (request !== undefined && this.mayPass(request, response)) current.push(response.id);
    }
    this.#resolve(current);
    return count;
  }

  /** Whether the response to the local peek shows that this node has the newest version. */
  protected mayPass(_: KeyRequest, response: ResponseReader): boolean {
    const { id, bytes, at, flags, bodyAt, bodyEnd } = response;
    return (
      ((flags & RESPONSE_VERSION) !== 0 &&
        this.#reachesNewest(id, bytes, at + RESPONSE_HEADER_BYTES)) ||
      (bodyEnd - bodyAt === FIELD_BYTES && this.#reachesNewest(id, bytes, bodyAt))
    );
  }

  #resolve(indexes: readonly number[]): void {
    const passed: KeyRequest[] = [];
    for (const index of indexes) {
      const request = this.#requests[index];
      this.#requests[index] = undefined;
      if (request !== undefined) passed.push(request);
    }
    this.#pass(passed);
  }
}

/** Passes the READ_CALLs of a batch that leave nothing to fetch or to repair. */
class ReadCallComparison extends WriteComparison {
  readonly #agreement: VersionAgreement;

  constructor(requests: BatchRequests, clock: Clock, pass: Pass) {
    super(requests, clock, pass);
    this.#agreement = new VersionAgreement(requests.length);
  }

  override onPeerResponse(index: number, response: ResponseReader): void {
    super.onPeerResponse(index, response);
    this.#agreement.record(index, response);
  }

  override onPeersDone(): boolean {
    return true;
  }

  protected override mayPass(request: KeyRequest, response: ResponseReader): boolean {
    if (this.#agreement.record(response.id, response)) return true;
    request.needsRepair = collectionTypeOf(response.encoding) === undefined;
    return !request.needsRepair && super.mayPass(request, response);
  }
}
