/** Synchronous reads and writes on a lane that the executor has lent (`Executor.lendLane`). */
import { maskOfModes, nameOf, needsPrefix, PREFIX_BYTES, storedKey } from '../../base/databases.js';
import { ARENA_CURSORS, fromStoreCursor, toStoreCursor } from '../../base/numericCursor.js';
import { COST, chargeObjects, chargeWork } from '../../base/workBudget.js';
import { CHANGE_DELETE, CHANGE_SET, writeChange } from '../../protocol/changes.js';
import type { FrameWriter } from '../../protocol/frameWriter.js';
import { requestFrame } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import * as wire from '../../protocol/wire.js';
import type { Item, KeyPage } from '../../redis/datatypes/keyspace.js';
import type { Lane, StoreLane } from '../../store/lane.js';
import { copyShared } from '../../store/sharedMemoryCopy.js';
import type { Store } from '../../store/store.js';
import { DirectLane, READ, type WriteRequest } from './directLane.js';

export type AccessedStore = Pick<
  Store,
  'arenaOf' | 'geometry' | 'isPublishing' | 'quotas' | 'constant'
>;

/** An item whose value was read from disk. */
export interface FetchedItem extends Item {
  readonly version: bigint;
}

/** An item in the store, as one read saw it. */
export interface StoredItem extends Omit<FetchedItem, 'value'> {
  readonly length: number;
  readonly isOnDisk: boolean;
  /** The value, once it has been copied. */
  copy: Uint8Array | undefined;
}

export interface Write {
  readonly database: number;
  /** The key's name. */
  readonly key: Buffer;
  /** Undefined deletes the key. */
  readonly item: Item | undefined;
  /** The item that was read from the store, if any. */
  readonly stored?: StoredItem | undefined;
}

/** The core had to wait for memory, the feed or the gate, and did nothing. */
export const MUST_WAIT = -1;

/** Copying a value of this size takes less time than looking its key up again. */
const EAGER_COPY_BYTES = 1024;
const NO_VALUE = Buffer.alloc(0);
/** The header of a feed record, and the most padding. */
const RECORD_OVERHEAD_BYTES = 32 + 7;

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

export class StoreAccess {
  /** If set, each successful write is appended to it. A delete has the version 0. */
  changes: FrameWriter | undefined;
  readonly #lanes: readonly DirectLane[];
  readonly #store: AccessedStore;
  /** The mask of the databases whose quota can refuse a write. */
  readonly #limited: number;
  readonly #itemCharge: number;

  constructor({ arenaLanes }: StoreLane, store: AccessedStore) {
    this.#lanes = arenaLanes.map((lane) => new DirectLane(lane));
    this.#store = store;
    this.#limited = maskOfModes(store.quotas, 'noeviction', 'volatile');
    this.#itemCharge = store.constant('ITEM_CHARGE');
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
    const { kind, expiryMs, version, length } = lane;
    const isOnDisk = result === READ.onDisk;
    const copy = isOnDisk || length > EAGER_COPY_BYTES ? undefined : lane.copyValue();
    return { kind, expiryMs, version, length, isOnDisk, copy };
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

  /**
   * Returns the status or `MUST_WAIT`. With a `version`, 0n for an absent key, it returns
   * VERSION_MISMATCH if the key has changed.
   */
  write(write: Write, version: bigint | undefined, nowMs: number): number {
    const { database, key, item, stored } = write;
    const request: WriteRequest = {
      opcode: wire.OP_DELETE,
      flags: 0,
      encoding: 0,
      version: version ?? 0n,
      cursor: 0n,
      expiryMs: 0,
      database,
      key,
      value: NO_VALUE,
    };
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
    const response = this.#laneOf(key).write(request, nowMs);
    if (response === undefined) return MUST_WAIT;
    const { status } = response;
    if (changes && (status === STATUS.OK || (status === STATUS.NOT_FOUND && !version && !item))) {
      const written = item ? (response.version() ?? request.version) : 0n;
      writeChange(changes, item ? CHANGE_SET : CHANGE_DELETE, written, storedKey(database, key));
    }
    if (status === STATUS.NOT_FOUND) return version ? STATUS.VERSION_MISMATCH : STATUS.OK;
    return status === STATUS.EXISTS ? STATUS.VERSION_MISMATCH : status;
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
    const { feedBytes, keysOnlyFeeds } = this.#store.geometry;
    const records = new Map<Lane, { total: number; largest: number }>();
    for (const { database, key, item } of writes) {
      const { lane } = this.#laneOf(key);
      const valueBytes = item?.value.length ?? 0;
      const keyBytes = key.length + (needsPrefix(database, key) ? PREFIX_BYTES : 0);
      const status = item === undefined ? STATUS.OK : lane.checkFits(keyBytes, valueBytes);
      if (status !== STATUS.OK) return status;
      const bytes = RECORD_OVERHEAD_BYTES + keyBytes + (keysOnlyFeeds ? 0 : valueBytes);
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

  /** The writes of a call are all in one database. */
  #checkQuota(writes: readonly Write[], nowMs: number): number {
    const database = writes[0]?.database ?? 0;
    if (((this.#limited >> database) & 1) === 0) return STATUS.OK;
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
      if (item !== undefined) add(1, item.value.length, item.expiryMs);
      // A value that was fetched for the call is back in memory.
      if (old && (!old.isOnDisk || old.copy !== undefined)) add(-1, old.length, old.expiryMs);
    }
    for (const [lane, { bytes, persistentBytes }] of changes) {
      const result = lane.checkQuota(database, bytes, persistentBytes, nowMs);
      if (result !== 'ok') return result === 'wait' ? MUST_WAIT : STATUS.NO_SPACE;
    }
    return STATUS.OK;
  }
}
