/** Synchronous reads and writes on a lane that the executor has lent (`Executor.lendLane`). */
import { nameOf, needsPrefix, PREFIX_BYTES, storedKey } from '../../base/databases.js';
import { ARENA_CURSORS, fromStoreCursor, toStoreCursor } from '../../base/numericCursor.js';
import { COST, chargeObjects, chargeWork } from '../../base/workBudget.js';
import { CHANGE_DELETE, CHANGE_SET } from '../../protocol/changes.js';
import { collectionTypeOf } from '../../protocol/collections.js';
import {
  decodeElementsResult,
  type ElementsResult,
  type Query,
  writeOperation,
  writeQuery,
} from '../../protocol/elements.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { requestFrame } from '../../protocol/request.js';
import { ReplyError } from '../../protocol/resp/reply.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import * as wire from '../../protocol/wire.js';
import type { Item, KeyPage } from '../../redis/datatypes/keyspace.js';
import { Overlay, type Tree } from '../../redis/datatypes/overlay.js';
import type { Lane, StoreLane } from '../../store/lane.js';
import { copyShared } from '../../store/sharedMemoryCopy.js';
import type { Store } from '../../store/store.js';
import { DirectLane, type KeyedRequest, READ } from './directLane.js';

export interface StoredChange {
  /** A `CHANGE_…` constant. */
  readonly kind: number;
  /** 0n for a delete. */
  readonly version: bigint;
  readonly key: Buffer;
}

export type AccessedStore = Pick<
  Store,
  'arenaOf' | 'geometry' | 'isPublishing' | 'canQuotaRefuse' | 'constant'
>;

/** An item whose value was read from disk. */
export interface FetchedItem extends Omit<Item, 'openTree'> {
  readonly version: bigint;
}

/** An item in the store, as one read saw it. */
export interface StoredItem extends Omit<FetchedItem, 'value'> {
  readonly length: number;
  readonly footprint: number;
  /** The bytes that a quota charges for the value, unless it is on disk. */
  readonly charge: number;
  readonly isOnDisk: boolean;
  /** The value, once it has been copied. */
  copy: Uint8Array | undefined;
}

export interface Write {
  readonly database: number;
  /** The key's name. */
  readonly key: Buffer;
  /** Undefined deletes the key. An `Overlay` must be that of the key's `stored` item. */
  readonly item: Item | undefined;
  /** The item that was read from the store, if any. */
  readonly stored?: StoredItem | undefined;
}

export type QueryResult = ElementsResult & { readonly packed: Buffer };

/** The core had to wait for memory, the feed or the gate, and did nothing. */
export const MUST_WAIT = -1;

/** Copying a value of this size takes less time than looking its key up again. */
const EAGER_COPY_BYTES = 1024;
const NO_VALUE = Buffer.alloc(0);
/** The header of a feed record, and the most padding. */
const RECORD_OVERHEAD_BYTES = 32 + 7;
const SCRATCH_BYTES = 16 * 1024;

/** The work for the items of one cache line of the table. */
const LINE_COST = 0.05;

/** Copies the item out of the response to a GET with metadata. */
export function itemOf(response: ResponseReader): FetchedItem {
  const { bytes, bodyAt, bodyEnd, encoding } = response;
  const value = Buffer.allocUnsafe(bodyEnd - bodyAt);
  copyShared(value, 0, bytes.subarray(bodyAt, bodyEnd));
  const expiryMs = response.expiryMs() || undefined;
  return { kind: encoding, value, expiryMs, version: response.version() ?? 0n };
}

/** A request without fields and a value. */
function keyedRequest(opcode: number, database: number, key: Buffer): KeyedRequest {
  return {
    opcode,
    flags: 0,
    encoding: 0,
    version: 0n,
    cursor: 0n,
    expiryMs: 0,
    database,
    key,
    value: NO_VALUE,
  };
}

function chargeOf(lane: Lane, { kind, length, count }: Tree | Overlay): number {
  return lane.chargeFor(kind, length, count);
}

/** The count matters only for a collection, whose value begins with its number of strings. */
function chargeOfPacked(lane: Lane, kind: number, value: Uint8Array): number {
  const header = new DataView(value.buffer, value.byteOffset, value.length);
  const strings = value.length < 4 ? 0 : header.getUint32(0, true);
  return lane.chargeFor(kind, value.length, kind === wire.TYPE_HASH ? strings >>> 1 : strings);
}

export class StoreAccess {
  /** The size of the largest element that a tree can have. */
  readonly maxElementBytes: number;
  /** If set, each successful write is appended to it. */
  changes: StoredChange[] | undefined;
  readonly #lanes: readonly DirectLane[];
  readonly #store: AccessedStore;
  readonly #itemCharge: number;
  readonly #maxPackedBytes: number;
  /** The value of a query or an edit. */
  readonly #scratch = new FrameWriter(SCRATCH_BYTES);

  constructor({ arenaLanes }: StoreLane, store: AccessedStore) {
    this.#lanes = arenaLanes.map((lane) => new DirectLane(lane));
    this.#store = store;
    this.#itemCharge = store.constant('ITEM_CHARGE');
    this.#maxPackedBytes = store.constant('PACKED_BYTES_MAX');
    this.maxElementBytes = store.constant('ELEMENT_BYTES_MAX');
  }

  /** A name has the same slot, and so the same arena, in every database. */
  #laneOf(key: Uint8Array): DirectLane {
    const arena = this.#lanes.length === 1 ? 0 : this.#store.arenaOf(storedKey(0, key));
    return this.#lanes[arena] as DirectLane;
  }

  /**
   * Returns undefined for an absent key, and copies only a short value. A peek counts neither as a
   * hit nor as an access.
   */
  read(
    database: number,
    key: Buffer,
    isPeek: boolean,
    nowMs: number,
  ): StoredItem | undefined | typeof MUST_WAIT {
    const lane = this.#laneOf(key);
    const result = lane.read(database, key, isPeek, EAGER_COPY_BYTES, nowMs);
    if (result === READ.absent) return undefined;
    if (result === READ.mustWait) return MUST_WAIT;
    const { kind, expiryMs, version, length, footprint, charge } = lane;
    const isOnDisk = result === READ.onDisk;
    const copy = isOnDisk || length > EAGER_COPY_BYTES ? undefined : lane.copyValue();
    return { kind, expiryMs, version, length, footprint, charge, isOnDisk, copy };
  }

  /** Copies the value of an item that `read` has returned. Undefined if it is no longer there. */
  readValue(
    database: number,
    key: Buffer,
    { version, kind, length }: StoredItem,
    nowMs: number,
  ): Buffer | undefined | typeof MUST_WAIT {
    const lane = this.#laneOf(key);
    const result = lane.read(database, key, true, length, nowMs);
    if (result !== READ.found) return result === READ.mustWait ? MUST_WAIT : undefined;
    // Two nodes can give different values the same version.
    const isSame = lane.version === version && lane.kind === kind && lane.length === length;
    return isSame ? lane.copyValue() : undefined;
  }

  /** Whether the first `query` on the item may make it a tree, if it is none yet. */
  mayBeTree({ kind, length, isOnDisk }: StoredItem): boolean {
    return length > this.#maxPackedBytes && !isOnDisk && collectionTypeOf(kind) !== undefined;
  }

  /**
   * Reads a part of a collection that `read` has returned. If that fails, it returns `MUST_WAIT`,
   * CORRUPT, or another status if the item is no longer there.
   */
  query(
    database: number,
    key: Buffer,
    stored: StoredItem,
    query: Query,
    nowMs: number,
  ): QueryResult | number {
    const lane = this.#laneOf(key);
    const request = keyedRequest(wire.OP_ELEMENTS, database, key);
    this.#scratch.clear(SCRATCH_BYTES);
    writeQuery(this.#scratch, query);
    // The access has been counted by `read`.
    request.flags = wire.FLAG_VERSION | wire.FLAG_PEEK;
    request.encoding = stored.kind;
    request.version = stored.version;
    request.value = this.#scratch.frame();
    const response = lane.run(request, nowMs);
    if (response?.status !== STATUS.OK) return response?.status ?? MUST_WAIT;
    const body = lane.copyOutput(response.bodyAt, response.bodyEnd);
    const result = decodeElementsResult(body) as QueryResult;
    // Two nodes can give different values the same version.
    return result.length === stored.length ? result : STATUS.VERSION_MISMATCH;
  }

  /**
   * Returns the status or `MUST_WAIT`. With a `version`, 0n for an absent key, it returns
   * VERSION_MISMATCH if the key has changed. It always does so for an `Overlay`.
   */
  write(write: Write, version: bigint | undefined, nowMs: number): number {
    const { database, key, item, stored } = write;
    if (item instanceof Overlay) return this.#writeOverlay(write, item, nowMs);
    const request = keyedRequest(wire.OP_DELETE, database, key);
    request.version = version ?? 0n;
    let flags = version === undefined ? 0 : wire.FLAG_VERSION;
    if (item !== undefined) {
      if (version === 0n) flags = wire.FLAG_IF_ABSENT;
      if (item.expiryMs !== undefined) flags |= wire.FLAG_EXPIRY;
      request.opcode = wire.OP_SET;
      request.encoding = item.kind;
      request.value = item.value;
      request.expiryMs = item.expiryMs ?? 0;
      // A write builds a new value, so this one changes only the expiry. It gets the version of a
      // TOUCH (`assembly/memory/version.ts`). That command would wait for a value that is on disk.
      const isTouch = item.value === stored?.copy && item.kind === stored.kind;
      if (isTouch && this.#store.isPublishing('peers')) {
        // The core lets a merge exceed the quota. Without a version, `checkRoom` has checked it.
        const room = version === undefined ? STATUS.OK : this.#checkQuota([write], nowMs);
        if (room !== STATUS.OK) return room;
        if (version !== undefined) flags |= wire.FLAG_CURSOR;
        flags |= wire.FLAG_VERSION;
        request.opcode = wire.OP_MERGE;
        request.cursor = stored.version;
        request.version = stored.version + 1n;
      }
    }
    const { changes } = this;
    request.flags = changes && request.opcode === wire.OP_SET ? flags | wire.FLAG_WITH_META : flags;
    const response = this.#laneOf(key).run(request, nowMs);
    if (response === undefined) return MUST_WAIT;
    const { status } = response;
    if (changes && (status === STATUS.OK || (status === STATUS.NOT_FOUND && !version && !item))) {
      const written = item ? (response.version() ?? request.version) : 0n;
      changes.push({ kind: item ? CHANGE_SET : CHANGE_DELETE, version: written, key });
    }
    if (status === STATUS.NOT_FOUND) return version ? STATUS.VERSION_MISMATCH : STATUS.OK;
    return status === STATUS.EXISTS ? STATUS.VERSION_MISMATCH : status;
  }

  #writeOverlay(write: Write, overlay: Overlay, nowMs: number): number {
    const { database, key, stored } = write;
    const { kind, expiryMs, operations } = overlay;
    const { changes } = this;
    const request = keyedRequest(wire.OP_TOUCH, database, key);
    request.flags = wire.FLAG_VERSION | (changes ? wire.FLAG_WITH_META : 0);
    request.version = stored?.version ?? 0n;
    if (expiryMs !== undefined) request.flags |= wire.FLAG_EXPIRY;
    request.expiryMs = expiryMs ?? 0;
    if (operations.length > 0) {
      this.#scratch.clear(SCRATCH_BYTES);
      for (const operation of operations) writeOperation(this.#scratch, operation);
      request.opcode = wire.OP_EDIT;
      request.encoding = kind;
      request.value = this.#scratch.frame();
    }
    const response = this.#laneOf(key).run(request, nowMs);
    if (response === undefined) {
      // Waiting would not bring back an item that has moved to disk.
      const item = this.read(database, key, true, nowMs);
      return typeof item === 'object' && item.isOnDisk ? STATUS.VERSION_MISMATCH : MUST_WAIT;
    }
    const { status } = response;
    if (status === STATUS.OK && changes)
      changes.push({ kind: CHANGE_SET, version: response.version() ?? 0n, key });
    if (status === STATUS.TOO_LARGE) return this.#writeWhole(write, overlay, nowMs);
    // The statuses below the errors say that the key is absent or has another value.
    return status !== STATUS.OK && status < FIRST_ERROR ? STATUS.VERSION_MISMATCH : status;
  }

  /** The core refuses many operations on a collection that has outgrown the room for its tree. */
  #writeWhole(write: Write, overlay: Overlay, nowMs: number): number {
    try {
      const item = { kind: overlay.kind, value: overlay.value, expiryMs: overlay.expiryMs };
      return this.write({ ...write, item }, write.stored?.version, nowMs);
    } catch (thrown) {
      if (thrown instanceof ReplyError) return STATUS.VERSION_MISMATCH;
      throw thrown;
    }
  }

  /**
   * One page of the names that start with the stored `prefix`, or undefined for an invalid cursor.
   * The cursor of a client's own SCAN lies beyond the arenas, and starts the scan again.
   */
  scan(
    cursor: number,
    prefix: Uint8Array,
    limit: number,
    nowMs: number,
  ): KeyPage | undefined | typeof MUST_WAIT {
    const end = this.#lanes.length * ARENA_CURSORS;
    const [start, offset] = cursor < end ? [cursor, cursor % ARENA_CURSORS] : [0, 0];
    const lane = this.#lanes[(start - offset) / ARENA_CURSORS] as DirectLane;
    const flags = wire.FLAG_CURSOR | wire.FLAG_LIMIT;
    const request = { id: 0, opcode: wire.OP_SCAN, flags, key: prefix, limit };
    const frame = requestFrame({ ...request, cursor: toStoreCursor(offset) });
    const response = lane.execute(frame, nowMs);
    if (response === undefined) return MUST_WAIT;
    if (response.status !== STATUS.OK) return undefined;
    const next = fromStoreCursor(response.cursor() ?? 0n) || ARENA_CURSORS;
    const body = Buffer.from(response.bytes.subarray(response.bodyAt, response.bodyEnd));
    const lines = ((next - offset) / ARENA_CURSORS) * lane.lane.sweepLines();
    chargeWork(lines * LINE_COST);
    const keys: Buffer[] = [];
    for (let at = 0; at < body.length; at += 2 + body.readUInt16LE(at)) {
      chargeObjects(1);
      keys.push(nameOf(body.subarray(at + 2, at + 2 + body.readUInt16LE(at))));
    }
    return { cursor: (start - offset + next) % end, keys };
  }

  /**
   * In the exclusive section: returns OK if the arenas, their feeds and the quota can take all the
   * writes now, `MUST_WAIT` if they can later, and otherwise the error status. Charges the running
   * budget for the items that it has to read.
   */
  checkRoom(writes: readonly Write[], nowMs: number): number {
    const { feedBytes } = this.#store.geometry;
    const records = new Map<Lane, { total: number; largest: number }>();
    for (const { database, key, item } of writes) {
      const { lane } = this.#laneOf(key);
      const valueBytes = (item instanceof Overlay ? item : item?.value)?.length ?? 0;
      const keyBytes = key.length + (needsPrefix(database, key) ? PREFIX_BYTES : 0);
      const status = item === undefined ? STATUS.OK : lane.checkFits(keyBytes, valueBytes);
      if (status !== STATUS.OK) return status;
      const bytes = RECORD_OVERHEAD_BYTES + keyBytes + this.#recordedBytes(item);
      const { total = 0, largest = 0 } = records.get(lane) ?? {};
      records.set(lane, { total: total + bytes, largest: Math.max(largest, bytes) });
    }
    let status: number = STATUS.OK;
    for (const [lane, { total, largest }] of records) {
      // Records do not wrap, so the end of the ring can waste almost one.
      if (total + largest <= lane.feedFreeBytes) continue;
      if (total + largest > feedBytes) return STATUS.NO_SPACE;
      status = MUST_WAIT;
    }
    return status === STATUS.OK ? this.#checkQuota(writes, nowMs) : status;
  }

  /** The size of the value in the feed's record of a write. */
  #recordedBytes(item: Item | undefined): number {
    const isOmitted = this.#store.geometry.keysOnlyFeeds;
    if (!(item instanceof Overlay)) return isOmitted ? 0 : (item?.value.length ?? 0);
    // A collection that has become small is recorded whole.
    const bytes = item.length > this.#maxPackedBytes ? item.operationBytes : item.length;
    return this.#store.constant('EDIT_HEADER_BYTES') + (isOmitted ? 0 : bytes);
  }

  /** The writes of a call are all in one database. */
  #checkQuota(writes: readonly Write[], nowMs: number): number {
    const database = writes[0]?.database ?? 0;
    if (!this.#store.canQuotaRefuse(database)) return STATUS.OK;
    const changes = new Map<Lane, { bytes: number; persistentBytes: number }>();
    for (const { key, item, stored } of writes) {
      const { lane } = this.#laneOf(key);
      const change = changes.get(lane) ?? { bytes: 0, persistentBytes: 0 };
      changes.set(lane, change);
      // A blind write has not read the item that it replaces.
      const old = stored ?? this.read(database, key, true, nowMs);
      if (old === MUST_WAIT) return MUST_WAIT;
      if (stored === undefined) chargeWork(COST.key);
      const add = (sign: number, length: number, expiryMs: number | undefined): void => {
        const bytes = sign * (this.#itemCharge + key.length + length);
        change.bytes += bytes;
        if (expiryMs === undefined) change.persistentBytes += bytes;
      };
      if (item instanceof Overlay) {
        add(1, chargeOf(lane, item), item.expiryMs);
        add(-1, chargeOf(lane, item.tree), old?.expiryMs);
        continue;
      }
      if (item !== undefined) add(1, chargeOfPacked(lane, item.kind, item.value), item.expiryMs);
      if (old?.isOnDisk === false) add(-1, old.charge, old.expiryMs);
      // A value that was fetched for the call is back in memory.
      else if (old?.copy) add(-1, chargeOfPacked(lane, old.kind, old.copy), old.expiryMs);
    }
    for (const [lane, { bytes, persistentBytes }] of changes) {
      const result = lane.checkQuota(database, bytes, persistentBytes, nowMs);
      if (result !== 'ok') return result === 'wait' ? MUST_WAIT : STATUS.NO_SPACE;
    }
    return STATUS.OK;
  }
}
