/** Reads and writes the collection of a key. A missing key reads as an empty collection. */
import { asBuffer } from '../../base/asBuffer.js';
import { ReplyError, WRONG_TYPE } from '../../protocol/resp/reply.js';
import { EDIT_OPERATIONS_MAX } from '../../protocol/wire.js';
import type { Elements } from './elements.js';
import type { Access, Keyspace } from './keyspace.js';
import { EMPTY_PACKED } from './packed.js';
import { PackedElements } from './packedElements.js';

/**
 * Throws WRONGTYPE for an item of another type than `kind`. A command that will change many
 * elements says how many, so that no tree is built only to be replaced.
 */
export function readElements(
  keyspace: Keyspace,
  key: Buffer,
  kind: number,
  access?: Access,
  changes = 0,
): Elements {
  const item = keyspace.get(key, access);
  if (item === undefined) return new PackedElements(kind, EMPTY_PACKED, undefined);
  if (item.kind !== kind) throw new ReplyError(WRONG_TYPE);
  const tree = changes > EDIT_OPERATIONS_MAX ? undefined : item.openTree?.();
  return tree ?? new PackedElements(kind, asBuffer(item.value), item.expiryMs);
}

/** Like `readElements`, for a command that visits all elements. */
export function readWhole(keyspace: Keyspace, key: Buffer, kind: number): Elements {
  return readElements(keyspace, key, kind, 'read', Infinity);
}

/** Deletes the key if no element is left. */
export function writeElements(keyspace: Keyspace, key: Buffer, elements: Elements): void {
  if (elements.count === 0) keyspace.delete(key);
  else keyspace.set(key, elements);
}

/** Replaces any item with a collection that does not expire, and returns its count. */
export function storePacked(keyspace: Keyspace, key: Buffer, kind: number, packed: Buffer): number {
  const elements = new PackedElements(kind, packed, undefined);
  writeElements(keyspace, key, elements);
  return elements.count;
}

/** Returns how many of `members` existed. */
export function removeMembers(
  keyspace: Keyspace,
  key: Buffer,
  elements: Elements,
  members: readonly Buffer[],
): number {
  const rest = elements.remove(members);
  if (rest.count < elements.count) writeElements(keyspace, key, rest);
  return elements.count - rest.count;
}
