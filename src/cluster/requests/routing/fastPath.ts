/**
 * The local fast path: a frame whose requests can all be executed by this node alone goes to the
 * executor unchanged. That is nearly every frame from a topology-aware client, so this code
 * allocates nothing and looks up ownership by partition.
 */

import type { Session } from '../../../pipeline/sessions/session.js';
import { u16At, u32At } from '../../../protocol/bytes.js';
import { isRead, isReadModifyWrite, isRouted, isRoutedWrite } from '../../../protocol/commands.js';
import { isLevelOne } from '../../../protocol/consistencyLevel.js';
import {
  FIELD_BYTES,
  FLAG_PEEK,
  fieldsIn,
  OP_CHECK_WATERMARK,
  OP_CLEAR,
  OP_CLOCK,
  OP_GET,
  OP_INDIRECT,
  OP_READ_CALL,
  REQUEST_FLAGS_AT,
  REQUEST_HEADER_BYTES,
  REQUEST_KEY_LENGTH_AT,
  REQUEST_LEVEL_AT,
  REQUEST_OPCODE_AT,
  SIZE_AT,
} from '../../../protocol/wire.js';
import type { ClusterView } from '../../../topology/view.js';
import { isFutureWrite } from '../../replication/clockMonitor.js';
import type { ReplicationProgress } from '../../replication/replicationProgress.js';
import type { KeyRequest } from '../keyRequest.js';
import type { OwnerSets } from '../quorum/ownerSets.js';
import type { ReplicaAccess } from '../quorum/quorumRead.js';

export type FastPathDeps = Pick<ReplicaAccess, 'view' | 'progress' | 'clock'>;

/**
 * Must run before a write is routed: a jump of the clock or the end of the lease changes which
 * writes this node may execute. Returns the Unix time in ms.
 */
export function detectTimeJumps({ clock, progress }: FastPathDeps, nowMs = clock.nowMs()) {
  progress.detectClockJump(nowMs, clock);
  progress.replicaState.checkLease(nowMs);
  return nowMs;
}

/**
 * The common case of `routeMultiMaster` above level `one`: any owner may coordinate the request,
 * and this node is one. Such a request is routed again after each wait, and this check does not
 * hash its key again. The key must not be durable.
 */
export function isCoordinatedHere(
  { view, progress }: Pick<FastPathDeps, 'view' | 'progress'>,
  ownerSets: OwnerSets,
  request: KeyRequest,
): boolean {
  if (view.hasPrimaries || request.level === 'one' || request.routesToMaster) return false;
  const mayRunHere = request.isRead
    ? !progress.replicaState.isReadOnly
    : !(isReadModifyWrite(request.opcode, request.flags) || progress.cannotWrite);
  return mayRunHere && ownerSets.ofRequest(request).isHeld;
}

/** Whether this node is a replica of every key. */
export function ownsAllKeys({ placement, previousPlacement, selfIndex }: ClusterView): boolean {
  const members = placement?.members ?? [];
  const owners = members.filter(({ weight }) => weight > 0).length;
  const isOwner = (members[selfIndex]?.weight ?? 0) > 0;
  return isOwner && previousPlacement === undefined && placement?.copies === owners;
}

/**
 * Whether a client that chooses its owners can be right about them. Otherwise this node may have
 * lost a key's role, or still lack the writes of its last master. `detectTimeJumps` must precede.
 */
export function hasSteadyRoles({ view, progress }: Omit<FastPathDeps, 'clock'>): boolean {
  return view.isSettled && progress.replicaState.isLeaseValid;
}

/** `ownsAll` is the result of `ownsAllKeys`. No key of the frame may be durable. */
export function isLocalFrame(
  deps: FastPathDeps,
  { isPeer, tokenState, routesToMaster, choosesOwners }: Session,
  frame: Uint8Array,
  ownsAll: boolean,
): boolean {
  const { view, progress } = deps;
  if (routesToMaster || progress.replicaState.isReadOnly) return false;
  if (choosesOwners) {
    progress.replicaState.checkLease(deps.clock.nowMs());
    if (!hasSteadyRoles(deps)) return false;
  }
  const hasUnmetWatermarks = tokenState !== undefined && tokenState.unmet.length > 0;
  const { hasPrimaries } = view;
  // Reads do not depend on the time, and checking the clock costs more than all the rest.
  const from =
    hasPrimaries || hasUnmetWatermarks ? 0 : skipLocalReads(view, frame, isPeer || ownsAll);
  if (from === frame.length) return true;
  const nowMs = detectTimeJumps(deps);
  if (hasPrimaries)
    return !isPeer && !hasUnmetWatermarks && isLocalWithPrimaries(view, progress, frame);
  const { isSkewExceeded } = progress;
  const limitMs = isPeer ? nowMs + progress.maxVersionLeadMs(nowMs) : nowMs;
  const end = frame.length - REQUEST_HEADER_BYTES;
  for (let at = from; at <= end; ) {
    const opcode = frame[at + REQUEST_OPCODE_AT] as number;
    if (isRouted(opcode)) {
      if (hasUnmetWatermarks || opcode === OP_READ_CALL || !isBlind(frame, at, opcode))
        return false;
      const needsMaster = choosesOwners && !isRead(opcode);
      if (needsMaster && !canServeAlone(view, frame, at, true)) return false;
      if (!needsMaster && !isLocalReplica(view, frame, at, isPeer || ownsAll)) return false;
    } else if (opcode === OP_CHECK_WATERMARK || opcode === OP_CLOCK || opcode === OP_INDIRECT)
      return false;
    else if (isPeer ? isFutureWrite(frame, at, limitMs) : opcode === OP_CLEAR) return false;
    if (isSkewExceeded && isRoutedWrite(opcode)) return false;
    const size = u32At(frame, at + SIZE_AT);
    if (size < REQUEST_HEADER_BYTES) return true;
    at += size;
  }
  return true;
}

/** Returns the offset of the first request that is not a GET of a local key. */
function skipLocalReads(view: ClusterView, frame: Uint8Array, holdsAll: boolean): number {
  let at = 0;
  while (at + REQUEST_HEADER_BYTES <= frame.length && frame[at + REQUEST_OPCODE_AT] === OP_GET) {
    const size = u32At(frame, at + SIZE_AT);
    if (size < REQUEST_HEADER_BYTES || !isLocalReplica(view, frame, at, holdsAll)) break;
    at += size;
  }
  return at;
}

/** Multi-master: whether the request has level `one` and this node holds its key. */
function isLocalReplica(
  view: ClusterView,
  frame: Uint8Array,
  at: number,
  holdsAll: boolean,
): boolean {
  return holdsAll ? hasLevelOne(frame, at) : canServeAlone(view, frame, at);
}

function hasLevelOne(frame: Uint8Array, at: number): boolean {
  return isLevelOne(frame[at + REQUEST_LEVEL_AT] as number);
}

function isBlind(frame: Uint8Array, at: number, opcode: number): boolean {
  return !isReadModifyWrite(opcode, u16At(frame, at + REQUEST_FLAGS_AT));
}

/** The check for a client's frame under primary-replica or chain replication. */
function isLocalWithPrimaries(
  view: ClusterView,
  progress: ReplicationProgress,
  frame: Uint8Array,
): boolean {
  if (!progress.replicaState.isLeaseValid) return false;
  const { isSkewExceeded } = progress;
  const isChain = view.topology?.strategy === 'chain';
  const end = frame.length - REQUEST_HEADER_BYTES;
  for (let at = 0; at <= end; ) {
    const opcode = frame[at + REQUEST_OPCODE_AT] as number;
    const isWrite = isRoutedWrite(opcode);
    if (opcode === OP_CHECK_WATERMARK || opcode === OP_CLOCK || opcode === OP_CLEAR) return false;
    if (opcode === OP_READ_CALL || (isSkewExceeded && isWrite)) return false;
    // The response to a chain write has to be held.
    if (isWrite && isChain) return false;
    if (isRouted(opcode) && !canServeAlone(view, frame, at)) return false;
    const size = u32At(frame, at + SIZE_AT);
    if (size < REQUEST_HEADER_BYTES) return true;
    at += size;
  }
  return true;
}

/** Whether the request needs no other node, and this node has its key and the required role. */
function canServeAlone(
  view: ClusterView,
  frame: Uint8Array,
  at: number,
  asMaster = false,
): boolean {
  const flags = u16At(frame, at + REQUEST_FLAGS_AT);
  if (!hasLevelOne(frame, at) || (flags & FLAG_PEEK) !== 0) return false;
  const keyAt = at + REQUEST_HEADER_BYTES + FIELD_BYTES * fieldsIn(flags);
  const keyEnd = keyAt + u16At(frame, at + REQUEST_KEY_LENGTH_AT);
  const end = at + u32At(frame, at + SIZE_AT);
  // Malformed: leave it to the slow path and the core.
  if (keyEnd === keyAt || keyEnd > end || end > frame.length) return false;
  if (asMaster) return view.actsAsMasterOf(frame, keyAt, keyEnd);
  if (!view.hasPrimaries) return view.holds(frame, keyAt, keyEnd);
  const role = isRead(frame[at + REQUEST_OPCODE_AT] as number) ? 'read' : 'write';
  return view.canServe(role, frame, keyAt, keyEnd);
}
