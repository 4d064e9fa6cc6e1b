/**
 * The sources of scripts by their SHA-1, for EVALSHA. The main thread has the node's cache, and
 * every other thread keeps copies of the scripts that its clients use. Sources are Latin-1.
 */
import { MIB } from '../../base/sizes.js';
import { MAX_TABLE_BYTES } from '../../config/processBudget.js';
import type { AddedScript, ScriptRequest } from '../../pipeline/scriptCacheLink.js';
import type { ListedScript } from './messages.js';

/** The memory of an entry besides its source. */
const ENTRY_OVERHEAD_BYTES = 256;
/** Small enough that no rate of loads takes `NodeScripts.time` ahead of the real time. */
const TIME_STEP_MS = 2 ** -8;

/** A share of the limit on tables, but enough for the largest script. */
export const scriptCacheBytes = (share: number, tableBytes = MAX_TABLE_BYTES): number =>
  Math.max(share * tableBytes, MIB + ENTRY_OVERHEAD_BYTES);

/** The scripts that one user has added, the oldest first. */
interface Share {
  readonly shas: Set<string>;
  bytes: number;
}

/**
 * Any user may run any script, but each is accounted to every user who added it. When the cache is
 * full, the user with the largest share loses their oldest script, so none can evict a smaller one.
 */
export class BoundedScripts<Source extends { readonly length: number }> {
  evictions = 0;
  readonly #scripts = new Map<string, { readonly source: Source; users: number }>();
  readonly #shares = new Map<string, Share>();
  readonly #maxBytes: number;
  #bytes = 0;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  get(sha: string): Source | undefined {
    return this.#scripts.get(sha)?.source;
  }

  add(user: string, sha: string, source: Source): void {
    const share = this.#shares.get(user) ?? { shas: new Set(), bytes: 0 };
    if (share.shas.has(sha)) return;
    this.#shares.set(user, share);
    const script = this.#scripts.get(sha) ?? { source, users: 0 };
    this.#scripts.set(sha, script);
    script.users++;
    share.shas.add(sha);
    this.#account(share, ENTRY_OVERHEAD_BYTES + source.length);
    while (this.#bytes > this.#maxBytes) this.#evict();
  }

  /** Each script, once for every user who added it. */
  *entries(): Iterable<readonly [user: string, sha: string, source: Source]> {
    for (const [user, { shas }] of this.#shares)
      for (const sha of shas) yield [user, sha, this.get(sha) as Source];
  }

  #evict(): void {
    const [user, share] = [...this.#shares].reduce((a, b) => (b[1].bytes > a[1].bytes ? b : a));
    const [sha = ''] = share.shas;
    const script = this.#scripts.get(sha) ?? { source: '', users: 0 };
    this.evictions++;
    share.shas.delete(sha);
    this.#account(share, -ENTRY_OVERHEAD_BYTES - script.source.length);
    if (--script.users === 0) this.#scripts.delete(sha);
    if (share.shas.size === 0) this.#shares.delete(user);
  }

  #account(share: Share, bytes: number): void {
    share.bytes += bytes;
    this.#bytes += bytes;
  }

  clear(): void {
    this.#scripts.clear();
    this.#shares.clear();
    this.#bytes = 0;
  }
}

interface LoadedScript {
  readonly source: string;
  readonly length: number;
  /** That of its latest SCRIPT LOAD. */
  time: number;
}

/** As in Redis, a client that generates scripts for EVAL does not evict those of SCRIPT LOAD. */
export class NodeScripts {
  /** A hybrid logical clock in Unix ms: the latest time of any load or flush that is known here. */
  time = 0;
  flushTime = 0;
  readonly #loaded: BoundedScripts<LoadedScript>;
  readonly #remembered: BoundedScripts<string>;
  readonly #onFlush: () => void;
  /** The evictions before the threads last dropped their copies. */
  #evictions = 0;

  constructor(onFlush: () => void, threadTableBytes = MAX_TABLE_BYTES, threads = 1) {
    const tableBytes = Math.min(threadTableBytes * Math.max(1, threads), MAX_TABLE_BYTES);
    this.#loaded = new BoundedScripts(scriptCacheBytes(1 / 4, tableBytes));
    this.#remembered = new BoundedScripts(scriptCacheBytes(1 / 16, tableBytes));
    this.#onFlush = onFlush;
  }

  get(sha: string): string | undefined {
    return this.#loaded.get(sha)?.source ?? this.#remembered.get(sha);
  }

  /**
   * For a peer that lacks a forwarded script. If only a thread still has it, that copy has to go,
   * or the client's next EVAL would not add it here again.
   */
  getForPeer(sha: string): string | undefined {
    const source = this.get(sha);
    const evictions = this.#loaded.evictions + this.#remembered.evictions;
    if (source !== undefined || evictions === this.#evictions) return source;
    this.#evictions = evictions;
    this.#onFlush();
    return undefined;
  }

  /** Returns the source for `get` and `find`, and a digit for each script for `exists`. */
  handle(request: ScriptRequest, nowMs: number): string | undefined {
    if (request.action === 'get' || request.action === 'find') return this.get(request.sha);
    if (request.action === 'exists')
      return request.shas.map((sha) => (this.get(sha) === undefined ? 0 : 1)).join('');
    const time = Math.max(nowMs, this.time + TIME_STEP_MS);
    if (request.action === 'flush') this.flush(time);
    else if (request.action === 'load') this.load(request, time);
    else if (request.action === 'remember')
      this.#remembered.add(request.user, request.sha, request.source);
    return undefined;
  }

  load({ user, sha, source }: AddedScript, time: number): void {
    if (time <= this.flushTime) return;
    this.time = Math.max(this.time, time);
    const script = this.#loaded.get(sha) ?? { source, length: source.length, time };
    script.time = Math.max(script.time, time);
    this.#loaded.add(user, sha, script);
  }

  /** Keeps only the scripts that were loaded after `time`. */
  flush(time: number): void {
    if (time <= this.flushTime) return;
    this.flushTime = time;
    this.time = Math.max(this.time, time);
    const later = [...this.#loaded.entries()].filter(([, , script]) => script.time > time);
    this.#loaded.clear();
    this.#remembered.clear();
    for (const entry of later) this.#loaded.add(...entry);
    this.#onFlush();
  }

  /** A page of the scripts of SCRIPT LOAD. */
  list(from: number, limit: number): ListedScript[] {
    const page: ListedScript[] = [];
    let at = 0;
    for (const [user, sha, { time }] of this.#loaded.entries()) {
      if (at++ >= from) page.push({ user, sha, time });
      if (page.length === limit) break;
    }
    return page;
  }
}
