/**
 * A node that cannot hold a value must not go on serving the one that it has replaced. So it gets a
 * tombstone one version below the refused write, which removes every older copy. Repair may spread
 * that tombstone, but it loses to the write wherever that has been applied.
 */
import { isEarlyPart } from '../../protocol/parts.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { NO_SPACE_STATUSES, STATUS } from '../../protocol/status.js';
import { FLAG_TOMBSTONE, FLAG_VERSION, OP_MERGE } from '../../protocol/wire.js';
import { tombstoneRequest } from './replicaRequests.js';

export interface RefusalDeps {
  readonly clock: { nowMs(): number };
  /** Whether the receiver keeps the key in a durable database, whose keys are never dropped. */
  readonly isDurable?: ((key: Uint8Array) => boolean) | undefined;
}

/** Whether a merge has failed because the receiver cannot hold its value. */
export function isRefusal(status: number): boolean {
  return status === STATUS.TOO_LARGE || NO_SPACE_STATUSES.includes(status);
}

/** The merge that removes the copies before `version`, or undefined if they have to stay. */
export function removalBefore(
  { clock, isDurable }: RefusalDeps,
  key: Uint8Array,
  version: bigint,
): Uint8Array | undefined {
  if (version === 0n || isDurable?.(key)) return undefined;
  return tombstoneRequest(key, version - 1n, clock.nowMs());
}

/**
 * The removals for a frame of which some write was refused. Those for its other writes have no
 * effect. An early part replaces nothing yet, unless it is from the copy of a stored collection.
 */
export function removalsFor(deps: RefusalDeps, frame: Uint8Array, isCopy: boolean): Uint8Array[] {
  const removals: Uint8Array[] = [];
  for (const write = new RequestReader(frame); write.next(); ) {
    if (write.opcode !== OP_MERGE || write.flags & FLAG_TOMBSTONE) continue;
    if (!isCopy && isEarlyPart(write.encoding, write.end - write.valueAt)) continue;
    const removal = removalBefore(deps, write.key(), write.field(FLAG_VERSION) ?? 0n);
    if (removal !== undefined) removals.push(removal);
  }
  return removals;
}
