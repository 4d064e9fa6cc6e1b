/** One run of the model of `getOrSet`: random calls, loaders and writes, by several processes. */
import type { Random } from '../../../../src/base/random.js';
import type { Client, LoadContext } from '../../../../src/client/index.js';
import type { EntryControls } from '../../../../src/loading/loadContext.js';
import { OrlopError } from '../../../../src/protocol/errors.js';
import { TAG_KEY_PREFIX } from '../../../../src/protocol/taggedEntry.js';
import {
  type Call,
  type Change,
  History,
  type Options,
  type Process,
  staleMsOf,
  type Value,
} from './history.js';
import type { Network } from './network.js';

type Stored = { readonly id: number; readonly padding: string };
type Maybe<T> = T | Promise<T>;
type WriteOptions = { ttl: number; tags?: string[]; ifAbsent?: boolean; ifPresent?: boolean };

/** What a client and an in-process cache have in common. */
export interface Cache {
  getOrSet(key: string, load: (context: LoadContext) => unknown, options: object): unknown;
  getOrSetMany: Client['getOrSetMany'];
  get(key: string): unknown;
  set(key: string, value: unknown, options?: WriteOptions): Maybe<boolean>;
  ttl(key: string): Maybe<number | undefined>;
  del(key: string): Maybe<boolean>;
  withSerializer(serializer: typeof OTHER_SERIALIZER): Pick<Cache, 'set'>;
  invalidateTags?(tags: string[]): Promise<void>;
  close(options: { drainMs: number }): Maybe<void>;
}

export interface System {
  readonly network: Network;
  /** Clients have tags, drain when they close, and wait for each other's loads. */
  readonly hasClients: boolean;
  open(): Cache;
  /** Reads like the client of another protocol, which knows nothing of tags. */
  getPlain?(key: string): Promise<unknown>;
}

interface Member extends Process {
  readonly cache: Cache;
}

class LoaderError extends Error {
  readonly values: readonly Value[];

  constructor(values: readonly Value[]) {
    super('the source has failed');
    this.values = values;
  }
}

const OTHER_SERIALIZER = { name: 'other', encode: () => Uint8Array.of(1), decode: () => 'other' };
/** A few of these fill the queue of a client. */
export const PADDING = 'x'.repeat(1000);
const ABORTED = new Error('aborted');
/** Every duration is a multiple of it. */
const TICK_MS = 50;
const RETRY_DELAY_MS = 5000;
const LOADER_MS = [0, 0, 0, 50, 50, 50, 300, 300, 1200, 2500, Infinity];
const OPTIONS: readonly Options[] = [
  { ttl: 1000, hardTimeout: 2000 },
  { ttl: 20_000, hardTimeout: 4000 },
  { ttl: 1000, hardTimeout: 500 },
  { ttl: 500, hardTimeout: 4000, staleWhileRevalidate: 6000 },
  { ttl: 500, hardTimeout: 2000, staleIfError: 6000 },
  { ttl: 500, hardTimeout: 3000, staleWhileRevalidate: 500, staleIfError: 3000, softTimeout: 200 },
];

export class Run {
  readonly history: History;
  readonly #system: System;
  readonly #random: Random;
  readonly #keys: readonly string[];
  readonly #tags: readonly string[];
  readonly #options: readonly Options[];
  readonly #members: Member[];
  readonly #observer: Cache;
  /** The values that loaders have returned since time last passed. */
  readonly #returned: (Value & { call: Call })[] = [];

  constructor(system: System, random: Random, name: string, checked: Map<string, number>) {
    this.#system = system;
    this.#random = random;
    this.history = new History(system.network.timers, checked);
    this.#keys = Array.from({ length: this.#pick([1, 2, 3, 8]) }, (_, n) => `${name}:${n}`);
    this.#tags = system.hasClients ? [`${name}:a`, `${name}:b`] : [];
    const draw = (): Options => {
      const options = this.#pick(OPTIONS);
      return this.#isOneIn(3) ? { ...options, tags: this.#tags.slice(0, 1) } : options;
    };
    this.#options = Array.from({ length: this.#pick([1, 1, 3]) }, draw);
    this.#members = Array.from({ length: this.#pick([1, 2, 3]) }, () => ({ cache: system.open() }));
    this.#observer = system.open();
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#random.below(choices.length)] as T;
  }

  #isOneIn(count: number): boolean {
    return this.#random.below(count) === 0;
  }

  async run(steps: number): Promise<void> {
    const { network } = this.#system;
    for (let step = 0; step < steps && this.history.violations.length === 0; step++) {
      const [member, key] = [this.#pick(this.#members), this.#pick(this.#keys)];
      const draw = this.#random.below(100);
      if (draw < 30)
        for (let n = this.#pick([1, 1, 4]); n > 0; n--) void this.#getOrSet(member, key);
      else if (draw < 42) void this.#getOrSetMany(member, this.#newBatch(member));
      else if (draw < 54) void this.#changeAndRead(member, key);
      else if (draw < 58) this.#replace(member);
      else if (draw < 76)
        await this.#probe(this.#keys.find((it) => this.#isWorthProbing(it)) ?? key);
      else await this.#pass(this.#pick([50, 50, 300, 600, 1500, 2500]));
      for (let n = this.#random.below(8); n > 0; n--) await network.step();
    }
    for (const member of this.#members) this.#close(member);
    while (this.history.violations.length === 0 && !this.#hasEnded) await this.#pass(TICK_MS);
    await network.resultOf(this.#observer.close({ drainMs: 0 }));
  }

  get #hasEnded(): boolean {
    const { calls } = this.history;
    return calls.every(({ isSettled, process }) => isSettled && process.closing?.isDone);
  }

  async #pass(durationMs: number): Promise<void> {
    const { network } = this.#system;
    for (let leftMs = durationMs; leftMs > 0; leftMs -= TICK_MS) {
      await network.settle();
      this.history.checkDeadlines();
      for (const load of this.#returned.splice(0)) {
        if (!this.history.mustBeStored(load)) continue;
        const rule = load.call.process.closing ? 'close lets a load finish' : 'a load is stored';
        this.history.check(rule, (await this.#get(load.key)) === load, load);
      }
      network.timers.advance(TICK_MS);
    }
    await network.settle();
  }

  #valueOf(result: unknown): Value | undefined {
    return this.history.values[(result as Stored | undefined)?.id ?? -1];
  }

  /** Null for an entry of the other serializer. */
  async #get(key: string): Promise<Value | undefined | null> {
    const start = this.history.now();
    try {
      const value = this.#valueOf(await this.#system.network.resultOf(this.#observer.get(key)));
      if (value !== undefined) this.history.checkRead(key, value, start);
      return value;
    } catch (error) {
      if ((error as OrlopError).code === 'SERIALIZER_MISMATCH') return null;
      throw error;
    }
  }

  #newValue<C extends Call | undefined>(key: string, call: C): Value & { call: C } {
    const { values } = this.history;
    const value = {
      id: values.length,
      key,
      call,
      start: this.history.now(),
      freshUntilMs: Infinity,
      tags: call?.options.tags ?? [],
      staleMs: call ? staleMsOf(call.options) : 0,
      isPrivate: false,
      hasFailed: false,
    };
    values.push(value);
    return value;
  }

  /** Makes a call, and checks its result. */
  #call(call: Call, start: (options: object) => unknown): Promise<unknown> {
    const { history } = this;
    history.calls.push(call);
    const abort = !call.isNested && this.#isOneIn(10) ? new AbortController() : undefined;
    const { timers } = this.#system.network;
    if (abort) timers.after(this.#pick([50, 300]), () => abort.abort(ABORTED));
    const onValues = (results: unknown): void =>
      [results].flat().forEach((result, index) => {
        const value = this.#valueOf(result);
        if (value) history.checkRead(call.keys[index] as string, value, call.start, call);
      });
    const onError = (error: unknown): void => {
      const code = error instanceof OrlopError ? error.code : undefined;
      const isExpected =
        error instanceof LoaderError ||
        code === 'TIMEOUT' ||
        (error === ABORTED && abort?.signal.aborted === true) ||
        (code === 'CLOSED' && call.process.closing !== undefined);
      history.check('only a loader or its caller fails a call', isExpected, String(error));
      if (code === 'TIMEOUT') history.checkTimeout(call);
      if (error instanceof LoaderError && error.values.length === 1)
        for (const value of error.values) history.checkRead(value.key, value, call.start, call);
    };
    return (async () => start({ ...call.options, signal: abort?.signal }))()
      .then(onValues, onError)
      .finally(() => Object.assign(call, { isSettled: true }));
  }

  #newCall(process: Member, keys: readonly string[], options: Options, isNested = false): Call {
    return { process, keys, options, start: this.history.now(), isNested, isSettled: false };
  }

  #getOrSet(member: Member, key: string, call?: Call): Promise<unknown> {
    const own = call ?? this.#newCall(member, [key], this.#pick(this.#options));
    const load = (context: LoadContext): unknown => {
      const finish = this.#beginLoad(own, [key], () => context);
      const delayMs = own.isNested ? 0 : this.#pick(LOADER_MS);
      return delayMs === 0 && this.#isOneIn(2)
        ? finish()[key]
        : this.#sleep(delayMs).then(() => finish()[key]);
    };
    return this.#call(own, (options) => member.cache.getOrSet(key, load, options));
  }

  #newBatch(member: Member): Call {
    const keys = [...this.#keys.filter(() => !this.#isOneIn(4)), this.#pick(this.#keys)];
    return this.#newCall(member, keys, this.#pick(this.#options));
  }

  #getOrSetMany(member: Member, call: Call): Promise<unknown> {
    return this.#call(call, (options) =>
      member.cache.getOrSetMany(
        call.keys,
        async (missing, { entry }) => {
          const finish = this.#beginLoad(call, missing, entry);
          if (this.#isOneIn(2)) await this.#readOwnKey(member, call, missing);
          await this.#sleep(this.#pick(LOADER_MS));
          return finish();
        },
        options,
      ),
    );
  }

  /** As a loader does for a row that refers to another row of its batch. */
  async #readOwnKey(member: Member, batch: Call, keys: readonly string[]): Promise<void> {
    const { history } = this;
    const key = this.#pick(keys);
    const own = history.loadsOf(key).slice(-1);
    if (this.#isOneIn(2)) await this.#sleep(TICK_MS);
    const call = this.#newCall(member, [key], batch.options, true);
    // The lease of a refresh may be on another key, or just about to move.
    const hasNoStale = history.loadsOf(key).every((it) => it.staleMs === 0 || own.includes(it));
    const holdsLease = hasNoStale && !member.closing && history.isCalmSince(key, batch.start, own);
    const changes = history.changes.length;
    await this.#getOrSet(member, key, call);
    if (holdsLease && history.changes.length === changes)
      history.check('no loader waits for its own batch', history.now().ms === call.start.ms, call);
  }

  #sleep(delayMs: number): Promise<void> {
    const { timers } = this.#system.network;
    return new Promise((resolve) => delayMs < Infinity && timers.after(delayMs, resolve));
  }

  /** Makes a loader's decisions. Returns the function that ends it with its values. */
  #beginLoad(call: Call, keys: readonly string[], controlsOf: (key: string) => EntryControls) {
    const { history } = this;
    const loads = keys.map((key) => this.#newValue(key, call));
    for (const load of loads) {
      history.checkSingleFlight(load, this.#system.hasClients);
      this.#decide(load, controlsOf(load.key));
    }
    return (): Record<string, Stored> => {
      const [end, hasFailed] = [history.now(), this.#isOneIn(8)];
      for (const load of loads) {
        Object.assign(load, { end, hasFailed });
        if (load.freshUntilMs === Infinity) load.freshUntilMs = end.ms + call.options.ttl;
        load.isPrivate ||= !hasFailed && load.freshUntilMs <= end.ms;
      }
      if (hasFailed) throw new LoaderError(loads);
      const found = loads.filter(() => !this.#isOneIn(12));
      // A tag that the loader has added may be too young to prove that it was not invalidated.
      const isPlain = (load: Value): boolean =>
        load.tags.length === (call.options.tags ?? []).length;
      this.#returned.push(...found.filter((load) => !load.isPrivate && isPlain(load)));
      return Object.fromEntries(found.map(({ key, id }) => [key, { id, padding: PADDING }]));
    };
  }

  #decide(load: Value, { skip, setTtl, addTags }: EntryControls): void {
    const draw = this.#random.below(10);
    if (draw < 2) {
      load.isPrivate = true;
      if (draw === 0) skip();
      else setTtl(0);
    } else if (draw < 4) {
      load.freshUntilMs = load.start.ms + this.#pick([200, 1500]);
      setTtl(new Date(load.freshUntilMs));
    } else if (draw < 5 && this.#system.hasClients) {
      load.tags = [...load.tags, ...this.#tags.slice(1)];
      addTags(this.#tags.slice(1));
    }
  }

  async #changeAndRead(writer: Member, key: string): Promise<void> {
    await this.#change(writer.cache, key);
    const reader = this.#pick(this.#members);
    if (!reader.closing && this.#isOneIn(2)) await this.#getOrSet(reader, key);
  }

  /** A random write, delete or invalidation. */
  #change(cache: Cache, key: string): Promise<boolean> {
    const draw = this.#random.below(10);
    if (draw < 2) return this.#record([key], undefined, async () => (await cache.del(key)) || true);
    if (draw < 3)
      return this.#record([key], undefined, () =>
        cache.withSerializer(OTHER_SERIALIZER).set(key, 'other', { ttl: 20_000 }),
      );
    if (draw < 6 || cache.invalidateTags === undefined)
      return this.#set(cache, key, this.#pick([{}, {}, { ifAbsent: true }, { ifPresent: true }]));
    return this.#invalidate(cache, this.#pick(this.#tags));
  }

  #invalidate(cache: Cache, tag: string): Promise<boolean> {
    return this.#record(this.#keys, tag, async () => (await cache.invalidateTags?.([tag])) ?? true);
  }

  async #record(keys: readonly string[], tag: string | undefined, write: () => Maybe<boolean>) {
    const change: Change = { keys, tag, start: this.history.now(), isApplied: false };
    this.history.changes.push(change);
    try {
      change.isApplied = await write();
    } catch (error) {
      if (!['CLOSED', 'QUEUE_FULL'].includes((error as OrlopError).code)) throw error;
    }
    change.end = this.history.now();
    return change.isApplied;
  }

  #set(cache: Cache, key: string, condition: Omit<WriteOptions, 'ttl'>): Promise<boolean> {
    const value = this.#newValue(key, undefined);
    const ttl = this.#pick([1500, 20_000]);
    value.tags = this.#tags.filter(() => this.#isOneIn(2));
    value.freshUntilMs = value.start.ms + ttl;
    const options = { ttl, ...condition, ...(value.tags.length > 0 && { tags: [...value.tags] }) };
    return this.#record([key], undefined, async () => {
      const isStored = await cache.set(key, { id: value.id, padding: '' }, options);
      value.end = this.history.now();
      return isStored;
    });
  }

  #replace(member: Member): void {
    this.#close(member);
    this.#members[this.#members.indexOf(member)] = { cache: this.#system.open() };
  }

  #close(member: Member, drainMs = this.#pick([0, 400, 3000])): void {
    const { history } = this;
    const closing = { start: history.now(), drainMs, isDone: false };
    if (!this.#system.hasClients) closing.drainMs = 0;
    member.closing = closing;
    void Promise.resolve(member.cache.close({ drainMs })).then(() => {
      closing.isDone = true;
      history.check(
        'drainMs bounds close',
        history.now().ms <= closing.start.ms + drainMs,
        closing,
      );
    });
  }

  #isWorthProbing(key: string): boolean {
    return this.history.isIdle(key) && this.history.loadsOf(key).length > 0 && !this.#isOneIn(3);
  }

  /** With nothing else in progress for a key, the result of an operation is known exactly. */
  async #probe(key: string): Promise<void> {
    const { history } = this;
    const { network, getPlain } = this.#system;
    await network.settle();
    const stored = await this.#get(key);
    if (getPlain !== undefined && stored !== null) {
      const isSame = this.#valueOf(await getPlain(key)) === stored;
      history.check('every protocol reads the same', isSame, stored);
    }
    for (const tag of stored?.tags ?? []) {
      const ttls = [key, TAG_KEY_PREFIX + tag].map((it) => this.#observer.ttl(it));
      const [entryMs = 0, tagMs = 0] = await network.resultOf(Promise.all(ttls));
      history.check(
        'a tag ends, but after its entries',
        entryMs < tagMs && tagMs < Infinity,
        stored,
      );
    }
    if (this.#isOneIn(4)) await this.#probeWrites(key);
    else if (history.isIdle(key)) await this.#probeLoad(key, stored ?? undefined);
  }

  /** Random steps seldom leave a value that is just set, or just invalidated, for a probe. */
  async #probeWrites(key: string): Promise<void> {
    const { network } = this.#system;
    const cache = this.#observer;
    await this.#probeCondition(key);
    await network.resultOf(this.#set(cache, key, {}));
    const stored = await this.#get(key);
    if (this.history.isIdle(key)) await this.#probeLoad(key, stored ?? undefined);
    const tag = stored?.tags[0];
    if (tag === undefined) return;
    await network.resultOf(this.#invalidate(cache, tag));
    await this.#probeCondition(key);
  }

  async #probeCondition(key: string): Promise<void> {
    const stored = await this.#get(key);
    const ifPresent = this.#isOneIn(2);
    const write = this.#set(this.#observer, key, { ifPresent, ifAbsent: !ifPresent });
    const wasPresent = (await this.#system.network.resultOf(write)) === ifPresent;
    const agrees = wasPresent === (stored !== undefined);
    this.history.check('a conditional write sees what a read does', agrees, { key, stored });
  }

  /** A short-lived process makes one call, and closes when it has the result. */
  async #probeLoad(key: string, stored: Value | undefined): Promise<void> {
    const { history } = this;
    const { network, hasClients } = this.#system;
    const member: Member = { cache: this.#system.open() };
    const call = this.#newCall(member, [key], this.#pick(this.#options));
    const { start, options } = call;
    const { requests } = network;
    const result = this.#isOneIn(2)
      ? this.#getOrSet(member, key, call)
      : this.#getOrSetMany(member, call);
    if (!hasClients) await network.settle();
    void result.then(() => this.#close(member, 3000));
    await network.settle();
    const loads = history.loadsOf(key);
    const hasLoaded = loads.some((load) => load.call === call);
    const isUsable = stored && (options.tags ?? []).every((tag) => stored.tags.includes(tag));
    if (!isUsable) history.check('no lease is left behind', hasLoaded, { call, stored });
    else if (start.ms > stored.freshUntilMs) {
      const mayHaveFailed = (it: Value & { call: Call }): boolean =>
        it.start.ms + it.call.options.hardTimeout + RETRY_DELAY_MS >= start.ms &&
        (it.hasFailed ||
          (it.end?.ms ?? Infinity) >= it.call.start.ms + it.call.options.hardTimeout);
      if (!loads.some((load) => load.call !== call && mayHaveFailed(load)))
        history.check('a stale value is refreshed', hasLoaded, { call, stored });
    } else if (stored.call === undefined || stored.staleMs > 0 || staleMsOf(options) === 0) {
      history.check('a fresh value is a hit', call.isSettled && !hasLoaded, { call, stored });
      if (hasClients && stored.tags.length === 0)
        history.check('a hit is one request', network.requests === requests + 1, stored);
    }
  }
}
