/** The requests LOCK and UNLOCK of the strong keyspace (`docs/reference/wire.md`). */
import type { Key } from './apiTypes.js';
import { InvalidArgumentError } from './errors.js';
import { newRequest, type Request } from './request.js';
import {
  FLAG_CURSOR,
  FLAG_IF_PRESENT,
  FLAG_LIMIT,
  FLAG_TTL,
  FLAG_WITH_META,
  NAMESPACE_STRONG,
  OP_LOCK,
  OP_UNLOCK,
} from './wire.js';

export const DEFAULT_LOCK_TTL_MS = 15_000;
export const MIN_LOCK_TTL_MS = 1_000;
export const MAX_LOCK_TTL_MS = 86_400_000;
export const MAX_OWNER_BYTES = 64;
/** Ends the part of an owner that others may see. The rest is the owner's secret. */
export const LABEL_END = '/';
/** A node holds the response to a waiter for at most this long. The waiter then asks again. */
export const MAX_HOLD_MS = 1_000;
/** A waiter that has not asked for this long, or for the TTL of its lock, has gone. */
export const WAITER_TTL_MS = 5_000;
/** A node that may have forgotten locks grants none for this long (`leaseLedger.ts`). */
export const LOCK_GRACE_MS = DEFAULT_LOCK_TTL_MS;

export function checkLockTtl(ttlMs: number): number {
  if (ttlMs >= MIN_LOCK_TTL_MS && ttlMs <= MAX_LOCK_TTL_MS) return ttlMs;
  throw new InvalidArgumentError('the ttl of a lock must be between 1 second and 1 day');
}

export interface LockRequestOptions {
  /** Only renews the lease or the place in the queue that the owner already has. */
  readonly ifPresent?: boolean;
  /** Queues the owner if the lock is taken. `attempt` tells its requests apart. */
  readonly wait?: { readonly holdMs: number; readonly attempt: number } | undefined;
}

export function lockRequest(
  key: Key,
  owner: string,
  ttlMs: number,
  { ifPresent = false, wait }: LockRequestOptions = {},
): Request {
  const flags = FLAG_TTL | FLAG_WITH_META | (ifPresent ? FLAG_IF_PRESENT : 0);
  const request = ownerRequest(
    OP_LOCK,
    key,
    owner,
    wait ? flags | FLAG_LIMIT | FLAG_CURSOR : flags,
  );
  request.ttlMs = ttlMs;
  request.limit = wait?.holdMs;
  request.cursor = wait && BigInt(wait.attempt);
  return request;
}

/** With `attempt`, it only drops a waiter whose latest request had that number. */
export function unlockRequest(key: Key, owner: string | Uint8Array, attempt?: bigint): Request {
  const request = ownerRequest(OP_UNLOCK, key, owner, attempt === undefined ? 0 : FLAG_CURSOR);
  request.cursor = attempt;
  return request;
}

function ownerRequest(opcode: number, key: Key, owner: string | Uint8Array, flags: number) {
  const request = newRequest(opcode, key, flags);
  request.namespace = NAMESPACE_STRONG;
  request.value = owner;
  return request;
}

export function isLockOpcode(opcode: number): boolean {
  return opcode === OP_LOCK || opcode === OP_UNLOCK;
}

/** Whether a node may hold the response to this request until a lock is granted. */
export function isLockWait(opcode: number, flags: number): boolean {
  return opcode === OP_LOCK && (flags & FLAG_LIMIT) !== 0;
}
