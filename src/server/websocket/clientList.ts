/** Lists the connections of one thread, except those of HTTP, and the API keys that it sees. */
import { MAX_LISTED_CLIENTS } from '../../admin/diagnostics/messages.js';
import type { Session } from '../../pipeline/sessions/session.js';
import type { ApiKeyUse, Diagnostics } from '../../protocol/http/diagnostics.js';
import type { ApiKey } from '../../security/authenticator.js';

/** Those that have sent the most frames come first. `nowMs` is monotonic. */
export function listClients(
  sessions: readonly (Session | undefined)[],
  nowMs: number,
): Diagnostics['clients'] {
  const clients = sessions.flatMap((session) => session?.describe(nowMs) ?? []);
  clients.sort((a, b) => b.frames - a.frames);
  const peer_links = clients.filter(({ kind }) => kind === 'peer').length;
  return { total: clients.length, peer_links, clients: clients.slice(0, MAX_LISTED_CLIENTS) };
}

export function listKeyUses(
  keys: readonly ApiKey[],
  sessions: readonly (Session | undefined)[],
): ApiKeyUse[] {
  const counts = new Map<string | undefined, number>();
  for (const { key_id } of sessions.flatMap((session) => session?.describe(0) ?? []))
    counts.set(key_id, (counts.get(key_id) ?? 0) + 1);
  return keys.map(({ id, lastUsedMs }) => {
    return { id, last_used_ms: lastUsedMs || null, connections: counts.get(id) ?? 0 };
  });
}
