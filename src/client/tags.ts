/**
 * Tag-based invalidation (docs/guides/caching.md). A tag is a key that holds a random token. An
 * entry stores the tokens of its tags, and is a miss unless all of them are still there.
 * Invalidation deletes the key of the tag, so a tag that is evicted or lost also causes only
 * misses.
 */
import { ignore } from '../base/ignore.js';
import type { Key, Meta, SetOptions } from '../protocol/apiTypes.js';
import { toBase64Url } from '../protocol/base64Url.js';
import { copyBytes } from '../protocol/bytes.js';
import type { Codec } from '../protocol/codec.js';
import {
  errorOfStatus,
  ForbiddenError,
  InvalidArgumentError,
  ValueError,
} from '../protocol/errors.js';
import type { Request } from '../protocol/request.js';
import {
  checkCallOptions,
  delRequest,
  getRequest,
  setRequest,
} from '../protocol/requestBuilders.js';
import type { ResponseReader } from '../protocol/responseReader.js';
import { readApplied, readExists, readTtl } from '../protocol/results.js';
import { STATUS } from '../protocol/status.js';
import {
  checkTags,
  decodeTaggedEntry,
  encodeTaggedEntry,
  isToken,
  TAG_KEY_PREFIX,
  type TaggedEntry,
  type TagSnapshot,
  TOKEN_LENGTH,
} from '../protocol/taggedEntry.js';
import { readText } from '../protocol/text.js';
import { FLAG_NO_VALUE, TYPE_TAGGED } from '../protocol/wire.js';
import { CachedResponse } from './nearCache/entry.js';
import { type CallOptions, timeoutOf } from './options.js';
import type { ClientContext } from './runtime.js';
import type { ReadResult } from './singleCall.js';

/** Options of `get` and `getWithMeta`. */
export interface GetOptions extends CallOptions {
  /**
   * Tags that the entry must have; without one of them it is a miss. They are read together with
   * the entry, which saves round trips.
   */
  readonly tags?: readonly string[] | undefined;
}

/** The `tags` option of `set`. */
export interface TagOptions {
  /**
   * At most 255 tags; `invalidateTags` of any of them turns the entry into a miss. Given a result
   * of `snapshotTags`, an invalidation since then counts too. Excludes `ifAbsent` and `ifPresent`.
   */
  readonly tags?: readonly string[] | TagSnapshot | undefined;
}

/** Sends one request. It is repeated after a lost connection if it reads, or with `retryWrites`. */
export type Send = <T>(request: Request, read: ReadResult<T>, options: CallOptions) => Promise<T>;

/** Sends one of the requests of a call, all of which share one deadline. */
type Step = <T>(request: Request, read: ReadResult<T>, retryWrites?: boolean) => Promise<T>;

const NO_TAGS: TagSnapshot = new Map();

const keyOf = (tag: string): string => TAG_KEY_PREFIX + tag;

/** Its encoding tells the node not to count it as a hit or a miss. */
const tokenRequest = (tag: string): Request => ({
  ...getRequest(keyOf(tag), false),
  encoding: TYPE_TAGGED,
});

/** Rethrows the failure of a request for a tag's key, which the caller never named as a key. */
export function rethrowTagError(error: unknown): never {
  if (!(error instanceof ForbiddenError)) throw error;
  throw errorOfStatus(
    STATUS.FORBIDDEN,
    `permission denied for a tag: the user needs access to its key, ${TAG_KEY_PREFIX}NAME`,
  );
}

/** An old token from a near cache would void a new entry. */
const fromNode = (options?: CallOptions): CallOptions => ({ ...options, nearCache: false });

function bodyText(response: ResponseReader): string {
  return readText(response.bytes, response.bodyAt, response.bodyEnd);
}

function readToken(response: ResponseReader): string | undefined {
  return readExists(response) ? bodyText(response) : undefined;
}

/** Copies the item of a response. A plain value becomes an entry without tags. */
export function entryOf(response: ResponseReader): Meta<TaggedEntry> {
  const { encoding } = response;
  const bytes = response.body();
  const value =
    encoding === TYPE_TAGGED ? decodeTaggedEntry(bytes) : { tags: NO_TAGS, encoding, value: bytes };
  if (value === undefined) throw new ValueError('the stored tagged entry is malformed');
  return { value, version: response.version() ?? 0n, ttlMs: response.ttlMs() };
}

function readEntry(response: ResponseReader): Meta<TaggedEntry> | undefined {
  return readExists(response) ? entryOf(response) : undefined;
}

/** Turns the value of a write into a tagged entry. */
export function withTags(request: Request, tags: TagSnapshot): Request {
  if (tags.size === 0) return request;
  const value = encodeTaggedEntry(tags, request.value ?? '', request.encoding ?? 0);
  return { ...request, encoding: TYPE_TAGGED, value };
}

function checkSnapshot(snapshot: TagSnapshot): TagSnapshot {
  checkTags([...snapshot.keys()]);
  if ([...snapshot.values()].every(isToken)) return snapshot;
  throw new InvalidArgumentError('tags must be an array of strings or a result of snapshotTags');
}

/** Whether a plain GET was refused, as it is for a tagged entry. */
export const mayBeTagged = (response: ResponseReader): boolean =>
  response.status === STATUS.WRONG_TYPE;

/** True also for `tags: undefined`, which the request builders would refuse as unknown. */
export function hasTags<T extends object>(options: T | undefined): options is T {
  return typeof options === 'object' && options !== null && 'tags' in options;
}

/** A reader may return a promise, which the promise of its call adopts. */
const adopted = <T>(result: Promise<T>): T => result as T;

/** The caller may reuse a buffer once the call is made. */
const retained = (key: Key): Key => (key instanceof Uint8Array ? copyBytes(key) : key);

/** The calls of a client that involve tags. They reject, and never throw. */
export class Tags {
  readonly #context: ClientContext;
  readonly #send: Send;
  #shared: { readonly codec: Codec; readonly read: ReadResult<unknown> } | undefined;

  constructor(context: ClientContext, send: Send) {
    this.#context = context;
    this.#send = send;
  }

  #begin(options: CallOptions | undefined): Step {
    const { clock } = this.#context;
    const deadlineMs = clock.monotonicMs() + timeoutOf(this.#context, options);
    return (request, read, retryWrites = options?.retryWrites) => {
      const timeoutMs = Math.max(1, Math.ceil(deadlineMs - clock.monotonicMs()));
      const { level, nearCache } = options ?? {};
      return this.#send(request, read, { level, retryWrites, timeoutMs, nearCache });
    };
  }

  /** Reads the response to a plain GET, and reads the key again if it may be a tagged entry. */
  getReader<T>(key: Key, codec: Codec, options?: CallOptions): ReadResult<T | undefined> {
    if (options === undefined) return this.#sharedReader(codec) as ReadResult<T | undefined>;
    const kept = retained(key);
    return (response) =>
      mayBeTagged(response) ? adopted(this.get<T>(kept, codec, options)) : codec.readGet(response);
  }

  /** One reader for all keys, because most calls have no options and a closure each is costly. */
  #sharedReader(codec: Codec): ReadResult<unknown> {
    if (this.#shared?.codec !== codec) {
      const read: ReadResult<unknown> = (response, request) =>
        mayBeTagged(response) ? this.get(request?.key as Key, codec) : codec.readGet(response);
      this.#shared = { codec, read };
    }
    return this.#shared.read;
  }

  /** Like `getReader`, for `getWithMeta`. */
  metaReader<T>(key: Key, codec: Codec, options?: CallOptions): ReadResult<Meta<T> | undefined> {
    const kept = retained(key);
    return (response) =>
      mayBeTagged(response)
        ? adopted(this.getWithMeta<T>(kept, codec, options))
        : codec.readGetWithMeta(response);
  }

  /** Like `getReader`, for `ttl`. The tags of an entry are in its value, so that is read too. */
  ttlReader(key: Key, options?: CallOptions): ReadResult<number | undefined> {
    const kept = retained(key);
    return (response) =>
      response.encoding === TYPE_TAGGED
        ? adopted(this.find(kept, options).then((item) => item && (item.ttlMs ?? Infinity)))
        : readTtl(response);
  }

  /** Reads a plain value or a valid tagged entry. */
  async get<T>(key: Key, codec: Codec, options?: GetOptions): Promise<T | undefined> {
    return (await this.getWithMeta<T>(key, codec, options))?.value;
  }

  async getWithMeta<T>(key: Key, codec: Codec, options?: GetOptions): Promise<Meta<T> | undefined> {
    const item = await this.find(key, options);
    return item && { ...item, value: codec.decodeStored<T>(item.value) };
  }

  /** Like `getWithMeta`, without decoding. */
  async find(key: Key, options: GetOptions = {}): Promise<Meta<TaggedEntry> | undefined> {
    const { tags = [], ...call } = options;
    const names = checkTags(tags);
    const request = { ...getRequest(key, true, call), encoding: TYPE_TAGGED };
    const step = this.#begin(call);
    let isNodeHit = false;
    const read: typeof readEntry = (response) => {
      isNodeHit = !(response instanceof CachedResponse);
      return readEntry(response);
    };
    const [item, named] = await Promise.all([step(request, read), this.#read(names, step)]);
    if (item === undefined || (await this.#isValid(item.value.tags, named, step))) return item;
    // The node has counted a hit. This request makes it count a miss instead.
    if (isNodeHit) await step({ ...request, flags: FLAG_NO_VALUE }, ignore).catch(ignore);
    return undefined;
  }

  /** Whether none of the tags has been invalidated since the snapshot. */
  async isCurrent(tags: TagSnapshot, options: CallOptions): Promise<boolean> {
    return this.#isValid(tags, NO_TAGS, this.#begin(fromNode(options)));
  }

  /** `named` has the current tokens of the tags that the entry must have. */
  async #isValid(
    tags: TagSnapshot,
    named: ReadonlyMap<string, string | undefined>,
    step: Step,
  ): Promise<boolean> {
    const matches = ([tag, token]: [string, string | undefined]): boolean =>
      token !== undefined && tags.get(tag) === token;
    if (![...named].every(matches)) return false;
    const others = [...tags.keys()].filter((tag) => !named.has(tag));
    return [...(await this.#read(others, step))].every(matches);
  }

  async #read(tags: readonly string[], step: Step): Promise<Map<string, string | undefined>> {
    const reads = tags.map((tag) => step(tokenRequest(tag), readToken));
    const tokens = await Promise.all(reads).catch(rethrowTagError);
    return new Map(tokens.map((token, at) => [tags[at] as string, token]));
  }

  /** Reads the tokens of `tags`, and creates those that are missing. */
  async snapshot(tags: readonly string[], options?: CallOptions): Promise<TagSnapshot> {
    checkCallOptions(options);
    return this.#snapshot(checkTags(tags), this.#begin(fromNode(options)));
  }

  async #snapshot(tags: readonly string[], step: Step): Promise<TagSnapshot> {
    const entries = [...(await this.#read(tags, step))].map(async ([tag, found]) => {
      const token = found ?? (await this.#create(tag, step).catch(rethrowTagError));
      if (isToken(token)) return [tag, token] as const;
      throw new ValueError('the key of a tag holds no token; invalidate the tag to repair it');
    });
    return new Map(await Promise.all(entries));
  }

  #create(tag: string, step: Step): Promise<string> {
    const token = toBase64Url(this.#context.random.bytes((TOKEN_LENGTH * 3) / 4));
    const request = setRequest(keyOf(tag), token, { ifAbsent: true, returnOld: true });
    // Sent again, it could bring back a token that was used and invalidated in between.
    return step(request, (response) => (readApplied(response) ? token : bodyText(response)), false);
  }

  async set(
    key: Key,
    value: unknown,
    codec: Codec,
    { tags = [], ...options }: SetOptions & TagOptions & CallOptions,
  ): Promise<boolean> {
    const request = setRequest(key, codec.encode(value), options);
    // For a node, an invalidated entry still exists.
    if (options.ifAbsent || options.ifPresent)
      throw new InvalidArgumentError('tags cannot be combined with ifAbsent or ifPresent');
    const step = this.#begin(fromNode(options));
    if (tags instanceof Map) return step(withTags(request, checkSnapshot(tags)), readApplied);
    const names = checkTags(tags as readonly string[]);
    if (names.length === 0) return step(request, readApplied);
    // The caller may reuse its buffers while the tokens are read.
    request.key = retained(key);
    if (value instanceof Uint8Array && request.value === value) request.value = copyBytes(value);
    return step(withTags(request, await this.#snapshot(names, step)), readApplied);
  }

  async invalidate(tags: readonly string[], options?: CallOptions): Promise<void> {
    checkCallOptions(options);
    const names = checkTags(tags, Number.POSITIVE_INFINITY);
    const step = this.#begin(options);
    // A repeated delete causes at most a few more misses.
    const retry = options?.retryWrites ?? true;
    const deletes = names.map((tag) => step(delRequest(keyOf(tag)), readApplied, retry));
    await Promise.all(deletes).catch(rethrowTagError);
  }
}
