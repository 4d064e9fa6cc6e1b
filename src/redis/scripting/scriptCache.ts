/**
 * The sources of scripts by their SHA-1, for EVALSHA. The main thread has the node's cache, and
 * every other thread keeps copies of the scripts that its clients use. Sources are Latin-1.
 */
import { MIB } from '../../base/sizes.js';

/** The memory of an entry besides its source. */
const ENTRY_OVERHEAD_BYTES = 256;

/** Evicts the script that was added first. */
class BoundedScripts {
  readonly #sources = new Map<string, string>();
  readonly #maxBytes: number;
  #bytes = 0;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  get(sha: string): string | undefined {
    return this.#sources.get(sha);
  }

  add(sha: string, source: string): void {
    if (this.#sources.has(sha)) return;
    this.#sources.set(sha, source);
    this.#bytes += ENTRY_OVERHEAD_BYTES + source.length;
    for (const [oldest, { length }] of this.#sources) {
      if (this.#bytes <= this.#maxBytes) break;
      this.#sources.delete(oldest);
      this.#bytes -= ENTRY_OVERHEAD_BYTES + length;
    }
  }

  clear(): void {
    this.#sources.clear();
    this.#bytes = 0;
  }
}

/** `load` is SCRIPT LOAD, and `remember` is EVAL. */
export type ScriptRequest =
  | { readonly action: 'load' | 'remember'; readonly sha: string; readonly source: string }
  | { readonly action: 'get'; readonly sha: string }
  | { readonly action: 'exists'; readonly shas: readonly string[] }
  | { readonly action: 'flush' };

/** As in Redis, a client that generates scripts for EVAL does not evict those of SCRIPT LOAD. */
export class NodeScripts {
  readonly #loaded = new BoundedScripts(16 * MIB);
  readonly #remembered = new BoundedScripts(4 * MIB);

  #get(sha: string): string | undefined {
    return this.#loaded.get(sha) ?? this.#remembered.get(sha);
  }

  /** Returns the source for `get`, and a digit for each script for `exists`. */
  handle(request: ScriptRequest): string | undefined {
    if (request.action === 'get') return this.#get(request.sha);
    if (request.action === 'exists')
      return request.shas.map((sha) => (this.#get(sha) === undefined ? 0 : 1)).join('');
    if (request.action === 'flush') {
      this.#loaded.clear();
      this.#remembered.clear();
    } else {
      const scripts = request.action === 'load' ? this.#loaded : this.#remembered;
      scripts.add(request.sha, request.source);
    }
    return undefined;
  }
}

export interface ThreadScriptsDeps {
  /** Reaches `NodeScripts.handle`. */
  readonly ask: (request: ScriptRequest) => Promise<string | undefined>;
  /** In memory that the node's threads share. A thread drops its copies when the count changes. */
  readonly flushes: { readonly scriptFlushes: number; countScriptFlush(): void };
}

export class ThreadScripts {
  readonly #deps: ThreadScriptsDeps;
  readonly #copies = new BoundedScripts(4 * MIB);
  #flushes = 0;

  constructor(deps: ThreadScriptsDeps) {
    this.#deps = deps;
  }

  /** Looks only at this thread's copies. */
  peek(sha: string): string | undefined {
    return this.#currentCopies().get(sha);
  }

  async fetch(sha: string): Promise<string | undefined> {
    const flushes = this.#deps.flushes.scriptFlushes;
    const source = await this.#deps.ask({ action: 'get', sha });
    if (source !== undefined) this.#keep(sha, source, flushes);
    return source;
  }

  async add(action: 'load' | 'remember', sha: string, source: string): Promise<void> {
    const flushes = this.#deps.flushes.scriptFlushes;
    await this.#deps.ask({ action, sha, source });
    this.#keep(sha, source, flushes);
  }

  async exist(shas: readonly string[]): Promise<boolean[]> {
    const digits = await this.#deps.ask({ action: 'exists', shas });
    return shas.map((sha, at) => digits?.[at] === '1' || this.peek(sha) !== undefined);
  }

  async flush(): Promise<void> {
    await this.#deps.ask({ action: 'flush' });
    this.#deps.flushes.countScriptFlush();
  }

  /** A response that a flush has overtaken is not kept. */
  #keep(sha: string, source: string, flushesAtRequest: number): void {
    const copies = this.#currentCopies();
    if (this.#flushes === flushesAtRequest) copies.add(sha, source);
  }

  #currentCopies(): BoundedScripts {
    const flushes = this.#deps.flushes.scriptFlushes;
    if (flushes !== this.#flushes) this.#copies.clear();
    this.#flushes = flushes;
    return this.#copies;
  }
}
