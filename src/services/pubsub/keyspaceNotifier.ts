/**
 * Publishes the keyspace events of a node, on its main thread, and sweeps the ranges of the table
 * in which a key has expired. See docs/internals/store.md#keyspace-events.
 *
 * A write has an event only on the node that ran it. Every copy of a key expires, so that event and
 * an eviction count only on the key's master (`expiryOwnership.ts`).
 */
import { databaseOf, nameOf, storedKey } from '../../base/databases.js';
import type { Runtime } from '../../base/runtime.js';
import { KIB, MIB } from '../../base/sizes.js';
import { sleep, type Timer } from '../../base/timers.js';
import type { Rpc } from '../../cluster/transport/rpc.js';
import { eventClassesOf } from '../../config/keyspaceEvents.js';
import { KEYEVENT_PREFIXES, KEYSPACE_PREFIXES } from '../../protocol/eventChannels.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { encodeRequest } from '../../protocol/request.js';
import { MAX_KEY_BYTES, OP_PUBLISH } from '../../protocol/wire.js';
import type { EventQueue, KeyspaceEvent } from '../../store/eventQueue.js';
import { EXPIRY_RANGES } from '../../store/geometry.js';
import type { StoreLane } from '../../store/lane.js';
import type { Store } from '../../store/store.js';
import type { ClusterView } from '../../topology/view.js';
import { ExpiryOwnership, REPORT_MS } from './expiryOwnership.js';
import type { PubSub } from './pubSub.js';

export interface KeyspaceNotifierDeps extends Pick<Runtime, 'clock' | 'timers'> {
  /** The main thread. */
  readonly thread: {
    readonly store: Store;
    readonly pubSub: Pick<PubSub, 'canPublish' | 'publish'>;
    /** Runs a task, and fails the thread if it throws. */
    guard(task: () => void): void;
  };
  /** The lane of the sweeper. */
  readonly lane: StoreLane;
  readonly view: ClusterView;
  /** See `ReplicaState.hasLease`. */
  readonly hasLease: (nowMs: number) => boolean;
}

/** Each range is checked about twice a second, which also bounds the work of sweeping. */
const PERIOD_MS = 50;
const RANGES_PER_PERIOD = EXPIRY_RANGES / 8;
const RANGES_PER_STEP = 64;
/** The longest sweep without a pause, and the length of a pause. */
const SLICE_MS = 1;
const FRAME_BYTES = 64 * KIB;
const MESSAGE_OVERHEAD_BYTES = 48;
/** Beyond this, events wait in their rings until the subscribers' nodes have responded. */
const MAX_UNCONFIRMED_BYTES = MIB;
const EXPIRED = Buffer.from('expired');

export class KeyspaceNotifier {
  readonly #deps: KeyspaceNotifierDeps;
  readonly #queue: EventQueue;
  readonly #names = new Map<number, Uint8Array>();
  readonly #frame = new FrameWriter(0);
  readonly #ownership: ExpiryOwnership;
  #letters = '';
  #unconfirmedBytes = 0;
  #sweptRanges = 0;
  #sweepTimer: Timer | undefined;
  /** Unix times: the start of the running pass over the table, and of the last complete one. */
  #passMs = 0;
  #sweptMs = 0;
  /** The events of all expiries up to this Unix time have left the queue and been confirmed. */
  #publishedMs = 0;
  /** On the monotonic clock. */
  #nextReportMs = 0;
  #isStopped = false;

  /** The store must have an event queue. */
  constructor(deps: KeyspaceNotifierDeps) {
    this.#deps = deps;
    this.#queue = deps.thread.store.events as EventQueue;
    this.#ownership = new ExpiryOwnership({
      ...deps,
      canPublish: () => deps.thread.pubSub.canPublish,
      maxBytes: this.#queue.ringBytes,
      onLost: (count) => this.#queue.countDrop(count),
    });
    this.#queue.awaitEvent(this.#poll);
  }

  /** Takes a value of `notify-keyspace-events`, which all threads follow at once. */
  configure(letters: string): void {
    if (letters === this.#letters) return;
    const { store } = this.#deps.thread;
    const classes = eventClassesOf(letters);
    this.#letters = letters;
    store.setEventClasses(classes);
    const wasSweeping = this.#sweepTimer !== undefined;
    this.#sweepTimer?.cancel();
    this.#sweepTimer = undefined;
    if (classes & store.constant('EVENTS_EXPIRED')) this.#sweepAfter(SLICE_MS);
    else if (wasSweeping && !this.#isStopped) this.#ownership.disable();
  }

  /** Exchanges reports of published expiries with the peers. */
  serve(rpc: Rpc): void {
    this.#ownership.serve(rpc);
  }

  #sweepAfter(delayMs: number): void {
    const { timers, thread } = this.#deps;
    this.#sweepTimer = timers.after(delayMs, () => thread.guard(this.#sweep)).unref();
  }

  readonly #sweep = (): void => {
    const { lane, clock, thread } = this.#deps;
    this.#followOwnership();
    const endMs = clock.monotonicMs() + SLICE_MS;
    for (let mayContinue = true; mayContinue && !lane.arenaLanes[0]?.defersSweep; ) {
      const from = this.#sweptRanges % EXPIRY_RANGES;
      if (from === 0) this.#passMs = thread.store.removableUntilMs(clock.nowMs());
      for (const part of lane.arenaLanes) part.sweepDue(clock.nowMs(), from, RANGES_PER_STEP);
      this.#sweptRanges += RANGES_PER_STEP;
      if (this.#sweptRanges % EXPIRY_RANGES === 0) this.#sweptMs = this.#passMs;
      mayContinue = this.#sweptRanges % RANGES_PER_PERIOD !== 0 && clock.monotonicMs() < endMs;
    }
    this.#sweepAfter(this.#sweptRanges % RANGES_PER_PERIOD === 0 ? PERIOD_MS : SLICE_MS);
  };

  #followOwnership(): void {
    const nowMs = this.#deps.clock.monotonicMs();
    this.#ownership.failOver();
    this.#ownership.checkLease();
    if (this.#ownership.hasDue) this.#queue.wake();
    if (this.#isIdle) this.#publishedMs = this.#sweptMs;
    if (nowMs < this.#nextReportMs) return;
    this.#nextReportMs = nowMs + REPORT_MS;
    this.#ownership.report(this.#publishedMs);
  }

  get #isIdle(): boolean {
    return this.#queue.isEmpty && !this.#ownership.hasDue && this.#unconfirmedBytes === 0;
  }

  readonly #poll = (): void => {
    if (this.#isStopped) return;
    const { timers, thread } = this.#deps;
    if (this.#queue.isEmpty && !this.#ownership.hasDue) {
      this.#queue.awaitEvent(this.#poll);
      return;
    }
    thread.guard(() => {
      // The pause lets events accumulate into one frame.
      if (this.#unconfirmedBytes < MAX_UNCONFIRMED_BYTES && this.#publishFrame())
        timers.soon(this.#poll);
      else timers.after(SLICE_MS, this.#poll).unref();
    });
  };

  /** Returns true if it has stopped at the limit of a frame. */
  #publishFrame(): boolean {
    const frame = this.#frame;
    frame.clear(4 * FRAME_BYTES);
    let room = FRAME_BYTES;
    const hasRoomAfter = (key: Uint8Array): boolean => {
      room -= MESSAGE_OVERHEAD_BYTES + key.length;
      return room > 0;
    };
    this.#ownership.takeDue((key) => {
      this.#encode(EXPIRED, databaseOf(key), nameOf(key));
      return hasRoomAfter(key);
    });
    this.#queue.take((event) => {
      const name = this.#nameAt(event.nameAt);
      if (this.#isOwn(name, event)) this.#encode(name, event.database, event.key);
      return hasRoomAfter(event.key);
    });
    const bytes = frame.at;
    const completeMs = room > 0 ? this.#sweptMs : this.#publishedMs;
    this.#unconfirmedBytes += bytes;
    this.#deps.thread.pubSub.publish(frame.frame(), () => {
      this.#unconfirmedBytes -= bytes;
      // An empty frame is confirmed ahead of earlier ones.
      if (bytes > 0 || this.#unconfirmedBytes === 0) this.#publishedMs = completeMs;
    });
    return room <= 0;
  }

  #isOwn(name: Uint8Array, { removedMs, database, key }: KeyspaceEvent): boolean {
    if (removedMs === 0) return true;
    const stored = storedKey(database, key);
    if (name === EXPIRED) return this.#ownership.claim(stored, removedMs);
    return this.#ownership.wasMaster(stored, removedMs);
  }

  #nameAt(at: number): Uint8Array {
    let name = this.#names.get(at);
    if (name === undefined) {
      const text = this.#deps.thread.store.stringAt(at);
      name = text === 'expired' ? EXPIRED : Buffer.from(text);
      this.#names.set(at, name);
    }
    return name;
  }

  #encode(name: Uint8Array, database: number, key: Uint8Array): void {
    if (this.#letters.includes('K')) this.#encodeMessage(KEYSPACE_PREFIXES[database], key, name);
    if (this.#letters.includes('E')) this.#encodeMessage(KEYEVENT_PREFIXES[database], name, key);
  }

  #encodeMessage(prefix: Uint8Array | undefined, suffix: Uint8Array, value: Uint8Array): void {
    const key = Buffer.concat([prefix as Uint8Array, suffix]);
    if (key.length > MAX_KEY_BYTES) this.#queue.countDrop();
    else encodeRequest(this.#frame, { id: 0, opcode: OP_PUBLISH, key, value });
  }

  /** Publishes the events so far, and those of keys that have expired, within `drainMs`. */
  async drain(drainMs: number): Promise<void> {
    const { clock, timers } = this.#deps;
    const endMs = clock.monotonicMs() + drainMs;
    const startMs = clock.nowMs();
    const endRange = this.#sweptRanges + (this.#sweepTimer === undefined ? 0 : EXPIRY_RANGES);
    const isDone = (): boolean => this.#sweptRanges >= endRange && this.#isIdle;
    while (!isDone() && clock.monotonicMs() < endMs) await sleep(timers, SLICE_MS);
    if (this.#sweepTimer === undefined || !isDone()) return;
    this.#sweptMs = this.#publishedMs = startMs;
    this.#passMs = Math.max(this.#passMs, startMs);
    this.#ownership.report(startMs);
  }

  stop(): void {
    this.#isStopped = true;
    this.configure('');
    // A pending wait would keep the queue's memory alive.
    this.#queue.wake();
  }
}
