/**
 * Compares this node's versions of many keys with those of a quorum, at the cost of one frame per
 * peer. The requests of one tick share a batch if they have the same owners, level and timeout,
 * whichever frames and sessions they came from.
 *
 *   one frame of version-only peeks to just enough peers ─▶ one local frame
 *      ├─ the comparison resolves a request (`readBatch.ts`, `versionCheck.ts`)
 *      └─ it does not, a peer fails, or the time is up ─▶ fall back to a quorum read of that key
 *
 * The local frame runs last, so that no value is held in memory while the batch waits for peers.
 *
 * A slow peer is first worked around by hedging the whole batch. Reads per key cost many times as
 * much: if every delay caused them, they would overload the nodes and so cause further delays.
 */
import type { Timer } from '../../../base/timers.js';
import { u32At } from '../../../protocol/bytes.js';
import { type ConsistencyLevel, encodeLevel } from '../../../protocol/consistencyLevel.js';
import { FrameWriter } from '../../../protocol/frameWriter.js';
import type { ResponseReader } from '../../../protocol/responseReader.js';
import { STATUS } from '../../../protocol/status.js';
import { REQUEST_FLAGS_AT, SIZE_AT } from '../../../protocol/wire.js';
import type { Member } from '../../../topology/topology.js';
import type { KeyRequest } from '../keyRequest.js';
import type { RequestContext } from '../requestContext.js';
import type { OwnerSet, OwnerSets } from './ownerSets.js';
import { appendPeek, PEEK_FLAGS, type PeekHeader } from './peekFrame.js';

/** The requests of a batch, indexed by the ids of their peeks. Resolved ones are `undefined`. */
export type BatchRequests = (KeyRequest | undefined)[];

/** Evaluates the responses of one batch, and removes the requests that it resolves. */
export interface Comparison {
  onPeerResponse(index: number, response: ResponseReader): void;
  /** All peers have responded. Returns whether the local frame is needed. */
  onPeersDone(): boolean;
  /** `FLAG_NO_VALUE` or `FLAG_WITH_META` or both, for a request's local peek. */
  localFlags(request: KeyRequest | undefined): number;
  /** Takes a message of local responses, and returns their number. */
  onLocalResponses(responses: Uint8Array): number;
}

export interface PeekBatcherDeps extends RequestContext {
  readonly ownerSets: OwnerSets;
  /** `FLAG_NO_VALUE`, and `FLAG_WITH_META` too unless the peeks count as accesses of their keys. */
  readonly peerFlags: number;
  readonly createComparison: (requests: BatchRequests) => Comparison;
  /** Takes over a request that its batch has not resolved. */
  readonly fallBack: (request: KeyRequest) => void;
}

/** The longest time for which a batch is waited for before its requests fall back. */
const MAX_WAIT_MS = 2000;
/** The share of a batch's wait after which the peeks are also sent to other peers. */
const HEDGE_SHARE = 1 / 8;
/** A batch is full at this size. One more peek of any size still fits into a peer's frame. */
const FULL_BYTES = 64 * 1024;
const INITIAL_BYTES = 512;
/** After this time, the forwarder forgets a batch that a peer has not responded to. */
const PEER_TIMEOUT_MS = 5000;

export class PeekBatcher {
  readonly #deps: PeekBatcherDeps;
  /** The batches that start at the end of this tick, the newest first. */
  #open = new Map<OwnerSet, PeekBatch[]>();

  constructor(deps: PeekBatcherDeps) {
    this.#deps = deps;
  }

  /** Later, the request is either resolved by its comparison or passed to `fallBack`. */
  add(request: KeyRequest): void {
    const owners = this.#deps.ownerSets.ofRequest(request);
    this.#batchFor(owners, request.level, waitMsFor(request.timeoutMs)).add(request);
  }

  #batchFor(owners: OwnerSet, level: ConsistencyLevel, waitMs: number): PeekBatch {
    const batches = this.#open.get(owners) ?? [];
    for (const batch of batches) {
      if (batch.level === level && batch.waitMs === waitMs && !batch.isFull) return batch;
    }
    if (this.#open.size === 0) this.#deps.timers.soon(() => this.#startAll());
    const batch = new PeekBatch(this.#deps, owners, level, waitMs);
    this.#open.set(owners, [batch, ...batches]);
    return batch;
  }

  #startAll(): void {
    const open = this.#open;
    this.#open = new Map();
    for (const batches of open.values()) for (const batch of batches.reverse()) batch.start();
  }
}

/**
 * Leaves at least half of a request's timeout to the fallback. Rounding down to a few values lets
 * requests with different timeouts share a batch.
 */
function waitMsFor(timeoutMs: number): number {
  let waitMs = MAX_WAIT_MS;
  while (2 * waitMs > timeoutMs) waitMs >>= 1;
  return waitMs;
}

class PeekBatch {
  readonly level: ConsistencyLevel;
  readonly waitMs: number;
  readonly #deps: PeekBatcherDeps;
  readonly #owners: OwnerSet;
  readonly #header: PeekHeader;
  readonly #peeks = new FrameWriter(INITIAL_BYTES);
  readonly #requests: BatchRequests = [];
  /** For the first try and for the hedge, unless it has failed: the peers yet to respond. */
  readonly #attempts = new Set<Set<Member>>();
  #timer: Timer | undefined;
  #endLocalCall: (() => void) | undefined;
  #isFinished = false;

  constructor(deps: PeekBatcherDeps, owners: OwnerSet, level: ConsistencyLevel, waitMs: number) {
    this.#deps = deps;
    this.#owners = owners;
    this.level = level;
    this.waitMs = waitMs;
    this.#header = {
      level: encodeLevel(level),
      flags: PEEK_FLAGS | deps.peerFlags,
      topologyVersion: owners.topology?.version ?? 0,
    };
  }

  get isFull(): boolean {
    return this.#peeks.at >= FULL_BYTES;
  }

  add(request: KeyRequest): void {
    const { buffer, keyAt, keyEnd } = request;
    appendPeek(this.#peeks, this.#header, this.#requests.length, buffer, keyAt, keyEnd);
    this.#requests.push(request);
  }

  start(): void {
    const { timers, ownerSets } = this.#deps;
    const hedgeMs = Math.ceil(this.waitMs * HEDGE_SHARE);
    this.#timer = timers.after(hedgeMs, () => {
      this.#timer = timers.after(this.waitMs - hedgeMs, () => this.#finish());
      if (!this.#isAwaitingPeers()) return;
      for (const awaited of this.#attempts) for (const peer of awaited) ownerSets.avoid(peer);
      this.#requestVersions();
    });
    this.#requestVersions();
  }

  /** Whether this node's own copy counts for the level, by the checks that a peer makes. */
  #countsLocally(): boolean {
    const { view, progress } = this.#deps;
    if (view.topology !== this.#owners.topology) return false;
    return this.level === 'all' || progress.countsForQuorum;
  }

  #isAwaitingPeers(): boolean {
    return !this.#isFinished && this.#endLocalCall === undefined;
  }

  /** Asks just enough peers. If it is called again, the first set of peers to respond is used. */
  #requestVersions(): void {
    const { ownerSets, createComparison } = this.#deps;
    const peers = this.#countsLocally()
      ? ownerSets.choosePeers(this.#owners, this.level)
      : undefined;
    if (peers === undefined) {
      this.#finish();
      return;
    }
    const comparison = createComparison(this.#requests);
    const awaited = new Set(peers);
    this.#attempts.add(awaited);
    for (const peer of peers) {
      this.#sendPeeks(peer, comparison, (isServed) => {
        awaited.delete(peer);
        if (!isServed) {
          ownerSets.avoid(peer);
          this.#attempts.delete(awaited);
        }
        if (!this.#isAwaitingPeers()) return;
        if (this.#attempts.size === 0) this.#finish();
        else if (awaited.size === 0 && this.#attempts.has(awaited))
          this.#compareLocally(comparison);
      });
    }
    if (peers.length === 0) this.#compareLocally(comparison);
  }

  #sendPeeks(peer: Member, comparison: Comparison, done: (isServed: boolean) => void): void {
    const { forwarder, clock } = this.#deps;
    let isRejected = false;
    forwarder.requestBatch(peer, {
      frame: this.#peeks.frame(),
      deadlineMs: clock.monotonicMs() + PEER_TIMEOUT_MS,
      onResponse: (index, response) => {
        isRejected ||= response.status !== STATUS.OK && response.status !== STATUS.NOT_FOUND;
        comparison.onPeerResponse(index, response);
      },
      done: (isComplete) => done(isComplete && !isRejected),
    });
  }

  #compareLocally(comparison: Comparison): void {
    if (!this.#countsLocally() || !comparison.onPeersDone()) {
      this.#finish();
      return;
    }
    const { bytes, view } = this.#peeks;
    let at = 0;
    for (const request of this.#requests) {
      view.setUint16(at + REQUEST_FLAGS_AT, PEEK_FLAGS | comparison.localFlags(request), true);
      at += u32At(bytes, at + SIZE_AT);
    }
    let awaited = this.#requests.length;
    this.#endLocalCall = this.#deps.callLocalFrame(this.#peeks.frame(), (responses) => {
      awaited = this.#countsLocally() ? awaited - comparison.onLocalResponses(responses) : 0;
      if (awaited === 0) this.#finish();
    });
  }

  /** Ends the batch. The requests that are not resolved yet fall back. */
  #finish(): void {
    if (this.#isFinished) return;
    this.#isFinished = true;
    this.#timer?.cancel();
    this.#endLocalCall?.();
    for (const request of this.#requests.splice(0)) {
      if (request !== undefined) this.#deps.fallBack(request);
    }
  }
}
