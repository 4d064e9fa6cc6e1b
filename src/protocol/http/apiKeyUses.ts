import type { ApiKeyUse } from './diagnostics.js';

/** Combines the lists of several threads or nodes. The most recently used key comes first. */
export function combineKeyUses(reports: readonly { keys: readonly ApiKeyUse[] }[]): ApiKeyUse[] {
  const uses = new Map<string, ApiKeyUse>();
  for (const { id, last_used_ms, connections } of reports.flatMap(({ keys }) => keys)) {
    const known = uses.get(id);
    uses.set(id, {
      id,
      last_used_ms: Math.max(last_used_ms ?? 0, known?.last_used_ms ?? 0) || null,
      connections: connections + (known?.connections ?? 0),
    });
  }
  return [...uses.values()].sort((a, b) => (b.last_used_ms ?? 0) - (a.last_used_ms ?? 0));
}
