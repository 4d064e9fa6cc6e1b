/** One thread's copies of the scripts in the node's cache. */
import { BoundedScripts, scriptCacheBytes } from '../../admin/redis/scriptCache.js';
import { asBuffer } from '../../base/asBuffer.js';
import { BytesMemo } from '../../base/bytesMemo.js';
import type { AddedScript, ScriptCacheLink } from '../../pipeline/scriptCacheLink.js';
import { SHA_DIGITS, sha1Of, shaIn } from './scriptSource.js';

const MAX_MEMOIZED_SOURCE_BYTES = 16 * 1024;

const byLink = new WeakMap<ScriptCacheLink, ThreadScripts>();

export class ScriptCopies extends BoundedScripts<Buffer> {
  /** Some of them, by the argument of EVALSHA and of EVAL. */
  readonly #byDigits = new BytesMemo<Buffer>(SHA_DIGITS, 4);
  readonly #bySource = new BytesMemo<Buffer>(MAX_MEMOIZED_SOURCE_BYTES);

  /** Like `get`, for the argument `bytes[at, end)`, which is a SHA-1 or else a source. */
  find(isSha: boolean, bytes: Uint8Array, at: number, end: number, view?: DataView) {
    const memo = isSha ? this.#byDigits : this.#bySource;
    const known = memo.get(bytes, at, end, view);
    if (known !== undefined) return known;
    const source = this.get((isSha ? shaIn : sha1Of)(asBuffer(bytes.subarray(at, end))));
    return source && memo.set(bytes, at, end, source);
  }

  override add(user: string, sha: string, source: Buffer): void {
    super.add(user, sha, source);
    // Adding a script may have evicted others.
    this.#byDigits.clear();
    this.#bySource.clear();
  }
}

export class ThreadScripts {
  readonly #deps: ScriptCacheLink;
  #copies: ScriptCopies | undefined;
  #flushes = 0;

  /** A thread's ports and its runner of calls share their copies. */
  static of(link: ScriptCacheLink): ThreadScripts {
    const scripts = byLink.get(link) ?? new ThreadScripts(link);
    byLink.set(link, scripts);
    return scripts;
  }

  constructor(deps: ScriptCacheLink) {
    this.#deps = deps;
  }

  /** The scripts that this thread has copied since the latest flush. */
  get copies(): ScriptCopies {
    const flushes = this.#deps.flushes.scriptFlushes;
    if (flushes !== this.#flushes) this.#copies = undefined;
    this.#copies ??= new ScriptCopies(scriptCacheBytes(1 / 16, this.#deps.tableBytes));
    this.#flushes = flushes;
    return this.#copies;
  }

  async fetch(
    user: string,
    sha: string,
    action: 'get' | 'find' = 'get',
  ): Promise<string | undefined> {
    const flushes = this.#deps.flushes.scriptFlushes;
    const source = await this.#deps.ask({ action, user, sha });
    if (source !== undefined) this.#keep({ user, sha, source }, flushes);
    return source;
  }

  async add(action: 'load' | 'remember', script: AddedScript): Promise<void> {
    const flushes = this.#deps.flushes.scriptFlushes;
    await this.#deps.ask({ action, ...script });
    this.#keep(script, flushes);
  }

  async exist(shas: readonly string[]): Promise<boolean[]> {
    const digits = await this.#deps.ask({ action: 'exists', shas });
    return shas.map((sha, at) => digits?.[at] === '1' || this.copies.get(sha) !== undefined);
  }

  async flush(): Promise<void> {
    await this.#deps.ask({ action: 'flush' });
  }

  /** A response that a flush has overtaken is not kept. */
  #keep({ user, sha, source }: AddedScript, flushesAtRequest: number): void {
    const { copies } = this;
    // Node's pool would keep more memory alive than is counted.
    if (this.#flushes === flushesAtRequest)
      copies.add(user, sha, Buffer.alloc(source.length, source, 'latin1'));
  }
}
