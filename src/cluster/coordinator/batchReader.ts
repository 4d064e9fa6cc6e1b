/**
 * Collects a thread's reads at `quorum` and `all` into batches (`readBatch.ts`). The reads of one
 * tick share a batch if they have the same owners, level and timeout, whichever frames and sessions
 * they came from.
 */
import type { Session } from '../../pipeline/session.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import {
  FLAG_NO_VALUE,
  FLAG_WITH_META,
  LEVEL_ALL,
  LEVEL_QUORUM,
  OP_GET,
} from '../../protocol/wire.js';
import { type OwnerSet, OwnerSets } from './ownerSets.js';
import { ReadBatch, type ReadBatchDeps } from './readBatch.js';

/** The longest time for which a batch is waited for before its reads fall back. */
const MAX_WAIT_MS = 250;
const READ_FLAGS = FLAG_WITH_META | FLAG_NO_VALUE;

export class BatchReader {
  readonly #deps: ReadBatchDeps;
  readonly #ownerSets: OwnerSets;
  /** The batches that start at the end of this tick, the newest first. */
  #open = new Map<OwnerSet, ReadBatch[]>();
  #unfinished = 0;

  constructor(deps: ReadBatchDeps, ownerSets = new OwnerSets(deps)) {
    this.#deps = deps;
    this.#ownerSets = ownerSets;
  }

  get idle(): boolean {
    return this.#unfinished === 0;
  }

  /**
   * Takes over the reader's current request, if it is a GET above level `one` that this node
   * coordinates and the session's memory budget has room. Otherwise returns false.
   *
   * Later, exactly one of two things happens: the read is responded to (or its session has closed)
   * and `done` is called, or the read and `done` are passed to `fallBack`.
   */
  add(session: Session, frame: Uint8Array, request: RequestReader, done?: () => void): boolean {
    const { opcode, level, flags, keyAt, valueAt } = request;
    if (opcode !== OP_GET || (level !== LEVEL_QUORUM && level !== LEVEL_ALL)) return false;
    if ((flags & ~READ_FLAGS) !== 0 || keyAt === valueAt) return false;
    // The nodes that executed the token's writes have to be read too.
    if (session.tokenState !== undefined && session.tokenState.unmet.length > 0) return false;
    const { view } = this.#deps;
    const owners = this.#ownerSets.of(frame, keyAt, valueAt);
    const isCoordinator = view.hasPrimaries
      ? view.topology?.strategy !== 'chain' && view.canServe('read', frame, keyAt, valueAt)
      : owners.isHeld;
    if (!isCoordinator) return false;
    const batch = this.#batchFor(owners, level, waitMsFor(request.deadlineMs));
    return batch.add(session, frame, request, done);
  }

  #batchFor(owners: OwnerSet, level: number, waitMs: number): ReadBatch {
    const batches = this.#open.get(owners) ?? [];
    for (const batch of batches) {
      if (batch.level === level && batch.waitMs === waitMs && !batch.isFull) return batch;
    }
    if (this.#open.size === 0) this.#deps.timers.soon(() => this.#startAll());
    const ownerSets = this.#ownerSets;
    const onFinished = (): void => void this.#unfinished--;
    const batch = new ReadBatch(this.#deps, { ownerSets, owners, level, waitMs, onFinished });
    this.#unfinished++;
    this.#open.set(owners, [batch, ...batches]);
    return batch;
  }

  #startAll(): void {
    const open = this.#open;
    this.#open = new Map();
    for (const batches of open.values()) for (const batch of batches.reverse()) batch.start();
  }
}

/**
 * Leaves at least half of a request's deadline (0 for none) to the fallback. Rounding down to a few
 * values lets requests with different deadlines share a batch.
 */
function waitMsFor(deadlineMs: number): number {
  let waitMs = MAX_WAIT_MS;
  while (deadlineMs > 0 && 2 * waitMs > deadlineMs) waitMs >>= 1;
  return waitMs;
}
