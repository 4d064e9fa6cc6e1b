/**
 * Makes up for a clear that this node has missed. It is one change for everything there was, so
 * none of the keys that are compared tells of it: what it removed elsewhere would be here still,
 * and go from here to new owners.
 */
import { timeOf } from '../../base/versionTime.js';
import { requestFrame } from '../../protocol/request.js';
import { FLAG_VERSION, OP_CLEAR } from '../../protocol/wire.js';
import { isMerged } from '../replication/said.js';
import type { Fetched, RepairDeps } from './repair.js';

/** What came of it. */
export type ClearEnd = Pick<Fetched, 'missed' | 'aheadMs'>;

function clearUpTo(version: bigint): Uint8Array {
  return requestFrame({ id: 0, opcode: OP_CLEAR, flags: FLAG_VERSION, version });
}

/** Clears this node up to where another one knows the cluster to be cleared; never throws. */
export function takeMissedClear(deps: RepairDeps, done: (end: ClearEnd) => void): void {
  const { askCleared, askOwn, nowMs, maxSkewMs = Number.POSITIVE_INFINITY } = deps;
  const end = (missed: boolean, aheadMs = Number.POSITIVE_INFINITY): void =>
    done({ missed, aheadMs });
  askCleared((version) => {
    const dueMs = timeOf(version ?? 0n) - maxSkewMs;
    if (version === undefined) end(true);
    else if (version === 0n) end(false);
    else if (dueMs > nowMs()) end(false, dueMs);
    else askOwn(clearUpTo(version), (response) => end(!isMerged(response)));
  });
}
