/**
 * A cache of recently read keys inside the client, invalidated by the nodes' change streams
 * (docs/guides/caching.md). It sits between the client and the router, so it serves every kind of
 * GET and sees every write of the client.
 *
 * A value is read from the key's first owner, once that node has confirmed the watch. A placeholder
 * is put in before the read. An invalidation removes it, and the response is then not stored.
 */
import type { Clock } from '../../base/clock.js';
import { ignore } from '../../base/ignore.js';
import type { Key } from '../../protocol/apiTypes.js';
import { CHANGE_CLEAR } from '../../protocol/changes.js';
import type { Codec } from '../../protocol/codec.js';
import { isWrite } from '../../protocol/commands.js';
import { encodeLevel, isLevelOne } from '../../protocol/consistencyLevel.js';
import type { OrlopError } from '../../protocol/errors.js';
import type { Request } from '../../protocol/request.js';
import { decodeCall } from '../../protocol/resp/call.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { readText } from '../../protocol/text.js';
import {
  FLAG_WITH_META,
  LEVEL_ONE,
  NAMESPACE_STRONG,
  OP_CALL,
  OP_CLEAR,
  OP_GET,
  TYPE_TAGGED,
} from '../../protocol/wire.js';
import type { Batch } from '../batchCall.js';
import type { CallPolicy } from '../call.js';
import type { CallOptions } from '../options.js';
import type { Router } from '../routing/router.js';
import { SingleCall } from '../singleCall.js';
import type { ChangeStreams } from '../watch/changeStreams.js';
import type { NodeChangeStream } from '../watch/nodeChangeStream.js';
import { Entry } from './entry.js';
import { EntryMap } from './entryMap.js';
import type { NearCacheSettings } from './options.js';

/** The current state of a near cache, available as `client.nearCache`. */
export interface NearCacheStats {
  /** Reads of a key that it has answered. A tagged entry takes several. */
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

interface Watch {
  isReady: boolean;
  refusal?: { readonly error: unknown; readonly retryAtMs: number };
}

/** Entries are served while their node's changes are known up to at most this long ago. */
const MAX_LAG_MS = 2000;
const WATCH_RETRY_MS = 10_000;
/** A larger `getMany` bypasses the near cache: a call per key could fill the call queue. */
const MAX_BATCH_KEYS = 1000;

/** Whether a node's entries can answer a read at `level`, which is `one` or the node's default. */
const canServe = (stream: Entry['stream'], level: number, nowMs: number): boolean =>
  nowMs < stream.syncedAtMs + MAX_LAG_MS &&
  stream.isTrusted &&
  (stream.isDefaultLevelOne || level === LEVEL_ONE);

export class NearCache {
  readonly stats: NearCacheStats;
  readonly #settings: NearCacheSettings;
  readonly #clock: Clock;
  readonly #router: Router;
  readonly #changes: ChangeStreams;
  readonly #entries: EntryMap;
  /** The read that may store each key. */
  readonly #placeholders = new Map<string, SingleCall<unknown>>();
  readonly #watches = new WeakMap<NodeChangeStream, Watch>();
  /** The client's level, a `LEVEL_…` constant. */
  readonly #level: number;
  #hits = 0;
  #misses = 0;

  constructor(settings: NearCacheSettings, router: Router, changes: ChangeStreams) {
    const { context, session } = router;
    this.#settings = settings;
    this.#level = encodeLevel(context.level);
    this.#clock = context.clock;
    this.#router = router;
    this.#changes = changes;
    this.#entries = new EntryMap(settings.maxItems, settings.maxBytes);
    changes.onUpdate(() => this.clear());
    // The entries may be older than the writes that another client's token covers.
    if (session !== undefined) session.onMerge = () => this.clear();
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
    const watches = [...this.#changes.streams.values()].map((stream) => this.#watches.get(stream));
    return watches.find((watch) => watch?.refusal !== undefined)?.refusal?.error;
  }

  /** The fast path of a `get` without options: the value of an untagged entry, if it has one. */
  hit<T>(key: Key, codec: Codec): Promise<T> | undefined {
    if (this.#level > LEVEL_ONE) return undefined;
    const entry = this.#entries.get(key as string);
    if (entry === undefined || entry.encoding === TYPE_TAGGED) return undefined;
    // A timer would be cheaper than the clock, but does not fire while the event loop is busy.
    return this.#use(entry, this.#level, this.#clock.monotonicMs())
      ? (entry.read(codec) as Promise<T>)
      : undefined;
  }

  #use(entry: Entry, level: number, nowMs: number): boolean {
    if (nowMs >= entry.usableUntilMs || !canServe(entry.stream, level, nowMs)) return false;
    entry.referenced = true;
    this.#hits++;
    return true;
  }

  /** Like `Router.submit`. A read is answered from an entry only if `mayHit`; true if it was. */
  submit(call: SingleCall<unknown>, nowMs: number, mayHit: boolean): boolean {
    const request = call.request as Request;
    if (request.namespace !== NAMESPACE_STRONG && isWrite(request.opcode)) {
      const invalidate = this.#beginWrite(keysOf(request));
      this.#router.submit(observed(call, call.policy, invalidate), nowMs);
    } else if (mayHit && isLevelOne(call.policy.level) && this.#isCacheable(request)) {
      return this.#read(call, request, nowMs);
    } else this.#router.submit(call, nowMs);
    return false;
  }

  #isCacheable({ opcode, namespace, flags = 0, encoding = 0, key }: Request): boolean {
    if (opcode !== OP_GET || namespace === NAMESPACE_STRONG) return false;
    if ((flags & ~FLAG_WITH_META) !== 0 || (encoding !== 0 && encoding !== TYPE_TAGGED))
      return false;
    return this.#covers(key);
  }

  #covers(key: Key | undefined): boolean {
    return typeof key === 'string' && key.startsWith(this.#settings.prefix);
  }

  /** Whether this is a `getMany` that may have hits, whose keys are then read one by one. */
  shouldSplit(batch: Batch<unknown>, options: CallOptions | undefined): boolean {
    if (!batch.readOnly || batch.keys.length > MAX_BATCH_KEYS) return false;
    const mayBeOne = options?.level ? options.level === 'one' : isLevelOne(this.#level);
    if (!mayBeOne || options?.nearCache === false) return false;
    // Throws for an option that only `get` has.
    batch.request(0);
    return batch.keys.some((key) => this.#covers(key));
  }

  #read(call: SingleCall<unknown>, request: Request, nowMs: number): boolean {
    const key = request.key as string;
    const entry = this.#entries.get(key);
    if (entry !== undefined && this.#use(entry, call.policy.level, nowMs)) {
      call.settle(0, entry.responseTo(request, nowMs));
      return true;
    }
    this.#misses++;
    this.#router.submit(this.#fill(call, request, nowMs) ?? call, nowMs);
    return false;
  }

  /** The call that also stores its response; undefined if the key cannot be cached now. */
  #fill(call: SingleCall<unknown>, request: Request, nowMs: number): SingleCall<void> | undefined {
    const key = request.key as string;
    if (this.#placeholders.has(key)) return undefined;
    // The head of a chain reports a write before the tail, which serves reads, has it.
    const intent = this.#router.topology?.strategy === 'chain' ? 'read' : 'write';
    const owner = this.#router.firstOwner(key, intent);
    const stream = this.#changes.streamOf(owner);
    if (owner === undefined || stream === undefined) return undefined;
    owner.connect();
    if (!this.#watch(stream, nowMs).isReady) return undefined;
    if (!canServe(stream, call.policy.level, nowMs) || !owner.up) return undefined;
    const release = (): boolean =>
      this.#placeholders.get(key) === call && this.#placeholders.delete(key);
    const onAttempt = (node: string | undefined): void => void (node !== owner.id && release());
    this.#placeholders.set(key, call);
    request.flags = FLAG_WITH_META;
    return observed(call, { ...call.policy, intent, onAttempt }, (response) => {
      if (!release() || response?.status !== STATUS.OK || owner.runId !== stream.runId) return;
      this.#entries.set(key, new Entry(response, stream, nowMs, this.#settings.maxAgeMs));
    });
  }

  #watch(stream: NodeChangeStream, nowMs: number): Watch {
    const known = this.#watches.get(stream);
    if (known !== undefined && nowMs < (known.refusal?.retryAtMs ?? Infinity)) return known;
    const watch: Watch = { isReady: false };
    this.#watches.set(stream, watch);
    stream.watch(
      { prefix: this.#settings.prefix },
      {
        onReady: () => {
          watch.isReady = true;
        },
        onChange: (change) =>
          change.kind === CHANGE_CLEAR ? this.clear() : this.#invalidate(change.text()),
        onReset: () => this.clear(),
        onError: (error) => {
          if (watch.isReady) this.clear();
          watch.isReady = false;
          watch.refusal = { error, retryAtMs: this.#clock.monotonicMs() + WATCH_RETRY_MS };
        },
      },
    );
    return watch;
  }

  /** Invalidates the keys of a batch of writes, now and before `result` settles. */
  writeBatch<T>(batch: Batch<T>, result: Promise<T>): Promise<T> {
    return result.finally(this.#beginWrite(batch.keys));
  }

  /**
   * Invalidates `keys`, or everything if they are undefined. Call the result when the write
   * settles: a read that overtook the write may have stored the old value again.
   */
  #beginWrite(keys: readonly Key[] | undefined): () => void {
    // The caller may reuse its buffers.
    const names = keys?.map((key) => (typeof key === 'string' ? key : readText(key)));
    const invalidate = (): void => {
      if (names === undefined) this.clear();
      else for (const name of names) this.#invalidate(name);
    };
    invalidate();
    return invalidate;
  }

  #invalidate(key: string): void {
    this.#entries.delete(key);
    this.#placeholders.delete(key);
  }

  clear(): void {
    this.#entries.clear();
    this.#placeholders.clear();
  }
}

/** The keys that a write may change; undefined for all keys. */
function keysOf({ opcode, key, value }: Request): readonly Key[] | undefined {
  if (opcode === OP_CLEAR || key === undefined) return undefined;
  // Any argument of a Redis command may be a key.
  return opcode === OP_CALL ? decodeCall(value as Uint8Array)?.commands.flat() : [key];
}

/** A call in place of `call`. Just before that settles, `observe` gets the response, if any. */
function observed(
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
  return new SingleCall(request as Request, settle, deadlineMs, timeoutMs, policy, ignore, fail);
}
