/** The connections and caches that a client shares with all of its views. */
import { ignore } from '../base/ignore.js';
import { cached } from '../base/memoize.js';
import { SharedTimers } from '../base/sharedTimers.js';
import { SlotTable } from '../base/slotTable.js';
import { BatchScope } from '../loading/batchScope.js';
import { Counters } from '../loading/counters.js';
import { Flights } from '../loading/flights.js';
import { ClosedError } from '../protocol/errors.js';
import { boundedName } from './boundedName.js';
import type { PendingSnapshots } from './caching/tags.js';
import { HeldWrites } from './calls/heldWrites.js';
import { sessionOf } from './calls/readYourWrites.js';
import { parseAddress, requireTls } from './connection/address.js';
import { ControlPath } from './connection/controlPath.js';
import type { LockDeps } from './lock.js';
import { NearCaches } from './nearCache/nearCaches.js';
import { type ClientOptions, resolveOptions } from './options.js';
import { PubSubConnection } from './pubSub.js';
import { Router } from './routing/router.js';
import type { ClientContext, Runtime } from './runtime.js';
import type { LatencyObserver } from './telemetry/measurements.js';
import type { Tracer } from './telemetry/tracing.js';
import { ChangeStreams } from './watch/changeStreams.js';

/** How long `close` waits, beyond its `drainMs`, for the leases of unfinished loads to go back. */
const RELEASE_MS = 250;
/** Each name takes memory until the client is closed, and is a label's value in the metrics. */
const MAX_COUNTED_NAMES = 1000;

export class Shared {
  readonly context: ClientContext;
  readonly router: Router;
  readonly control: ControlPath;
  readonly changes: ChangeStreams;
  readonly nearCaches: NearCaches;
  readonly tracer: Tracer | undefined;
  readonly latencyObservers: LatencyObserver[] = [];
  readonly lockDeps: LockDeps;
  readonly timers: SharedTimers;
  readonly held: HeldWrites;
  /** Each resolves when an adapter has repeated the invalidations that failed. */
  readonly closeDelays = new Set<Promise<void>>();
  readonly flights: Flights;
  readonly batchScope: BatchScope;
  readonly pendingSnapshots: PendingSnapshots = new SlotTable();
  /** By the name of the namespace; '' for the client's own calls. */
  readonly counters = new Map<string, Counters>();
  #pubSub: PubSubConnection | undefined;

  /** Throws `InvalidArgumentError` for a bad URL or option. */
  constructor(urls: readonly string[], options: ClientOptions, runtime: Runtime) {
    const addresses = urls.map((url) => parseAddress(url));
    const token = addresses.find((address) => address.token !== undefined)?.token;
    const context = { ...resolveOptions(options, token), ...runtime };
    if (options.tls !== undefined) addresses.forEach(requireTls);
    const seeds = addresses.map(({ url }) => url);
    this.context = context;
    this.flights = new Flights(Math.min(context.maxInFlightBytes, context.maxQueuedBytes / 2));
    this.batchScope = runtime.batchScope ?? new BatchScope();
    this.router = new Router(seeds, context, sessionOf(context));
    this.control = new ControlPath(this.router);
    this.changes = new ChangeStreams(this.router);
    this.nearCaches = new NearCaches(this.router, this.changes);
    this.tracer = runtime.createTracer?.(seeds[0] ?? '');
    this.timers = new SharedTimers(context.clock, context.timers);
    const { control, tracer, timers: leaseTimers } = this;
    this.lockDeps = { ...context, control, tracer, leaseTimers, held: new SlotTable() };
    this.held = new HeldWrites({ clock: context.clock, timers: this.timers });
  }

  countersOf(name: string): Counters {
    const counted = boundedName(name, this.counters, MAX_COUNTED_NAMES, '*');
    return cached(this.counters, counted, () => new Counters());
  }

  /** Connects on first use. */
  pubSub(): PubSubConnection {
    if (this.router.closed) throw new ClosedError();
    this.#pubSub ??= new PubSubConnection(this.router);
    return this.#pubSub;
  }

  /** Loads, held writes and `closeDelays` are pending calls too, but they need further requests. */
  close(drainMs: number): Promise<void> {
    const { flights, held, closeDelays } = this;
    if (flights.isIdle && held.isEmpty && closeDelays.size === 0) return this.#close(drainMs);
    return this.#drainAndClose(drainMs);
  }

  async #drainAndClose(drainMs: number): Promise<void> {
    const { flights, held, closeDelays } = this;
    const { clock } = this.context;
    const endMs = clock.monotonicMs() + drainMs;
    await this.#atMost(drainMs, Promise.all([flights.drain(), held.whenSent(), ...closeDelays]));
    await this.#atMost(RELEASE_MS, flights.leases.close());
    await this.#close(Math.max(0, endMs - clock.monotonicMs()));
  }

  #atMost(limitMs: number, work: Promise<unknown>): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.context.timers.after(limitMs, resolve);
      void work.then(() => {
        timer.cancel();
        resolve();
      });
    });
  }

  #close(drainMs: number): Promise<void> {
    for (const lock of this.lockDeps.held) void lock.release();
    const routers = [this.router.close(drainMs), this.control.close(drainMs)];
    const closing = Promise.all([...routers, this.changes.close()]).then(ignore);
    return this.#pubSub?.close(drainMs).then(() => closing) ?? closing;
  }
}
