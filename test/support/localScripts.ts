import { NodeScripts } from '../../src/admin/redis/scriptCache.js';
import { ThreadScripts } from '../../src/redis/scripting/threadScripts.js';

/** The cache of scripts of a node that has one thread, and never flushes it. */
export function localScripts(): ThreadScripts {
  const scripts = new NodeScripts(() => {});
  const flushes = { scriptFlushes: 0 };
  return new ThreadScripts({ ask: async (request) => scripts.handle(request, 0), flushes });
}
