/**
 * CLEAR for a store with several arenas.
 *
 * All arenas are cleared at one version, so every feed carries the same record: all items up to
 * this version are gone. Replaying that record is then idempotent, even into a store with a
 * different number of arenas. With a version per arena, one arena's record would erase writes made
 * to another arena after its own clear.
 *
 * Within an arena, a clear takes a version that no thread's clock has reached, so a thread that
 * read an older item cannot write a successor above the clear. Here the version must stay ahead of
 * all clocks in all arenas until the last arena is cleared. It is therefore chosen a few
 * milliseconds above the clock, and each arena reports its clock when it is cleared.
 *
 *   version   above 5, 7, 6   → 11
 *   arena 0   clear at 11     → clock is 7
 *   arena 1   clear at 11     → clock is 7
 *   arena 2   clear at 11     → clock is 8         below 11: done
 *
 * If a clock catches up (this thread was preempted, or an arena made it wait), the pass restarts
 * with a higher version. That also erases writes made in the meantime to arenas already cleared,
 * which is the cost of not locking.
 *
 * The clear is not atomic across arenas. If an arena rejects it partway (its feed is not being
 * read), only some arenas are cleared, and the response is INTERNAL: the outcome is unknown.
 */

import { higherVersion } from '../../base/databases.js';
import { firstVersionAt } from '../../base/versionTime.js';
import { u16At, viewOf } from '../../protocol/bytes.js';
import { PERMISSION } from '../../protocol/commands.js';
import { STATUS } from '../../protocol/status.js';
import * as wire from '../../protocol/wire.js';
import type { Lane } from '../lane.js';
import { executeOne, isOk, type LaneRequest, type LaneResponse } from './barrierRequest.js';

/** How far the clear version leads this thread's clock. A clear takes about 0.01 ms. */
const LEAD_MS = 4;

/** The highest version the arena's clocks allow, as reported in its response. */
function reportedClock({ bytes }: LaneResponse): bigint {
  return viewOf(bytes).getBigUint64(wire.RESPONSE_HEADER_BYTES, true);
}

/** Strips the version from a response, since a client's CLEAR response has none. */
function withoutVersion({ bytes, closeCode }: LaneResponse): LaneResponse {
  const plain = bytes.slice(0, wire.RESPONSE_HEADER_BYTES);
  viewOf(plain).setUint32(wire.SIZE_AT, plain.length, true);
  plain[wire.RESPONSE_FLAGS_AT] = 0;
  plain[wire.RESPONSE_STATUS_AT] = 0;
  return { bytes: plain, closeCode };
}

/** Copies the request, inserting an empty version field after the header. */
function withVersion(request: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(request.length + wire.FIELD_BYTES);
  bytes.set(request.subarray(0, wire.REQUEST_HEADER_BYTES));
  bytes.set(
    request.subarray(wire.REQUEST_HEADER_BYTES),
    wire.REQUEST_HEADER_BYTES + wire.FIELD_BYTES,
  );
  viewOf(bytes).setUint32(wire.SIZE_AT, bytes.length, true);
  bytes[wire.REQUEST_FLAGS_AT] = wire.FLAG_VERSION;
  return bytes;
}

/** The state of one CLEAR in progress. */
export class MultiArenaClear {
  readonly #lanes: readonly Lane[];
  readonly #original: LaneRequest;
  /** True for a new CLEAR; false for a replicated or replayed one, which carries its version. */
  readonly #isLocal: boolean;
  /** The versioned request sent to each arena. */
  readonly #bytes: Uint8Array;
  #version = 0n;
  #attempts = 0;
  /** The first arena's response, into which later ones are merged. */
  #merged: LaneResponse | undefined;
  #arena = 0;
  /** Number of consecutive arenas cleared at the current version. */
  #cleared = 0;
  /** When the clear reached the current arena. Each arena gets the full wait timeout. */
  #arrivalMs: number;

  constructor(lanes: readonly Lane[], request: LaneRequest) {
    this.#lanes = lanes;
    this.#original = request;
    const { bytes } = request;
    this.#isLocal = u16At(bytes, wire.REQUEST_FLAGS_AT) === 0;
    this.#bytes = this.#isLocal ? withVersion(bytes) : bytes.slice();
    this.#arrivalMs = request.arrivalMs;
  }

  /** Resumes the clear. Returns its response, or undefined while an arena makes it wait. */
  execute(nowMs: number): LaneResponse | undefined {
    if (this.#isLocal && this.#version === 0n) this.#advanceVersion(nowMs);
    while (this.#cleared < this.#lanes.length) {
      const response = executeOne(this.#lanes[this.#arena] as Lane, this.#nextRequest(), nowMs);
      if (response === undefined) return undefined;
      if (!this.#isCleared(response)) return this.#rejection(response);
      this.#merged ??= response;
      this.#merge(this.#merged, response, nowMs);
      this.#nextArena(nowMs);
    }
    const result = this.#merged as LaneResponse;
    return this.#isLocal ? withoutVersion(result) : result;
  }

  /** The lead is over the clock only: over the last clear, it would add up from clear to clear. */
  #advanceVersion(nowMs: number): void {
    const lead = firstVersionAt(Math.floor(nowMs) + LEAD_MS);
    const retries = this.#attempts++;
    const versions = this.#lanes.map((lane) => lane.clearVersion(retries));
    this.#version = versions.reduce(higherVersion, lead);
    viewOf(this.#bytes).setBigUint64(wire.REQUEST_HEADER_BYTES, this.#version, true);
  }

  /** Only the first arena checks the caller's permissions. */
  #nextRequest(): LaneRequest {
    const { connection, permissions: own } = this.#original;
    const first = this.#isLocal ? own | PERMISSION.merge : own;
    const permissions = this.#merged === undefined ? first : PERMISSION.clear | PERMISSION.merge;
    return { connection, permissions, arrivalMs: this.#arrivalMs, bytes: this.#bytes };
  }

  /** EXISTS means the arena was already cleared at this version or a later one. */
  #isCleared(result: LaneResponse): boolean {
    return isOk(result) || result.bytes[wire.RESPONSE_STATUS_AT] === STATUS.EXISTS;
  }

  /** A rejection by the first arena is final; after a partial clear the outcome is unknown. */
  #rejection(response: LaneResponse): LaneResponse {
    if (this.#merged === undefined) return response;
    const result = withoutVersion(this.#merged);
    result.bytes[wire.RESPONSE_STATUS_AT] = STATUS.INTERNAL;
    return result;
  }

  /** Merges an arena's status and clock, and restarts the pass if the clock has caught up. */
  #merge(result: LaneResponse, response: LaneResponse, nowMs: number): void {
    const clock = reportedClock(response);
    if (isOk(response)) result.bytes[wire.RESPONSE_STATUS_AT] = 0;
    if (clock > reportedClock(result))
      viewOf(result.bytes).setBigUint64(wire.RESPONSE_HEADER_BYTES, clock, true);
    if (!this.#isLocal || clock < this.#version) return;
    this.#advanceVersion(nowMs);
    this.#cleared = -1;
  }

  /** Moves to the next arena and drops the deadline, since a started clear must finish. */
  #nextArena(nowMs: number): void {
    this.#cleared++;
    this.#arena = (this.#arena + 1) % this.#lanes.length;
    this.#arrivalMs = nowMs;
    this.#bytes.fill(0, wire.REQUEST_DEADLINE_AT, wire.REQUEST_DEADLINE_AT + 2);
  }
}
