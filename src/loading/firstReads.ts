/**
 * The first read of each key of a call. While misses are frequent, it asks for the lease too.
 *
 * A caller needs no read of its own if a load shows that its key is missing, or if an equal read
 * has not left the client yet. The node runs that read after the call began, so its result is one
 * that the caller's own could have had. A read that has been sent is never shared: its hit might be
 * too old, and a second read would double the latency of a hot key.
 */
import { ChurnMap } from '../base/churnMap.js';
import type { Key } from '../protocol/apiTypes.js';
import type { Codec } from '../protocol/codec.js';
import { getRequest } from '../protocol/requestBuilders.js';
import type { ResponseReader } from '../protocol/responseReader.js';
import type { Caller } from './caller.js';
import { isRefusal, type LoadDeps, type TagStore } from './deps.js';
import { entryOf } from './entry.js';
import {
  ABSENT,
  absentIfMalformed,
  NoHit,
  noHitOf,
  OUTAGE,
  type Reader,
  readableValue,
  readHit,
  staleForMs,
  UNREAD,
} from './freshness.js';
import { tryLease } from './leases.js';
import type { LoadPolicy } from './options.js';

export interface ReadDeps {
  /** Whether a needless lease would cost only its request. Without it, none is sent early. */
  readonly mayLeaseEarly?: (() => boolean) | undefined;
  /**
   * While this number stays the same, no request has been sent, and no write submitted. Undefined
   * if reads must not be shared.
   */
  readonly readOrder?: (() => number | undefined) | undefined;
}

/** A read in progress. It is no literal, for the reason that a request is none (`newRequest`). */
class SharedRead implements Reader {
  readonly codec: Codec;
  readonly policy: LoadPolicy;
  readonly order: number | undefined;
  followers: Caller[] | undefined;

  constructor({ codec, policy }: Reader, order: number | undefined) {
    this.codec = codec;
    this.policy = policy;
    this.order = order;
  }

  share(result: NoHit, leader: Caller): void {
    if (this.followers !== undefined) for (const it of this.followers) it.share(result, leader);
  }

  /** Whether a call that begins at `order` can share it. */
  serves({ codec, policy }: Reader, order: number | undefined): boolean {
    return (
      order !== undefined && order === this.order && codec === this.codec && policy === this.policy
    );
  }
}

export class FirstReads {
  readonly #deps: LoadDeps & ReadDeps;
  /** By `mapKeyOf`, the latest read of each key. */
  readonly #reads = new ChurnMap<string, SharedRead>();
  /** The reader of the last plain call's response, which the next call can usually share. */
  #lastReader: (Reader & { readonly read: (response: ResponseReader) => unknown }) | undefined;
  /** Whether the last entry had tags. A plain GET of the next would then be wasted, too. */
  #expectsTags = false;

  constructor(deps: LoadDeps & ReadDeps) {
    this.#deps = deps;
  }

  get leasesEarly(): boolean {
    const deps = this.#deps;
    // A closing client refuses the request, and nothing would handle that until the read has ended.
    return deps.misses.expectsMiss && !deps.leases.isClosed && deps.mayLeaseEarly?.() === true;
  }

  /** For a call that expects a hit, and has no `Caller`. Resolves to a fresh value or a `NoHit`. */
  readPlain(key: Key, codec: Codec, policy: LoadPolicy, nowMs: number): Promise<unknown> {
    const { clock } = this.#deps;
    const tags = this.#tagStoreFor(policy);
    if (tags !== undefined) return this.#readTagged(tags, key, { codec, policy });
    let reader = this.#lastReader;
    if (reader?.codec !== codec || reader.policy !== policy) {
      reader = { codec, policy, read: (response) => readHit(response, codec, policy, clock) };
      this.#lastReader = reader;
    }
    return this.#deps.submit(getRequest(key, true), reader.read, policy.call, nowMs);
  }

  /** Gets `caller` the result of a read, its own or another's. */
  begin(caller: Caller, nowMs: number): void {
    if (caller.isKnownMiss) {
      caller.serve(ABSENT);
      return;
    }
    const { id, call } = caller;
    const order = this.#deps.readOrder?.();
    const last = this.#reads.get(id);
    if (last?.serves(call, order)) {
      last.followers ??= [];
      last.followers.push(caller);
      caller.follow();
      return;
    }
    this.#lead(caller, new SharedRead(call, order), last === undefined, nowMs);
  }

  /** Of the concurrent calls for a key only the first leases, as the others join its load. */
  #lead(caller: Caller, read: SharedRead, isFirst: boolean, nowMs: number): void {
    const { key, id, call } = caller;
    this.#send(key, read, nowMs).then(
      (result) => this.#end(caller, read, result),
      (error) => this.#fail(caller, read, error),
    );
    this.#reads.set(id, read);
    if (isFirst && this.leasesEarly && !caller.hasLoad)
      caller.early = tryLease(this.#deps, { key, policy: call.policy, replaces: undefined }, nowMs);
  }

  /** Goes on from a read of the caller's own. `result` is a fresh value or a `NoHit`. */
  serve(caller: Caller, result: unknown): void {
    if (result === UNREAD) this.#expectsTags = true;
    caller.serve(result);
  }

  /** With followers, a hit resolves to its entry too, which each caller decodes for itself. */
  #send(key: Key, read: SharedRead, nowMs: number): Promise<unknown> {
    const { codec, policy } = read;
    const tags = this.#tagStoreFor(policy);
    if (tags !== undefined) return this.#readTagged(tags, key, read);
    const reader = (response: ResponseReader): unknown => {
      const result = readHit(response, codec, policy, this.#deps.clock);
      const isOwn = read.followers === undefined || result instanceof NoHit;
      return isOwn ? result : noHitOf(entryOf(response));
    };
    return this.#deps.submit(getRequest(key, true), reader, policy.call, nowMs);
  }

  #end(caller: Caller, read: SharedRead, result: unknown): void {
    this.#unlist(caller.id, read);
    this.serve(caller, result);
    read.share(result instanceof NoHit ? result : UNREAD, caller);
  }

  /** After a refusal, each follower reads for itself, and so gets an error of its own. */
  #fail(caller: Caller, read: SharedRead, error: unknown): void {
    this.#unlist(caller.id, read);
    caller.onReadFailed(error);
    read.share(isRefusal(error) ? UNREAD : OUTAGE, caller);
  }

  #unlist(id: string, read: SharedRead): void {
    if (this.#reads.get(id) === read) this.#reads.delete(id);
  }

  #tagStoreFor(policy: LoadPolicy): TagStore | undefined {
    return this.#expectsTags || policy.tags.length > 0 ? this.#deps.tags : undefined;
  }

  async #readTagged(tags: TagStore, key: Key, reader: Reader & Partial<SharedRead>) {
    const { policy } = reader;
    const entry = await tags.find(key, policy.tags, policy.call).catch(absentIfMalformed);
    if (entry === undefined) return ABSENT;
    if (entry.value.tags.size === 0) this.#expectsTags = false;
    const isShared = reader.followers !== undefined;
    if (isShared || staleForMs(entry, policy, this.#deps.clock) > 0) return noHitOf(entry);
    const value = readableValue(entry, reader);
    return value === undefined ? ABSENT : value;
  }
}
