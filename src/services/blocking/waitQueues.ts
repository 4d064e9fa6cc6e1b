/**
 * One thread's queues of the waiters for a key, which are those of its own connections and of its
 * peers. The core merges the queues of all threads by ticket (`assembly/table/waiters.ts`).
 *
 * The first waiter gets a turn while its key has elements. It then pops like any other command, and
 * leaves, which starts the next turn. So a queue decides only the order, and never changes data.
 *
 * The readers of a stream take nothing from each other, so each gets a turn as soon as there is an
 * entry after its id. The consumers of a group have a queue of their own, like that of a list.
 */
import { coalesce, microtasks } from '../../base/coalesce.js';
import { ConditionalTimer } from '../../base/conditionalTimer.js';
import { Futex } from '../../base/futex.js';
import type { Runtime } from '../../base/runtime.js';
import { SharedPool } from '../../base/sharedPool.js';
import { slotOf } from '../../base/slot.js';
import type { Stage } from '../../pipeline/stage.js';
import { SECTION } from '../../protocol/streams.js';
import { TYPE_STREAM } from '../../protocol/wire.js';
import { arenaOfSlot } from '../../store/arenas/placement.js';
import type { Lane, StoreLane } from '../../store/lane.js';
import { copyShared } from '../../store/sharedMemoryCopy.js';

export interface WaitQueuesDeps extends Pick<Runtime, 'clock' | 'timers'> {
  readonly lane: Pick<StoreLane, 'arenaLanes'>;
  /** Runs work that is not part of a socket event. An exception fails the thread. */
  readonly guard: (work: () => void) => void;
}

export interface Waiter {
  /** A stored key, and the `TYPE_…` that it must get. */
  readonly key: Uint8Array;
  readonly type: number;
  /** In a stream (`protocol/streams.ts`): the member of the entry to wait beyond, or of a group. */
  readonly awaited?: Uint8Array | undefined;
  /** Decides its place, also after it has joined again or on another node. */
  readonly ticket: number;
  /** Called once for each `listen`, possibly during it. */
  onTurn(): void;
  /** It has lost its place, because it has neither left nor listened again in time. */
  onExpired?(): void;
  /** Belongs to the queues. In a `Map`, entries that come and go would reach the old generation. */
  place?: Place | undefined;
}

interface Place {
  readonly queue: Queue;
  isListening: boolean;
  /** On the monotonic clock. */
  expiresMs: number;
}

interface Queue {
  readonly table: Table;
  readonly slot: number;
  readonly key: Uint8Array;
  /** The user whose share of the tables it takes. */
  readonly user: string | null;
  /** By ticket. */
  readonly waiters: Waiter[];
  /** In the queue of a stream's readers: those of its groups, which depend on its signals. */
  readonly groups: Set<Queue> | undefined;
  /** In the queue of a group, whose `key` is the stream's followed by the group's member. */
  readonly stream: Queue | undefined;
}

/** The lane's table in one arena. */
interface Table {
  readonly lane: Lane;
  readonly keyAt: number;
  readonly signals: Futex;
  /** The number of signals when they were last taken. */
  taken: number;
  /** By slot. */
  readonly queues: Map<number, Queue>;
}

/** A turn ends after this long, so that a frozen node or a stalled client holds up no others. */
export const TURN_MS = 2000;
const EXPIRY_CHECK_MS = 500;

export class WaitQueues implements Stage {
  readonly #deps: WaitQueuesDeps;
  readonly #expiryTimer: ConditionalTimer;
  /** The pipeline is in the middle of a delivery when it reports writes. */
  readonly #takeSignalsSoon: () => void;
  /** By arena. Like the pool, which counts queues, they are opened by the first waiter. */
  #tables: readonly Table[] = [];
  #pool: SharedPool | undefined;
  #isStopped = false;

  constructor(deps: WaitQueuesDeps) {
    const { timers, guard } = deps;
    this.#deps = deps;
    const isNeeded = (): boolean => this.#tables.some(({ queues }) => queues.size > 0);
    const expire = (): void => guard(() => this.#expire());
    this.#expiryTimer = new ConditionalTimer(timers, EXPIRY_CHECK_MS, isNeeded, expire);
    this.#takeSignalsSoon = coalesce(microtasks, () => guard(() => this.#takeSignals()));
  }

  /** Higher than all earlier ones of this node, and about 1024 times the Unix time in ms. */
  takeTicket(): number {
    const { lane, clock } = this.#deps;
    return (lane.arenaLanes[0] as Lane).core.functions.takeTicket(clock.nowMs());
  }

  /**
   * Asks for a turn, and joins the queue if necessary. Without a turn, the place expires after
   * `leaseMs`. Returns false if the thread or the user has too many queues.
   */
  listen(waiter: Waiter, user: string | null, leaseMs = Number.POSITIVE_INFINITY): boolean {
    const place = waiter.place ?? this.#join(waiter, user);
    if (place === undefined) return false;
    place.isListening = true;
    place.expiresMs = this.#deps.clock.monotonicMs() + leaseMs;
    this.#update(place.queue);
    if (place.queue.groups !== undefined) this.#wakeReaders(place.queue, [waiter]);
    return true;
  }

  #join(waiter: Waiter, user: string | null): Place | undefined {
    const { key, type, ticket, awaited } = waiter;
    if (this.#pool === undefined) this.#open();
    const { length } = this.#tables;
    const table = this.#tables[length === 1 ? 0 : arenaOfSlot(slotOf(key), length)] as Table;
    let queue = this.#queueOf(table, key, type, user);
    if (queue !== undefined && awaited?.[0] === SECTION.group)
      queue = this.#queueOf(
        table,
        Buffer.concat([key, awaited]),
        type | (key.length << 8),
        user,
        queue,
      );
    if (queue === undefined) return undefined;
    const { waiters } = queue;
    let at = waiters.length;
    for (; at > 0 && (waiters[at - 1] as Waiter).ticket > ticket; at--)
      waiters[at] = waiters[at - 1] as Waiter;
    waiters[at] = waiter;
    waiter.place = { queue, isListening: false, expiresMs: 0 };
    this.#expiryTimer.start();
    return waiter.place;
  }

  /** Finds or opens a queue. Undefined if there is no room for another. */
  #queueOf(table: Table, key: Uint8Array, type: number, user: string | null, stream?: Queue) {
    const pool = this.#pool as SharedPool;
    copyShared(table.lane.memory, table.keyAt, key);
    const slot = table.lane.core.functions.openWaiters(key.length, type);
    const known = table.queues.get(slot);
    if (known !== undefined) return known;
    const groups = type === TYPE_STREAM ? new Set<Queue>() : undefined;
    // A view would keep the whole command of a waiter that has left.
    const queue: Queue = {
      table,
      slot,
      key: new Uint8Array(key),
      user,
      waiters: [],
      groups,
      stream,
    };
    const hasRoom = pool.hasRoom(user, 1);
    pool.add(user, 1);
    if (!hasRoom) return void this.#update(queue);
    table.queues.set(slot, queue);
    stream?.groups?.add(queue);
    return queue;
  }

  /** A copy of the waiters of all keys. */
  all(): Waiter[] {
    return this.#tables.flatMap(({ queues }) => [...queues.values()].flatMap((it) => it.waiters));
  }

  /** Does nothing if it has no place. */
  leave(waiter: Waiter): void {
    const queue = waiter.place?.queue;
    if (queue === undefined) return;
    waiter.place = undefined;
    if (queue.waiters[0] === waiter) queue.waiters.shift();
    else queue.waiters.splice(queue.waiters.indexOf(waiter), 1);
    this.#update(queue);
  }

  /** Publishes the queue, and starts the turn that is due on this or another thread. */
  #update(queue: Queue): void {
    const { table, slot, user, waiters, groups, stream } = queue;
    const count = waiters.length + (groups?.size ?? 0);
    if (count === 0) {
      table.queues.delete(slot);
      this.#pool?.add(user, -1);
    }
    if (this.#publish(queue, count)) this.#startTurn(waiters[0] as Waiter);
    if (count !== 0 || stream === undefined) return;
    stream.groups?.delete(queue);
    this.#update(stream);
  }

  /** Returns whether it is the turn of the first waiter. */
  #publish({ table, slot, key, waiters, groups, stream }: Queue, count: number): boolean {
    const { lane, keyAt } = table;
    const { functions } = lane.core;
    if (groups !== undefined) {
      functions.publishWaiters(slot, count, 0);
      return false;
    }
    const ticket = waiters[0]?.ticket ?? 0;
    const nowMs = this.#deps.clock.nowMs();
    copyShared(lane.memory, keyAt, key);
    if (stream === undefined)
      return Boolean(functions.updateWaiters(slot, key.length, count, ticket, nowMs));
    const { length } = stream.key;
    return Boolean(
      functions.updateConsumers(slot, length, key.length - length, count, ticket, nowMs),
    );
  }

  #startTurn(waiter: Waiter): void {
    const place = waiter.place;
    if (!place?.isListening) return;
    place.isListening = false;
    place.expiresMs = this.#deps.clock.monotonicMs() + TURN_MS;
    waiter.onTurn();
  }

  /** Starts the turns of those `readers` for which the stream has entries. */
  #wakeReaders({ table: { lane, keyAt }, key }: Queue, readers: readonly Waiter[]): void {
    const nowMs = this.#deps.clock.nowMs();
    const ready: Waiter[] = [];
    let checked: Uint8Array | undefined;
    let isReady = false;
    copyShared(lane.memory, keyAt, key);
    for (const reader of readers) {
      const { awaited, place } = reader;
      if (awaited === undefined || !place?.isListening) continue;
      // Most readers wait at the same id.
      if (checked === undefined || Buffer.compare(checked, awaited) !== 0) {
        copyShared(lane.memory, keyAt + key.length, awaited);
        isReady = Boolean(lane.core.functions.isStreamReady(key.length, awaited.length, nowMs));
        checked = awaited;
      }
      if (isReady) ready.push(reader);
    }
    for (const reader of ready) this.#startTurn(reader);
  }

  /** Follows a signal. A turn can close any queue, and its slot can then be another's. */
  #check(queue: Queue): void {
    if (queue.table.queues.get(queue.slot) !== queue) return;
    if (queue.groups === undefined) this.#update(queue);
    else this.#wakeReaders(queue, queue.waiters);
    for (const group of queue.groups ?? []) this.#check(group);
  }

  #open(): void {
    const { arenaLanes } = this.#deps.lane;
    this.#tables = arenaLanes.map((lane) => {
      const at = lane.core.functions.waitersAt(lane.index) >>> 0;
      const signals = new Futex(new Int32Array(lane.buffer as SharedArrayBuffer, at, 1), 0);
      const keyAt = at + lane.core.constant('WAITERS_KEY');
      return { lane, keyAt, signals, taken: signals.value, queues: new Map() };
    });
    for (const { signals } of this.#tables) this.#awaitSignals(signals);
    this.#pool = new SharedPool((arenaLanes[0] as Lane).core.constant('WAITED_KEYS_MAX'));
  }

  #awaitSignals(signals: Futex): void {
    signals.waitAsync(signals.value, () => {
      if (this.#isStopped) return;
      this.#awaitSignals(signals);
      this.#takeSignalsSoon();
    });
  }

  /** This thread's own writes signal it without a wake-up. */
  executed(): void {
    for (const { signals, taken } of this.#tables)
      if (signals.value !== taken) this.#takeSignalsSoon();
  }

  #takeSignals(): void {
    for (const table of this.#tables) {
      if (table.taken === table.signals.value) continue;
      table.taken = table.signals.value;
      const { takeSignal } = table.lane.core.functions;
      for (let slot = takeSignal(0); slot >= 0; slot = takeSignal(slot)) {
        const queue = table.queues.get(slot);
        if (queue !== undefined) this.#check(queue);
      }
    }
  }

  #expire(): void {
    const nowMs = this.#deps.clock.monotonicMs();
    for (const waiter of this.all()) {
      if (waiter.place === undefined || waiter.place.expiresMs > nowMs) continue;
      this.leave(waiter);
      waiter.onExpired?.();
    }
    // A stream that expires, or is evicted or cleared, signals nothing.
    for (const { queues } of this.#tables)
      for (const queue of [...queues.values()]) if (queue.stream !== undefined) this.#check(queue);
  }

  stop(): void {
    this.#isStopped = true;
    this.#expiryTimer.stop();
    // Ends the waits, which would keep the arenas in memory.
    for (const { signals } of this.#tables) signals.notify();
  }
}
