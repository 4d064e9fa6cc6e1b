/**
 * One thread's queues of the waiters for a key, which are those of its own connections and of its
 * peers. The core merges the queues of all threads by ticket (`assembly/table/waiters.ts`).
 *
 * The first waiter gets a turn while its key has elements. It then pops like any other command, and
 * leaves, which starts the next turn. So a queue decides only the order, and never changes data.
 */
import { coalesce, microtasks } from '../../base/coalesce.js';
import { ConditionalTimer } from '../../base/conditionalTimer.js';
import { Futex } from '../../base/futex.js';
import type { Runtime } from '../../base/runtime.js';
import { SharedPool } from '../../base/sharedPool.js';
import { slotOf } from '../../base/slot.js';
import type { Stage } from '../../pipeline/stage.js';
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
    return true;
  }

  #join(waiter: Waiter, user: string | null): Place | undefined {
    const { key, type, ticket } = waiter;
    const pool = this.#pool ?? this.#open();
    const { length } = this.#tables;
    const table = this.#tables[length === 1 ? 0 : arenaOfSlot(slotOf(key), length)] as Table;
    copyShared(table.lane.memory, table.keyAt, key);
    const slot = table.lane.core.functions.openWaiters(key.length, type);
    let queue = table.queues.get(slot);
    if (queue === undefined) {
      // A view would keep the whole command of a waiter that has left.
      queue = { table, slot, key: new Uint8Array(key), user, waiters: [] };
      const hasRoom = pool.hasRoom(user, 1);
      pool.add(user, 1);
      if (!hasRoom) return void this.#update(queue);
      table.queues.set(slot, queue);
    }
    const { waiters } = queue;
    let at = waiters.length;
    for (; at > 0 && (waiters[at - 1] as Waiter).ticket > ticket; at--)
      waiters[at] = waiters[at - 1] as Waiter;
    waiters[at] = waiter;
    waiter.place = { queue, isListening: false, expiresMs: 0 };
    this.#expiryTimer.start();
    return waiter.place;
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
  #update({ table, slot, key, user, waiters }: Queue): void {
    const { lane, keyAt, queues } = table;
    const { clock } = this.#deps;
    const first = waiters[0];
    if (first === undefined) {
      queues.delete(slot);
      this.#pool?.add(user, -1);
    }
    copyShared(lane.memory, keyAt, key);
    const { updateWaiters } = lane.core.functions;
    if (!updateWaiters(slot, key.length, waiters.length, first?.ticket ?? 0, clock.nowMs())) return;
    const place = first?.place as Place;
    if (!place.isListening) return;
    place.isListening = false;
    place.expiresMs = clock.monotonicMs() + TURN_MS;
    first?.onTurn();
  }

  #open(): SharedPool {
    const { arenaLanes } = this.#deps.lane;
    this.#tables = arenaLanes.map((lane) => {
      const at = lane.core.functions.waitersAt(lane.index) >>> 0;
      const signals = new Futex(new Int32Array(lane.buffer as SharedArrayBuffer, at, 1), 0);
      const keyAt = at + lane.core.constant('WAITERS_KEY');
      return { lane, keyAt, signals, taken: signals.value, queues: new Map() };
    });
    for (const { signals } of this.#tables) this.#awaitSignals(signals);
    this.#pool = new SharedPool((arenaLanes[0] as Lane).core.constant('WAITED_KEYS_MAX'));
    return this.#pool;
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
        if (queue !== undefined) this.#update(queue);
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
  }

  stop(): void {
    this.#isStopped = true;
    this.#expiryTimer.stop();
    // Ends the waits, which would keep the arenas in memory.
    for (const { signals } of this.#tables) signals.notify();
  }
}
