/**
 * The simulated network. Datagrams are dropped, duplicated, delayed (and so reordered) or blocked
 * by one-way and two-way partitions, all determined by the seed.
 */
import type { Random } from '../../src/base/random.js';
import type { Scheduler } from './scheduler.js';
import type { Trace } from './trace.js';

export interface NetworkConditions {
  /** Probability that a datagram is dropped. */
  loss: number;
  /** Probability that a datagram arrives twice. */
  duplication: number;
  /** Minimum delay, in milliseconds. */
  delayMs: number;
  /** Mean of the exponentially distributed extra delay, in milliseconds. */
  jitterMs: number;
  /** Probability that a datagram is delayed by up to `clogMs` more. */
  clogging: number;
  clogMs: number;
}

/** Returns the conditions of a network without faults. */
export function healthyConditions(): NetworkConditions {
  return { loss: 0, duplication: 0, delayMs: 0.2, jitterMs: 0.3, clogging: 0, clogMs: 0 };
}

/**
 * Faults of one protocol in one direction. `connections` are those that the sender opens, as for a
 * firewall. The large kinds are those of a wrong MTU, whichever side has opened a connection.
 */
export type PathFault = 'datagrams' | 'largeDatagrams' | 'connections' | 'largeSegments';

/** The largest payload that passes a path with a wrong MTU. */
export const SMALL_PACKET_BYTES = 1_000;

export type Receiver = (from: string, bytes: Uint8Array) => void;

/** Observes delivered datagrams. */
export interface Tap {
  before(from: string, to: string, bytes: Uint8Array): void;
  after(): void;
}

export interface NetworkStats {
  sent: number;
  delivered: number;
  lost: number;
  duplicated: number;
  clogged: number;
  cut: number;
}

export class Network {
  conditions: NetworkConditions = healthyConditions();
  readonly stats: NetworkStats = {
    sent: 0,
    delivered: 0,
    lost: 0,
    duplicated: 0,
    clogged: 0,
    cut: 0,
  };
  /** Called before and after each datagram is delivered. */
  tap: Tap | undefined;
  readonly #scheduler: Scheduler;
  readonly #random: Random;
  readonly #trace: Trace;
  readonly #receivers = new Map<string, Receiver>();
  /** Blocked directions, as `from>to`. */
  readonly #cuts = new Set<string>();

  constructor(scheduler: Scheduler, random: Random, trace: Trace) {
    this.#scheduler = scheduler;
    this.#random = random;
    this.#trace = trace;
  }

  attach(endpoint: string, receiver: Receiver): void {
    this.#receivers.set(endpoint, receiver);
  }

  /** Datagrams to a detached endpoint are dropped. */
  detach(endpoint: string): void {
    this.#receivers.delete(endpoint);
  }

  /** Blocks one direction. */
  cut(from: string, to: string): void {
    this.#cuts.add(`${from}>${to}`);
  }

  /** Whether a direction is blocked. */
  isCut(from: string, to: string): boolean {
    return this.#cuts.size > 0 && this.#cuts.has(`${from}>${to}`);
  }

  fail(fault: PathFault, from: string, to: string): void {
    this.#cuts.add(`${fault} ${from}>${to}`);
  }

  hasFault(fault: PathFault, from: string, to: string): boolean {
    return this.#cuts.size > 0 && this.#cuts.has(`${fault} ${from}>${to}`);
  }

  /** Removes all partitions and faults of paths. */
  heal(): void {
    this.#cuts.clear();
  }

  /** Sends a datagram. The network takes ownership of `bytes`. */
  send(from: string, to: string, bytes: Uint8Array): void {
    const { stats, conditions } = this;
    const random = this.#random;
    stats.sent++;
    const isTooLarge =
      bytes.length > SMALL_PACKET_BYTES && this.hasFault('largeDatagrams', from, to);
    if (this.isCut(from, to) || this.hasFault('datagrams', from, to) || isTooLarge) {
      stats.cut++;
      return;
    }
    if (conditions.loss > 0 && random.fraction() < conditions.loss) {
      stats.lost++;
      return;
    }
    this.#scheduleDelivery(from, to, bytes);
    if (conditions.duplication > 0 && random.fraction() < conditions.duplication) {
      stats.duplicated++;
      this.#scheduleDelivery(from, to, bytes);
    }
  }

  #scheduleDelivery(from: string, to: string, bytes: Uint8Array): void {
    const { stats, conditions } = this;
    const random = this.#random;
    let delayMs = conditions.delayMs - conditions.jitterMs * Math.log(1 - random.fraction());
    if (conditions.clogging > 0 && random.fraction() < conditions.clogging) {
      stats.clogged++;
      delayMs += random.fraction() * conditions.clogMs;
    }
    this.#scheduler.at(this.#scheduler.nowMs + delayMs, () => this.deliver(from, to, bytes));
  }

  /** Delivers a datagram immediately, with `from` as its source. */
  deliver(from: string, to: string, bytes: Uint8Array): void {
    const receiver = this.#receivers.get(to);
    if (receiver === undefined) return;
    this.stats.delivered++;
    this.#trace.add(this.#scheduler.nowMs * 1000);
    this.#trace.bytes(bytes);
    this.tap?.before(from, to, bytes);
    receiver(from, bytes);
    this.tap?.after();
  }
}
