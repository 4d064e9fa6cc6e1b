/**
 * A node that cannot hold a value must not go on serving the one that it has replaced. So it gets a
 * tombstone one version below the refused write, which removes every older copy. Repair may spread
 * that tombstone, but it loses to the write wherever that has been applied.
 *
 * A durable database drops less. It keeps the older copy while it only lacks memory, and it keeps a
 * collection: the next push would begin a new one, which would replace the sender's elements.
 */
import { collectionTypeOf } from '../../protocol/collections.js';
import { isEarlyPart } from '../../protocol/parts.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { NO_SPACE_STATUSES, STATUS } from '../../protocol/status.js';
import { FLAG_TOMBSTONE, FLAG_VERSION, OP_MERGE, TYPE_MASK } from '../../protocol/wire.js';
import { tombstoneRequest } from './replicaRequests.js';

export interface RefusalDeps {
  readonly clock: { nowMs(): number };
  /** Whether the receiver keeps the key in a durable database. */
  readonly isDurable?: ((key: Uint8Array) => boolean) | undefined;
}

/** Whether a merge has failed because the receiver cannot hold its value. */
export function isRefusal(status: number): boolean {
  return status === STATUS.TOO_LARGE || NO_SPACE_STATUSES.includes(status);
}

export interface RefusedWrite {
  readonly key: Uint8Array;
  readonly version: bigint;
  readonly encoding: number;
  readonly status: number;
}

/** The merge that removes the copies before a refused write, or undefined if they have to stay. */
export function removalBefore(
  { clock, isDurable }: RefusalDeps,
  { key, version, encoding, status }: RefusedWrite,
): Uint8Array | undefined {
  const isCollection = collectionTypeOf(encoding & TYPE_MASK) !== undefined;
  const staysIfDurable = isCollection || status !== STATUS.TOO_LARGE;
  if (version === 0n || (staysIfDurable && isDurable?.(key))) return undefined;
  return tombstoneRequest(key, version - 1n, clock.nowMs());
}

/**
 * The removals for a frame of which some write was refused. Those for its other writes have no
 * effect. An early part replaces nothing yet, unless it is from the copy of a stored collection.
 */
export function removalsFor(
  deps: RefusalDeps,
  frame: Uint8Array,
  status: number,
  isCopy: boolean,
): Uint8Array[] {
  const removals: Uint8Array[] = [];
  for (const write = new RequestReader(frame); write.next(); ) {
    if (write.opcode !== OP_MERGE || write.flags & FLAG_TOMBSTONE) continue;
    if (!isCopy && isEarlyPart(write.encoding, write.end - write.valueAt)) continue;
    const version = write.field(FLAG_VERSION) ?? 0n;
    const removal = removalBefore(deps, {
      key: write.key(),
      version,
      encoding: write.encoding,
      status,
    });
    if (removal !== undefined) removals.push(removal);
  }
  return removals;
}
