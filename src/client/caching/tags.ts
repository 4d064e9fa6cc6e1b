/**
 * Tag-based invalidation (docs/guides/caching.md). A tag is a key that holds a random token. An
 * entry stores the tokens of its tags, and is a miss unless all of them are still there.
 * Invalidation deletes the key of the tag, so a tag that is evicted or lost also causes only
 * misses.
 *
 * A node can evict any record of an invalidation, so storing its time would revive stale entries.
 * An index from tags to keys would make invalidation linear, and be one large value that every
 * write changes. The rules for tokens are in `protocol/tagKeys.ts`. A node applies them to every
 * request that does not ask for an entry with its tags. This client does ask where it needs the
 * tags: for a near cache, for a load, and for a call that names them.
 *
 * A tag that a loader adds has no token from before the load. So every delete of a tag's key raises
 * the version floor of its hash, and the node reports for how long the tag has been intact. The
 * client compares that with the time since the load began, and no two clocks are compared.
 */
import { ignore } from '../../base/ignore.js';
import { rejectOnThrow, withResolvers } from '../../base/promises.js';
import type { SlotTable } from '../../base/slotTable.js';
import type { TagStore } from '../../loading/deps.js';
import { entryRequest, NO_TAGS, readEntry } from '../../loading/entry.js';
import type { Key, Meta } from '../../protocol/apiTypes.js';
import { signalOf } from '../../protocol/arguments.js';
import { toBase64Url } from '../../protocol/base64Url.js';
import {
  errorOfStatus,
  ForbiddenError,
  InvalidArgumentError,
  ValueError,
} from '../../protocol/errors.js';
import type { Request } from '../../protocol/request.js';
import { checkCallOptions, delRequest, setRequest } from '../../protocol/requestBuilders.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { readApplied } from '../../protocol/results.js';
import { STATUS } from '../../protocol/status.js';
import {
  checkTags,
  isToken,
  TAG_KEY_PREFIX,
  type TaggedEntry,
  type TagSnapshot,
  TOKEN_LENGTH,
} from '../../protocol/taggedEntry.js';
import {
  extendTag,
  hasTokens,
  keyOfTag,
  outlasts,
  readTagKey,
  readToken,
  type TagKey,
  type Tokens,
  tokenRequest,
  ttlOfTag,
} from '../../protocol/tagKeys.js';
import { FLAG_NO_VALUE, FLAG_WITH_AGE, FLAG_WITH_META } from '../../protocol/wire.js';
import type { ReadResult } from '../calls/singleCall.js';
import { CachedResponse } from '../nearCache/entry.js';
import type { NearCache } from '../nearCache/nearCache.js';
import { type CallOptions, changeOptions, timeoutOf } from '../options.js';
import type { ClientContext } from '../runtime.js';
import { UnsentReads } from './unsentReads.js';

/** Options of `get` and `getWithMeta`. */
export interface GetOptions extends CallOptions {
  /**
   * Tags that the entry must have; without one of them it is a miss. They are read together with
   * the entry, which saves round trips.
   */
  readonly tags?: readonly string[] | undefined;
}

/** The `tags` option of `set` and `setMany`. */
export interface TagOptions {
  /**
   * At most 255 tags; `invalidateTags` of any of them turns the entry into a miss. Given a result
   * of `snapshotTags`, an invalidation since then counts too. Without it, a write drops the
   * tags of the entry that it replaces, unless it has `keepTtl`.
   */
  readonly tags?: readonly string[] | TagSnapshot | undefined;
}

/** Sends one request. It is repeated after a lost connection if it reads, or with `retryWrites`. */
export type Send = <T>(request: Request, read: ReadResult<T>, options: CallOptions) => Promise<T>;

/** For each snapshot in progress, the tags that this client has not invalidated since it began. */
export type PendingSnapshots = SlotTable<Set<string>>;

export interface TagsDeps {
  readonly context: ClientContext;
  readonly send: Send;
  readonly pendingSnapshots: PendingSnapshots;
  readonly near: NearCache | undefined;
  /** See `Router.readOrder`. */
  readOrder(): number;
  mayShareReads(): boolean;
}

/** Sends the requests of one call, all of which share one deadline. */
class Steps {
  readonly options: CallOptions | undefined;
  readonly deadlineMs: number;
  readonly #deps: TagsDeps;

  constructor(deps: TagsDeps, options: CallOptions | undefined) {
    this.options = options;
    this.deadlineMs = deps.context.clock.monotonicMs() + timeoutOf(deps.context, options);
    this.#deps = deps;
  }

  send<T>(request: Request, read: ReadResult<T>, retryWrites?: boolean): Promise<T> {
    const { context, send } = this.#deps;
    const timeoutMs = Math.max(1, Math.ceil(this.deadlineMs - context.clock.monotonicMs()));
    return send(request, read, changeOptions(this.options, { timeoutMs, retryWrites }));
  }
}

/** The node's clock counts whole milliseconds. */
const CLOCK_STEP_MS = 1;
/** A result of `snapshotTags` can be used for this long, and a load's tokens likewise. */
const SNAPSHOT_MS = 30 * 60_000;
const MAX_REMEMBERED = 10_000;

/** Makes the node count a miss instead of the hit that it has counted for an invalid entry. */
function missRequest(key: Key): Request {
  const request = entryRequest(key);
  request.flags = FLAG_NO_VALUE;
  return request;
}

/** The error for a failed request for a tag's key, which the caller never named as a key. */
function tagErrorOf(error: unknown): unknown {
  if (!(error instanceof ForbiddenError)) return error;
  return errorOfStatus(
    STATUS.FORBIDDEN,
    `permission denied for a tag: the user needs access to its key, ${TAG_KEY_PREFIX}NAME`,
  );
}

export function rethrowTagError(error: unknown): never {
  throw tagErrorOf(error);
}

/** `Promise.all` followed by `rethrowTagError`, at half the cost. */
function allForTags<T>(requests: readonly Promise<T>[]): Promise<T[]> {
  const { promise, resolve, reject } = withResolvers<T[]>();
  const results = new Array<T>(requests.length);
  const onError = (error: unknown): void => reject(tagErrorOf(error));
  let left = requests.length;
  if (left === 0) resolve(results);
  requests.forEach((request, at) => {
    request.then((result) => {
      results[at] = result;
      if (--left === 0) resolve(results);
    }, onError);
  });
  return promise;
}

/** An old token from a near cache would void a new entry. */
const fromNode = (options?: CallOptions): CallOptions =>
  changeOptions(options, { nearCache: false });

interface AgedToken {
  readonly token: string;
  /** For this long the tag has not been invalidated. */
  readonly ageMs: number;
}

/**
 * Joins the read of `tag` that is in progress, so that the loads of a batch ask once for a common
 * tag. The token may then be older than its caller, which can only cause a miss.
 */
function joinRead<T>(reads: Map<string, Promise<T>>, tag: string, read: () => Promise<T>) {
  const result = reads.get(tag) ?? read().finally(() => reads.delete(tag));
  reads.set(tag, result);
  return result;
}

function readAgedToken(response: ResponseReader): AgedToken | undefined {
  const token = readToken(response);
  return token === undefined ? undefined : { token, ageMs: Number(response.cursor() ?? 0) };
}

function checkToken(token: string): string {
  if (isToken(token)) return token;
  throw new ValueError('the key of a tag holds no token; invalidate the tag to repair it');
}

function checkSnapshot(snapshot: TagSnapshot): TagSnapshot {
  checkTags([...snapshot.keys()]);
  if ([...snapshot.values()].every(isToken)) return snapshot;
  throw new InvalidArgumentError('tags must be an array of strings or a result of snapshotTags');
}

/** Whether a plain GET was refused, as it is for a tagged entry. */
export const mayBeTagged = (response: ResponseReader): boolean =>
  response.status === STATUS.WRONG_TYPE;

/** A reader may return a promise, which the promise of its call adopts. */
export const adopted = <T>(result: Promise<T>): T => result as T;

/** True also for `tags: undefined`, which the request builders would refuse as unknown. */
export function hasTags<T extends object>(options: T | undefined): options is T {
  return typeof options === 'object' && options !== null && 'tags' in options;
}

/** The tags of one database. Its methods reject, and never throw, except for `tokensForWrite`. */
export class Tags implements TagStore {
  readonly #deps: TagsDeps;
  /** By tag, the reads in progress for `snapshotBeforeLoad` and for `snapshotAt`. */
  readonly #tokenReads = new Map<string, Promise<string>>();
  readonly #ageReads = new Map<string, Promise<AgedToken | undefined>>();
  readonly #unsentReads: UnsentReads<string | undefined>;
  readonly #unsentKeyReads: UnsentReads<TagKey | undefined>;
  /** By token: until when its key lasts at least, on the monotonic clock. */
  readonly #endsMs = new Map<string, number>();

  constructor(deps: TagsDeps) {
    this.#deps = deps;
    this.#unsentReads = new UnsentReads(deps.readOrder);
    this.#unsentKeyReads = new UnsentReads(deps.readOrder);
  }

  #begin(options: CallOptions | undefined): Steps {
    return new Steps(this.#deps, options);
  }

  /** The tokens of `tags`, which must have passed `checkTags`, are read along with the entry. */
  async find(
    key: Key,
    tags: readonly string[],
    options?: CallOptions,
  ): Promise<Meta<TaggedEntry> | undefined> {
    const request = entryRequest(key);
    const steps = this.#begin(options);
    let isNodeHit = false;
    let hasAskedNode = false;
    const read: typeof readEntry = (response) => {
      isNodeHit = !(response instanceof CachedResponse);
      return readEntry(response);
    };
    const readOne: typeof readToken = (response) => {
      hasAskedNode ||= !(response instanceof CachedResponse);
      return readToken(response);
    };
    const reading = steps.send(request, read);
    // The tokens may fail first.
    if (tags.length > 0) reading.catch(ignore);
    const tokens = tags.length === 0 ? [] : await this.#read(tags, steps, readOne);
    const item = await reading;
    if (item === undefined || item.value.tags.size + tags.length === 0) return item;
    const own = item.value.tags;
    let isValid = hasTokens(own, tags, tokens);
    if (isValid && own.size > tags.length) {
      const others = [...own.keys()].filter((tag) => !tags.includes(tag));
      isValid = hasTokens(own, others, await this.#read(others, steps, readOne));
    }
    if (!isNodeHit && (hasAskedNode || !isValid)) this.#deps.near?.turnHitIntoMiss();
    if (isValid) return item;
    if (isNodeHit) await steps.send(missRequest(request.key as Key), ignore).catch(ignore);
    return undefined;
  }

  async isCurrent(tags: TagSnapshot, options: CallOptions): Promise<boolean> {
    const names = [...tags.keys()];
    return hasTokens(tags, names, await this.#read(names, this.#begin(fromNode(options))));
  }

  #read(tags: readonly string[], steps: Steps, read = readToken): Promise<Tokens> {
    const send = (tag: string) => steps.send(tokenRequest(tag), read);
    return this.#share(this.#unsentReads, tags, steps, send);
  }

  #readKeys(tags: readonly string[], steps: Steps): Promise<(TagKey | undefined)[]> {
    const send = (tag: string) => steps.send(tokenRequest(tag, FLAG_WITH_META), readTagKey);
    return this.#share(this.#unsentKeyReads, tags, steps, send);
  }

  /** Only a near cache makes a difference to `send`, so without one a call can join another's. */
  #share<T>(
    unsent: UnsentReads<T>,
    tags: readonly string[],
    steps: Steps,
    send: (tag: string) => Promise<T>,
  ): Promise<T[]> {
    const { near, mayShareReads } = this.#deps;
    const { options, deadlineMs } = steps;
    const isAlone = near !== undefined || options?.signal !== undefined || !mayShareReads();
    const join = (tag: string) => unsent.join(tag, options?.level, deadlineMs, send);
    return allForTags(tags.map(isAlone ? send : join));
  }

  /** Reads the tokens of `tags`, and creates those that are missing. */
  snapshot(
    tags: readonly string[],
    options?: CallOptions,
    ttlMs = SNAPSHOT_MS,
  ): Promise<TagSnapshot> {
    return rejectOnThrow(() => {
      checkCallOptions(options);
      return this.#snapshot(checkTags(tags), ttlMs, this.#begin(fromNode(options)));
    });
  }

  /** The tags then outlast an entry with `ttlMs`. */
  async #snapshot(tags: readonly string[], ttlMs: number, steps: Steps): Promise<TagSnapshot> {
    const { pendingSnapshots } = this.#deps;
    const intact = new Set(tags);
    const slot = pendingSnapshots.add(intact);
    try {
      const found = await this.#readKeys(tags, steps);
      const tokenOf = (tag: string, at: number): string | Promise<string> => {
        const key = found[at];
        if (key !== undefined) return this.#extend(tag, key, ttlMs, steps);
        // A token that was created now would outlast the later invalidation.
        return intact.has(tag) ? this.#create(tag, ttlMs, steps) : this.#newToken();
      };
      const due = tags.map(tokenOf);
      const tokens = due.every((it) => typeof it === 'string') ? due : await Promise.all(due);
      const snapshot = new Map<string, string>();
      for (const [at, tag] of tags.entries()) snapshot.set(tag, checkToken(tokens[at] as string));
      return snapshot;
    } finally {
      pendingSnapshots.delete(slot);
    }
  }

  /** Returns the key's token, at once if the key outlasts an entry with `ttlMs` already. */
  #extend(tag: string, key: TagKey, ttlMs: number, steps: Steps): string | Promise<string> {
    const { token } = key;
    if (!isToken(token) || outlasts(key.ttlMs, ttlMs)) return this.#remember(key);
    // Sent again, it finds another version, and so that it is needless.
    const send = (request: Request) => steps.send(request, readTagKey, true);
    const done = (latest?: TagKey) => (latest?.token === token ? this.#remember(latest) : token);
    return extendTag(tag, key, ttlMs, send).then(done, rethrowTagError);
  }

  #remember({ token, ttlMs }: Pick<TagKey, 'token' | 'ttlMs'>): string {
    if (this.#endsMs.size === MAX_REMEMBERED) this.#endsMs.clear();
    this.#endsMs.set(token, this.#deps.context.clock.monotonicMs() + ttlMs);
    return token;
  }

  keep(tags: TagSnapshot, ttlMs: number, options: CallOptions): Promise<unknown> | undefined {
    const nowMs = this.#deps.context.clock.monotonicMs();
    const names: string[] = [];
    for (const [tag, token] of tags)
      if (!outlasts((this.#endsMs.get(token) ?? nowMs) - nowMs, ttlMs)) names.push(tag);
    if (names.length === 0) return undefined;
    const steps = this.#begin(fromNode(options));
    const extend = (key: TagKey | undefined, at: number): unknown => {
      const tag = names[at] as string;
      return key && key.token === tags.get(tag) && this.#extend(tag, key, ttlMs, steps);
    };
    return this.#readKeys(names, steps).then((keys) => Promise.all(keys.map(extend)));
  }

  async snapshotBeforeLoad(
    tags: readonly string[],
    ttlMs: number,
    options: CallOptions,
  ): Promise<TagSnapshot> {
    const entries = tags.map(async (tag) => {
      const read = async () => (await this.snapshot([tag], options, ttlMs)).get(tag) as string;
      return [tag, await joinRead(this.#tokenReads, tag, read)] as const;
    });
    return new Map(await Promise.all(entries));
  }

  /**
   * A tag that may have been invalidated since then gets a token that it does not have. The entry
   * is then a miss, and tells the next load which tokens to read beforehand.
   */
  async snapshotAt(
    sinceMs: number,
    tags: readonly string[],
    ttlMs: number,
    options: CallOptions,
  ): Promise<TagSnapshot> {
    // Only one node's own response has the age.
    const steps = this.#begin(changeOptions(options, { nearCache: false, level: 'one' }));
    const create = this.#begin(options);
    const read = (tag: string) =>
      steps.send(tokenRequest(tag, FLAG_WITH_AGE), readAgedToken).catch(rethrowTagError);
    const entries = tags.map(async (tag) => {
      const readOrCreate = async () =>
        (await read(tag)) ?? this.#create(tag, ttlMs, create).then(() => read(tag));
      const found = await joinRead(this.#ageReads, tag, readOrCreate);
      const elapsedMs = this.#deps.context.clock.monotonicMs() - sinceMs;
      const isIntact = found !== undefined && found.ageMs > elapsedMs + CLOCK_STEP_MS;
      return [tag, isIntact ? checkToken(found.token) : this.#newToken()] as const;
    });
    return new Map(await Promise.all(entries));
  }

  #newToken(): string {
    return toBase64Url(this.#deps.context.random.bytes((TOKEN_LENGTH * 3) / 4));
  }

  #create(tag: string, ttlMs: number, steps: Steps): Promise<string> {
    const token = this.#newToken();
    const options = { ttl: ttlOfTag(ttlMs), ifAbsent: true, returnOld: true };
    const request = setRequest(keyOfTag(tag), token, options, true);
    const read = (response: ResponseReader): string =>
      readApplied(response)
        ? this.#remember({ token, ttlMs: response.ttlMs() ?? Infinity })
        : (this.#extend(tag, readTagKey(response) as TagKey, ttlMs, steps) as string);
    // Sent again, it could bring back a token that was used and invalidated in between.
    return steps.send(request, read, false).catch(rethrowTagError);
  }

  /** The tokens for the `tags` option of a write, at once if they need no request. Throws. */
  tokensForWrite(
    tags: TagOptions['tags'] = [],
    ttlMs: number,
    options: CallOptions,
  ): TagSnapshot | Promise<TagSnapshot> {
    signalOf(options);
    if (tags instanceof Map)
      return this.keep(checkSnapshot(tags), ttlMs, options)?.then(() => tags) ?? tags;
    const names = checkTags(tags as readonly string[]);
    if (names.length === 0) return NO_TAGS;
    return this.#snapshot(names, ttlMs, this.#begin(fromNode(options)));
  }

  async invalidate(tags: readonly string[], options?: CallOptions): Promise<void> {
    checkCallOptions(options);
    const names = checkTags(tags, Number.POSITIVE_INFINITY);
    const steps = this.#begin(options);
    const { pendingSnapshots } = this.#deps;
    if (pendingSnapshots.size > 0)
      for (const intact of pendingSnapshots) for (const name of names) intact.delete(name);
    // A repeated delete causes at most a few more misses.
    const retry = options?.retryWrites ?? true;
    const deletes = names.map((tag) => steps.send(delRequest(keyOfTag(tag)), readApplied, retry));
    await allForTags(deletes);
  }
}
