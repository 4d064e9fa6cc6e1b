/**
 * Each write of siblings as a function from the stored item to a conditional request for the core.
 * `siblingWriter.ts` repeats it until the item has not changed in between.
 */
import type { Request } from '../../protocol/request.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import { ENCODING_DELETED, splitContext } from '../../protocol/siblings.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_CURSOR,
  FLAG_EXPIRY,
  FLAG_IF_ABSENT,
  FLAG_NO_VALUE,
  FLAG_TTL,
  FLAG_VERSION,
  OP_MERGE,
  OP_PUT_SIBLING,
  OP_SET,
  TYPE_SIBLINGS,
} from '../../protocol/wire.js';
import {
  covers,
  type Dot,
  decodeContext,
  decodeRegister,
  encodeRegister,
  join,
  laterExpiry,
  MAX_SIBLINGS,
  newSibling,
  type Register,
} from './register.js';

/** A key's live item. */
export interface StoredItem {
  readonly version: bigint;
  /** Unix milliseconds; 0 means never. */
  readonly expiryMs: number;
  readonly value: Uint8Array;
  /** Undefined for a plain value. */
  readonly register: Register | undefined;
}

export interface CoreWrite {
  readonly request: Request;
  /** Whether this node made the value, and so has to replicate it. */
  readonly isNew: boolean;
}

/** Returns a status instead if nothing is to be written. */
export type Update = (stored: StoredItem | undefined) => CoreWrite | number;

export interface UpdateDeps {
  readonly nextDot: () => Dot;
  readonly nowMs: () => number;
  /** Versions of the key up to this one have been cleared. */
  readonly clearVersion: (key: Uint8Array) => bigint;
}

interface Write {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly expiryMs: number;
}

/** The update for a valid PUT_SIBLING, JOIN_SIBLINGS or MERGE, or the status that refuses it. */
export function updateOf(deps: UpdateDeps, request: RequestReader): Update | number {
  const ttlMs = request.field(FLAG_TTL);
  const expiryMs =
    ttlMs === undefined ? Number(request.field(FLAG_EXPIRY) ?? 0) : deps.nowMs() + Number(ttlMs);
  const write = { key: request.key(), value: request.value(), expiryMs };
  if (request.opcode === OP_PUT_SIBLING)
    return put(deps, write, request.flags & FLAG_NO_VALUE ? ENCODING_DELETED : request.encoding);
  const register = decodeRegister(write.value);
  if (register === undefined) return STATUS.BAD_REQUEST;
  if (request.opcode === OP_MERGE)
    return merge(deps, { ...write, register, version: request.field(FLAG_VERSION) ?? 0n });
  return (stored) => set(write, join(stored?.register ?? [], register), stored);
}

function put({ nextDot }: UpdateDeps, write: Write, encoding: number): Update | number {
  const parts = splitContext(write.value);
  const context = parts && decodeContext(write.key, parts.context);
  if (parts === undefined || context === undefined) return STATUS.BAD_CONTEXT;
  if (encoding === ENCODING_DELETED && parts.rest.length > 0) return STATUS.BAD_REQUEST;
  return (stored) => {
    if (stored !== undefined && stored.register === undefined) return STATUS.WRONG_TYPE;
    // Drawn after each read, so that a register with this dot has seen the run's lower ones.
    const dot = nextDot();
    if (covers(context, dot)) return STATUS.BAD_CONTEXT;
    const register = join(stored?.register ?? [], [newSibling(dot, context, encoding, parts.rest)]);
    return register.length > MAX_SIBLINGS ? STATUS.TOO_MANY_SIBLINGS : set(write, register, stored);
  };
}

function coreRequest(opcode: number, flags: number, { key, value, expiryMs }: Write): Request {
  const expiryFlag = expiryMs === 0 ? 0 : FLAG_EXPIRY;
  return {
    id: 0,
    opcode,
    flags: flags | expiryFlag,
    encoding: TYPE_SIBLINGS,
    key,
    value,
    expiryMs,
  };
}

/** Replaces `stored` under a new version. Siblings that stay do not expire earlier for it. */
function set(write: Write, register: Register, stored: StoredItem | undefined): CoreWrite {
  const { key } = write;
  const isShared = stored?.register !== undefined && register.length > 1;
  const expiryMs = isShared ? laterExpiry(write.expiryMs, stored.expiryMs) : write.expiryMs;
  const value = encodeRegister(key, register);
  const condition = stored === undefined ? FLAG_IF_ABSENT : FLAG_VERSION;
  const request = coreRequest(OP_SET, condition, { key, value, expiryMs });
  request.version = stored?.version ?? 0n;
  return { request, isNew: true };
}

/**
 * Everything else in the cluster lets the highest version win. A join that differs from the input
 * with the higher version therefore gets a higher one still, and is replicated like a new write.
 */
function merge(deps: UpdateDeps, incoming: Write & StoredItem & { register: Register }): Update {
  const { key, version, expiryMs } = incoming;
  return (stored) => {
    const mergeAs = (version: bigint, write: Write, isNew: boolean): CoreWrite => {
      const request = coreRequest(OP_MERGE, FLAG_VERSION | FLAG_CURSOR, write);
      request.version = version;
      request.cursor = stored?.version ?? 0n;
      return { request, isNew };
    };
    if (stored?.register === undefined) return mergeAs(version, incoming, false);
    // A join would bring back the siblings of a late hint after their clear or expiry.
    const isGone =
      version <= deps.clearVersion(key) || (expiryMs !== 0 && expiryMs <= deps.nowMs());
    if (isGone && version < stored.version) return STATUS.EXISTS;
    const value = encodeRegister(key, join(stored.register, incoming.register));
    const highest = version > stored.version ? version : stored.version;
    const isKnown = [stored, incoming].every(
      (input) => input.version < highest || Buffer.compare(input.value, value) === 0,
    );
    if (isKnown) return mergeAs(version, incoming, false);
    return mergeAs(
      highest + 1n,
      { key, value, expiryMs: laterExpiry(expiryMs, stored.expiryMs) },
      true,
    );
  };
}
