/**
 * The lock calls of REST and gRPC. Each is one LOCK or UNLOCK, as Orlop's client sends them, so all
 * share one queue and one sequence of tokens. The caller chooses the owner, and can therefore
 * repeat a call whose outcome is unknown, on any node.
 */
import { InvalidArgumentError } from '../../protocol/errors.js';
import {
  checkLockTtl,
  DEFAULT_LOCK_TTL_MS,
  LABEL_END,
  lockRequest,
  MAX_HOLD_MS,
  MAX_OWNER_BYTES,
  unlockRequest,
} from '../../protocol/lock.js';
import type { Request } from '../../protocol/request.js';
import { checkKey } from '../../protocol/requestBuilders.js';

export type LockAction = 'acquire' | 'renew' | 'release';

export interface LockCall {
  readonly key: Uint8Array;
  readonly owner: string;
  readonly ttlMs: number | undefined;
  readonly wait: boolean | undefined;
}

/** Two callers with one owner would both hold the lock, so one such as `worker` is refused. */
const MIN_SECRET_LENGTH = 16;
/** A waiter's place lasts no longer than its TTL, which must leave it time to ask again. */
const HOLD_SHARE = 1 / 4;

export const OWNER_RULE =
  `an optional label and "${LABEL_END}", then a random secret of at least ${MIN_SECRET_LENGTH} ` +
  `characters, such as a UUID; at most ${MAX_OWNER_BYTES} printable ASCII characters in all`;

function isOwner(owner: string): boolean {
  if (owner.length > MAX_OWNER_BYTES || /[^ -~]/.test(owner)) return false;
  return owner.length - (owner.lastIndexOf(LABEL_END) + 1) >= MIN_SECRET_LENGTH;
}

/** Throws `InvalidArgumentError`. */
export function lockCallRequest(action: LockAction, call: LockCall): Request {
  const { owner } = call;
  const key = checkKey(call.key);
  if (!isOwner(owner)) throw new InvalidArgumentError(`the owner must be ${OWNER_RULE}`);
  if (action === 'release') return unlockRequest(key, owner);
  // The default could shorten a lease without its holder's knowledge.
  if (action === 'renew' && call.ttlMs === undefined)
    throw new InvalidArgumentError('a renewal needs ttl_ms');
  const ttlMs = checkLockTtl(call.ttlMs ?? DEFAULT_LOCK_TTL_MS);
  const holdMs = Math.min(MAX_HOLD_MS, Math.ceil(HOLD_SHARE * ttlMs));
  // All calls have one attempt number, so any that is cancelled gives up the owner's place.
  const wait = call.wait ? { holdMs, attempt: 0 } : undefined;
  return lockRequest(key, owner, ttlMs, { ifPresent: action === 'renew', wait });
}
