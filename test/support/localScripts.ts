import { NodeScripts } from '../../src/admin/redis/scriptCache.js';
import type { ScriptCacheLink } from '../../src/pipeline/scriptCacheLink.js';

/** The cache of scripts of a node that has one thread, and never flushes it. */
export function localScripts(): ScriptCacheLink {
  const scripts = new NodeScripts(() => {});
  return { ask: async (request) => scripts.handle(request, 0), flushes: { scriptFlushes: 0 } };
}
