/**
 * A cache of recently read keys inside the client, invalidated by the nodes' change streams
 * (docs/guides/caching.md). It sits between the client and the router, so it serves every kind of
 * GET and sees every write of the client (`nearCaches.ts`). Besides the keys with its prefix, it
 * holds the tokens of tags, without which it could not serve a tagged entry.
 *
 * A value is read from the key's first owner, once that node has confirmed the watch. A placeholder
 * is put in before the read. An invalidation removes it, and the response is then not stored.
 *
 * A hedged or forwarded read fills nothing, since only that owner's changes are watched. The client
 * asks for each heartbeat, and then knows all changes up to the time at which it asked: one that
 * the node sent by itself could have waited in a buffer for any time. Nodes do not track each
 * client's keys, as Redis does, because that would add work to every read.
 */
import type { Clock } from '../../base/clock.js';
import { ignore } from '../../base/ignore.js';
import type { Key } from '../../protocol/apiTypes.js';
import type { Codec } from '../../protocol/codec.js';
import { isLevelOne } from '../../protocol/consistencyLevel.js';
import type { OrlopError } from '../../protocol/errors.js';
import type { Request } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { TAG_KEY_PREFIX } from '../../protocol/taggedEntry.js';
import { FLAG_WITH_META, LEVEL_ONE, OP_GET, TYPE_TAGGED } from '../../protocol/wire.js';
import type { Batch } from '../calls/batchCall.js';
import { type Call, type CallPolicy, changePolicy } from '../calls/call.js';
import { SingleCall } from '../calls/singleCall.js';
import type { CallOptions } from '../options.js';
import type { Router } from '../routing/router.js';
import type { ChangeStreams } from '../watch/changeStreams.js';
import { Entry } from './entry.js';
import { EntryMap } from './entryMap.js';
import type { NearCacheSettings } from './options.js';
import type { WatchedPrefix, Watches } from './watches.js';

/** The current state of a near cache, available as `client.nearCache`. */
export interface NearCacheStats {
  /** Reads of a key that it has answered without a node. */
  readonly hits: number;
  /** Reads of a key that it could have cached, but passed to a node. */
  readonly misses: number;
  /** The number of keys, including those that it cannot serve at the moment. */
  readonly items: number;
  /** Their size as counted for `maxBytes`. */
  readonly bytes: number;
  /** Why a node refused to report changes; its keys are not cached. Undefined if none did. */
  readonly watchError: unknown;
}

/** Entries are served while their node's changes are known up to at most this long ago. */
const MAX_LAG_MS = 2000;
/** A larger `getMany` bypasses the near cache: a call per key could fill the call queue. */
const MAX_BATCH_KEYS = 1000;

/** Whether a node's entries can answer a read at `level`, which is `one` or the node's default. */
const canServe = (stream: Entry['stream'], level: number, nowMs: number): boolean =>
  nowMs < stream.syncedAtMs + MAX_LAG_MS &&
  stream.isTrusted &&
  (stream.isDefaultLevelOne || level === LEVEL_ONE);

const isTagKey = (key: Key | undefined): boolean =>
  typeof key === 'string' && key.startsWith(TAG_KEY_PREFIX);

export class NearCache {
  readonly stats: NearCacheStats;
  readonly settings: NearCacheSettings;
  readonly database: number;
  readonly #clock: Clock;
  readonly #router: Router;
  readonly #changes: ChangeStreams;
  readonly #entries: EntryMap;
  /** The read that may store each key. */
  readonly #placeholders = new Map<string, SingleCall<unknown>>();
  readonly #watches: Watches;
  #ownKeys: WatchedPrefix | undefined;
  #tagKeys: WatchedPrefix | undefined;
  readonly #countTimeJumps: (() => number) | undefined;
  #timeJumps = 0;
  #hits = 0;
  #misses = 0;
  /** The counts of all the client's caches, which outlast those that are freed. */
  readonly #totals: { hits: number; misses: number };

  constructor(
    settings: NearCacheSettings,
    database: number,
    router: Router,
    changes: ChangeStreams,
    watches: Watches,
    totals: { hits: number; misses: number },
  ) {
    this.#totals = totals;
    this.settings = settings;
    this.database = database;
    this.#clock = router.context.clock;
    this.#countTimeJumps = router.context.countTimeJumps;
    this.#router = router;
    this.#changes = changes;
    this.#watches = watches;
    this.#entries = new EntryMap(settings.maxItems, settings.maxBytes);
    const live = (get: () => unknown): PropertyDescriptor => ({ get, enumerable: true });
    this.stats = Object.defineProperties({} as NearCacheStats, {
      hits: live(() => this.#hits),
      misses: live(() => this.#misses),
      items: live(() => this.#entries.size),
      bytes: live(() => this.#entries.bytes),
      watchError: live(() => this.#watchError()),
    });
  }

  #watchError(): unknown {
    return [...this.#changes.streams.values()]
      .map((stream) => this.#ownKeys?.errorOn(stream) ?? this.#tagKeys?.errorOn(stream))
      .find((error) => error !== undefined);
  }

  /**
   * The fast path of a `get` without options: the value of an untagged entry, if it has one.
   * `getOrSet` passes its stale period, and gets only a value that is fresh and can be decoded.
   */
  hit<T>(key: Key, codec: Codec, level: number, staleMs?: number): Promise<T> | undefined {
    if (level > LEVEL_ONE) return undefined;
    const entry = this.#entries.get(key as string);
    if (entry === undefined || entry.encoding === TYPE_TAGGED) return undefined;
    // A timer would be cheaper than the clock, but does not fire while the event loop is busy.
    const nowMs = this.#clock.monotonicMs();
    if (!this.#use(entry, level, nowMs)) return undefined;
    const value =
      staleMs === undefined ? entry.read(codec) : entry.readFresh(codec, staleMs, nowMs);
    if (value !== undefined) this.#count(1, 0);
    return value as Promise<T> | undefined;
  }

  #use(entry: Entry, level: number, nowMs: number): boolean {
    if (this.#clearAfterTimeJump()) return false;
    if (nowMs >= entry.usableUntilMs || !canServe(entry.stream, level, nowMs)) return false;
    entry.referenced = true;
    return true;
  }

  /** Entries expire by the monotonic clock, which the fake timers of a test do not advance. */
  #clearAfterTimeJump(): boolean {
    if (this.#countTimeJumps === undefined) return false;
    const jumps = this.#countTimeJumps();
    if (jumps === this.#timeJumps) return false;
    this.#timeJumps = jumps;
    this.clear();
    return true;
  }

  /** A tagged entry was here, but it was invalid, or a node had to be asked for a token. */
  turnHitIntoMiss(): void {
    this.#count(-1, 1);
  }

  #count(hits: number, misses: number): void {
    this.#hits += hits;
    this.#misses += misses;
    this.#totals.hits += hits;
    this.#totals.misses += misses;
  }

  #isCacheable({ opcode, flags = 0, encoding = 0, key }: Request): boolean {
    if (opcode !== OP_GET || (flags & ~FLAG_WITH_META) !== 0) return false;
    if (encoding === TYPE_TAGGED) return this.#covers(key) || isTagKey(key);
    return encoding === 0 && this.#covers(key);
  }

  #covers(key: Key | undefined): boolean {
    return typeof key === 'string' && key.startsWith(this.settings.prefix);
  }

  /** Whether this is a `getMany` that may have hits, whose keys are then read one by one. */
  shouldSplit(batch: Batch<unknown>, options: CallOptions | undefined, level: number): boolean {
    if (batch.keys.length === 0 || batch.keys.length > MAX_BATCH_KEYS) return false;
    if (!isLevelOne(level) || options?.nearCache === false) return false;
    // Throws for an option that only `get` has.
    batch.request(0);
    return batch.keys.some((key) => this.#covers(key));
  }

  /** Settles a read from an entry if it can. Otherwise returns the call to send in its place. */
  read(call: SingleCall<unknown>, nowMs: number): Call | undefined {
    const request = call.request as Request;
    if (!isLevelOne(call.policy.level) || !this.#isCacheable(request)) return call;
    const key = request.key as string;
    const entry = this.#entries.get(key);
    if (entry === undefined || !this.#use(entry, call.policy.level, nowMs)) {
      if (!isTagKey(key)) this.#count(0, 1);
      return this.#fill(call, request, nowMs) ?? call;
    }
    const response = entry.responseTo(request, nowMs);
    // After a refusal, the key is read again as a tagged entry.
    if (!isTagKey(key) && response.status === STATUS.OK) this.#count(1, 0);
    call.settle(0, response);
    return undefined;
  }

  /** The call that also stores its response; undefined if the key cannot be cached now. */
  #fill(call: SingleCall<unknown>, request: Request, nowMs: number): SingleCall<void> | undefined {
    const key = request.key as string;
    this.#clearAfterTimeJump();
    if (this.#placeholders.has(key)) return undefined;
    // The head of a chain reports a write before the tail, which serves reads, has it.
    const intent = this.#router.topology?.strategy === 'chain' ? 'read' : 'write';
    const owner = this.#router.firstOwner(key, intent, this.database);
    const stream = this.#changes.streamOf(owner);
    if (owner === undefined || stream === undefined) return undefined;
    owner.connect();
    if (!this.#watchedPrefixOf(key).isReadyOn(stream, nowMs)) return undefined;
    if (!canServe(stream, call.policy.level, nowMs) || !owner.up) return undefined;
    const release = (): boolean =>
      this.#placeholders.get(key) === call && this.#placeholders.delete(key);
    const onAttempt = (node: string | undefined): void => void (node !== owner.id && release());
    this.#placeholders.set(key, call);
    request.flags = FLAG_WITH_META;
    return observed(call, changePolicy(call.policy, { intent, onAttempt }), (response) => {
      if (!release() || response?.status !== STATUS.OK || owner.runId !== stream.runId) return;
      this.#entries.set(key, new Entry(response, stream, nowMs, this.settings.maxAgeMs));
    });
  }

  #watchedPrefixOf(key: string): WatchedPrefix {
    if (this.#covers(key)) {
      this.#ownKeys ??= this.#watches.covering(this.database, this.settings.prefix);
      return this.#ownKeys;
    }
    this.#tagKeys ??= this.#watches.of(this.database, TAG_KEY_PREFIX);
    return this.#tagKeys;
  }

  invalidate(key: string): void {
    this.#entries.delete(key);
    this.#placeholders.delete(key);
  }

  clear(): void {
    this.#entries.clear();
    this.#placeholders.clear();
  }
}

/** A call in place of `call`. Just before that settles, `observe` gets the response, if any. */
export function observed(
  call: SingleCall<unknown>,
  policy: CallPolicy,
  observe: (response?: ResponseReader) => void,
): SingleCall<void> {
  const settle = (response: ResponseReader): void => {
    observe(response);
    call.settle(0, response);
  };
  const fail = (error: unknown): void => {
    observe();
    call.fail(error as OrlopError);
  };
  const { request, deadlineMs, timeoutMs } = call;
  // A failure is counted by `call`.
  const own = { ...policy, counters: undefined };
  return new SingleCall(request as Request, settle, deadlineMs, timeoutMs, own, ignore, fail);
}
