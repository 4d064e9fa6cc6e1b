/**
 * When in doubt, forget. A resync brings a member the writes of a lost gap (`gaps.ts`), but not
 * those that this node has evicted since, tombstones included. The member would keep the values
 * that they have replaced. So this node walks the member's keys, and removes a copy there if
 *
 *   - this node lacks the key, and has evicted something in its slot that is from the gap or later,
 *   - the copy is older than the last lost write,
 *   - it was not written during the outage, when only the remote cluster may have taken it, and
 *   - its database is durable on neither side.
 *
 * A cache that is not full removes nothing. The removals are ordinary requests of a peer.
 */
import { interrupt, type Task } from '../../base/task.js';
import { firstVersionAt, versionTimeMs } from '../../base/versionTime.js';
import { hasValue } from '../../pipeline/walk.js';
import { viewOf } from '../../protocol/bytes.js';
import { firstRequest } from '../../protocol/requestReader.js';
import { FIRST_ERROR } from '../../protocol/status.js';
import { ID_AT, REQUEST_HEADER_BYTES } from '../../protocol/wire.js';
import {
  execute,
  keyOf,
  OFFER,
  offerFrame,
  requestsOf,
  type SendBatch,
  versionOf,
} from '../repair/batches.js';
import { purgeRequest, tombstoneRequest } from '../replication/replicaRequests.js';
import type { Gap } from './gaps.js';

export interface Doubt {
  readonly gap: Readonly<Gap>;
  /** The mask of the remote cluster's durable databases. */
  readonly durable: number;
  /** Whether all remote owners of a key have lost writes. */
  readonly isShared: (key: Uint8Array) => boolean;
}

export interface ForgettingDeps {
  readonly clock: { nowMs(): number };
  readonly local: SendBatch;
  readonly remote: SendBatch;
}

/** Covers the time from a write to its queue, and the resolution of the lag. */
const MARGIN_MS = 2_000;

function isInDoubt({ cutMs, upMs, lostUntilMs }: Gap, offer: Uint8Array): boolean {
  const timeMs = versionTimeMs(versionOf(offer));
  const isOfOutage = timeMs > cutMs && timeMs <= upMs;
  return timeMs <= lostUntilMs && !isOfOutage && hasValue(firstRequest(offer));
}

/** Checks a page of a member's offers, and returns the number of copies that it has removed. */
export function* forgetPage(deps: ForgettingDeps, doubt: Doubt, page: Uint8Array): Task<number> {
  const { gap, isShared } = doubt;
  const doubtful = requestsOf(page).filter((offer) => isInDoubt(gap, offer));
  // With this version, an offer counts as evicted only if a write of the gap may have been.
  const lowest = firstVersionAt(Math.max(0, Math.floor(gap.sinceMs) - MARGIN_MS));
  const offers = offerFrame(doubtful);
  for (const offer of requestsOf(offers))
    if (versionOf(offer) < lowest) viewOf(offer).setBigUint64(REQUEST_HEADER_BYTES, lowest, true);
  const verdicts = yield* executeAll(deps.local, offers);
  const removals = doubtful
    .filter((_, n) => verdicts[n] === OFFER.evicted)
    .map((offer, id) => {
      const key = keyOf(offer);
      const version = versionOf(offer);
      // A tombstone keeps the owners from handing the copy back to each other. But it also spreads
      // to an owner that has missed nothing, and whose copy is valid.
      const removal = isShared(key)
        ? tombstoneRequest(key, version, deps.clock.nowMs())
        : purgeRequest(key, version);
      viewOf(removal).setUint32(ID_AT, id, true);
      return removal;
    });
  yield* executeAll(deps.remote, Buffer.concat(removals));
  return removals.length;
}

/** Is interrupted unless every request gets a response that is no error. */
function* executeAll(send: SendBatch, frame: Uint8Array): Task<Uint8Array> {
  const statuses = yield* execute(send, frame);
  const verdicts: readonly number[] = Object.values(OFFER);
  const isAnswer = (status: number): boolean => status < FIRST_ERROR || verdicts.includes(status);
  return statuses.every(isAnswer) ? statuses : interrupt();
}
