/**
 * Batches the writes for one peer into frames, sends them, and retries until they are acknowledged.
 *
 *   put ─▶ open frame ─▶ outbox ─▶ in flight ─▶ acknowledged ─▶ `whenApplied` callbacks
 *                          │           │ transient error: resend the frame after a delay
 *                          │           └ connection lost: resend all frames
 *                          └ over capacity: dropped, left to hints and repair
 *
 * Every request in a frame has the frame's position as its id, so the frame is complete when it has
 * as many responses as requests. A frame with future timestamps is handed back to be stored as
 * hints. Frames may complete out of order, but callbacks fire only for a contiguous prefix. A peer
 * whose topology is newer than the frame's reports that before its other responses.
 *
 * An edit that gets BEHIND keeps its frame open until the peer has the whole value instead
 * (`wholeValues.ts`). Those values have a second sender on the same connection, because this one's
 * window may be full of frames that wait for them.
 */

import { invariant } from '../../base/invariant.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { RequestReader } from '../../protocol/requestReader.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import { FLAG_EDIT_RECORD, ID_AT } from '../../protocol/wire.js';
import { allocateFrame, FRAME_BYTES, freeFrame, withPrefix } from './frameBuffers.js';
import { Outbox, type OutboxLimits } from './outbox.js';
import { isRefusal, type RefusalDeps, removalsFor } from './refusedWrites.js';
import {
  encodeReplicatedWrite,
  type FeedRecord,
  MAX_WRITE_OVERHEAD_BYTES,
} from './replicatedWrite.js';
import { type LocalStore, WholeValues } from './wholeValues.js';

export interface SenderDeps extends LocalStore, Pick<RefusalDeps, 'isDurable'> {
  readonly limits: OutboxLimits;
  /** The bytes in the link's buffer. A dropped frame leaves the window, but not that buffer. */
  readonly unsentBytes?: () => number | undefined;
  /** Called with frames that were dropped from the stream. */
  readonly onDropped: (frames: readonly Uint8Array[]) => void;
  /**
   * Called when the peer rejects a frame's writes from `minFutureVersion` up as future timestamps.
   */
  readonly onFutureTimestamp: (frame: Uint8Array, minFutureVersion: bigint) => void;
  /** Called when the peer permanently rejects a write. */
  readonly onRejected: (status: number) => void;
  /** Builds the prefix for a frame, given its id and the topology version it was opened under. */
  readonly fence?: (id: number, topologyVersion: number) => FencePrefix | undefined;
  /** The topology version under which writes are currently routed. */
  readonly topologyVersion?: () => number;
  /** Called when the peer accepted a frame opened under an older topology than its own. */
  readonly onOutdatedTopology?: () => void;
}

/** An encoded epoch fence that precedes a frame. */
export interface FencePrefix {
  readonly bytes: Uint8Array;
  /** Whether the fence always gets a response of its own. */
  readonly expectsResponse: boolean;
}

/** Retry delay after a transient error. */
const RETRY_MS = 100;
/** Retry delay after a disk error, which usually needs an operator. */
const DISK_RETRY_MS = 1_000;
/** Transient statuses and their retry delays. All other errors are permanent. */
const RETRY_DELAYS: ReadonlyMap<number, number> = new Map([
  [STATUS.BUSY, RETRY_MS],
  [STATUS.TIMEOUT, RETRY_MS],
  [STATUS.SHUTTING_DOWN, RETRY_MS],
  [STATUS.INTERNAL, RETRY_MS],
  [STATUS.UNAVAILABLE, RETRY_MS],
  [STATUS.DISK_FULL, DISK_RETRY_MS],
  [STATUS.DISK_FAILED, DISK_RETRY_MS],
]);

const ABOVE_ALL_VERSIONS = 2n ** 64n;
/** A request id holds a frame's position, and above it a bit for the sender of whole values. */
const POSITION_MASK = 0x7fff_ffff;
const WHOLE_VALUE_ID = POSITION_MASK + 1;

interface AckWaiter {
  readonly frame: number;
  readonly isReplaceable: boolean;
  readonly done: () => void;
}

interface FrameState {
  readonly bytes: Uint8Array;
  readonly count: number;
  /** The topology version when the frame was opened. Ownership may have changed since. */
  readonly topologyVersion: number;
  /** Outstanding responses; 0 unless the frame is in flight. */
  pendingResponses: number;
  /** Delay before resending; 0 if no request had a transient error. */
  retryDelayMs: number;
  /** The lowest version that the peer rejected as a future timestamp. */
  minFutureVersion: bigint;
  /** The highest status in its last transmission. */
  status: number;
  /** Whether the peer cannot hold one of its values. */
  hasRefusal: boolean;
  /** Whether this frame is complete. Earlier frames may not be. */
  isDone: boolean;
}

/** Sends writes to one peer. */
export class Sender {
  /** The edits that have been queued since this sender was created. */
  sentEdits = 0;
  readonly #deps: SenderDeps;
  readonly #firstId: number;
  /** Created for the first BEHIND. */
  #fallback: { readonly sender: Sender; readonly values: WholeValues } | undefined;
  readonly #outbox: Outbox<FrameState>;
  /** Small writes collect here, and are copied when their frame is closed. */
  readonly #batch = new FrameWriter(2 * FRAME_BYTES + MAX_WRITE_OVERHEAD_BYTES);
  #open = this.#batch;
  #openCount = 0;
  #openTopologyVersion = 0;
  /** Retry times by frame position. */
  readonly #retryAtMs = new Map<number, number>();
  #waiters: AckWaiter[] = [];
  /** Oldest first: the frames below `end` have been queued since `sinceMs`. */
  #ages: { readonly end: number; readonly sinceMs: number }[] = [];
  #send: ((frame: Uint8Array) => void) | undefined;
  #maxFrameBytes = Number.POSITIVE_INFINITY;

  constructor(deps: SenderDeps, firstId = 0) {
    this.#deps = deps;
    this.#firstId = firstId;
    this.#outbox = new Outbox(deps.limits);
  }

  /** The whole values that have been sent in place of edits. */
  get sentWholeValues(): number {
    return this.#fallback?.values.sentCount ?? 0;
  }

  /** Whether acknowledgements wait for the copy of an oversized collection, which may take long. */
  get isCopying(): boolean {
    return (this.#fallback?.values.copies ?? 0) > 0;
  }

  #idOf(frame: number): number {
    return this.#firstId + (frame & POSITION_MASK);
  }

  /** Whether no writes are queued or in flight. */
  get idle(): boolean {
    return this.#openCount === 0 && this.#outbox.lag === 0;
  }

  /** Whether any write has not been given to the link. */
  get hasUnsent(): boolean {
    return this.#openCount > 0 || this.#outbox.hasUnsent;
  }

  /** Whether any write depends on `tick` or `flush`, and not only on a response. */
  get needsTicks(): boolean {
    return this.hasUnsent || this.#retryAtMs.size > 0 || this.#fallback?.values.isPending === true;
  }

  /** The position after the last non-empty frame, including the open one. */
  #end(): number {
    return this.#outbox.end + (this.#openCount > 0 ? 1 : 0);
  }

  /** Bytes queued or in flight. */
  get bytes(): number {
    return this.#outbox.bytes + this.#open.at;
  }

  /** Number of unacknowledged writes. */
  get lag(): number {
    let lag = this.#openCount;
    for (const { count } of this.#outbox) lag += count;
    return lag;
  }

  /** Age of the oldest unacknowledged write. Its resolution is the interval between ticks. */
  lagMs(nowMs: number): number {
    return this.idle ? 0 : Math.max(0, nowMs - (this.#ages[0]?.sinceMs ?? nowMs));
  }

  get connected(): boolean {
    return this.#send !== undefined;
  }

  /** Queues a feed record. */
  put(record: FeedRecord, nowMs: number): void {
    this.#prepareFrame(record.keyLength + record.valueLength);
    if (record.kind === 'edit') this.sentEdits++;
    encodeReplicatedWrite(this.#open, this.#idOf(this.#outbox.end), record, nowMs);
    this.#afterAppend();
  }

  /** Queues a write that is already encoded as a request. */
  putRequest(request: Uint8Array): void {
    this.#prepareFrame(request.length);
    const at = this.#open.at;
    this.#open.data(request);
    this.#open.view.setUint32(at + ID_AT, this.#idOf(this.#outbox.end), true);
    this.#afterAppend();
  }

  /**
   * A large write gets its own frame, so that its rejection does not affect other writes. It is
   * encoded in place, because each copy would be garbage of its size.
   */
  #prepareFrame(bytes: number): void {
    if (bytes >= FRAME_BYTES) {
      this.#closeFrame();
      this.#open = new FrameWriter(allocateFrame(bytes + MAX_WRITE_OVERHEAD_BYTES));
      return;
    }
    // A frame stays open while disconnected, but must not span two topology versions.
    if (!this.connected && this.#openTopologyVersion !== (this.#deps.topologyVersion?.() ?? 0))
      this.#closeFrame();
  }

  #takeOpenFrame(): Uint8Array {
    const written = this.#open.frame();
    if (this.#open !== this.#batch) {
      this.#open = this.#batch;
      return written;
    }
    const frame = allocateFrame(written.length);
    frame.set(written);
    this.#batch.clear();
    return frame;
  }

  #afterAppend(): void {
    if (this.#openCount === 0) this.#openTopologyVersion = this.#deps.topologyVersion?.() ?? 0;
    this.#openCount++;
    if (this.#open.at >= FRAME_BYTES) this.#closeFrame();
  }

  #closeFrame(): void {
    if (this.#openCount === 0) return;
    const dropped = this.#outbox.add({
      bytes: this.#takeOpenFrame(),
      count: this.#openCount,
      topologyVersion: this.#openTopologyVersion,
      pendingResponses: 0,
      retryDelayMs: 0,
      minFutureVersion: ABOVE_ALL_VERSIONS,
      status: STATUS.OK,
      hasRefusal: false,
      isDone: false,
    });
    this.#openCount = 0;
    if (dropped.length > 0) this.#deps.onDropped(this.#forget(dropped));
  }

  /** Cancels the retries and callbacks of frames that were dropped, and returns their bytes. */
  #forget(dropped: readonly FrameState[]): Uint8Array[] {
    const { base } = this.#outbox;
    for (let frame = base - dropped.length; frame < base; frame++) this.#retryAtMs.delete(frame);
    this.#takeWaiters();
    return dropped.map(({ bytes }) => bytes);
  }

  /** Removes and returns the waiters whose frames have left the outbox. */
  #takeWaiters(): AckWaiter[] {
    const open = this.#waiters.findIndex(({ frame }) => frame >= this.#outbox.base);
    return this.#waiters.splice(0, open < 0 ? this.#waiters.length : open);
  }

  /**
   * Calls back once the peer has applied everything queued so far; never if those writes are
   * dropped. Of consecutive callbacks for one frame that are replaceable, only the last is kept,
   * which bounds memory while a peer is down.
   */
  whenApplied(done: () => void, isReplaceable = false): void {
    if (this.idle) {
      done();
      return;
    }
    const frame = this.#end() - 1;
    const last = this.#waiters.at(-1);
    if (isReplaceable && last?.isReplaceable && last.frame === frame) this.#waiters.pop();
    this.#waiters.push({ frame, isReplaceable, done });
  }

  /**
   * Attaches a connection and resends all unacknowledged frames. `maxFrameBytes` is the peer's
   * frame size limit.
   */
  connect(
    send: (frame: Uint8Array) => void,
    maxFrameBytes: number = Number.POSITIVE_INFINITY,
  ): void {
    this.#send = send;
    this.#maxFrameBytes = maxFrameBytes;
    // The edits that still need a whole value will get BEHIND again.
    this.#discardWholeValues();
    this.#fallback?.sender.connect(send, maxFrameBytes);
    for (const state of this.#outbox) state.pendingResponses = 0;
    this.#retryAtMs.clear();
    this.#outbox.rewind();
    this.flush();
  }

  disconnect(): void {
    this.#send = undefined;
    this.#fallback?.sender.disconnect();
  }

  /** Drops all queued and in-flight frames and passes them to `onDropped`. */
  dropAll(): void {
    const dropped = this.discard();
    if (dropped.length > 0) this.#deps.onDropped(dropped);
  }

  /** Like `dropAll`, but returns the frames instead of passing them to `onDropped`. */
  discard(): Uint8Array[] {
    this.#closeFrame();
    this.#discardWholeValues();
    return this.#forget(this.#outbox.dropAll());
  }

  /**
   * Sends as much as the window allows. While disconnected the open frame keeps filling, because
   * each queued frame has overhead.
   */
  flush(): void {
    const send = this.#send;
    if (send === undefined) return;
    this.#closeFrame();
    while ((this.#deps.unsentBytes?.() ?? 0) <= this.#deps.limits.window) {
      const frame = this.#outbox.take();
      if (frame === undefined) break;
      this.#transmit(frame, send);
    }
    this.#acknowledge();
  }

  #transmit(frame: number, send: (frame: Uint8Array) => void): void {
    const state = this.#outbox.at(frame);
    if (state === undefined || state.isDone) return;
    invariant(state.pendingResponses === 0, 'a frame is not resent while it is in flight');
    const { bytes } = state;
    const fence = this.#deps.fence?.(this.#idOf(frame), state.topologyVersion);
    if (bytes.length + (fence?.bytes.length ?? 0) > this.#maxFrameBytes) {
      // The peer would close the connection on every attempt.
      state.isDone = true;
      state.status = STATUS.TOO_LARGE;
      this.#deps.onRejected(STATUS.TOO_LARGE);
      this.#removeReplacedValues(bytes, state.status);
      return;
    }
    state.pendingResponses = state.count + (fence?.expectsResponse === true ? 1 : 0);
    state.retryDelayMs = 0;
    state.status = STATUS.OK;
    state.minFutureVersion = ABOVE_ALL_VERSIONS;
    send(fence === undefined ? bytes : withPrefix(fence.bytes, bytes));
  }

  /** The removals leave with the next flush, which the frame's acknowledgement causes. */
  #removeReplacedValues(frame: Uint8Array, status: number): void {
    const isCopy = this.#firstId === WHOLE_VALUE_ID;
    for (const removal of removalsFor(this.#deps, frame, status, isCopy)) this.putRequest(removal);
  }

  #updateAges(nowMs: number): void {
    const { base } = this.#outbox;
    const end = this.#end();
    const firstLive = this.#ages.findIndex((age) => age.end > base);
    this.#ages.splice(0, firstLive < 0 ? this.#ages.length : firstLive);
    const last = this.#ages.at(-1)?.end ?? base;
    if (end > last) this.#ages.push({ end, sinceMs: nowMs });
  }

  /** Resends frames whose retry delay has elapsed. */
  tick(nowMs: number): void {
    this.#updateAges(nowMs);
    const send = this.#send;
    if (send === undefined) return;
    this.#fallback?.sender.tick(nowMs);
    this.#fallback?.values.readNext();
    for (const [frame, dueMs] of this.#retryAtMs) {
      if (nowMs < dueMs) continue;
      this.#retryAtMs.delete(frame);
      this.#transmit(frame, send);
    }
  }

  /** Handles the response that `response` is at. */
  receive(response: ResponseReader, nowMs: number): void {
    const { id, status } = response;
    // A success needs no version, and reading one would allocate.
    const version = status === STATUS.OK ? undefined : response.version();
    if (id >= WHOLE_VALUE_ID) this.#fallback?.sender.onResponse(id, status, nowMs, version);
    else if (status !== STATUS.BEHIND) this.onResponse(id, status, nowMs, version);
    else this.#onBehind(id, response.body(), version ?? 0n, nowMs);
  }

  /** The edit's response is counted only when its whole value has been applied. */
  #onBehind(id: number, key: Uint8Array, version: bigint, nowMs: number): void {
    if (!this.#outbox.at(this.#frameOf(id))?.pendingResponses) return;
    this.#fallback ??= this.#createFallback();
    this.#fallback.values.replace(key, version, () => this.onResponse(id, STATUS.OK, nowMs));
  }

  #createFallback(): { sender: Sender; values: WholeValues } {
    const deps = this.#deps;
    const limits = { window: Number.POSITIVE_INFINITY, capacity: Number.POSITIVE_INFINITY };
    // A value is fenced like the oldest write that it can stand for.
    const topologyVersion = (): number =>
      this.#outbox.at(this.#outbox.base)?.topologyVersion ?? deps.topologyVersion?.() ?? 0;
    const sender = new Sender({ ...deps, limits, topologyVersion }, WHOLE_VALUE_ID);
    if (this.#send !== undefined) sender.connect(this.#send, this.#maxFrameBytes);
    const values = new WholeValues({
      ...deps,
      hasRoom: () => sender.bytes < deps.limits.window,
      send: (request, done) => {
        const first = sender.#outbox.end;
        for (const reader = new RequestReader(request); reader.next(); )
          sender.putRequest(request.subarray(reader.at, reader.end));
        sender.#closeFrame();
        const states = [...sender.#outbox].slice(first - sender.#outbox.base);
        sender.whenApplied(() => done(Math.max(...states.map(({ status }) => status))));
        sender.flush();
      },
      editsInFlight: (key) => this.#editsInFlight(key),
    });
    return { sender, values };
  }

  #editsInFlight(key: Uint8Array): Uint8Array[] {
    const edits: Uint8Array[] = [];
    for (const { bytes, pendingResponses } of this.#outbox) {
      if (pendingResponses === 0) continue;
      for (const request = new RequestReader(bytes); request.next(); )
        if (request.flags & FLAG_EDIT_RECORD && Buffer.compare(request.key(), key) === 0)
          edits.push(bytes.subarray(request.at, request.end));
    }
    return edits;
  }

  #discardWholeValues(): void {
    this.#fallback?.values.clear();
    this.#fallback?.sender.discard();
  }

  /** Counts one response. With FUTURE_TIMESTAMP, `version` is the lowest rejected version. */
  onResponse(id: number, status: number, nowMs: number, version = 0n): void {
    const frame = this.#frameOf(id);
    const state = this.#outbox.at(frame);
    if (state === undefined || state.pendingResponses === 0) return;
    invariant(!state.isDone, 'a complete frame awaits no response');
    if (status === STATUS.VERSION_MISMATCH) {
      this.#deps.onOutdatedTopology?.();
      return;
    }
    if (status > state.status) state.status = status;
    const retryDelayMs = status === STATUS.OK ? undefined : RETRY_DELAYS.get(status);
    if (status === STATUS.FUTURE_TIMESTAMP)
      state.minFutureVersion = version < state.minFutureVersion ? version : state.minFutureVersion;
    else if (retryDelayMs !== undefined)
      state.retryDelayMs = Math.max(state.retryDelayMs, retryDelayMs);
    else if (status >= FIRST_ERROR) {
      state.hasRefusal ||= isRefusal(status);
      this.#deps.onRejected(status);
    }
    if (--state.pendingResponses > 0) return;
    if (state.retryDelayMs > 0) this.#retryAtMs.set(frame, nowMs + state.retryDelayMs);
    else {
      // Hand the frame over as hints so that it does not block later frames.
      if (state.minFutureVersion < ABOVE_ALL_VERSIONS)
        this.#deps.onFutureTimestamp(state.bytes, state.minFutureVersion);
      state.isDone = true;
      if (state.hasRefusal) this.#removeReplacedValues(state.bytes, state.status);
      this.#acknowledge();
    }
  }

  /** Maps a request id back to the frame position at or after `base`. */
  #frameOf(id: number): number {
    const { base } = this.#outbox;
    return base + ((id - base) & POSITION_MASK);
  }

  #acknowledge(): void {
    const outbox = this.#outbox;
    const { base } = outbox;
    while (outbox.at(outbox.base)?.isDone === true) freeFrame(outbox.shift().bytes);
    if (outbox.base === base) return;
    for (const { done } of this.#takeWaiters()) done();
    this.flush();
  }
}
