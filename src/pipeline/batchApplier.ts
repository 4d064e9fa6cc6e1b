/**
 * Applies a peer's records of durable databases as atomic batches: no cut
 * (`store/consistentCut.ts`) falls inside one, so the data log restores all of its records or none.
 *
 * Nothing can be undone, so a batch is refused only before its first record. It runs in the
 * exclusive section, and readers see it whole. If it has to wait for memory or for the feed, it
 * leaves the section and continues in a later tick, because the cache must not wait with it. It
 * does the same between the steps of building a tree.
 */

import { asBuffer } from '../base/asBuffer.js';
import { maxFrameBytes } from '../base/frameLimit.js';
import { invariant } from '../base/invariant.js';
import { cached } from '../base/memoize.js';
import { u32At, viewOf } from '../protocol/bytes.js';
import { isPart, PART_START_AT, probeDraftRequest } from '../protocol/parts.js';
import { RequestReader } from '../protocol/requestReader.js';
import { STATUS } from '../protocol/status.js';
import { toLatin1 } from '../protocol/text.js';
import {
  FLAG_EDIT_RECORD,
  FLAG_NO_VALUE,
  FLAG_TOMBSTONE,
  FLAG_VERSION,
  OP_MERGE,
  PART_HEADER_BYTES,
  RENEWAL_BYTES,
  REQUEST_FLAGS_AT,
  RESPONSE_STATUS_AT,
} from '../protocol/wire.js';
import { LOCAL_REPLICA } from '../security/principal.js';
import { ExclusiveSection } from '../store/exclusiveSection.js';
import { type ExecuteResult, type Lane, MORE, WAIT } from '../store/lane.js';
import type { Store } from '../store/store.js';
import type { Executor, ExecutorDeps } from './executor.js';
import type { Stage } from './stage.js';

/** Unless `status` is OK, nothing was applied and there are no responses. */
export type BatchCallback = (status: number, responses: Uint8Array) => void;

/** Runs after the last record and within the batch, so a cut has its effects with the records. */
export type BeforeBatchEnd = (responses: Uint8Array) => void;

export interface BatchApplierDeps
  extends Pick<ExecutorDeps, 'lane' | 'clock' | 'timers' | 'log' | 'onFailure'> {
  readonly store: Pick<Store, 'geometry' | 'readOnlyStatus' | 'isOvercommitted'>;
  readonly executor: Pick<Executor, 'lendLane'>;
}

interface Batch {
  /** The requests that have not run, in frames that fit the inbox. */
  readonly parts: Uint8Array[];
  /** The requests of `draftProbesOf` and `renewalProbesOf` that have not run. */
  readonly probes: Uint8Array[];
  readonly hasValues: boolean;
  readonly responses: Uint8Array[];
  readonly callback: BatchCallback;
  readonly beforeEnd: BeforeBatchEnd | undefined;
  status: number;
  hasBegun: boolean;
}

const PART_BYTES = 64 * 1024;
/** An attempt without progress is repeated in every tick at first, then once per millisecond. */
const EAGER_ATTEMPTS = 8;
/** After so many, a thread that does not leave its own batch no longer keeps the gate closed. */
const SECTION_ATTEMPTS = 100;
/** After so many the node stops, because an open batch keeps all later writes from the log. */
const MAX_ATTEMPTS = 30_000;

/**
 * Asks for the drafts that a batch commits but does not begin. Without one, the rest of its
 * transaction must not be applied either: a RENAME would only remove its source.
 */
function draftProbesOf(frame: Uint8Array): Uint8Array[] {
  const probes: Uint8Array[] = [];
  const firstParts = new Map<string, Buffer>();
  for (const request = new RequestReader(frame); request.next(); ) {
    const { encoding } = request;
    if (!isPart(encoding)) continue;
    const key = request.key();
    const value = asBuffer(request.value());
    const first = cached(firstParts, toLatin1(key), () => value);
    const start = u32At(first, PART_START_AT);
    if (value.length !== PART_HEADER_BYTES || start === 0) continue;
    const version = request.field(FLAG_VERSION) ?? 0n;
    if (first.readBigUInt64LE() === value.readBigUInt64LE())
      probes.push(probeDraftRequest({ key, encoding, version, value }, start));
  }
  return probes;
}

const isRenewal = ({ flags, valueAt, end }: RequestReader): boolean =>
  (flags & FLAG_EDIT_RECORD) !== 0 && end - valueAt === RENEWAL_BYTES;

/**
 * Asks for the values that a batch renews but does not bring. One may have expired here while the
 * batch was under way, and refusing only its renewal would leave this copy partial.
 */
function renewalProbesOf(frame: Uint8Array): Uint8Array[] {
  const probes: Uint8Array[] = [];
  const keys = new Set<string>();
  for (const request = new RequestReader(frame); request.next(); ) {
    const isFirst = keys.size < keys.add(toLatin1(request.key())).size;
    if (!isFirst || !isRenewal(request)) continue;
    const probe = Uint8Array.from(frame.subarray(request.at, request.end));
    viewOf(probe).setUint16(REQUEST_FLAGS_AT, request.flags | FLAG_NO_VALUE, true);
    probes.push(probe);
  }
  return probes;
}

function isAccepted(response: Uint8Array): boolean {
  const status = response[RESPONSE_STATUS_AT];
  return status === STATUS.OK || status === STATUS.EXISTS;
}

function batchOf(
  frame: Uint8Array,
  maxRequestBytes: number,
  callbacks: Pick<Batch, 'callback' | 'beforeEnd'>,
): Batch {
  const parts: Uint8Array[] = [];
  const request = new RequestReader(frame);
  let status: number = STATUS.OK;
  let hasValues = false;
  let hasParts = false;
  let hasRenewals = false;
  let start = 0;
  while (request.next()) {
    if (request.end - request.at > maxRequestBytes) status = STATUS.TOO_LARGE;
    hasValues ||= request.opcode === OP_MERGE && (request.flags & FLAG_TOMBSTONE) === 0;
    hasParts ||= isPart(request.encoding);
    hasRenewals ||= isRenewal(request);
    if (request.end - start <= PART_BYTES || request.at === start) continue;
    parts.push(frame.subarray(start, request.at));
    start = request.at;
  }
  if (request.malformed) status = STATUS.BAD_REQUEST;
  if (start < frame.length) parts.push(frame.subarray(start));
  const probes = [
    ...(hasParts && status === STATUS.OK ? draftProbesOf(frame) : []),
    ...(hasRenewals && status === STATUS.OK ? renewalProbesOf(frame) : []),
  ];
  return { parts, probes, hasValues, responses: [], ...callbacks, status, hasBegun: false };
}

export class BatchApplier implements Stage {
  readonly #deps: BatchApplierDeps;
  readonly #section: ExclusiveSection;
  readonly #batches: Batch[] = [];
  /** Since the last progress. */
  #attempts = 0;
  #isStopped = false;

  constructor(deps: BatchApplierDeps) {
    this.#deps = deps;
    this.#section = new ExclusiveSection(deps.lane);
  }

  get idle(): boolean {
    return this.#batches.length === 0;
  }

  stop(): void {
    this.#isStopped = true;
    this.#section.leave();
  }

  apply(frame: Uint8Array, callback: BatchCallback, beforeEnd?: BeforeBatchEnd): void {
    if (this.idle) this.#schedule();
    this.#batches.push(
      batchOf(frame, maxFrameBytes(this.#deps.store.geometry.maxStoredBytes), {
        callback,
        beforeEnd,
      }),
    );
  }

  #schedule(): void {
    const { timers } = this.#deps;
    if (this.#attempts < EAGER_ATTEMPTS) timers.soon(() => this.#attempt());
    else timers.after(1, () => this.#attempt());
  }

  #attempt(): void {
    if (this.#isStopped) return;
    const { executor, store, log, onFailure } = this.#deps;
    this.#attempts++;
    const count = executor.lendLane(() => this.#runInSection());
    if (count === undefined) this.#section.leave();
    const finished = this.#batches.splice(0, count ?? 0);
    // The feed stays full for as long as the disk does, and the node still serves reads.
    if (store.readOnlyStatus !== STATUS.OK)
      this.#attempts = Math.min(this.#attempts, SECTION_ATTEMPTS);
    if (this.#attempts >= MAX_ATTEMPTS && this.#batches[0]?.hasBegun)
      onFailure(new Error('there is no room for the rest of a replicated transaction'));
    else if (!this.idle) {
      log?.walState.wake();
      this.#schedule();
    }
    for (const { callback, status, responses } of finished)
      callback(status, Buffer.concat(responses));
  }

  /** Returns the number of batches that have finished. */
  #runInSection(): number {
    if (this.#attempts < SECTION_ATTEMPTS && this.#section.enter() !== 'entered') return 0;
    const { arenaLanes } = this.#deps.lane;
    for (const { core } of arenaLanes) core.functions.setApplyingBatch(true);
    let count = 0;
    for (const batch of this.#batches) {
      if (!this.#advance(batch)) break;
      this.#attempts = 0;
      count++;
    }
    for (const { core } of arenaLanes) core.functions.setApplyingBatch(false);
    this.#section.leave();
    return count;
  }

  /** Returns false if the batch has to wait. */
  #advance(batch: Batch): boolean {
    const { lane, store } = this.#deps;
    const { functions } = (lane.arenaLanes[0] as Lane).core;
    const { parts, probes, responses } = batch;
    if (!batch.hasBegun) {
      while (probes.length > 0) if (!this.#runPart(probes, responses)) return false;
      batch.status ||= store.readOnlyStatus;
      if (!responses.splice(0).every(isAccepted)) batch.status ||= STATUS.BEHIND;
      if (batch.hasValues && store.isOvercommitted) batch.status ||= STATUS.NO_SPACE;
      if (batch.status !== STATUS.OK) return true;
      batch.hasBegun = true;
      functions.beginDurableBatch();
    }
    while (parts.length > 0) if (!this.#runPart(parts, responses)) return false;
    batch.beforeEnd?.(Buffer.concat(responses));
    functions.endDurableBatch();
    return true;
  }

  /** A part arrives anew at each attempt, so the core never answers BUSY. */
  #runPart(parts: Uint8Array[], responses: Uint8Array[]): boolean {
    const { lane, clock } = this.#deps;
    const nowMs = clock.nowMs();
    const isPushed = lane.push(0, LOCAL_REPLICA.permissions, nowMs, parts.shift() as Uint8Array);
    invariant(isPushed, 'a part of a batch fits in the empty inbox');
    let result: ExecuteResult = MORE;
    while (result === MORE) {
      const count = responses.length;
      result = lane.execute(nowMs);
      while (lane.next()) {
        const { memory, messageAt, messageLength } = lane;
        responses.push(Buffer.from(memory.subarray(messageAt, messageAt + messageLength)));
        this.#attempts = 0;
      }
      // The core has taken a step in building a tree. Other threads get time before the next.
      if (result === MORE && responses.length === count) {
        this.#attempts = EAGER_ATTEMPTS;
        result = WAIT;
      }
    }
    if (result === WAIT) parts.unshift(...lane.takeUnexecuted(nowMs).map(({ bytes }) => bytes));
    return result !== WAIT;
  }
}
