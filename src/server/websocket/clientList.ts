/** Lists the WebSocket connections of one thread. */
import { MAX_LISTED_CLIENTS } from '../../admin/diagnostics/messages.js';
import type { Session } from '../../pipeline/session.js';
import type { Diagnostics } from '../../protocol/diagnostics.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import { Connection } from './connection.js';

/** Those that have sent the most frames come first. `nowMs` is monotonic. */
export function listClients(
  sessions: readonly (Session | undefined)[],
  nowMs: number,
): Diagnostics['clients'] {
  const connections = sessions.filter((session) => session instanceof Connection);
  const listed = connections.sort((a, b) => b.frames - a.frames).slice(0, MAX_LISTED_CLIENTS);
  return {
    total: connections.length,
    clients: listed.map(({ name, address, principal, isPeer, openedMs, frames, memoryBytes }) => ({
      name,
      address,
      user: principal instanceof ClientPrincipal ? principal.userName : null,
      kind: isPeer ? 'peer' : 'client',
      age_ms: Math.round(nowMs - openedMs),
      frames,
      buffered_bytes: memoryBytes,
    })),
  };
}
