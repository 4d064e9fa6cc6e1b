/**
 * What has happened to the keys of one run, and the rules of `getOrSet` in those terms. It knows
 * only what an application can see: calls, loaders, writes and their results.
 */
import type { Clock } from '../../../../src/base/clock.js';

/** A point in the run. Many events share a millisecond, so they are numbered too. */
export interface Moment {
  readonly order: number;
  readonly ms: number;
}

/** The options of a call, with all durations in milliseconds. */
export interface Options {
  readonly ttl: number;
  readonly hardTimeout: number;
  readonly staleWhileRevalidate?: number;
  readonly staleIfError?: number;
  readonly softTimeout?: number;
  readonly tags?: readonly string[];
}

export const staleMsOf = (options: Options): number =>
  Math.max(options.staleWhileRevalidate ?? 0, options.staleIfError ?? 0);

/** A client, or a thread of the in-process cache. */
export interface Process {
  closing?: { readonly start: Moment; readonly drainMs: number; isDone: boolean };
}

export interface Call {
  readonly process: Process;
  readonly keys: readonly string[];
  readonly options: Options;
  readonly start: Moment;
  /** Whether the loader of a batch has made it. */
  readonly isNested: boolean;
  isSettled: boolean;
}

/** The result of a loader for one key, or the value of a `set`. */
export interface Value {
  readonly id: number;
  readonly key: string;
  /** Undefined for a `set`. */
  readonly call: Call | undefined;
  readonly start: Moment;
  end?: Moment;
  tags: readonly string[];
  freshUntilMs: number;
  readonly staleMs: number;
  isPrivate: boolean;
  hasFailed: boolean;
}

/** A write, a delete or an invalidation. */
export interface Change {
  readonly keys: readonly string[];
  readonly tag: string | undefined;
  readonly start: Moment;
  end?: Moment;
  isApplied: boolean;
}

export class History {
  readonly calls: Call[] = [];
  readonly values: Value[] = [];
  readonly changes: Change[] = [];
  /** The rules that have been broken. */
  readonly violations: string[] = [];
  readonly #clock: Clock;
  readonly #checked: Map<string, number>;
  #order = 0;

  /** `checked` counts how often each rule has applied. */
  constructor(clock: Clock, checked: Map<string, number>) {
    this.#clock = clock;
    this.#checked = checked;
  }

  now(): Moment {
    return { order: ++this.#order, ms: this.#clock.nowMs() };
  }

  check(rule: string, holds: boolean, subject: unknown): void {
    this.#checked.set(rule, (this.#checked.get(rule) ?? 0) + 1);
    if (holds) return;
    const details = JSON.stringify(subject, (name, field) =>
      name === 'cache' ? undefined : field,
    );
    this.violations.push(`${rule}, at ${this.now().ms}: ${details}`);
  }

  loadsOf(key: string): (Value & { call: Call })[] {
    return this.values.filter((it): it is Value & { call: Call } => it.key === key && !!it.call);
  }

  /** Whether the loader may have held a lease at `moment` or later. */
  #mayRunSince({ call, start, end }: Value & { call: Call }, moment: Moment): boolean {
    if (start.ms + call.options.hardTimeout < moment.ms) return false;
    return end === undefined || end.order > moment.order;
  }

  /** Whether nothing has changed the key since `moment`, and only `own` have loaded it. */
  isCalmSince(key: string, moment: Moment, own: readonly Value[]): boolean {
    const isChanged = this.changes.some(
      ({ keys, end }) => keys.includes(key) && (end === undefined || end.order > moment.order),
    );
    const others = this.loadsOf(key).filter((load) => !own.includes(load));
    return !isChanged && !others.some((load) => this.#mayRunSince(load, moment));
  }

  /** Whether no open process has a call or a load of the key in progress. */
  isIdle(key: string): boolean {
    const isOpen = ({ process }: Call): boolean => process.closing?.isDone !== true;
    const now = this.now();
    return (
      !this.calls.some((call) => call.keys.includes(key) && !call.isSettled && isOpen(call)) &&
      !this.loadsOf(key).some((load) => isOpen(load.call) && this.#mayRunSince(load, now))
    );
  }

  /** A loader has just begun. `isShared` tells whether two processes share their loads. */
  checkSingleFlight(load: Value & { call: Call }, isShared: boolean): void {
    const { call, key } = load;
    for (const other of this.loadsOf(key)) {
      const { start, options, process, isNested } = other.call;
      if (other === load || other.end !== undefined || options !== call.options) continue;
      if (load.start.ms >= start.ms + options.hardTimeout || isNested || call.isNested) continue;
      if (process.closing || call.process.closing || (!isShared && process !== call.process))
        continue;
      const since = start.order < call.start.order ? start : call.start;
      this.check('one loader runs at a time', !this.isCalmSince(key, since, [load, other]), load);
    }
  }

  /** A read that began at `start` has given `value`, or its loader's error. `get` has no call. */
  checkRead(key: string, value: Value, start: Moment, call?: Call): void {
    this.check('a value belongs to its key', value.key === key, value);
    if (value.isPrivate) this.check('a skipped value is private', value.call === call, value);
    const madeBy = value.call ? value.start : value.end;
    const replacement = this.changes.find(
      (it) =>
        it.isApplied &&
        (it.tag === undefined ? it.keys.includes(key) : value.tags.includes(it.tag)) &&
        it.start.order > (madeBy?.order ?? Infinity) &&
        (it.end?.order ?? Infinity) < start.order,
    );
    this.check('no replaced value is served', !replacement, { value, replacement, start });
    if ((value.end?.order ?? Infinity) > start.order) return;
    const staleMs = Math.min(value.staleMs, call ? staleMsOf(call.options) : Infinity);
    const isInTime = start.ms <= value.freshUntilMs + staleMs;
    this.check('no value is served after its time', isInTime, { value, call });
  }

  checkTimeout(call: Call): void {
    const nowMs = this.now().ms;
    const isOver = ({ start, options }: Call): boolean => start.ms + options.hardTimeout <= nowMs;
    const loads = call.keys.flatMap((key) => this.loadsOf(key));
    const hasShared = loads.some(
      (it) =>
        it.start.order > call.start.order &&
        it.call.options.hardTimeout >= call.options.hardTimeout &&
        isOver(it.call),
    );
    this.check('only a hardTimeout causes a timeout', isOver(call) || hasShared, call);
  }

  /** Call it when all messages have arrived. */
  checkDeadlines(): void {
    const nowMs = this.now().ms;
    for (const call of this.calls.filter(({ isSettled }) => !isSettled)) {
      const isInTime = nowMs < call.start.ms + call.options.hardTimeout;
      this.check('hardTimeout bounds the call', isInTime, call);
    }
  }

  /** Whether nothing excuses the loss of the value that a loader has just returned. */
  mustBeStored(load: Value & { call: Call }): boolean {
    const { start, options, process } = load.call;
    const { closing } = process;
    const nowMs = this.now().ms;
    const isDrained =
      closing === undefined ||
      (start.order < closing.start.order && nowMs < closing.start.ms + closing.drainMs);
    const isInTime = nowMs < start.ms + options.hardTimeout && nowMs < load.freshUntilMs;
    return isDrained && isInTime && this.isCalmSince(load.key, start, [load]);
  }
}
