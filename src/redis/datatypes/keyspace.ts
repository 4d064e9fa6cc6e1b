/** The view of the store that Redis commands run on. */
import type { Random } from '../../base/random.js';
import type { Elements } from './elements.js';

/** Ends the whole call, so that none of its writes is stored. The message is the error reply. */
export class CallAborted extends Error {
  override readonly name = 'CallAborted';
}

/** The permission that one use of a key needs. */
export type Access = 'read' | 'write';

export interface Item {
  /** The encoding byte: an `ENCODING_…` for a string, or a `TYPE_…` of `wire.ts`. */
  readonly kind: number;
  /**
   * Must not be modified: a write builds a new value. Storing the same one again is a touch. A long
   * value is copied from the store at its first use, which may throw like a method of `Keyspace`.
   */
  readonly value: Uint8Array;
  /** Unix milliseconds; undefined if the item does not expire. */
  readonly expiryMs: number | undefined;
  /** The memory that a stored item occupies, if its value is long enough for pages or a tree. */
  readonly footprint?: number;
  /** The elements of a collection that the store holds, or can now hold, as a tree. May throw. */
  openTree?(): Elements | undefined;
}

/** The item with another expiry. It does not copy a tree. */
export function withExpiry(item: Item, expiryMs: number | undefined): Item {
  return (
    item.openTree?.()?.withExpiry(expiryMs) ?? { kind: item.kind, value: item.value, expiryMs }
  );
}

export interface KeyPage {
  /** 0 after the last page. */
  readonly cursor: number;
  readonly keys: readonly Buffer[];
}

/**
 * Writes are buffered, visible to later reads, and stored when the whole call has run. A call may
 * run again after a conflict, so a command must have no other effects. Any method may throw
 * `ReplyError`, for example for a value that is too large. It may keep the keys that it is given.
 */
export interface Keyspace {
  /** Each user's scripts run in a Lua state of their own. */
  readonly user: string;
  /** The database that all its keys are in. Default: 0. */
  readonly database?: number;
  /** Unix milliseconds; constant during a call. */
  readonly nowMs: number;
  readonly random: Random;
  /** Check it before building a value whose size the client chooses. */
  readonly maxValueBytes: number;
  /** `runCommand` calls it first, with the name from the table. Throws if it is not permitted. */
  beginCommand?(name: string, args: readonly Buffer[]): void;
  /**
   * Needs the permission to read the key. A write may pass `write` instead if its outcome reveals
   * only the item's type and size, and whether the key, its expiry or a named element exists.
   * If `countsMiss` is false, an absent key is left out of the statistics.
   */
  get(key: Buffer, access?: Access, countsMiss?: boolean): Item | undefined;
  /** An expiry that is not after `nowMs` deletes the key. One above the longest TTL is lowered. */
  set(key: Buffer, item: Item): void;
  /** Returns whether the key existed. */
  delete(key: Buffer): boolean;
  /** About `limit` of the readable keys that start with `prefix`. A key may be listed again. */
  scan(cursor: number, prefix: Buffer, limit: number): KeyPage;
  /** The message is sent once the writes are stored. Returns the channel's subscribers. */
  publish(channel: Buffer, payload: Buffer, isSharded: boolean): number;
}
