/** The requests of leases, and the response to LEASE (`docs/reference/wire.md`). */
import type { Key } from './apiTypes.js';
import { errorOfStatus } from './errors.js';
import { newRequest, type Request } from './request.js';
import type { ResponseReader } from './responseReader.js';
import { STATUS } from './status.js';
import {
  FLAG_IF_PRESENT,
  FLAG_NO_VALUE,
  FLAG_TTL,
  FLAG_VERSION,
  OP_FILL,
  OP_LEASE,
} from './wire.js';

export type LeaseResult<T> =
  | { readonly kind: 'value'; readonly entry: T }
  | { readonly kind: 'granted' | 'held'; readonly version: bigint; readonly remainingMs: number };

function requestOf(opcode: number, key: Key, flags: number, version: bigint, ttlMs?: number) {
  const request = newRequest(opcode, key, flags);
  request.version = version;
  request.ttlMs = ttlMs;
  return request;
}

/** `replaces` is the version of a stored value that counts as missing. */
export function leaseRequest(key: Key, leaseMs: number, replaces?: bigint): Request {
  const flags = FLAG_TTL | (replaces === undefined ? 0 : FLAG_VERSION);
  return requestOf(OP_LEASE, key, flags, replaces ?? 0n, leaseMs);
}

/** Like `leaseRequest`, but `NOT_FOUND` if the key has no value. */
export function replaceByLeaseRequest(key: Key, leaseMs: number, version: bigint): Request {
  const flags = FLAG_TTL | FLAG_VERSION | FLAG_IF_PRESENT;
  return requestOf(OP_LEASE, key, flags, version, leaseMs);
}

/** `readValue` reads the key's value, if the response has one. */
export function readLease<T>(
  response: ResponseReader,
  readValue: (response: ResponseReader) => T,
): LeaseResult<T> {
  const { status } = response;
  if (status !== STATUS.OK && status !== STATUS.EXISTS) throw errorOfStatus(status);
  if (response.hasValue) return { kind: 'value', entry: readValue(response) };
  const kind = status === STATUS.OK ? 'granted' : 'held';
  return { kind, version: response.version() ?? 0n, remainingMs: response.ttlMs() ?? 0 };
}

/** Turns a SET into the FILL of the lease `version`, which replaces its `ifVersion`. */
export function fillRequest(set: Request, version: bigint): Request {
  set.opcode = OP_FILL;
  set.flags = (set.flags ?? 0) | FLAG_VERSION;
  set.version = version;
  return set;
}

export function releaseRequest(key: Key, version: bigint): Request {
  return requestOf(OP_FILL, key, FLAG_VERSION | FLAG_NO_VALUE, version);
}

/** Makes the lease `version` end `leaseMs` from now. */
export function renewRequest(key: Key, version: bigint, leaseMs: number): Request {
  const flags = FLAG_VERSION | FLAG_NO_VALUE | FLAG_TTL;
  return requestOf(OP_FILL, key, flags, version, leaseMs);
}
