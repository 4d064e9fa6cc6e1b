/**
 * The shared settings of a client or a namespace: the prefix of their keys, their
 * serializer and defaults, and the parts that send them. All views of a client share its
 * connections.
 */

import { DATABASE_RULE, isDatabase } from '../base/databases.js';
import { rejectOnThrow } from '../base/promises.js';
import type { GetOrSetOptions } from '../loading/options.js';
import { ReadThrough } from '../loading/readThrough.js';
import type { Expiry, Key, Ttl } from '../protocol/apiTypes.js';
import {
  checkOptions,
  optionNames,
  type WriteExpiry,
  withDefaultTtl,
} from '../protocol/arguments.js';
import { type Codec, codecOf } from '../protocol/codec.js';
import { isRead } from '../protocol/commands.js';
import type { ConsistencyLevel } from '../protocol/consistencyLevel.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { metaRequest, parseTtl } from '../protocol/requestBuilders.js';
import { readApplied, readVersion } from '../protocol/results.js';
import type { SerializerOption } from '../protocol/serializer.js';
import { requireWellFormed } from '../protocol/text.js';
import { Reads } from './caching/reads.js';
import { type Send, Tags } from './caching/tags.js';
import { changePolicy } from './calls/call.js';
import { type Scope, Submitter } from './calls/submitter.js';
import { Commands } from './collections/commands.js';
import { safeListener } from './events.js';
import { KeyWaiters } from './keyWaiters.js';
import { inheritDefaults, LOAD_DEFAULTS, type LoadDefaults, withDefaults } from './loadDefaults.js';
import type { NearCache } from './nearCache/nearCache.js';
import { type NearCacheOptions, resolveNearCacheOptions } from './nearCache/options.js';
import { timeoutOf } from './options.js';
import type { Shared } from './shared.js';
import { prefixed, Tenant } from './tenant.js';

/**
 * Options of `namespace`. Each defaults to that of the client or namespace it is called on. Those
 * of `getOrSet`, `tags` among them, are the defaults of `getOrSet` and `getOrSetMany` only.
 */
export interface NamespaceOptions<V = unknown> extends LoadDefaults {
  /** Whether tags, locks and channels get its prefix too, also in the namespaces within it. */
  readonly tenant?: boolean | undefined;
  /** The TTL of every write that sets no expiry itself. */
  readonly ttl?: Ttl | undefined;
  /** The database of its keys and tags, 0 to 15. */
  readonly database?: number | undefined;
  readonly level?: ConsistencyLevel | undefined;
  readonly serializer?: SerializerOption<V> | undefined;
  /** `true` or options give the namespace a near cache of its own; with `false` it uses none. */
  readonly nearCache?: boolean | NearCacheOptions | undefined;
}

interface ViewSettings extends Omit<Scope, 'counters'> {
  /** Empty for the client itself. */
  readonly name: string;
  readonly codec: Codec;
  /** Undefined if writes do not expire by default. */
  readonly ttlMs: number | undefined;
  readonly tenant: Tenant;
  readonly loadDefaults: LoadDefaults | undefined;
}

const OPTIONS = optionNames<Omit<NamespaceOptions, keyof LoadDefaults>>(
  {
    tenant: true,
    ttl: true,
    database: true,
    level: true,
    serializer: true,
    nearCache: true,
  },
  LOAD_DEFAULTS,
);
const SEPARATOR = ':';

export class View {
  readonly shared: Shared;
  readonly name: string;
  readonly prefix: string;
  readonly tenant: Tenant;
  readonly codec: Codec;
  /** The default TTL in milliseconds. */
  readonly ttl: number | undefined;
  readonly scope: Scope;
  readonly submitter: Submitter;
  readonly tags: Tags;
  readonly reads: Reads;
  readonly commands: Commands;
  readonly #settings: ViewSettings;
  readonly #defaultExpiry: Expiry;
  readonly #defaultLoadOptions: GetOrSetOptions | undefined;
  #readThrough: ReadThrough | undefined;

  constructor(shared: Shared, settings: ViewSettings) {
    const { name, database, level, near } = settings;
    this.#settings = settings;
    this.shared = shared;
    this.name = name;
    this.prefix = name === '' ? '' : name + SEPARATOR;
    this.tenant = settings.tenant;
    this.codec = settings.codec;
    this.ttl = settings.ttlMs;
    this.#defaultExpiry = { ttl: this.ttl };
    const { loadDefaults } = settings;
    this.#defaultLoadOptions = loadDefaults
      ? withDefaults(this.#defaultExpiry, loadDefaults)
      : this.withTtl(undefined);
    this.scope = { database, level, near, counters: shared.countersOf(name) };
    const submitter = new Submitter(shared, this.scope);
    this.submitter = submitter;
    this.tags = this.#tagsOf((request, read, options) =>
      isRead(request.opcode)
        ? submitter.call(() => request, read, options, true)
        : rejectOnThrow(() => submitter.submitWrite(request, read, options)),
    );
    this.reads = new Reads(this.tags, this.codec, this.scope.counters);
    this.commands = this.#createCommands();
  }

  /** The view of a new client. */
  static of(shared: Shared, codec: Codec): View {
    const { database, level, nearCache } = shared.context;
    const near = nearCache && shared.nearCaches.open(database, nearCache);
    const own = { ttlMs: undefined, tenant: new Tenant(''), loadDefaults: undefined };
    return new View(shared, { name: '', codec, database, level, near, ...own });
  }

  withCodec(codec: Codec): View {
    return new View(this.shared, { ...this.#settings, codec });
  }

  /** Throws `InvalidArgumentError`. */
  namespace(ownName: string, options: NamespaceOptions = {}): View {
    if (typeof ownName !== 'string' || ownName === '' || ownName.endsWith(SEPARATOR)) {
      throw new InvalidArgumentError(
        "a namespace needs a name without a colon at its end, such as 'product'",
      );
    }
    requireWellFormed(ownName);
    checkOptions(options, OPTIONS);
    const parent = this.#settings;
    const { database = parent.database, level = parent.level, ttl, serializer } = options;
    if (!isDatabase(database)) throw new InvalidArgumentError(`database must be ${DATABASE_RULE}`);
    const name = this.prefix + ownName;
    const ttlMs = ttl === undefined ? parent.ttlMs : parseTtl(ttl);
    const codec = serializer === undefined ? parent.codec : codecOf(serializer);
    if (typeof (options.tenant ?? false) !== 'boolean')
      throw new InvalidArgumentError('tenant must be true or false');
    const tenant = options.tenant ? new Tenant(name + SEPARATOR) : parent.tenant;
    const loadDefaults = inheritDefaults(parent.loadDefaults, tenant.options(options));
    const near = this.#nearCacheOf(name + SEPARATOR, database, options.nearCache);
    return new View(this.shared, {
      name,
      codec,
      database,
      level,
      near,
      ttlMs,
      tenant,
      loadDefaults,
    });
  }

  #nearCacheOf(
    prefix: string,
    database: number,
    option: NamespaceOptions['nearCache'],
  ): NearCache | undefined {
    const { near } = this.scope;
    if (option === undefined) return near?.database === database ? near : undefined;
    if (option === false) return undefined;
    const settings = resolveNearCacheOptions(option === true ? {} : option);
    return this.shared.nearCaches.open(database, { ...settings, prefix: prefix + settings.prefix });
  }

  /** The key in the cache for a name. The request builders refuse an invalid one. */
  readonly key = (name: Key | number | bigint): Key => prefixed(this.prefix, name);

  /** The options of a `getOrSet`, with the defaults and with the whole names of the tags. */
  loadOptions(given: GetOrSetOptions | undefined): GetOrSetOptions | undefined {
    if (given === undefined) return this.#defaultLoadOptions;
    const defaults = this.#settings.loadDefaults;
    const options = this.withTtl(this.tenant.options(given));
    if (defaults === undefined || typeof options !== 'object' || options === null) return options;
    return withDefaults(options, defaults);
  }

  /** Adds the default TTL to the options of a write, unless they decide its expiry. */
  withTtl<O extends WriteExpiry>(options: O | undefined): O | undefined {
    return withDefaultTtl(options, this.#defaultExpiry);
  }

  #createCommands(): Commands {
    const { submitter } = this;
    const { context, changes, flights } = this.shared;
    return new Commands({
      codec: this.codec,
      keyOf: this.key,
      ttl: this.ttl,
      waiters: new KeyWaiters(context, {
        onUpdate: (listener) => changes.onUpdate(listener),
        watchKey: (key, wake) => changes.watchKey(key, wake, this.scope.database),
      }),
      submit: (request, read, options, written, outlastsDeadline) => {
        const readOnly = written === undefined;
        const policy = submitter.policy({ level: options?.level, retryWrites: false }, readOnly);
        if (!readOnly) for (const key of written) flights.invalidate(key);
        const own = outlastsDeadline ? changePolicy(policy, { outlastsDeadline }) : policy;
        return submitter.submit(request, read, options, own);
      },
      versionOf: (key, options) =>
        submitter.call(() => metaRequest(key), readVersion, options, true),
    });
  }

  #tagsOf(send: Send): Tags {
    const { context, pendingSnapshots, router } = this.shared;
    return new Tags({
      context,
      send,
      pendingSnapshots,
      near: this.scope.near,
      readOrder: () => router.readOrder,
      mayShareReads: () => this.#mayShareReads,
    });
  }

  /** A session may have merged a token meanwhile, and each trace shows its own reads. */
  get #mayShareReads(): boolean {
    const { router, tracer } = this.shared;
    return router.session?.isActive !== true && tracer?.tracesCalls !== true;
  }

  get readThrough(): ReadThrough {
    this.#readThrough ??= this.#createReadThrough();
    return this.#readThrough;
  }

  #createReadThrough(): ReadThrough {
    const { submitter } = this;
    const { context, timers, tracer, control, changes, flights } = this.shared;
    const { nearCaches, router, held } = this.shared;
    const { database, level, near, counters } = this.scope;
    const submit = submitter.failFast.bind(submitter);
    const emit = safeListener(context.onEvent);
    return new ReadThrough({
      clock: context.clock,
      random: context.random,
      timers,
      flights,
      batchScope: this.shared.batchScope,
      scope: `${database} ${level} ${near !== undefined}`,
      timeoutMs: context.timeoutMs,
      counters,
      tags: this.#tagsOf(submit),
      trace: tracer && ((key, load) => tracer.trace('load', { key, database }, load)),
      submit,
      store: (request, options) => submitter.call(() => request, readApplied, options),
      renew: (request, options) => {
        const policy = submitter.policy(options, false);
        return control.submit(request, readApplied, policy, timeoutOf(context, options));
      },
      // A lease is a write, which empties near caches and holds back the reads of a session.
      mayLeaseEarly: () => nearCaches.isEmpty && router.session?.isActive !== true,
      readOrder: () =>
        nearCaches.isEmpty && held.isEmpty && this.#mayShareReads ? router.readOrder : undefined,
      nearHit:
        near &&
        ((key, codec, { call, tags, staleMs }) =>
          call.nearCache === false || tags.length > 0 || !held.isEmpty
            ? undefined
            : near.hit(key, codec, submitter.policy(call, true).level, staleMs)),
      onStoreFailed: (key, error) => emit({ type: 'storeFailed', key, error }),
      watchKey: (key, wake) => changes.watchKey(key, wake, database),
    });
  }
}
