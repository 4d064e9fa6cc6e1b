/**
 * Publishes the keyspace events of a node, on its main thread, and sweeps the ranges of the table
 * in which a key has expired. See docs/internals/concurrency.md#keyspace-events.
 *
 * A write has an event only on the node that ran it. Every copy of a key expires, so that event and
 * an eviction count only on the node that was the key's master at that time. The time of the sweep
 * would not do: owners sweep at different times, and the master may change in between.
 */
import { storedKey } from '../../base/databases.js';
import type { Runtime } from '../../base/runtime.js';
import { KIB, MIB } from '../../base/sizes.js';
import { sleep, type Timer } from '../../base/timers.js';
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
const MAX_TERMS = 64;

export class KeyspaceNotifier {
  readonly #deps: KeyspaceNotifierDeps;
  readonly #queue: EventQueue;
  readonly #names = new Map<number, Uint8Array>();
  readonly #frame = new FrameWriter(0);
  /** For each of the latest views of the cluster, the keys that this node was the master of. */
  readonly #terms: { readonly sinceMs: number; isMaster(key: Uint8Array): boolean }[] = [];
  #letters = '';
  #unconfirmedBytes = 0;
  #sweptRanges = 0;
  #sweepTimer: Timer | undefined;
  #wasConfirmed = false;
  #isStopped = false;

  /** The store must have an event queue. */
  constructor(deps: KeyspaceNotifierDeps) {
    this.#deps = deps;
    this.#queue = deps.thread.store.events as EventQueue;
    deps.view.onTopology(this.#beginTerm);
    deps.view.onLiveness(this.#beginTerm);
    this.#beginTerm();
    this.#queue.awaitEvent(this.#poll);
  }

  /** Takes a value of `notify-keyspace-events`, which all threads follow at once. */
  configure(letters: string): void {
    if (letters === this.#letters) return;
    const { store } = this.#deps.thread;
    const classes = eventClassesOf(letters);
    this.#letters = letters;
    store.setEventClasses(classes);
    this.#sweepTimer?.cancel();
    this.#sweepTimer = undefined;
    if (classes & store.constant('EVENTS_EXPIRED')) this.#sweepAfter(SLICE_MS);
  }

  readonly #beginTerm = (): void => {
    const { view, thread, clock } = this.#deps;
    // A node that waits to join may have copies of keys, but is the master of none. One that has
    // restarted takes the others for down until it finds them, while they report its keys.
    this.#wasConfirmed ||= view.isConfirmed;
    const hasRoles = thread.pubSub.canPublish && (this.#wasConfirmed || !view.hasPeers);
    const isMaster = hasRoles ? view.masteredKeys() : () => false;
    if (this.#terms.push({ sinceMs: clock.nowMs(), isMaster }) > MAX_TERMS) this.#terms.shift();
  };

  #sweepAfter(delayMs: number): void {
    const { timers, thread } = this.#deps;
    this.#sweepTimer = timers.after(delayMs, () => thread.guard(this.#sweep)).unref();
  }

  readonly #sweep = (): void => {
    const { lane, clock } = this.#deps;
    const endMs = clock.monotonicMs() + SLICE_MS;
    for (let mayContinue = true; mayContinue && !lane.arenaLanes[0]?.core.events?.isBacklogged; ) {
      const from = this.#sweptRanges % EXPIRY_RANGES;
      for (const part of lane.arenaLanes) part.sweepDue(clock.nowMs(), from, RANGES_PER_STEP);
      this.#sweptRanges += RANGES_PER_STEP;
      mayContinue = this.#sweptRanges % RANGES_PER_PERIOD !== 0 && clock.monotonicMs() < endMs;
    }
    this.#sweepAfter(this.#sweptRanges % RANGES_PER_PERIOD === 0 ? PERIOD_MS : SLICE_MS);
  };

  readonly #poll = (): void => {
    if (this.#isStopped) return;
    const { timers, thread } = this.#deps;
    if (this.#queue.isEmpty) {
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
    this.#queue.take((event) => {
      if (this.#isOwn(event)) this.#encode(event);
      room -= MESSAGE_OVERHEAD_BYTES + event.key.length;
      return room > 0;
    });
    const bytes = frame.at;
    this.#unconfirmedBytes += bytes;
    this.#deps.thread.pubSub.publish(frame.frame(), () => {
      this.#unconfirmedBytes -= bytes;
    });
    return room <= 0;
  }

  #isOwn({ removedMs, database, key }: KeyspaceEvent): boolean {
    if (removedMs === 0) return true;
    const term = this.#terms.findLast(({ sinceMs }) => sinceMs <= removedMs);
    return term?.isMaster(storedKey(database, key)) === true;
  }

  #encode({ nameAt, database, key }: KeyspaceEvent): void {
    const name = this.#names.get(nameAt) ?? Buffer.from(this.#deps.thread.store.stringAt(nameAt));
    this.#names.set(nameAt, name);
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
    const endRange = this.#sweptRanges + (this.#sweepTimer === undefined ? 0 : EXPIRY_RANGES);
    const isDone = (): boolean =>
      this.#sweptRanges >= endRange && this.#queue.isEmpty && this.#unconfirmedBytes === 0;
    while (!isDone() && clock.monotonicMs() < endMs) await sleep(timers, SLICE_MS);
  }

  stop(): void {
    this.#isStopped = true;
    this.configure('');
    // A pending wait would keep the queue's memory alive.
    this.#queue.wake();
  }
}
