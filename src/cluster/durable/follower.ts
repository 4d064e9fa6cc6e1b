/**
 * A master's stream of entries to one other owner, its *follower*. One message is in flight at a
 * time, and the next has the entries of all cuts that were taken meanwhile. Each partition goes
 * through these states:
 *
 *   a partition:   unlinked ─▶ catching up (`catchUp.ts`) ─▶ streamed ─▶ linked
 *
 * A partition is *streamed* once the end of its catch-up is queued, so that new entries can follow
 * it. It is *linked* once the follower has acknowledged that, and only then counts for a quorum.
 *
 * No message is sent twice. After any failure the master cannot know what the follower has applied,
 * so it unlinks all partitions, and claims them again to learn the positions.
 */
import { backoffMs } from '../../base/backoff.js';
import * as field from '../../base/fieldCodec.js';
import { ignore } from '../../base/ignore.js';
import { invariant } from '../../base/invariant.js';
import type { ProgressMeter } from '../../base/progressMeter.js';
import { suspend, type Task } from '../../base/task.js';
import type { Timer } from '../../base/timers.js';
import { STATUS } from '../../protocol/status.js';
import type { Topology } from '../../topology/topology.js';
import { randomId, type StreamContext } from './context.js';
import {
  type Batch,
  batchOfEarlyPart,
  claimCodec,
  decodeBatch,
  encodeBatch,
  KIND,
  type Message,
  NO_BYTES,
  PART_BYTES,
  partRequest,
} from './messages.js';
import { type Entry, sizeOf } from './partitionLogs.js';

export interface FollowerEvents {
  /** The follower has acknowledged the entries up to this round. */
  readonly onAck: (follower: Follower, round: number) => void;
  /** How long the oldest entry without a quorum has waited. */
  readonly quorumWaitMs: () => number;
  /** The partitions that are linked have changed. */
  readonly onChange: () => void;
}

/** The entries that were made while a follower's keys were compared. */
export interface Backlog {
  readonly entries: Entry[];
  bytes: number;
  /** When `bytes` exceeds this, the catch-up is abandoned, and another begins. */
  maxBytes: number;
  readonly onOutrun: () => void;
  /** The catch-up's subject and progress, for the status. Unset until it begins to copy. */
  stage?: { readonly subject: 'keys' | 'large collections'; readonly meter: ProgressMeter };
}

/** `batch` is undefined unless the status is OK and the response has one. */
type Callback = (batch: Batch | undefined, status: number) => void;

/** Entries that must be applied together. */
interface Unit {
  readonly round: number;
  readonly entries: readonly Entry[];
  /** The bytes that count towards the queue's capacity. The entries of a catch-up count as 0. */
  readonly bytes: number;
  readonly onAck?: () => void;
}

/** The most bytes of a message that are sent before the master waits for a response. */
const WINDOW_BYTES = 32 * PART_BYTES;
/**
 * One batch costs both sides more CPU time than dozens of entries do. So the entries for a follower
 * that no reply waits for are collected, for up to `MAX_DEFERRALS` periods of this length.
 */
const DEFERRAL_MS = 10;
const MAX_DEFERRALS = 5;
export const BATCH_TIMEOUT_MS = 5_000;
const RETRY_MS = { min: 10, max: 1_000 };

export class Follower {
  readonly id: string;
  /** The partitions of which the follower has every entry, apart from those still in the queue. */
  readonly linked = new Set<number>();
  readonly catchingUp = new Map<number, Backlog>();
  /** The status with which the follower last refused a batch; OK once it has caught up. */
  refusal: number = STATUS.OK;
  /**
   * The first round with an entry that the follower was not sent. The master resets it to infinity
   * once all the follower's partitions are linked again.
   */
  missedRound = Number.POSITIVE_INFINITY;
  /** No catch-up starts before this time on the monotonic clock. */
  retryAtMs = 0;
  readonly #context: StreamContext;
  readonly #events: FollowerEvents;
  /**
   * The partitions whose new entries are queued: those that are linked, and those that will be once
   * the end of their catch-up is acknowledged.
   */
  readonly #streamed = new Set<number>();
  readonly #calls: { readonly message: Message; readonly callback: Callback }[] = [];
  #claim: number;
  #queue: Unit[] = [];
  #queuedBytes = 0;
  #isAppending = false;
  /** Stands first in the queue, for the entries that a serving thread is still delivering. */
  #senderUnit: Unit | undefined;
  #deferral: Timer | undefined;
  #sentClears = NO_BYTES;
  #failures = 0;
  #lastRound = 0;

  constructor(context: StreamContext, id: string, events: FollowerEvents) {
    this.id = id;
    this.#context = context;
    this.#events = events;
    this.#claim = randomId(context.random);
  }

  /** The round of the oldest queued entry that the follower has not acknowledged, or infinity. */
  get awaitedRound(): number {
    return this.#queue[0]?.round ?? Number.POSITIVE_INFINITY;
  }

  get queuedBytes(): number {
    return this.#queuedBytes;
  }

  get claimId(): number {
    return this.#claim;
  }

  /** Continues the main thread's stream, in which the follower has all entries of `partitions`. */
  adopt(claimId: number, partitions: Iterable<number>): void {
    this.#claim = claimId;
    for (const partition of partitions) {
      this.#streamed.add(partition);
      this.linked.add(partition);
    }
  }

  /**
   * Holds new entries back until `onSenderDone`, because a serving thread is still delivering
   * those from `round` on.
   */
  awaitSender(round: number): void {
    invariant(this.#queue.length === 0, "a serving thread's entries precede those in the queue");
    if (this.#streamed.size === 0) {
      this.missedRound = Math.min(this.missedRound, round);
      return;
    }
    this.#senderUnit = { round, entries: [], bytes: 0 };
    this.#queue.push(this.#senderUnit);
    this.#isAppending = true;
  }

  get awaitsSender(): boolean {
    return this.#senderUnit !== undefined && this.#queue[0] === this.#senderUnit;
  }

  onSenderDone(): void {
    invariant(this.awaitsSender, 'only entries that were awaited are reported as delivered');
    this.#onAppended(1, 0);
  }

  isUnlinked(partition: number): boolean {
    return !this.#streamed.has(partition) && !this.catchingUp.has(partition);
  }

  /**
   * Claims the partitions, after which the follower refuses the entries of earlier masters. The
   * result has its positions and its latest clears, and is undefined if the claim fails.
   */
  claim(partitions: readonly number[]): Task<Batch | undefined> {
    const { cluster, version } = this.#context.view.topology as Topology;
    const body = field.encode(claimCodec, { cluster, version, partitions });
    return suspend((resume) => this.#call(KIND.claim, body, resume));
  }

  /** Asks for the entries after these positions. Fails if the claim is no longer the latest. */
  fetch(entries: readonly Entry[]): Task<Batch | undefined> {
    const body = encodeBatch({ preamble: NO_BYTES, entries });
    return suspend((resume) => this.#call(KIND.fetch, body, resume));
  }

  /** Has the follower apply an early part of an oversized collection, and returns the status. */
  sendEarlyPart(request: Uint8Array): Task<number> {
    const body = encodeBatch(batchOfEarlyPart(request));
    return suspend((resume) =>
      this.#call(KIND.append, body, (_, status) => {
        this.#noteRefusal(status);
        resume(status);
      }),
    );
  }

  #noteRefusal(status: number): void {
    // `refusal` is shown to operators, so it leaves out what the master resolves by itself: after
    // BEHIND it compares the keys, and after UNAVAILABLE or NOT_MASTER it claims again.
    if (status === STATUS.OK || status === STATUS.BEHIND) return;
    if (status !== STATUS.UNAVAILABLE && status !== STATUS.NOT_MASTER) this.refusal = status;
  }

  /**
   * Takes the entries of one cut for the partitions that the follower owns. If its queue is already
   * full, the follower is too slow for the stream, and is unlinked to catch up later.
   */
  put(round: number, all: readonly Entry[]): void {
    const entries: Entry[] = [];
    this.#lastRound = round;
    for (const entry of all) {
      invariant(
        this.#streamed.has(entry.partition)
          ? !this.catchingUp.has(entry.partition)
          : !this.linked.has(entry.partition),
        'a linked partition is streamed, and a streamed one is not catching up',
      );
      if (this.#streamed.has(entry.partition)) entries.push(entry);
      else this.#keep(round, entry);
    }
    if (entries.length === 0) return;
    const isFull = this.#queuedBytes > this.#context.limits.capacity;
    this.#enqueue({ round, entries, bytes: sizeOf(entries) });
    if (isFull) this.unlinkAll();
  }

  /** Notes an entry that cannot be streamed, and adds it to the backlog of a running catch-up. */
  #keep(round: number, entry: Entry): void {
    this.missedRound = Math.min(this.missedRound, round);
    const backlog = this.catchingUp.get(entry.partition);
    if (backlog === undefined) return;
    backlog.entries.push(entry);
    backlog.bytes += entry.bytes.length;
    if (backlog.bytes <= backlog.maxBytes) return;
    // Writes are faster than the copy. Since they are being made, the other owners are a quorum,
    // and nothing waits for this follower. So the catch-up starts again, and writes are not slowed
    // down.
    backlog.onOutrun();
    this.unlink(entry.partition);
    this.backOff();
  }

  /** Sends a part of a catch-up. After a failure, `onAck` is never called. */
  send(entries: readonly Entry[], onAck: () => void): void {
    this.#enqueue({ round: this.#lastRound + 1, entries, bytes: 0, onAck });
  }

  /**
   * Ends a catch-up by queuing the entries that bring the follower to this node's positions. The
   * partitions are streamed from now on, and linked when those entries are acknowledged.
   */
  link(partitions: readonly number[], entries: readonly Entry[]): void {
    for (const partition of partitions) {
      this.catchingUp.delete(partition);
      this.#streamed.add(partition);
    }
    this.send(entries, () => {
      for (const it of partitions) if (this.#streamed.has(it)) this.linked.add(it);
      this.#failures = 0;
      this.refusal = STATUS.OK;
      this.#events.onChange();
    });
  }

  /** Stops streaming a partition. If it is catching up, that whole catch-up ends. */
  unlink(partition: number): void {
    this.linked.delete(partition);
    this.#streamed.delete(partition);
    const backlog = this.catchingUp.get(partition);
    if (backlog === undefined) return;
    for (const [other, it] of this.catchingUp) if (it === backlog) this.catchingUp.delete(other);
  }

  unlinkAll(): void {
    this.missedRound = Math.min(this.missedRound, this.awaitedRound);
    this.linked.clear();
    this.#streamed.clear();
    this.catchingUp.clear();
    // A new claim makes the follower refuse a batch that is still in transit. Otherwise that batch
    // could change its positions after it has reported them.
    this.#claim = randomId(this.#context.random);
    this.#queue = [];
    this.#queuedBytes = 0;
    this.#isAppending = false;
    this.#sentClears = NO_BYTES;
    this.backOff();
  }

  backOff(): void {
    const delayMs = backoffMs(this.#failures++, RETRY_MS.min, RETRY_MS.max);
    this.retryAtMs = this.#context.clock.monotonicMs() + delayMs;
    this.#events.onChange();
  }

  retryNow(): void {
    this.#failures = 0;
    this.retryAtMs = 0;
  }

  get isDeferred(): boolean {
    return this.#deferral !== undefined;
  }

  /**
   * Delays the next batch by up to `times` periods, unless it is large already. The delay ends
   * after the current period if a request may need this follower, or if the quorum is late.
   */
  defer(times = MAX_DEFERRALS): void {
    if (this.#queuedBytes >= PART_BYTES) return;
    this.#deferral ??= this.#context.timers.after(DEFERRAL_MS, () => {
      this.#deferral = undefined;
      const isNeeded = this.#context.isUrgent() || this.#events.quorumWaitMs() >= DEFERRAL_MS / 2;
      if (times > 1 && !isNeeded) this.defer(times - 1);
      this.#append();
    });
  }

  resume(): void {
    this.#deferral?.cancel();
    this.#deferral = undefined;
    this.#append();
  }

  #enqueue(unit: Unit): void {
    this.#queue.push(unit);
    this.#queuedBytes += unit.bytes;
    if (unit.onAck !== undefined || this.#queuedBytes >= PART_BYTES) this.resume();
    else this.#append();
  }

  #append(): void {
    const queue = this.#queue;
    if (this.#isAppending || this.isDeferred || queue.length === 0) return;
    let count = 0;
    let bytes = 0;
    while (count < queue.length && bytes < WINDOW_BYTES / 4)
      bytes += (queue[count++] as Unit).bytes;
    const entries = queue.slice(0, count).flatMap((unit) => unit.entries);
    const clears = this.#context.clears();
    const body = encodeBatch({
      preamble: Buffer.compare(clears, this.#sentClears) === 0 ? NO_BYTES : clears,
      entries,
    });
    this.#sentClears = clears;
    this.#isAppending = true;
    this.#call(KIND.append, body, (_, status) => {
      if (queue !== this.#queue) return;
      this.#noteRefusal(status);
      if (status === STATUS.OK) this.#onAppended(count, bytes);
      else this.unlinkAll();
    });
  }

  /** The follower has acknowledged the first `count` units of the queue. */
  #onAppended(count: number, bytes: number): void {
    this.#isAppending = false;
    this.#queuedBytes -= bytes;
    invariant(this.#queuedBytes >= 0, 'a follower acknowledges only bytes that were queued');
    const { round } = this.#queue[count - 1] as Unit;
    for (const { onAck } of this.#queue.splice(0, count)) onAck?.();
    this.#events.onAck(this, round);
    this.#append();
  }

  #call(kind: number, body: Uint8Array, callback: Callback): void {
    const message = { kind, claim: this.#claim, body };
    if (this.#calls.push({ message, callback }) === 1) this.#sendParts(message, 0);
  }

  #sendParts(message: Message, offset: number): void {
    const { view, forwarder, clock, timers } = this.#context;
    const member = view.isAlive(this.id) ? view.memberOf(this.id) : undefined;
    if (member === undefined || message.claim !== this.#claim || !forwarder.canReach(member)) {
      timers.soon(() => this.#endCall(undefined, STATUS.UNAVAILABLE));
      return;
    }
    const deadlineMs = clock.monotonicMs() + BATCH_TIMEOUT_MS;
    const next = Math.min(offset + WINDOW_BYTES, message.body.length);
    let at = offset;
    // Only the last part's response is awaited. If an earlier part is lost, the follower sees a gap
    // in the offsets, and refuses the last one too.
    for (; at + PART_BYTES < next; at += PART_BYTES)
      forwarder.request(member, partRequest(message, at), deadlineMs, ignore);
    forwarder.request(member, partRequest(message, at), deadlineMs, (response) => {
      if (response?.status !== STATUS.OK)
        this.#endCall(undefined, response?.status ?? STATUS.UNAVAILABLE);
      else if (next < message.body.length) this.#sendParts(message, next);
      else if (message.kind === KIND.append) this.#endCall(undefined, STATUS.OK);
      else this.#endCall(decodeBatch(Buffer.from(response.body())), STATUS.OK);
    });
  }

  #endCall(batch: Batch | undefined, status: number): void {
    const call = this.#calls.shift();
    if (this.#calls[0] !== undefined) this.#sendParts(this.#calls[0].message, 0);
    call?.callback(batch, status);
  }
}
