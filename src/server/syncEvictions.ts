/**
 * Serves SYNC_EVICTIONS, which ends a scan whose keys the client deletes. No scan lists an evicted
 * key, so the response waits until the next start would not load such a key from the log.
 */
import type { AdminHandler } from '../admin/operations.js';
import type { Session } from '../pipeline/sessions/session.js';
import type { Service } from '../pipeline/stages/services.js';
import type { StatusError } from '../protocol/errors.js';
import { STATUS } from '../protocol/status.js';
import { OP_SYNC_EVICTIONS } from '../protocol/wire.js';

/** A session with this many waiting requests gets BUSY. */
const MAX_WAITING = 1024;

export function syncEvictionsService(handleAdmin: AdminHandler): Service {
  const waiting = new WeakMap<Session, number>();
  return {
    opcodes: [OP_SYNC_EVICTIONS],
    handle(session, { id, opcode }) {
      const respond = (status: number): void => session.respond({ id, opcode, status });
      const count = (change: number) => waiting.set(session, (waiting.get(session) ?? 0) + change);
      if (waiting.get(session) === MAX_WAITING) return respond(STATUS.BUSY);
      count(1);
      void handleAdmin('syncEvictions', null)
        .then(
          () => respond(STATUS.OK),
          ({ status }: StatusError) => respond(status),
        )
        .finally(() => count(-1));
    },
  };
}
