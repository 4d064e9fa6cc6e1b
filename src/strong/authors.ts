/**
 * A strong key counts against the share of its *author*, the user who wrote it last. The node that
 * authorizes a write adds a tag of the user's name to it, so the author is part of the log, of
 * snapshots and of backups, and every leader knows it.
 */

import { createHash } from 'node:crypto';
import { firstRequest, type RequestReader } from '../protocol/requestReader.js';
import { validateStrongRequest } from '../protocol/transaction.js';
import { FIELD_BYTES, FLAG_AUTHOR, OP_GET, REQUEST_FLAGS_AT, SIZE_AT } from '../protocol/wire.js';
import { poolUserOf } from '../security/clientPrincipal.js';
import type { Principal } from '../security/principal.js';

/** The author of what clients without a name write. It may fill a shard. */
export const NO_AUTHOR = 0;
const TAG_BYTES = 6;

const tags = new WeakMap<Principal, Uint8Array>();

function tagOf(principal: Principal, user: string): Uint8Array {
  let tag = tags.get(principal);
  if (tag === undefined) {
    tag = new Uint8Array(FIELD_BYTES);
    tag.set(createHash('sha256').update(user).digest().subarray(0, TAG_BYTES));
    tags.set(principal, tag);
  }
  return tag;
}

/** `bytes` is the reader's current request, which is valid. The author is its last field. */
export function withAuthor(bytes: Uint8Array, request: RequestReader, by: Principal): Uint8Array {
  const user = poolUserOf(by);
  if (user === null || request.opcode === OP_GET) return bytes;
  const keyAt = request.keyAt - request.at;
  const owned = Buffer.concat([bytes.subarray(0, keyAt), tagOf(by, user), bytes.subarray(keyAt)]);
  owned.writeUInt32LE(owned.length, SIZE_AT);
  owned.writeUInt16LE(request.flags | FLAG_AUTHOR, REQUEST_FLAGS_AT);
  return owned;
}

/** Like `validateStrongRequest`, for a node or a restore, which may name an author. */
export function validateWithAuthor(frame: Uint8Array, request: RequestReader): number {
  const { flags, at, keyAt, end } = request;
  if ((flags & FLAG_AUTHOR) === 0) return validateStrongRequest(frame, request);
  const plain = Buffer.concat([
    frame.subarray(at, keyAt - FIELD_BYTES),
    frame.subarray(keyAt, end),
  ]);
  plain.writeUInt32LE(plain.length, SIZE_AT);
  plain.writeUInt16LE(flags & ~FLAG_AUTHOR, REQUEST_FLAGS_AT);
  return validateStrongRequest(plain, firstRequest(plain));
}

export function authorOf(request: RequestReader): number {
  return Number(request.field(FLAG_AUTHOR) ?? NO_AUTHOR);
}
