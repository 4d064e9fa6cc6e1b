/**
 * The replay side of hinted handoff: sends a peer its hints in batches while it is connected and
 * its send window has room. If hints were lost, the peer is asked to run a repair. Hints with
 * future timestamps are retried every second and do not block the others.
 */

import type { ClockMonitor } from '../clockMonitor.js';
import type { Sender } from '../sender.js';
import type { HintBuffer } from './hintBuffer.js';
import type { Hint } from './hintEntry.js';

export interface HintDispatcherDeps {
  /** The peer's node id. */
  readonly id: string;
  readonly hints: HintBuffer;
  readonly sender: Sender;
  /** Replay pauses while more than this many bytes are queued for the peer. */
  readonly windowBytes: number;
  readonly clocks: Pick<ClockMonitor, 'minFutureVersion'>;
  /** Asks the peer to repair from this node. The callback reports whether it responded. */
  readonly requestRepair: (callback: (acked: boolean) => void) => void;
}

const BATCH_BYTES = 256 * 1024;
/** Retry delay for hints with future timestamps. */
const FUTURE_RETRY_MS = 1_000;

export class HintDispatcher {
  readonly #deps: HintDispatcherDeps;
  /** The batch in flight. It is empty while a repair request is in flight. */
  #inFlight: { hints: readonly Hint[] } | undefined;
  /** Monotonic time before which no hints are sent. */
  #notBeforeMs = 0;

  constructor(deps: HintDispatcherDeps) {
    this.#deps = deps;
  }

  /** Abandons the batch in flight. Its hints stay stored and are sent again. */
  abandonBatch(): void {
    this.#inFlight = undefined;
  }

  /** Takes hints from `minFutureVersion` up out of the batch in flight, to be retried later. */
  defer(minFutureVersion: bigint, nowMs: number): void {
    const batch = this.#inFlight;
    const accepted = batch?.hints.filter(({ version }) => version < minFutureVersion) ?? [];
    if (batch === undefined || accepted.length === batch.hints.length) return;
    batch.hints = accepted;
    this.#notBeforeMs = nowMs + FUTURE_RETRY_MS;
  }

  /** Sends the next batch when due. */
  tick(nowMs: number): void {
    const { id, hints, sender, windowBytes, clocks } = this.#deps;
    if (this.#inFlight !== undefined || nowMs < this.#notBeforeMs) return;
    if (!sender.connected || sender.bytes > windowBytes) return;
    const next = hints.nextBatch(id, BATCH_BYTES, nowMs, clocks.minFutureVersion);
    if (next.length > 0) {
      this.#sendBatch(next);
      return;
    }
    if (hints.countFor(id) > 0) this.#notBeforeMs = nowMs + FUTURE_RETRY_MS;
    this.#requestRepairIfNeeded();
  }

  #sendBatch(next: readonly Hint[]): void {
    const { id, hints, sender } = this.#deps;
    const batch = { hints: next };
    this.#inFlight = batch;
    for (const { record } of next) sender.putRequest(record);
    sender.whenApplied(() => {
      // An abandoned batch is not delivered. A permanently rejected hint counts as delivered.
      if (this.#inFlight !== batch) return;
      this.#inFlight = undefined;
      hints.markDelivered(id, batch.hints);
      // Hints with future timestamps may never run out, so do not wait for an empty buffer.
      if (batch.hints.length < next.length) this.#requestRepairIfNeeded();
    });
    sender.flush();
  }

  /** Asks the peer to run a repair if any of its hints were lost. */
  #requestRepairIfNeeded(): void {
    const { id, hints, requestRepair } = this.#deps;
    if (!hints.needsRepair(id)) return;
    const placeholder = { hints: [] };
    this.#inFlight = placeholder;
    requestRepair((acked) => {
      if (this.#inFlight === placeholder) this.#inFlight = undefined;
      if (acked) hints.clearNeedsRepair(id);
    });
  }
}
