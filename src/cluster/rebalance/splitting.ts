/**
 * Divides ranges by themselves. The steward asks all members every few seconds what they know of
 * the ranges, and wishes for a step that divides the one which needs it most. One at a time, none
 * while partitions move, and none for a while after: what is halved has to show what became of it.
 */
import type { Clock } from '../../base/clock.js';
import type { Log } from '../../base/logger.js';
import type { Timer, Timers } from '../../base/timers.js';
import { Decisions } from '../metadata/decisions.js';
import type { Change } from '../topology/change.js';
import { type Configuration, compareKeys } from '../topology/configuration.js';
import { encodeConfiguration } from '../topology/configurationCodec.js';
import type { ClusterView } from '../topology/view.js';
import type { Calls } from '../transport/calls.js';
import { loadsIn, type NodeLoads, reportsOf, toldLoads } from './loads.js';
import { type RangeReport, type Split, type SplitLimits, splitOf } from './splits.js';

/** What dividing works with. */
export interface SplittingDeps {
  readonly view: ClusterView;
  readonly calls: Pick<Calls, 'ask' | 'serve'>;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  readonly reporter: { readonly loads: NodeLoads | undefined };
  readonly isSteward: () => boolean;
  readonly wish: (change: Change) => void;
  /** The most bytes of a range; 0 for any. */
  readonly maxBytes: number;
  /** Requests a second from which on a range is hot; 0 for never. */
  readonly hotRequestsPerSecond: number;
  /** How far above its share a node may be, in percent. */
  readonly thresholdPercent: number;
}

/** What came of dividing on one node. */
export interface SplitFigures {
  /** How often this node, as the steward, has divided a range, by the reason. */
  readonly size: number;
  readonly heat: number;
}

/** What is known of all ranges, as people see it. */
export interface SplittingDocument {
  readonly limits: { readonly bytes: number; readonly requests_per_second: number };
  readonly ranges: number;
  readonly largest_bytes: number;
  readonly hottest_requests_per_second: number;
  /** What this node has divided since it started. */
  readonly splits: SplitFigures;
}

/** How often the steward asks, in milliseconds. */
const LOOK_MS = 3_000;
/** How long nothing is divided after something was, in milliseconds. */
const PAUSE_MS = 10_000;
/** How long it is waited for a step that no majority agrees to, in milliseconds. */
const GIVE_UP_MS = 60_000;

/**
 * Above so many bytes of a configuration nothing is divided, by itself or by operators. While
 * partitions move a configuration has all split points twice, and it has to have room for that: or
 * no node could be added any more.
 */
const FULL_BYTES = 48 * 1024;
const FULL_FOR_OPERATORS_BYTES = 56 * 1024;

/** Bytes of a configuration once nothing moves. */
function bytesOf({ leaving, ...settled }: Configuration): number {
  return encodeConfiguration(settled).length;
}

/** Whether a configuration has no room for a range that an operator wants. */
export function isFull(configuration: Configuration): boolean {
  return bytesOf(configuration) > FULL_FOR_OPERATORS_BYTES;
}

const orNever = (limit: number): number => (limit === 0 ? Number.POSITIVE_INFINITY : limit);

/** Members that own anything. */
function ownersIn({ layout }: Configuration): number {
  return layout.members.filter(({ weight }) => weight > 0).length;
}

/** One node's; see the top of this file. */
export class Splitting {
  /** How far above its share a node may be, in percent; changed while it runs. */
  thresholdPercent: number;
  readonly #deps: SplittingDeps;
  readonly #decisions: Decisions;
  readonly #figures = { size: 0, heat: 0 };
  #timer: Timer | undefined;
  #busy = false;
  #stopped = false;
  #pausedUntilMs = 0;
  /** A split that nobody has agreed to yet. */
  #open: Uint8Array | undefined;
  #openSinceMs = 0;

  constructor(deps: SplittingDeps) {
    this.#deps = deps;
    this.thresholdPercent = deps.thresholdPercent;
    const { view, timers, wish } = deps;
    this.#decisions = new Decisions({ view, timers, wish });
    deps.calls.serve('ranges', () => {
      const { loads } = deps.reporter;
      return loads === undefined ? null : toldLoads(loads);
    });
  }

  /** Begins to look. */
  start(): void {
    this.#timer = this.#deps.timers.every(LOOK_MS, () => void this.#look()).unref();
  }

  /** Ends at once. */
  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  /** What this node has divided. */
  get figures(): SplitFigures {
    return this.#figures;
  }

  /** What is known of all ranges, in their order; nothing where there are none. */
  async reports(): Promise<readonly RangeReport[] | undefined> {
    const { view, calls, reporter } = this.#deps;
    const { configuration } = view;
    if (configuration?.partitioner !== 'range') return undefined;
    const others = configuration.layout.members.filter(
      ({ id }) => id !== view.self && view.isAlive(id),
    );
    const responses = await Promise.all(others.map(({ id }) => calls.ask(id, 'ranges', null)));
    const all = [reporter.loads, ...responses.map(loadsIn)].filter((loads) => loads !== undefined);
    const fresh = all.filter(({ number }) => number === configuration.number);
    return reportsOf(configuration.layout.ranges, fresh);
  }

  /** What is known of them together. */
  documentOf(reports: readonly RangeReport[]): SplittingDocument {
    const { maxBytes, hotRequestsPerSecond } = this.#deps;
    return {
      limits: { bytes: maxBytes, requests_per_second: hotRequestsPerSecond },
      ranges: reports.length,
      largest_bytes: Math.max(0, ...reports.map(({ bytes }) => bytes)),
      hottest_requests_per_second: Math.max(0, ...reports.map((one) => one.requestsPerSecond)),
      splits: { ...this.#figures },
    };
  }

  /** Where something may be divided now; nothing while it may not. */
  get #ready(): Configuration | undefined {
    const { view, clock, isSteward } = this.#deps;
    const { configuration } = view;
    if (configuration?.partitioner !== 'range' || configuration.leaving !== undefined) {
      return undefined;
    }
    if (clock.monotonicMs() < this.#pausedUntilMs || this.#isOpen(configuration)) return undefined;
    if (this.#stopped || !isSteward() || bytesOf(configuration) > FULL_BYTES) return undefined;
    return configuration;
  }

  #isOpen({ layout }: Configuration): boolean {
    const open = this.#open;
    if (open === undefined) return false;
    const isMade = layout.ranges.some(({ from }) => compareKeys(from, open) === 0);
    const isLate = this.#deps.clock.monotonicMs() - this.#openSinceMs > GIVE_UP_MS;
    if (isMade || isLate) this.#open = undefined;
    return !isMade && !isLate;
  }

  /** Where everybody owns everything alike, a hot range can't be shared out any further. */
  #limitsIn(configuration: Configuration): SplitLimits {
    const { view, maxBytes, hotRequestsPerSecond } = this.#deps;
    const spreads = view.isLed || configuration.layout.replicas < ownersIn(configuration);
    return {
      maxBytes: orNever(maxBytes),
      hotRequestsPerSecond: orNever(spreads ? hotRequestsPerSecond : 0),
      threshold: this.thresholdPercent / 100,
    };
  }

  async #look(): Promise<void> {
    const configuration = this.#ready;
    if (this.#busy || configuration === undefined) return;
    this.#busy = true;
    const reports = (await this.reports()) ?? [];
    const split = splitOf(reports, ownersIn(configuration), this.#limitsIn(configuration));
    // The answers took a while, and were about the ranges as they were.
    if (split !== undefined && this.#ready === configuration) await this.#divide(split);
    this.#busy = false;
  }

  async #divide({ from, why }: Split): Promise<void> {
    const { clock, log } = this.#deps;
    const decision = await this.#decisions.decide({ kind: 'split', from });
    const nowMs = clock.monotonicMs();
    this.#pausedUntilMs = nowMs + PAUSE_MS;
    [this.#open, this.#openSinceMs] = [decision.kind === 'open' ? from : undefined, nowMs];
    // Where is not said: split points are made of keys.
    if (decision.kind === 'refused') log.warn({ why, refused: decision.why }, 'range not divided');
    if (decision.kind !== 'agreed') return;
    this.#figures[why]++;
    const { number, layout } = decision.configuration;
    log.info({ why, number, ranges: layout.ranges.length }, 'range divided');
  }
}
