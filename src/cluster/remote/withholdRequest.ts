/**
 * The WITHHOLD request, by which a node of a remote cluster has this node hide its older items from
 * clients (`assembly/memory/withholding.ts`). The sender repeats it until it has removed those that
 * its lost writes may have replaced. It ends otherwise, so neither side keeps any state for it:
 * once the link is down, the clusters serve their own copies, as in any outage.
 *
 * VERSION has the time of the last lost write, and LIMIT the mask of the databases. Without them,
 * the request only asks. The response is BUSY while items are withheld.
 */
import type { Clock } from '../../base/clock.js';
import { ALL_DATABASES } from '../../base/databases.js';
import { firstVersionAt, versionTimeMs } from '../../base/versionTime.js';
import type { Service } from '../../pipeline/stages/services.js';
import { requestFrame } from '../../protocol/request.js';
import { STATUS } from '../../protocol/status.js';
import { FLAG_LIMIT, FLAG_VERSION, OP_WITHHOLD } from '../../protocol/wire.js';
import type { Store } from '../../store/store.js';
import type { LostGap } from './forgetting.js';

export interface WithholdDeps {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly store: Pick<Store, 'withhold' | 'withheldUntilMs'>;
}

export const WITHHOLD_INTERVAL_MS = 500;
/** Leaves time for a request that waits behind replicated writes. */
const WITHHOLD_MS = 3_000;

export function withholdRequest(doubt?: Pick<LostGap, 'lostUntilMs' | 'databases'>): Uint8Array {
  const fields = doubt && {
    flags: FLAG_VERSION | FLAG_LIMIT,
    version: firstVersionAt(Math.floor(doubt.lostUntilMs)),
    limit: doubt.databases,
  };
  return requestFrame({ id: 0, opcode: OP_WITHHOLD, ...fields });
}

export function withholdService({ clock, store }: WithholdDeps): Service {
  return {
    opcodes: [OP_WITHHOLD],
    handle(session, request) {
      const { id, opcode } = request;
      const version = request.field(FLAG_VERSION);
      const databases = Number(request.field(FLAG_LIMIT) ?? 0n) & ALL_DATABASES;
      const nowMs = Math.floor(clock.nowMs());
      if (session.isPeer && version !== undefined)
        store.withhold(versionTimeMs(version), databases, nowMs + WITHHOLD_MS);
      const state = nowMs < store.withheldUntilMs ? STATUS.BUSY : STATUS.OK;
      const status = session.isPeer ? state : STATUS.FORBIDDEN;
      session.respond({ id, opcode, status });
    },
  };
}
