/**
 * Copies a collection that exceeds the largest value from one store to another, one part at a time
 * (`protocol/parts.ts`). The parts come from a snapshot, so edits do not disturb the copy.
 */

import { ignore } from '../../base/ignore.js';
import type { Task } from '../../base/task.js';
import type { SendRequest } from '../../pipeline/scan.js';
import { ask } from '../../pipeline/walk.js';
import { closeSnapshotRequest, nextPartCursor, readPartRequest } from '../../protocol/parts.js';
import { STATUS } from '../../protocol/status.js';
import { decodeReplicaResponse, mergeRequest, type ReplicaResponse } from './replicaRequests.js';

/** Returns the status of the MERGE. A key that has changed meanwhile has one item or tombstone. */
export type WritePart = (part: ReplicaResponse, isLast: boolean) => Task<number>;

/**
 * Returns the status of the write that has ended the copy. Otherwise returns NOT_FOUND if the
 * source lacks the key, BUSY if it has no free snapshot, and UNAVAILABLE if it has failed.
 */
export function* copyInParts(source: SendRequest, key: Uint8Array, write: WritePart): Task<number> {
  let cursor = 0n;
  try {
    for (;;) {
      const response = yield* ask(source, readPartRequest(key, cursor));
      if (response?.status === STATUS.BUSY) return STATUS.BUSY;
      const part = response && decodeReplicaResponse('', response);
      if (response === undefined || part === undefined || part.isOversized)
        return STATUS.UNAVAILABLE;
      if (part.version === undefined) return STATUS.NOT_FOUND;
      cursor = nextPartCursor(response);
      const status = yield* write(part, cursor === 0n);
      // The target has lost the earlier parts.
      if (status === STATUS.NOT_FOUND) return STATUS.BEHIND;
      if (status !== STATUS.OK || cursor === 0n) return status;
    }
  } finally {
    if (cursor !== 0n) source(closeSnapshotRequest(key, cursor), ignore);
  }
}

export interface ItemCopy {
  readonly key: Uint8Array;
  /** The source's response to a peek. */
  readonly item: ReplicaResponse;
  readonly source: SendRequest;
  readonly target: SendRequest;
  readonly nowMs: number;
}

/** Merges an item of any size. Returns whether the target has its version or a newer one. */
export function* copyItem(copy: ItemCopy): Task<boolean> {
  const { key, item, source, target, nowMs } = copy;
  function* write(part: ReplicaResponse): Task<number> {
    const response = yield* ask(target, mergeRequest(key, part, nowMs));
    return response?.status ?? STATUS.UNAVAILABLE;
  }
  const status = yield* item.isOversized ? copyInParts(source, key, write) : write(item);
  return status === STATUS.OK || status === STATUS.EXISTS;
}
