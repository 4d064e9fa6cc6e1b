/** One attempt at a call: reads each key from the store at one version, and buffers the writes. */

import { equalsRange } from '../../base/byteRanges.js';
import { storedKey } from '../../base/databases.js';
import type { Random } from '../../base/random.js';
import { COST, chargeWork } from '../../base/workBudget.js';
import { viewOf } from '../../protocol/bytes.js';
import type { Query } from '../../protocol/elements.js';
import { maxNameBytes } from '../../protocol/request.js';
import type { Lookups } from '../../protocol/resp/call.js';
import { ReplyError, WRONG_TYPE } from '../../protocol/resp/reply.js';
import { STATUS } from '../../protocol/status.js';
import { FORM_TREE, MAX_KEY_BYTES, MAX_TTL_MS, TYPE_SIBLINGS } from '../../protocol/wire.js';
import { INVALID_CURSOR } from '../../redis/datatypes/keyScan.js';
import type { Access, Item, KeyPage, Keyspace } from '../../redis/datatypes/keyspace.js';
import { countsLookups } from '../../redis/datatypes/lookups.js';
import { mapKeyOf } from '../../redis/datatypes/mapKey.js';
import { Overlay, type Tree } from '../../redis/datatypes/overlay.js';
import { CORRUPT } from '../../redis/datatypes/packed.js';
import type { CallLimits } from '../../security/callLimits.js';
import type { CallGuard } from './callGuard.js';
import {
  type Publisher,
  type ScriptMessage,
  type SubscriberCounts,
  topicOf,
} from './scriptMessages.js';
import {
  type FetchedItem,
  MUST_WAIT,
  type QueryResult,
  type StoreAccess,
  type StoredItem,
  type Write,
} from './storeAccess.js';

/**
 * Why an attempt has to be repeated: the core had to wait, a value is only on disk, a second key
 * was used outside the exclusive section, or an item changed while it was being read.
 */
export type Interruption = 'wait' | 'disk' | 'exclusive' | 'conflict';

/** The parts that all calls of a thread share. */
export interface KeyspaceDeps {
  readonly access: StoreAccess;
  readonly random: Random;
  readonly maxValueBytes: number;
  /** The limit on the keys and values that it holds. */
  readonly maxBytes: number;
  readonly publisher: Pick<Publisher, 'canPublish'> | undefined;
}

/** The call that is attempted. It does not change during an attempt. */
export interface KeyspaceCall {
  readonly user: string;
  readonly database: number;
  readonly isExclusive: boolean;
  readonly isSnapshot: boolean;
  readonly isReadOnly: boolean;
  readonly hasPeers: boolean;
  /** These two are absent if the call has no user. */
  readonly limits: CallLimits | undefined;
  readonly guard: CallGuard | undefined;
  /** Values that were read from disk for this call, by `mapKeyOf`. */
  readonly fetched: ReadonlyMap<string, FetchedItem> | undefined;
  readonly subscribers: SubscriberCounts | undefined;
  /** Returns the error reply if this node must not use the key for the call. */
  refuseKey(key: Buffer): string | undefined;
}

export interface Entry extends Write {
  item: Item | undefined;
  stored: StoredItem | undefined;
  /** Of the stored item: 0n if there is none, undefined if the key was written without a read. */
  version: bigint | undefined;
  isWritten: boolean;
  /** Set once the stored item has been opened as a tree. */
  tree: Tree | undefined;
}

const ENTRY_OVERHEAD_BYTES = 256;
/** The work of counting a channel's subscribers, and of passing a message to threads and peers. */
const MESSAGE_COST = 50;
/** The work of finding a place in a tree, and of decoding the response. */
const QUERY_COST = 2;
const NO_CLUSTER_SCAN =
  "ERR KEYS and SCAN are not allowed from script in a cluster, where it sees only one node's keys";

/** A stored item whose value is copied, or whose tree is opened, when it is first used. */
class LazyItem implements Item {
  readonly kind: number;
  readonly expiryMs: number | undefined;
  readonly stored: StoredItem;
  readonly #copy: () => Uint8Array;
  /** Undefined after its only call. */
  #open: (() => Overlay | undefined) | undefined;
  #overlay: Overlay | undefined;

  constructor(stored: StoredItem, copy: () => Uint8Array, open: () => Overlay | undefined) {
    this.kind = stored.kind;
    this.expiryMs = stored.expiryMs;
    this.stored = stored;
    this.#copy = copy;
    this.#open = open;
  }

  get value(): Uint8Array {
    this.stored.copy ??= this.#copy();
    return this.stored.copy;
  }

  get footprint(): number {
    return this.stored.footprint;
  }

  openTree(): Overlay | undefined {
    this.#overlay ??= this.#open?.();
    this.#open = undefined;
    return this.#overlay;
  }
}

/** The bytes of an item that are held. */
function sizeOf(item: Item | undefined): number {
  if (item instanceof Overlay) return item.operationBytes;
  return (item instanceof LazyItem ? item.stored.copy : item?.value)?.length ?? 0;
}

const commitOrderOf = ({ item }: Entry): number =>
  item === undefined ? 2 : item instanceof Overlay ? 0 : 1;

export class BufferedKeyspace implements Keyspace, Lookups {
  readonly user: string;
  readonly database: number;
  readonly nowMs: number;
  readonly random: Random;
  readonly maxValueBytes: number;
  /** Once it is set, every method throws. A script can catch that, but its result is discarded. */
  interruption: Interruption | undefined;
  /** The keys whose values have to be fetched. */
  readonly keysOnDisk: Buffer[] = [];
  /** To be sent once the writes are stored. */
  readonly messages: ScriptMessage[] = [];
  hits = 0;
  misses = 0;
  readonly #deps: KeyspaceDeps;
  readonly #call: KeyspaceCall;
  /** In the exclusive section: the entries by `mapKeyOf`. */
  readonly #entries: Map<string, Entry> | undefined;
  /** Otherwise there is at most one. */
  #onlyEntry: Entry | undefined;
  /** The entries that the current command has written, as they were before. */
  #undoLog: (readonly [Entry, Item | undefined, boolean])[] = [];
  #bytes = 0;
  #countsLookups = false;
  /** A command may read the same argument twice in a row, which is one lookup. */
  #lastLookup: Buffer | undefined;

  constructor(deps: KeyspaceDeps, call: KeyspaceCall, nowMs: number) {
    const { maxValueBytes } = deps;
    this.#deps = deps;
    this.#call = call;
    this.#entries = call.isExclusive || call.isSnapshot ? new Map() : undefined;
    this.user = call.user;
    this.database = call.database;
    this.nowMs = nowMs;
    this.random = deps.random;
    this.maxValueBytes = Math.min(maxValueBytes, call.limits?.maxValueBytes ?? maxValueBytes);
  }

  /**
   * Charges for storing them, which must not stop halfway. Deletes come last, so that a RENAME
   * which is cut short leaves a copy rather than nothing. Edits come first, before other writes
   * can evict their trees.
   */
  takeWrites(): Entry[] {
    const writes = this.#onlyEntry?.isWritten ? [this.#onlyEntry] : [];
    if (this.#entries !== undefined) {
      for (const entry of this.#entries.values()) if (entry.isWritten) writes.push(entry);
      writes.sort((a, b) => commitOrderOf(a) - commitOrderOf(b));
    }
    for (const { item } of writes) chargeWork(COST.key + 2 * sizeOf(item) * COST.byte);
    return writes;
  }

  beginCommand(name: string, args: readonly Buffer[]): void {
    if (this.#undoLog.length > 0) this.#undoLog = [];
    this.#countsLookups = countsLookups(name);
    const refusal = this.#call.guard?.refuseCommand(name, args);
    if (refusal !== undefined) this.#fail(refusal);
  }

  get(key: Buffer, access: Access = 'read', countsMiss = true): Item | undefined {
    this.#authorize(key, access);
    const { item } = this.#read(key);
    if (access === 'read' && this.#countsLookups && key !== this.#lastLookup) {
      this.#lastLookup = key;
      if (item !== undefined) this.hits++;
      else if (countsMiss) this.misses++;
    }
    return item;
  }

  /** Call it before any write. */
  versionOf(key: Buffer): bigint | undefined {
    return this.#read(key).version;
  }

  set(key: Buffer, item: Item): void {
    this.#authorize(key, 'write');
    const { kind, expiryMs } = item;
    // The tree of another key, as in RENAME, is copied.
    const isEdit = item instanceof Overlay && item.tree === this.#entryOf(key).tree;
    const content = isEdit ? item : item.value;
    if (content.length > this.maxValueBytes)
      this.#fail(`ERR the value exceeds the size limit of ${this.maxValueBytes} bytes`);
    // Their contexts are valid for one key only.
    if (kind === TYPE_SIBLINGS) this.#fail(WRONG_TYPE);
    const latestMs = this.nowMs + MAX_TTL_MS;
    if (expiryMs !== undefined && expiryMs <= this.nowMs) this.delete(key);
    else {
      const limitedMs = expiryMs === undefined ? undefined : Math.min(expiryMs, latestMs);
      const written =
        content instanceof Overlay
          ? content.withExpiry(limitedMs)
          : { kind, value: content, expiryMs: limitedMs };
      this.#write(this.#entryOf(key), written);
    }
  }

  /** An absent key is deleted too: after an eviction, the log or a peer may still have it. */
  delete(key: Buffer): boolean {
    this.#authorize(key, 'write');
    const entry = this.#read(key);
    const existed = entry.item !== undefined;
    this.#write(entry, undefined);
    return existed;
  }

  /** The first page adds the keys that the call has written, which the store may not have yet. */
  scan(cursor: number, prefix: Buffer, limit: number): KeyPage {
    const entries = this.#entries;
    const readable = this.#call.limits?.readable;
    if (this.#call.hasPeers) this.#fail(NO_CLUSTER_SCAN);
    if (this.interruption !== undefined || entries === undefined)
      this.#interrupt(this.interruption ?? 'exclusive');
    const storedPrefix = storedKey(this.database, prefix);
    // The cursor would reveal whether any key has the prefix.
    if (readable?.hasKeysUnder(storedPrefix) === false) return { cursor: 0, keys: [] };
    const page = this.#deps.access.scan(cursor, storedPrefix, limit, this.nowMs);
    if (page === MUST_WAIT) this.#interrupt('wait');
    if (page === undefined) this.#fail(INVALID_CURSOR);
    const found = new Map(page.keys.map((key) => [mapKeyOf(key), key]));
    if (cursor === 0) {
      chargeWork(entries.size * COST.object);
      for (const [name, { key, isWritten }] of entries)
        if (isWritten && key.subarray(0, prefix.length).equals(prefix)) found.set(name, key);
    }
    const keys: Buffer[] = [];
    for (const [name, key] of found) {
      chargeWork(2 * COST.object + key.length * COST.textByte);
      const entry = entries.get(name);
      if (entry?.isWritten && entry.item === undefined) continue;
      if (readable?.includesName(this.database, viewOf(key), 0, key.length) ?? true) keys.push(key);
    }
    return { cursor: page.cursor, keys };
  }

  publish(channel: Buffer, payload: Buffer, isSharded: boolean): number {
    const { guard, subscribers } = this.#call;
    const refusal = guard?.refuseChannel(channel);
    if (refusal !== undefined) this.#fail(refusal);
    if (channel.length > MAX_KEY_BYTES || payload.length > this.maxValueBytes)
      this.#fail('ERR the channel name or the message exceeds the size limit');
    if (!this.#deps.publisher?.canPublish)
      this.#fail('CLUSTERDOWN the node cannot reach its subscribers yet');
    const bytes = channel.length + payload.length;
    chargeWork(MESSAGE_COST + bytes * COST.textByte);
    this.#reserve(ENTRY_OVERHEAD_BYTES + bytes);
    const message = { channel: Buffer.from(channel), payload: Buffer.from(payload), isSharded };
    this.messages.push(message);
    return subscribers?.get(topicOf(message)) ?? 0;
  }

  /** After the interruption `disk`: adds those of `keys` that are on disk too to `keysOnDisk`. */
  findKeysOnDisk(keys: readonly Buffer[]): void {
    const { fetched } = this.#call;
    const known = new Set(this.#entries?.keys() ?? this.keysOnDisk.map((key) => mapKeyOf(key)));
    for (const key of keys) {
      const name = mapKeyOf(key);
      if (known.has(name) || fetched?.has(name) || !this.#isStorable(key)) continue;
      known.add(name);
      chargeWork(COST.key);
      const stored = this.#deps.access.read(this.database, key, true, this.nowMs);
      if (typeof stored === 'object' && stored.isOnDisk) this.keysOnDisk.push(key);
    }
  }

  #authorize(key: Buffer, access: Access): void {
    const refusal = this.#call.guard?.refuseAccess(key, access);
    if (refusal !== undefined) this.#fail(refusal);
  }

  #isStorable(key: Buffer): boolean {
    return key.length > 0 && key.length <= maxNameBytes(this.database, key);
  }

  #entryOf(key: Buffer): Entry {
    if (this.interruption !== undefined) this.#interrupt(this.interruption);
    if (!this.#isStorable(key))
      this.#fail(`ERR a key must have 1 to ${maxNameBytes(this.database, key)} bytes`);
    const entries = this.#entries;
    if (entries === undefined) return this.#onlyEntryFor(key);
    const name = mapKeyOf(key);
    let entry = entries.get(name);
    if (entry === undefined) {
      entry = this.#newEntry(key);
      entries.set(name, entry);
    }
    return entry;
  }

  #onlyEntryFor(key: Buffer): Entry {
    chargeWork(COST.lookup + key.length * COST.byte);
    const known = this.#onlyEntry;
    if (known !== undefined && equalsRange(known.key, key, 0, key.length)) return known;
    const entry = this.#newEntry(key);
    if (known !== undefined) this.#interrupt('exclusive');
    this.#onlyEntry = entry;
    return entry;
  }

  #newEntry(key: Buffer): Entry {
    const refusal = this.#call.refuseKey(key);
    if (refusal !== undefined) this.#fail(refusal);
    this.#reserve(ENTRY_OVERHEAD_BYTES + key.length);
    const { database } = this;
    return {
      database,
      key,
      item: undefined,
      stored: undefined,
      version: undefined,
      isWritten: false,
      tree: undefined,
    };
  }

  #read(key: Buffer): Entry {
    const entry = this.#entryOf(key);
    if (entry.isWritten || entry.version !== undefined) return entry;
    const stored = this.#deps.access.read(this.database, key, !this.#call.isReadOnly, this.nowMs);
    if (stored === MUST_WAIT) this.#interrupt('wait');
    chargeWork(COST.key);
    entry.item = stored && this.#itemOf(entry, stored);
    entry.stored = stored;
    entry.version = stored?.version ?? 0n;
    return entry;
  }

  #itemOf(entry: Entry, stored: StoredItem): Item {
    const { key } = entry;
    if (stored.isOnDisk) stored.copy = this.#fetchedValue(key, stored);
    const { kind, copy, expiryMs } = stored;
    if (copy === undefined) {
      const open = () => this.#openTree(entry, stored);
      return new LazyItem(stored, () => this.#copyValue(key, stored), open);
    }
    this.#chargeCopy(stored);
    return { kind, value: copy, expiryMs };
  }

  #fetchedValue(key: Buffer, { version }: StoredItem): Uint8Array {
    // The value may have been evicted again since it was fetched.
    const fetched = this.#call.fetched?.get(mapKeyOf(key));
    if (fetched?.version === version) return fetched.value;
    this.keysOnDisk.push(key);
    return this.#interrupt('disk');
  }

  #copyValue(key: Buffer, stored: StoredItem): Buffer {
    if (this.interruption !== undefined) this.#interrupt(this.interruption);
    this.#chargeCopy(stored);
    const value = this.#deps.access.readValue(this.database, key, stored, this.nowMs);
    if (value === MUST_WAIT) this.#interrupt('wait');
    return value ?? this.#interrupt('conflict');
  }

  #openTree(entry: Entry, stored: StoredItem): Overlay | undefined {
    const { access } = this.#deps;
    if (!access.mayBeTree(stored)) return undefined;
    const { form, count, length } = this.#query(entry.key, stored, { kind: 'count' });
    if (form !== FORM_TREE) return undefined;
    const query = (asked: Query): QueryResult => {
      const result = this.#query(entry.key, stored, asked);
      // A packed value has other ranks.
      return result.form === form && result.count === count ? result : this.#interrupt('conflict');
    };
    entry.tree = {
      kind: stored.kind,
      count,
      length,
      maxElementBytes: access.maxElementBytes,
      query,
    };
    return new Overlay(entry.tree, stored.expiryMs);
  }

  #query(key: Buffer, stored: StoredItem, query: Query): QueryResult {
    if (this.interruption !== undefined) this.#interrupt(this.interruption);
    const result = this.#deps.access.query(this.database, key, stored, query, this.nowMs);
    if (result === STATUS.CORRUPT) this.#fail(CORRUPT);
    if (typeof result === 'number') this.#interrupt(result === MUST_WAIT ? 'wait' : 'conflict');
    chargeWork(QUERY_COST + 2 * result.packed.length * COST.byte);
    return result;
  }

  /** The core copies the value, and so does this thread. */
  #chargeCopy({ length }: StoredItem): void {
    chargeWork(2 * length * COST.byte);
    this.#reserve(length);
  }

  #write(entry: Entry, item: Item | undefined): void {
    if (this.#call.isReadOnly) this.#fail('ERR a read-only command must not write');
    this.#reserve(sizeOf(item) - sizeOf(entry.item));
    this.#undoLog.push([entry, entry.item, entry.isWritten]);
    entry.item = item;
    entry.isWritten = true;
  }

  #reserve(bytes: number): void {
    const { maxBytes } = this.#deps;
    if (this.#bytes + bytes > maxBytes)
      this.#fail(`ERR the keys and values of one call exceed ${maxBytes} bytes`);
    this.#bytes += bytes;
  }

  #interrupt(reason: Interruption): never {
    this.interruption = reason;
    throw new ReplyError('ERR the call was interrupted');
  }

  /** Undoes the command's writes: LMOVE must not lose the element that its target cannot take. */
  #fail(text: string): never {
    for (const [entry, item, isWritten] of this.#undoLog.splice(0).reverse()) {
      this.#bytes += sizeOf(item) - sizeOf(entry.item);
      entry.item = item;
      entry.isWritten = isWritten;
    }
    throw new ReplyError(text);
  }
}
