/** Lists the connections of one thread, except those of HTTP. */
import { MAX_LISTED_CLIENTS } from '../../admin/diagnostics/messages.js';
import type { Session } from '../../pipeline/sessions/session.js';
import type { Diagnostics } from '../../protocol/http/diagnostics.js';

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
