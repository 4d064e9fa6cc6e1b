/** One attempt at a call: reads each key from the store once, and buffers the writes. */

import { storedKey } from '../../base/databases.js';
import type { Random } from '../../base/random.js';
import { COST, chargeWork } from '../../base/workBudget.js';
import { viewOf } from '../../protocol/bytes.js';
import { maxNameBytes } from '../../protocol/request.js';
import { ReplyError, WRONG_TYPE } from '../../protocol/resp/reply.js';
import { MAX_KEY_BYTES, MAX_TTL_MS, TYPE_SIBLINGS } from '../../protocol/wire.js';
import { INVALID_CURSOR } from '../../redis/datatypes/keyScan.js';
import type { Access, Item, KeyPage, Keyspace } from '../../redis/datatypes/keyspace.js';
import { mapKeyOf } from '../../redis/datatypes/mapKey.js';
import type { KeyScope } from '../../security/roles.js';
import { type ScriptMessage, type SubscriberCounts, topicOf } from './scriptMessages.js';
import { MUST_WAIT, type StoreAccess, type StoredItem, type Write } from './storeAccess.js';

/**
 * Why an attempt has to be repeated: the core had to wait, a value is only on disk, or a second key
 * was used outside the exclusive section.
 */
export type Interruption = 'wait' | 'disk' | 'exclusive';

export interface KeyspaceOptions {
  readonly access: StoreAccess;
  readonly user: string;
  readonly database: number;
  readonly nowMs: number;
  readonly random: Random;
  readonly maxValueBytes: number;
  /** The limit on the keys and values that it holds. */
  readonly maxBytes: number;
  readonly isExclusive: boolean;
  /** The caller checks that no key changes during the attempt. */
  readonly isSnapshot: boolean;
  readonly isReadOnly: boolean;
  /** Values that were read from disk for this call, by `mapKeyOf`. */
  readonly fetched: ReadonlyMap<string, StoredItem> | undefined;
  /** These return the error reply if the command or the key must not be used. */
  readonly refuseCommand: (name: string, args: readonly Buffer[]) => string | undefined;
  readonly refuseAccess: (key: Buffer, access: Access) => string | undefined;
  readonly refuseKey: (key: Buffer) => string | undefined;
  readonly refuseChannel: (channel: Buffer) => string | undefined;
  /** Absent if all keys may be read. */
  readonly readable: KeyScope | undefined;
  readonly hasPeers: boolean;
  readonly canPublish: boolean;
  readonly subscribers: SubscriberCounts | undefined;
}

export interface Entry extends Write {
  item: Item | undefined;
  stored?: StoredItem | undefined;
  /** Of the stored item: 0n if there is none, undefined if the key was written without a read. */
  version: bigint | undefined;
  isWritten: boolean;
}

const ENTRY_OVERHEAD_BYTES = 256;
/** The work of counting a channel's subscribers, and of passing a message to threads and peers. */
const MESSAGE_COST = 50;
const NO_CLUSTER_SCAN =
  "ERR KEYS and SCAN are not allowed from script in a cluster, where it sees only one node's keys";

const sizeOf = (item: Item | undefined): number => item?.value.length ?? 0;

export class BufferedKeyspace implements Keyspace {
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
  readonly #options: KeyspaceOptions;
  /** By `mapKeyOf`. */
  readonly #entries = new Map<string, Entry>();
  /** The entries that the current command has written, as they were before. */
  #undoLog: (readonly [Entry, Item | undefined, boolean])[] = [];
  #bytes = 0;

  constructor(options: KeyspaceOptions) {
    this.#options = options;
    this.user = options.user;
    this.database = options.database;
    this.nowMs = options.nowMs;
    this.random = options.random;
    this.maxValueBytes = options.maxValueBytes;
  }

  /**
   * Charges for storing them, which must not stop halfway. Deletes come last, so that a RENAME
   * which is cut short leaves a copy rather than nothing.
   */
  takeWrites(): Entry[] {
    const writes: Entry[] = [];
    for (const entry of this.#entries.values()) if (entry.isWritten) writes.push(entry);
    for (const { item } of writes) chargeWork(COST.key + 2 * sizeOf(item) * COST.byte);
    return writes.sort((a, b) => Number(a.item === undefined) - Number(b.item === undefined));
  }

  beginCommand(name: string, args: readonly Buffer[]): void {
    if (this.#undoLog.length > 0) this.#undoLog = [];
    const refusal = this.#options.refuseCommand(name, args);
    if (refusal !== undefined) this.#fail(refusal);
  }

  get(key: Buffer, access: Access = 'read'): Item | undefined {
    this.#authorize(key, access);
    return this.#read(key).item;
  }

  /** Call it before any write. */
  versionOf(key: Buffer): bigint | undefined {
    return this.#read(key).version;
  }

  set(key: Buffer, item: Item): void {
    this.#authorize(key, 'write');
    const { kind, value, expiryMs } = item;
    if (value.length > this.maxValueBytes)
      this.#fail(`ERR the value exceeds the size limit of ${this.maxValueBytes} bytes`);
    // Their contexts are valid for one key only.
    if (kind === TYPE_SIBLINGS) this.#fail(WRONG_TYPE);
    const latestMs = this.nowMs + MAX_TTL_MS;
    if (expiryMs !== undefined && expiryMs <= this.nowMs) this.delete(key);
    else if (expiryMs === undefined || expiryMs <= latestMs) this.#write(this.#entryOf(key), item);
    else this.#write(this.#entryOf(key), { kind, value, expiryMs: latestMs });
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
    const { access, hasPeers, isExclusive, readable } = this.#options;
    if (hasPeers) this.#fail(NO_CLUSTER_SCAN);
    if (this.interruption !== undefined || !isExclusive)
      this.#interrupt(this.interruption ?? 'exclusive');
    const storedPrefix = storedKey(this.database, prefix);
    // The cursor would reveal whether any key has the prefix.
    if (readable?.hasKeysUnder(storedPrefix) === false) return { cursor: 0, keys: [] };
    const page = access.scan(cursor, storedPrefix, limit, this.nowMs);
    if (page === MUST_WAIT) this.#interrupt('wait');
    if (page === undefined) this.#fail(INVALID_CURSOR);
    const found = new Map(page.keys.map((key) => [mapKeyOf(key), key]));
    if (cursor === 0) {
      chargeWork(this.#entries.size * COST.object);
      for (const [name, { key, isWritten }] of this.#entries)
        if (isWritten && key.subarray(0, prefix.length).equals(prefix)) found.set(name, key);
    }
    const keys: Buffer[] = [];
    for (const [name, key] of found) {
      chargeWork(2 * COST.object + key.length * COST.textByte);
      const entry = this.#entries.get(name);
      if (entry?.isWritten && entry.item === undefined) continue;
      if (readable?.includesName(this.database, viewOf(key), 0, key.length) ?? true) keys.push(key);
    }
    return { cursor: page.cursor, keys };
  }

  publish(channel: Buffer, payload: Buffer, isSharded: boolean): number {
    const { refuseChannel, canPublish, subscribers } = this.#options;
    const refusal = refuseChannel(channel);
    if (refusal !== undefined) this.#fail(refusal);
    if (channel.length > MAX_KEY_BYTES || payload.length > this.maxValueBytes)
      this.#fail('ERR the channel name or the message exceeds the size limit');
    if (!canPublish) this.#fail('CLUSTERDOWN the node cannot reach its subscribers yet');
    const bytes = channel.length + payload.length;
    chargeWork(MESSAGE_COST + bytes * COST.textByte);
    this.#reserve(ENTRY_OVERHEAD_BYTES + bytes);
    const message = { channel: Buffer.from(channel), payload: Buffer.from(payload), isSharded };
    this.messages.push(message);
    return subscribers?.get(topicOf(message)) ?? 0;
  }

  /** After the interruption `disk`: adds those of `keys` that are on disk too to `keysOnDisk`. */
  findKeysOnDisk(keys: readonly Buffer[]): void {
    const { access, fetched } = this.#options;
    for (const key of keys) {
      const name = mapKeyOf(key);
      if (this.#entries.has(name) || fetched?.has(name) || !this.#isStorable(key)) continue;
      this.#entries.set(name, this.#newEntry(key));
      chargeWork(COST.key);
      const stored = access.read(this.database, key, true, this.nowMs);
      if (typeof stored === 'object' && stored.value === undefined) this.keysOnDisk.push(key);
    }
  }

  #authorize(key: Buffer, access: Access): void {
    const refusal = this.#options.refuseAccess(key, access);
    if (refusal !== undefined) this.#fail(refusal);
  }

  #newEntry(key: Buffer): Entry {
    return { database: this.database, key, item: undefined, version: undefined, isWritten: false };
  }

  #isStorable(key: Buffer): boolean {
    return key.length > 0 && key.length <= maxNameBytes(this.database, key);
  }

  #entryOf(key: Buffer): Entry {
    if (this.interruption !== undefined) this.#interrupt(this.interruption);
    if (!this.#isStorable(key))
      this.#fail(`ERR a key must have 1 to ${maxNameBytes(this.database, key)} bytes`);
    const name = mapKeyOf(key);
    const known = this.#entries.get(name);
    if (known !== undefined) return known;
    const refusal = this.#options.refuseKey(key);
    if (refusal !== undefined) this.#fail(refusal);
    const { isExclusive, isSnapshot } = this.#options;
    if (this.#entries.size > 0 && !isExclusive && !isSnapshot) this.#interrupt('exclusive');
    this.#reserve(ENTRY_OVERHEAD_BYTES + key.length);
    // A script's arguments may be views on memory that it reuses.
    const entry = this.#newEntry(Buffer.from(key));
    this.#entries.set(name, entry);
    return entry;
  }

  #read(key: Buffer): Entry {
    const entry = this.#entryOf(key);
    if (entry.isWritten || entry.version !== undefined) return entry;
    const { access, isReadOnly, fetched } = this.#options;
    let stored = access.read(this.database, key, !isReadOnly, this.nowMs);
    if (stored === MUST_WAIT) this.#interrupt('wait');
    if (stored !== undefined && stored.value === undefined) {
      // The value may have been evicted again since it was fetched.
      const copy = fetched?.get(mapKeyOf(key));
      if (copy?.version !== stored.version) {
        this.keysOnDisk.push(entry.key);
        this.#interrupt('disk');
      }
      stored = copy;
    }
    // The core copies the value, and so does this thread.
    chargeWork(COST.key + 2 * sizeOf(stored) * COST.byte);
    this.#reserve(sizeOf(stored));
    entry.item = stored;
    entry.stored = stored;
    entry.version = stored?.version ?? 0n;
    return entry;
  }

  #write(entry: Entry, item: Item | undefined): void {
    if (this.#options.isReadOnly) this.#fail('ERR a read-only command must not write');
    this.#reserve(sizeOf(item) - sizeOf(entry.item));
    this.#undoLog.push([entry, entry.item, entry.isWritten]);
    entry.item = item;
    entry.isWritten = true;
  }

  #reserve(bytes: number): void {
    const { maxBytes } = this.#options;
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
