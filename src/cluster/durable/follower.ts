/**
 * A master's stream of entries to one other node. One message is in flight at a time, and the next
 * has all cuts that were taken meanwhile.
 *
 *   a partition:   unlinked ─▶ catching up (`catchUp.ts`) ─▶ streamed ─▶ linked
 *
 * Nothing is sent twice. Any failure unlinks all partitions, and the master claims them again.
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
import { type DurableContext, randomId } from './context.js';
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
  /** It has acknowledged the entries up to this round. */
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
  /** Beyond this, the catch-up ends, and another begins. */
  maxBytes: number;
  /** For the status: what its catch-up is copying, once that has begun. */
  stage?: { readonly subject: 'keys' | 'large collections'; readonly meter: ProgressMeter };
}

/** `batch` is undefined unless the status is OK and the response has one. */
type Callback = (batch: Batch | undefined, status: number) => void;

/** Entries that must be applied together. */
interface Unit {
  readonly round: number;
  readonly entries: readonly Entry[];
  /** The amount that counts towards the capacity. */
  readonly bytes: number;
  readonly onAck?: () => void;
}

/** The most that is sent in one round trip. */
const WINDOW_BYTES = 32 * PART_BYTES;
/** A batch costs both sides more than dozens of entries, so those that no reply awaits collect. */
const DEFERRAL_MS = 10;
const MAX_DEFERRALS = 5;
const TIMEOUT_MS = 5_000;
const RETRY_MS = { min: 10, max: 1_000 };
const OUTRUN_MESSAGE =
  'durable databases are written faster than a peer copies them; starting again';

export class Follower {
  readonly id: string;
  /** The partitions of which it has every entry that is not in the queue. */
  readonly linked = new Set<number>();
  readonly catchingUp = new Map<number, Backlog>();
  /** The status with which it last refused a batch; OK once it has caught up. */
  refusal: number = STATUS.OK;
  /** The first round with an entry that it was not sent, until all its partitions are linked. */
  missedRound = Number.POSITIVE_INFINITY;
  /** On the monotonic clock: no catch-up starts before. */
  retryAtMs = 0;
  readonly #context: DurableContext;
  readonly #events: FollowerEvents;
  /** Those that are linked, or will be when the end of their catch-up is acknowledged. */
  readonly #streamed = new Set<number>();
  readonly #calls: { readonly message: Message; readonly callback: Callback }[] = [];
  #claim: number;
  #queue: Unit[] = [];
  #queuedBytes = 0;
  #isAppending = false;
  #deferral: Timer | undefined;
  #sentClears = NO_BYTES;
  #failures = 0;
  #lastRound = 0;

  constructor(context: DurableContext, id: string, events: FollowerEvents) {
    this.id = id;
    this.#context = context;
    this.#events = events;
    this.#claim = randomId(context.random);
  }

  /** The round of the oldest entry that it has not acknowledged. */
  get awaitedRound(): number {
    return this.#queue[0]?.round ?? Number.POSITIVE_INFINITY;
  }

  isUnlinked(partition: number): boolean {
    return !this.#streamed.has(partition) && !this.catchingUp.has(partition);
  }

  /** Keeps earlier masters from appending, and asks for the positions. */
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

  /** Has it apply an early part of a collection, and returns the status. */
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
    // After BEHIND, the keys are compared, which is no failure.
    if (status === STATUS.OK || status === STATUS.BEHIND) return;
    if (status !== STATUS.UNAVAILABLE && status !== STATUS.NOT_MASTER) this.refusal = status;
  }

  /** Takes the entries of one cut for the partitions that it owns. */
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

  #keep(round: number, entry: Entry): void {
    this.missedRound = Math.min(this.missedRound, round);
    const backlog = this.catchingUp.get(entry.partition);
    if (backlog === undefined) return;
    backlog.entries.push(entry);
    backlog.bytes += entry.bytes.length;
    if (backlog.bytes <= backlog.maxBytes) return;
    // The other owners are a quorum, or nothing would be written. So the catch-up gives way.
    this.#context.log.warn({ peer: this.id }, OUTRUN_MESSAGE);
    this.unlink(entry.partition);
    this.backOff();
  }

  /** Sends a part of a catch-up. After a failure, `onAck` is never called. */
  send(entries: readonly Entry[], onAck: () => void): void {
    this.#enqueue({ round: this.#lastRound + 1, entries, bytes: 0, onAck });
  }

  /** Ends a catch-up with the entries that lead to this node's positions. */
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

  /** Also ends the catch-up that the partition is part of. */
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
    // A batch that is still in transit must not be applied after the next claim.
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

  /** Delays the next batch, unless that is large already. */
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
      preamble: clears === this.#sentClears ? NO_BYTES : clears,
      entries,
    });
    this.#sentClears = clears;
    this.#isAppending = true;
    this.#call(KIND.append, body, (_, status) => {
      if (queue !== this.#queue) return;
      if (status !== STATUS.OK) {
        this.#noteRefusal(status);
        this.unlinkAll();
        return;
      }
      this.#isAppending = false;
      this.#queuedBytes -= bytes;
      invariant(this.#queuedBytes >= 0, 'a follower acknowledges only bytes that were queued');
      const { round } = queue[count - 1] as Unit;
      for (const { onAck } of queue.splice(0, count)) onAck?.();
      this.#events.onAck(this, round);
      this.#append();
    });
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
    const deadlineMs = clock.monotonicMs() + TIMEOUT_MS;
    const next = Math.min(offset + WINDOW_BYTES, message.body.length);
    let at = offset;
    // If one of these is lost, the follower refuses the last part too.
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
