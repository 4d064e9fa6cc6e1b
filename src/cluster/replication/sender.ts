/**
 * The changes for one peer as frames of requests: filled, sent, answered, and sent again where that
 * is needed. What it knows of the peer's connection is whether there is one.
 *
 *   put ─▶ open frame ─▶ outbox ─▶ on the way ─▶ answered ─▶ marks: "applied up to here"
 *                          │           │ refused for now: the same frame again, later
 *                          │           └ connection lost: all of them again
 *                          └ too much: given up, for hints and repair to make up for
 *
 * All requests of a frame carry the frame's position as their id, so a frame is done when as many
 * answers with that id have come as it has requests. One with changes that are too far ahead of the
 * peer's clock is handed back, to keep those as hints. Frames may be done in another order than
 * they were sent; what is told to have been applied is always all of it up to a point. A peer that
 * knows a later configuration than the one that a frame was begun under says so before it answers.
 */
import { FrameWriter } from '../../protocol/frameWriter.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import { type FeedRecord, renumber, writeChange } from './change.js';
import { Outbox, type OutboxLimits } from './outbox.js';

/** What a sender needs from outside. */
export interface SenderDeps {
  readonly limits: OutboxLimits;
  /** Frames that the peer will not get from here any more. */
  readonly givenUp: (frames: readonly Uint8Array[]) => void;
  /** The peer does not take yet what a frame has from a version on: that is too far ahead. */
  readonly ahead: (frame: Uint8Array, tooNew: bigint) => void;
  /** The peer refuses a change for good. */
  readonly refused: (status: number) => void;
  /** What to send in front of a frame, if anything: its id, and the number it was begun under. */
  readonly fence?: (id: number, number: number) => FrontFence | undefined;
  /** The number of the configuration that changes are told under now. */
  readonly number?: () => number;
  /** The peer has taken a frame that was begun under an older configuration than it knows. */
  readonly outdated?: () => void;
}

/** A request in front of a frame. */
export interface FrontFence {
  readonly bytes: Uint8Array;
  /** Whether it is answered in any case, as each change is. */
  readonly isAnswered: boolean;
}

/** A frame is sealed when it has so many bytes. */
const FRAME_BYTES = 64 * 1024;
/** A frame that was refused for now is sent again after so many milliseconds ... */
const RETRY_MS = 100;
/** ... and where somebody has to see to a disk first, after so many. */
const DISK_RETRY_MS = 1_000;
/** What a peer may say now and take back later, with the pause; everything else is for good. */
const PASSING: ReadonlyMap<number, number> = new Map([
  [STATUS.BUSY, RETRY_MS],
  [STATUS.TIMEOUT, RETRY_MS],
  [STATUS.SHUTTING_DOWN, RETRY_MS],
  [STATUS.INTERNAL, RETRY_MS],
  [STATUS.UNAVAILABLE, RETRY_MS],
  [STATUS.DISK_FULL, DISK_RETRY_MS],
  [STATUS.DISK_FAILED, DISK_RETRY_MS],
]);

/** Above all versions. */
const NEVER = 2n ** 64n;

interface Mark {
  readonly frame: number;
  readonly source: number | undefined;
  done: () => void;
}

/** What is known of a frame that is held. */
interface Held {
  /** How many requests it has. */
  readonly count: number;
  /** Under which configuration it was begun: others may have become owners since. */
  readonly number: number;
  /** Answers that are to come; 0 while it is not on the way. */
  left: number;
  /** How long it is to wait before it is sent again; 0 when nothing of it was refused for now. */
  pauseMs: number;
  /** From which version on the peer does not take it yet. */
  tooNew: bigint;
  /** The peer has it, though perhaps not all before it. */
  isDone: boolean;
}

const idOf = (frame: number): number => frame >>> 0;

/** Sends changes to one peer; see the top of this file. */
export class Sender {
  readonly #deps: SenderDeps;
  readonly #outbox: Outbox;
  readonly #open = new FrameWriter(2 * FRAME_BYTES);
  #openCount = 0;
  #openNumber = 0;
  readonly #held = new Map<number, Held>();
  /** When frames are to be sent again that were refused for now. */
  readonly #again = new Map<number, number>();
  #marks: Mark[] = [];
  /** When frames were first there, the oldest that is held first: below `end` since `sinceMs`. */
  #ages: { readonly end: number; readonly sinceMs: number }[] = [];
  #send: ((frame: Uint8Array) => void) | undefined;
  #maxFrameBytes = Number.POSITIVE_INFINITY;

  constructor(deps: SenderDeps) {
    this.#deps = deps;
    this.#outbox = new Outbox(deps.limits);
  }

  /** Whether the peer has applied everything. */
  get idle(): boolean {
    return this.#openCount === 0 && this.#outbox.lag === 0;
  }

  /** The position behind the last frame that has changes, be it the open one. */
  get #end(): number {
    return this.#outbox.end + (this.#openCount > 0 ? 1 : 0);
  }

  /** Bytes that wait or are on the way. */
  get bytes(): number {
    return this.#outbox.bytes + this.#open.at;
  }

  /** Changes that the peer has not acknowledged. */
  get lag(): number {
    let lag = this.#openCount;
    for (const { count } of this.#held.values()) lag += count;
    return lag;
  }

  /** For how long the oldest of them has waited, in milliseconds; as exact as `tick` is called. */
  lagMs(nowMs: number): number {
    return this.idle ? 0 : Math.max(0, nowMs - (this.#ages[0]?.sinceMs ?? nowMs));
  }

  /** Whether there is a connection. */
  get connected(): boolean {
    return this.#send !== undefined;
  }

  /** Takes a change on. */
  put(record: FeedRecord, nowMs: number): void {
    this.#part(record.keyLength + record.valueLength);
    writeChange(this.#open, idOf(this.#outbox.end), record, nowMs);
    this.#added();
  }

  /** Takes a change on that is a request already. */
  putRequest(request: Uint8Array): void {
    this.#part(request.length);
    const { at } = this.#open;
    this.#open.data(request);
    renumber(this.#open, at, idOf(this.#outbox.end));
    this.#added();
  }

  /** What is long has a frame to itself: the peer may refuse it, and nothing else is to suffer. */
  #part(bytes: number): void {
    if (bytes >= FRAME_BYTES) this.#seal();
    // A frame that stays open must not take changes under a configuration that is over.
    else if (!this.connected && this.#openNumber !== (this.#deps.number?.() ?? 0)) this.#seal();
  }

  #added(): void {
    if (this.#openCount++ === 0) this.#openNumber = this.#deps.number?.() ?? 0;
    if (this.#open.at >= FRAME_BYTES) this.#seal();
  }

  #seal(): void {
    if (this.#openCount === 0) return;
    const frame = this.#outbox.add(this.#open.frame().slice());
    const [count, number] = [this.#openCount, this.#openNumber];
    this.#held.set(frame, { count, number, left: 0, pauseMs: 0, tooNew: NEVER, isDone: false });
    this.#openCount = 0;
    this.#open.clear(4 * FRAME_BYTES);
    this.#forgetGivenUp();
  }

  #forgetGivenUp(): void {
    const givenUp = this.#outbox.takeGivenUp();
    if (givenUp.length === 0) return;
    const { base } = this.#outbox;
    for (let frame = base - givenUp.length; frame < base; frame++) {
      this.#held.delete(frame);
      this.#again.delete(frame);
    }
    const kept = this.#marks.findIndex(({ frame }) => frame >= base);
    this.#marks.splice(0, kept < 0 ? this.#marks.length : kept);
    this.#deps.givenUp(givenUp);
  }

  /**
   * Calls back once the peer has applied everything that was put so far; not if it is given up. Of
   * those for one `source` that wait for the same, only the last is: a peer may be away for ever.
   */
  whenApplied(done: () => void, source?: number): void {
    if (this.idle) {
      done();
      return;
    }
    const frame = this.#end - 1;
    const last = this.#marks.findLast((mark) => mark.frame < frame || mark.source === source);
    if (source !== undefined && last?.frame === frame) last.done = done;
    else this.#marks.push({ frame, source, done });
  }

  /**
   * There is a connection: what is not acknowledged goes out again. The peer takes frames of at
   * most `maxFrameBytes`.
   */
  connect(
    send: (frame: Uint8Array) => void,
    maxFrameBytes: number = Number.POSITIVE_INFINITY,
  ): void {
    this.#send = send;
    this.#maxFrameBytes = maxFrameBytes;
    for (const held of this.#held.values()) held.left = 0;
    this.#again.clear();
    this.#outbox.restart();
    this.flush();
  }

  /** The connection is lost. */
  disconnect(): void {
    this.#send = undefined;
  }

  /** Gives up what waits and what is on the way: nobody is there to take it. */
  giveUp(): void {
    this.#seal();
    this.#outbox.giveUpAll();
    this.#forgetGivenUp();
  }

  /** Sends what may be sent. Without a connection frames fill up: each one that waits costs. */
  flush(): void {
    const send = this.#send;
    if (send === undefined) return;
    this.#seal();
    for (;;) {
      const batch = this.#outbox.take(FRAME_BYTES);
      if (batch === undefined) break;
      for (const [n, frame] of batch.records.entries()) {
        this.#transmit(batch.first + n, frame, send);
      }
    }
    this.#acknowledge();
  }

  #transmit(frame: number, bytes: Uint8Array, send: (frame: Uint8Array) => void): void {
    const held = this.#held.get(frame);
    if (held === undefined || held.isDone) return;
    const fence = this.#deps.fence?.(idOf(frame), held.number);
    if (bytes.length + (fence?.bytes.length ?? 0) > this.#maxFrameBytes) {
      // The peer would end the connection for it, each time anew.
      held.isDone = true;
      this.#deps.refused(STATUS.TOO_LARGE);
      return;
    }
    held.left = held.count + (fence?.isAnswered === true ? 1 : 0);
    held.pauseMs = 0;
    held.tooNew = NEVER;
    send(fence === undefined ? bytes : Buffer.concat([fence.bytes, bytes]));
  }

  /** Lets go of all that the peer has not acknowledged: it is not to get it any more. */
  discard(): void {
    this.#seal();
    this.#outbox.discard();
    this.#held.clear();
    this.#again.clear();
    this.#marks = [];
  }

  #noteAges(nowMs: number): void {
    const { base } = this.#outbox;
    const end = this.#end;
    const young = this.#ages.findIndex((age) => age.end > base);
    this.#ages.splice(0, young < 0 ? this.#ages.length : young);
    const last = this.#ages.at(-1)?.end ?? base;
    if (end > last) this.#ages.push({ end, sinceMs: nowMs });
  }

  /** Sends again what was refused for now, when it is time. */
  tick(nowMs: number): void {
    this.#noteAges(nowMs);
    const send = this.#send;
    if (send === undefined) return;
    for (const [frame, dueMs] of this.#again) {
      if (nowMs < dueMs) continue;
      this.#again.delete(frame);
      this.#transmit(frame, this.#outbox.at(frame), send);
    }
  }

  /** An answer came; with AHEAD, a version that says from where on. */
  answered(id: number, status: number, nowMs: number, version = 0n): void {
    const frame = this.#frameOf(id);
    const held = this.#held.get(frame);
    if (held === undefined || held.left === 0) return;
    if (status === STATUS.VERSION_MISMATCH) {
      this.#deps.outdated?.();
      return;
    }
    const pauseMs = PASSING.get(status);
    if (status === STATUS.AHEAD) held.tooNew = version < held.tooNew ? version : held.tooNew;
    else if (pauseMs !== undefined) held.pauseMs = Math.max(held.pauseMs, pauseMs);
    else if (status >= FIRST_ERROR) this.#deps.refused(status);
    if (--held.left > 0) return;
    if (held.pauseMs > 0) this.#again.set(frame, nowMs + held.pauseMs);
    else {
      // It must not hold up what comes behind it, so it is kept elsewhere.
      if (held.tooNew < NEVER) this.#deps.ahead(this.#outbox.at(frame), held.tooNew);
      held.isDone = true;
      this.#acknowledge();
    }
  }

  /** The frame that has an id: the one at or behind `base`. */
  #frameOf(id: number): number {
    const { base } = this.#outbox;
    return base + ((id - idOf(base)) >>> 0);
  }

  #acknowledge(): void {
    let { base } = this.#outbox;
    while (this.#held.get(base)?.isDone === true) this.#held.delete(base++);
    if (base === this.#outbox.base) return;
    this.#outbox.acknowledge(base);
    const open = this.#marks.findIndex(({ frame }) => frame >= base);
    const reached = this.#marks.splice(0, open < 0 ? this.#marks.length : open);
    for (const { done } of reached) done();
    this.flush();
  }
}
