/**
 * The local fast path. A frame goes to the executor unchanged if the `RouteTable` runs all its
 * requests on this node, and none needs another owner. That is nearly every frame from a
 * topology-aware client, so this code allocates nothing and reads only the requests' headers.
 */

import type { Session } from '../../../pipeline/sessions/session.js';
import { u16At, u32At } from '../../../protocol/bytes.js';
import { isCall, isRead, isReadModifyWrite, isRouted } from '../../../protocol/commands.js';
import { isLevelOne } from '../../../protocol/consistencyLevel.js';
import { valueOffsetOf } from '../../../protocol/requestReader.js';
import {
  FLAG_PEEK,
  OP_CHECK_WATERMARK,
  OP_CLEAR,
  OP_CLOCK,
  OP_GET,
  OP_INDIRECT,
  REQUEST_FLAGS_AT,
  REQUEST_HEADER_BYTES,
  REQUEST_KEY_LENGTH_AT,
  REQUEST_LEVEL_AT,
  REQUEST_OPCODE_AT,
  SIZE_AT,
} from '../../../protocol/wire.js';
import { isFutureWrite } from '../../replication/clockMonitor.js';
import type { ReplicaAccess } from '../requestContext.js';
import { pathAmong, type RouteTable } from './routeTable.js';

export type FastPathDeps = Pick<ReplicaAccess, 'view' | 'progress' | 'clock'>;

/**
 * Must run before a write is routed: a jump of the clock or the end of the lease changes which
 * writes this node may execute. Returns the Unix time in ms.
 */
export function detectTimeJumps({ clock, progress }: FastPathDeps, nowMs = clock.nowMs()) {
  progress.clocks.detectClockJump(nowMs, clock);
  progress.replicaState.checkLease(nowMs);
  return nowMs;
}

/**
 * Whether a client that chooses its owners can be right about them. Otherwise this node may have
 * lost a key's role, or still lack the writes of its last master. `detectTimeJumps` must precede.
 */
export function hasSteadyRoles({ view, progress }: Omit<FastPathDeps, 'clock'>): boolean {
  return view.isSettled && progress.replicaState.isLeaseValid;
}

/** No key of the frame may be durable. */
export function isLocalFrame(
  deps: FastPathDeps,
  routes: RouteTable,
  session: Session,
  frame: Uint8Array,
): boolean {
  const { view, progress } = deps;
  const { isPeer, tokenState, routesToMaster, choosesOwners } = session;
  if (routesToMaster || (isPeer && view.hasPrimaries)) return false;
  if (tokenState !== undefined && tokenState.unmet.length > 0) return false;
  const nowMs = detectTimeJumps(deps);
  if (choosesOwners && !hasSteadyRoles(deps)) return false;
  routes.refresh();
  const runsEveryKey = routes.runsEveryKey(session);
  const limitMs = isPeer ? nowMs + progress.clocks.maxVersionLeadMs(nowMs) : nowMs;
  const end = frame.length - REQUEST_HEADER_BYTES;
  for (let at = 0; at <= end; ) {
    const opcode = frame[at + REQUEST_OPCODE_AT] as number;
    if (opcode === OP_GET || isRouted(opcode)) {
      if (!isLevelOne(frame[at + REQUEST_LEVEL_AT] as number)) return false;
      const isLocalRead = runsEveryKey && opcode === OP_GET;
      if (!isLocalRead && !hasLocalPath(routes, session, frame, at, runsEveryKey)) return false;
    } else if (opcode === OP_CHECK_WATERMARK || opcode === OP_CLOCK || opcode === OP_INDIRECT)
      return false;
    else if (isPeer ? isFutureWrite(frame, at, limitMs) : opcode === OP_CLEAR) return false;
    const size = u32At(frame, at + SIZE_AT);
    if (size < REQUEST_HEADER_BYTES) return true;
    at += size;
  }
  return true;
}

/** Calls, peeks and malformed requests have further checks, which the general path makes. */
function hasLocalPath(
  routes: RouteTable,
  session: Session,
  frame: Uint8Array,
  at: number,
  runsEveryKey: boolean,
): boolean {
  const opcode = frame[at + REQUEST_OPCODE_AT] as number;
  const flags = u16At(frame, at + REQUEST_FLAGS_AT);
  if (isCall(opcode) || (flags & FLAG_PEEK) !== 0) return false;
  const routesToMaster = session.choosesOwners && !isRead(opcode);
  if (runsEveryKey && !routesToMaster && !isReadModifyWrite(opcode, flags)) return true;
  const keyEnd = valueOffsetOf(frame, at);
  const keyAt = keyEnd - u16At(frame, at + REQUEST_KEY_LENGTH_AT);
  const end = at + u32At(frame, at + SIZE_AT);
  if (keyAt === keyEnd || keyEnd > end || end > frame.length) return false;
  const paths = routes.pathsOf(session, frame, keyAt, keyEnd, routesToMaster);
  return pathAmong(paths, opcode, flags) === 'local';
}
