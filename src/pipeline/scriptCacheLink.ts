/** A thread's way to the node's cache of scripts, which is `src/admin/redis/scriptCache.ts`. */

export interface AddedScript {
  readonly user: string;
  readonly sha: string;
  /** Latin-1. */
  readonly source: string;
}

/** `load` is SCRIPT LOAD, and `remember` is EVAL. Unlike `get`, `find` also asks the peers. */
export type ScriptRequest =
  | ({ readonly action: 'load' | 'remember' } & AddedScript)
  | { readonly action: 'get' | 'find'; readonly user: string; readonly sha: string }
  | { readonly action: 'exists'; readonly shas: readonly string[] }
  | { readonly action: 'flush' };

export interface ScriptCacheLink {
  readonly tableBytes?: number | undefined;
  /** Reaches `NodeScripts.handle`. */
  readonly ask: (request: ScriptRequest) => Promise<string | undefined>;
  /** In memory that the node's threads share. A thread drops its copies when the count changes. */
  readonly flushes: { readonly scriptFlushes: number };
}
