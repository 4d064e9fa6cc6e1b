/**
 * Shares a thread's time for costly work among users, and each user's share among its connections.
 * Both levels use start-time fair queuing (Goyal, Vin and Cheng, SIGCOMM 1996): a turn advances its
 * owner's virtual time by its duration, and the owner that is furthest behind goes next.
 *
 * A turn cannot be interrupted, so a request waits for at most one turn of each other user. The
 * budget of work bounds a turn.
 */
import type { Clock } from '../base/clock.js';
import { coalesce } from '../base/coalesce.js';
import type { Timers } from '../base/timers.js';

export interface Turn {
  readonly user: string;
  /** The connection, or another object that lives as long. */
  readonly source: object;
  /** Must not throw. */
  run(): void;
}

type OnTurn = (source: object, durationMs: number) => void;

interface Share {
  /** In virtual milliseconds, like all times here that are not those of the clock. */
  finish: number;
  /** The virtual time among its connections. */
  now: number;
  readonly finishBySource: WeakMap<object, number>;
  /** Whether its last turn was long. */
  isCostly: boolean;
}

/** After turns of this length in all, the thread serves its sockets. */
const TICK_MS = 4;
const LONG_TURN_MS = 10;
/**
 * A plain request takes several ticks from its socket to its response, and would wait for a long
 * turn in each. So after one, costly users pause for this share of its length.
 */
const PAUSE_SHARE = 0.05;
const MAX_PAUSE_MS = 50;
/** A token can name any user, so the shares are forgotten when there are this many. */
const MAX_SHARES = 4096;

export class FairQueue {
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #schedule: () => void;
  readonly #onTurn: OnTurn | undefined;
  readonly #waiting = new Set<Turn>();
  readonly #shares = new Map<string, Share>();
  #now = 0;
  #tickMs = 0;
  #pauses = 0;

  constructor(clock: Clock, timers: Timers, onTurn?: OnTurn) {
    this.#onTurn = onTurn;
    this.#clock = clock;
    this.#timers = timers;
    this.#schedule = coalesce(timers, () => {
      this.#tickMs = 0;
      this.flush();
    });
  }

  /** Runs the turn once, however often it is added until then. */
  add(turn: Turn): void {
    this.#waiting.add(turn);
    this.#schedule();
  }

  /** Whether costly work may start now without a turn. It must then be passed to `charge`. */
  get isFree(): boolean {
    return this.#waiting.size === 0 && this.#tickMs < TICK_MS && this.#pauses === 0;
  }

  charge(user: string, source: object, durationMs: number): void {
    this.#record({ source }, this.#shareOf(user), durationMs);
    this.#schedule();
  }

  /** Runs `task` in a turn, and settles with its outcome. */
  run<T>(user: string, source: object, task: () => T): Promise<T> {
    return new Promise((resolve, reject) => {
      const run = (): void => {
        try {
          resolve(task());
        } catch (thrown) {
          reject(thrown);
        }
      };
      this.add({ user, source, run });
    });
  }

  /** Runs waiting turns now, as far as this tick has time left. */
  flush(): void {
    if (this.#waiting.size === 0 || this.#tickMs >= TICK_MS) return;
    let startMs = this.#clock.monotonicMs();
    for (const { turn, share } of this.#inOrder()) {
      this.#waiting.delete(turn);
      turn.run();
      const endMs = this.#clock.monotonicMs();
      this.#record(turn, share, endMs - startMs);
      startMs = endMs;
      this.#schedule();
      if (this.#tickMs >= TICK_MS) return;
    }
  }

  #inOrder(): { readonly turn: Turn; readonly share: Share }[] {
    const entries = [];
    for (const turn of this.#waiting) {
      const share = this.#shareOf(turn.user);
      if (share.isCostly && this.#pauses > 0) continue;
      entries.push({ turn, share, finish: share.finishBySource.get(turn.source) ?? 0 });
    }
    // This is the order of the start times, with ties broken for the owner that has waited longer.
    return entries.sort((a, b) => a.share.finish - b.share.finish || a.finish - b.finish);
  }

  #shareOf(user: string): Share {
    let share = this.#shares.get(user);
    if (share === undefined) {
      if (this.#shares.size === MAX_SHARES) this.#shares.clear();
      share = { finish: 0, now: 0, finishBySource: new WeakMap(), isCostly: false };
      this.#shares.set(user, share);
    }
    return share;
  }

  #record({ source }: Pick<Turn, 'source'>, share: Share, durationMs: number): void {
    this.#onTurn?.(source, durationMs);
    this.#tickMs += durationMs;
    this.#now = Math.max(share.finish, this.#now);
    share.finish = this.#now + durationMs;
    share.now = Math.max(share.finishBySource.get(source) ?? 0, share.now);
    share.finishBySource.set(source, share.now + durationMs);
    share.isCostly = durationMs >= LONG_TURN_MS;
    if (!share.isCostly) return;
    this.#pauses++;
    this.#timers.after(Math.min(Math.ceil(durationMs * PAUSE_SHARE), MAX_PAUSE_MS), () => {
      this.#pauses--;
      this.#schedule();
    });
  }
}
