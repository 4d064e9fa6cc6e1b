/**
 * The keys of one shard. All replicas apply the same commands in the same order, so nothing here
 * may depend on the node: not on its clock, its memory or its settings.
 *
 * A command is the *cluster time* of its entry (f64 milliseconds, as in LogCabin) and the leader's
 * wall clock (f64 Unix milliseconds), followed by one request in the wire format, or by nothing if
 * it only advances the time. Keys expire only while a command is applied.
 *
 * A version is the highest wall clock in the log so far, plus the log index. The index makes it
 * grow. The clock keeps it comparable with the versions of other groups: after a reset, a move to
 * another cluster, or a token from a cluster that should not have existed, later tokens are higher.
 *
 * A lock is a key whose value names its owner. The command that removes the key, in whatever way,
 * also writes it for the first waiter, so a lock changes hands in one log entry.
 */

import { asBuffer } from '../base/asBuffer.js';
import { Usage } from '../base/sharedPool.js';
import { firstVersionAt } from '../base/versionTime.js';
import { FrameWriter } from '../protocol/frameWriter.js';
import { isLockWait, WAITER_TTL_MS } from '../protocol/lock.js';
import { encodeRequest } from '../protocol/request.js';
import { RequestReader } from '../protocol/requestReader.js';
import { encodeResponse, type Response } from '../protocol/response.js';
import { STATUS } from '../protocol/status.js';
import { MAX_LISTED_WAITERS, type StrongEntry } from '../protocol/strongScan.js';
import { MAX_STRONG_REQUEST_BYTES, SECTION } from '../protocol/transaction.js';
import {
  ENCODING_UTF8,
  FIELD_BYTES,
  FLAG_AUTHOR,
  FLAG_CURSOR,
  FLAG_DELTA,
  FLAG_IF_ABSENT,
  FLAG_IF_PRESENT,
  FLAG_INITIAL,
  FLAG_KEEP_TTL,
  FLAG_NO_VALUE,
  FLAG_RETURN_OLD,
  FLAG_TTL,
  FLAG_VERSION,
  FLAG_WITH_META,
  NAMESPACE_STRONG,
  OP_DELETE,
  OP_GET,
  OP_INCR,
  OP_LOCK,
  OP_SET,
  OP_TOUCH,
  OP_TXN,
  OP_UNLOCK,
  REQUEST_OPCODE_AT,
  RESPONSE_HAS_VALUE,
  RESPONSE_TTL,
  RESPONSE_VERSION,
} from '../protocol/wire.js';
import { authorOf, NO_AUTHOR } from './authors.js';
import { CreationOrder, type Position } from './creationOrder.js';
import { type Expiring, ExpiryQueue } from './expiryQueue.js';
import { LockQueues, publicOwner, type Waiter } from './lockQueues.js';

/** Keys and values are Latin-1 strings, which take less memory than byte arrays. */
interface Item extends Expiring {
  readonly key: string;
  readonly value: string;
  readonly encoding: number;
  /** The log index of the write. */
  readonly index: number;
  /** The highest wall clock up to that entry. */
  readonly wallMs: number;
  readonly author: number;
  /** For a lock: the version of the write that granted it. Otherwise 0. */
  readonly token: bigint;
  readonly position: Position<Item>;
}

/** The outcome of one operation. */
export interface Outcome {
  readonly status: number;
  /** The item that the response's version and TTL describe. */
  readonly item?: Item | undefined;
  /** The item whose value the response carries. */
  readonly returned?: Item | undefined;
  /** For a transaction: whether its comparisons held, and the outcomes of that branch. */
  readonly branch?: { readonly succeeded: boolean; readonly steps: readonly Step[] };
  /** For a LOCK that waits: its place in the queue. */
  readonly waiter?: Waiter;
}

/** A waiter that has got its lock or has left the queue, and the outcome of its LOCK. */
export interface EndedWait {
  readonly waiter: Waiter;
  readonly outcome: Outcome;
}

/** Told of each grant and renewal of a lock, and with a `ttlMs` of 0 of its end. */
export type OnLease = (key: string, owner: string, wallMs: number, ttlMs: number) => void;

interface Step {
  readonly opcode: number;
  readonly flags: number;
  readonly outcome: Outcome;
}

/** The size of the two times that start a command or a snapshot. */
export const TIME_BYTES = 16;
export const WALL_CLOCK_AT = 8;
/** The approximate memory of an item besides its key and value. */
const ITEM_OVERHEAD_BYTES = 160;
/**
 * Index f64, expiry f64, encoding u8, key length u16, value length u32, wall clock f64, author f64,
 * token u64, index of creation f64.
 */
const ITEM_HEADER_BYTES = 55;
/** The values that one transaction may return. Copying them blocks the main thread. */
const MAX_RETURNED_BYTES = 4 * 1024 * 1024;
const MAX_COUNTER_BYTES = 20;
const COUNTER = /^(0|-?[1-9]\d{0,18})$/;
const NEVER = Number.POSITIVE_INFINITY;
const NO_BODY: Uint8Array = new Uint8Array(0);
const OK: Outcome = { status: STATUS.OK };
const EXISTS: Outcome = { status: STATUS.EXISTS };
const NOT_FOUND: Outcome = { status: STATUS.NOT_FOUND };
const TOO_LARGE: Outcome = { status: STATUS.TOO_LARGE };

const bytesOf = (item: Item | undefined): number =>
  item === undefined ? 0 : ITEM_OVERHEAD_BYTES + item.key.length + item.value.length;
const bytesOfWaiter = ({ key, owner }: Waiter): number =>
  ITEM_OVERHEAD_BYTES + key.length + owner.length;
const latin1Bytes = (text: string): Uint8Array => Buffer.from(text, 'latin1');
const fitsCounter = (value: bigint): boolean => BigInt.asIntN(64, value) === value;

/**
 * A cursor over validated requests, with their keys and values as strings. It copies each request
 * into its own buffer, which takes less time than creating the views to read it in place.
 */
class Operations extends RequestReader {
  readonly #buffer: Buffer;

  constructor(
    buffer = Buffer.allocUnsafeSlow(TIME_BYTES + MAX_STRONG_REQUEST_BYTES + FIELD_BYTES),
  ) {
    super(buffer);
    this.#buffer = buffer;
  }

  /** Moves to the request that starts at `at` in `bytes`. */
  load(bytes: Uint8Array, at: number): this {
    this.#buffer.set(bytes);
    this.reset(at, bytes.length);
    this.next();
    return this;
  }

  /** The time of the command that is loaded. */
  get timeMs(): number {
    return this.#buffer.readDoubleLE(0);
  }

  get wallMs(): number {
    return this.#buffer.readDoubleLE(WALL_CLOCK_AT);
  }

  get keyText(): string {
    return this.#buffer.toString('latin1', this.keyAt, this.valueAt);
  }

  get valueText(): string {
    return this.#buffer.toString('latin1', this.valueAt, this.end);
  }

  /** Of a LOCK or an UNLOCK. */
  get owner(): string {
    return publicOwner(this.valueText);
  }

  /** Moves to before the comparisons and operations of the current request, a transaction. */
  enter(): this {
    this.reset(this.valueAt, this.end);
    return this;
  }
}

/** Shared by all shards; no call leaves anything in it that a later one needs. */
const cursor = new Operations();

/** The cluster time of a command. */
export function timeOf(command: Uint8Array): number {
  return cursor.load(command, TIME_BYTES).timeMs;
}

/** Whether a request with this opcode can store a key other than a lock. */
export function mayStoreKey(opcode: number | undefined): boolean {
  return opcode === OP_SET || opcode === OP_INCR || opcode === OP_TXN;
}

/** The same for the command of a log entry. */
export function storesKey(command: Uint8Array): boolean {
  return mayStoreKey(command[TIME_BYTES + REQUEST_OPCODE_AT]);
}

/** The key of a request and, if it is a LOCK or an UNLOCK, its owner. */
export function lockOf(request: Uint8Array): Pick<Operations, 'keyText' | 'owner' | 'field'> {
  return cursor.load(request, 0);
}

/** The size of the values in the response for an outcome. */
export function valueBytesOf({ returned, branch }: Outcome): number {
  if (branch === undefined) return returned?.value.length ?? 0;
  return branch.steps.reduce((sum, { outcome }) => sum + valueBytesOf(outcome), 0);
}

export class StateMachine {
  readonly #items = new Map<string, Item>();
  readonly #expiries = new ExpiryQueue<Item>();
  readonly #waiters = new LockQueues();
  readonly order = new CreationOrder<Item>();
  /** The items with waiters that the current command has removed. */
  readonly #freed: Item[] = [];
  #endedWaits: EndedWait[] = [];
  #bytes = 0;
  /** By author, the part of `bytes` that its items and waiters take. */
  readonly usage = new Usage<number>();
  /** Of the command being applied. */
  #author = NO_AUTHOR;
  #timeMs = 0;
  #wallMs: number;
  /** The log index of the command being applied. */
  #index = 0;
  readonly #onLease: OnLease | undefined;

  /** Starts from a snapshot made by `serialize`, or from an empty one. */
  constructor(generation: number, snapshot: Uint8Array, onLease?: OnLease) {
    this.#onLease = onLease;
    this.#wallMs = generation;
    if (snapshot.length === 0) return;
    const bytes = asBuffer(snapshot);
    this.#timeMs = bytes.readDoubleLE(0);
    this.#wallMs = Math.max(generation, bytes.readDoubleLE(WALL_CLOCK_AT));
    for (let at = this.#waiters.read(bytes, TIME_BYTES); at < bytes.length; ) {
      const valueAt = at + ITEM_HEADER_BYTES + bytes.readUInt16LE(at + 17);
      const end = valueAt + bytes.readUInt32LE(at + 19);
      const key = bytes.toString('latin1', at + ITEM_HEADER_BYTES, valueAt);
      this.#replace(key, {
        key,
        value: bytes.toString('latin1', valueAt, end),
        encoding: bytes.readUInt8(at + 16),
        index: bytes.readDoubleLE(at),
        wallMs: bytes.readDoubleLE(at + 23),
        author: bytes.readDoubleLE(at + 31),
        token: bytes.readBigUInt64LE(at + 39),
        position: this.order.add(bytes.readDoubleLE(at + 47)),
        expiryMs: bytes.readDoubleLE(at + 8),
        queueIndex: 0,
      });
      at = end;
    }
    this.order.sort();
    for (const waiter of this.#waiters) this.usage.add(waiter.author, bytesOfWaiter(waiter));
  }

  /** The times, the waiters, then the header, key and value of each item. */
  serialize(): Uint8Array {
    const itemBytes = this.#bytes - this.keys * (ITEM_OVERHEAD_BYTES - ITEM_HEADER_BYTES);
    const bytes = Buffer.alloc(TIME_BYTES + this.#waiters.serializedBytes + itemBytes);
    let at = bytes.writeDoubleLE(this.#timeMs, 0);
    at = bytes.writeDoubleLE(this.#wallMs, at);
    at = this.#waiters.write(bytes, at);
    for (const item of this.#items.values()) {
      const { key, value, encoding, index, wallMs, author, expiryMs } = item;
      at = bytes.writeDoubleLE(index, at);
      at = bytes.writeDoubleLE(expiryMs, at);
      at = bytes.writeUInt8(encoding, at);
      at = bytes.writeUInt16LE(key.length, at);
      at = bytes.writeUInt32LE(value.length, at);
      at = bytes.writeDoubleLE(wallMs, at);
      at = bytes.writeDoubleLE(author, at);
      at = bytes.writeBigUInt64LE(item.token, at);
      at = bytes.writeDoubleLE(item.position.index, at);
      at += bytes.write(key, at, 'latin1');
      at += bytes.write(value, at, 'latin1');
    }
    return bytes;
  }

  get keys(): number {
    return this.#items.size;
  }

  get waiters(): number {
    return this.#waiters.count;
  }

  /**
   * The approximate memory of all items and waiters, which the quota limits. A waiter counts as the
   * item that it will become, so that a grant needs no room.
   */
  get bytes(): number {
    return this.usage.totalBytes;
  }

  /** The waits that the last command has ended. */
  get endedWaits(): readonly EndedWait[] {
    return this.#endedWaits;
  }

  /** The cluster time of the last command. */
  get timeMs(): number {
    return this.#timeMs;
  }

  /** The cluster time at which the next key or waiter expires; infinite if none has a TTL. */
  get nextExpiryMs(): number {
    const keyMs = this.#expiries.peek()?.expiryMs ?? NEVER;
    return Math.min(keyMs, this.#waiters.nextToExpire?.expiryMs ?? NEVER);
  }

  /** Applies the command of log entry `index`. Returns the outcome of its request, if any. */
  apply(index: number, command: Uint8Array): Outcome | undefined {
    this.#index = index;
    const operation = cursor.load(command, TIME_BYTES);
    this.#timeMs = operation.timeMs;
    this.#wallMs = Math.max(this.#wallMs, operation.wallMs);
    if (this.#endedWaits.length > 0) this.#endedWaits = [];
    while (this.nextExpiryMs <= this.#timeMs) this.#expireOne();
    const outcome = command.length === TIME_BYTES ? undefined : this.#run(operation);
    // Last, so that a transaction stays atomic and no two holders get the version of one entry.
    if (this.#freed.length > 0) for (const item of this.#freed.splice(0)) this.#grant(item);
    this.order.compact(this.keys);
    return outcome;
  }

  #expireOne(): void {
    const waiter = this.#waiters.nextToExpire;
    if (waiter !== undefined && waiter.expiryMs <= this.#timeMs) this.#endWait(waiter, NOT_FOUND);
    else this.#replace((this.#expiries.peek() as Item).key, undefined);
  }

  #run(operation: Operations): Outcome {
    const { opcode } = operation;
    this.#author = authorOf(operation);
    if (opcode === OP_LOCK) return this.#lock(operation);
    if (opcode === OP_UNLOCK) return this.#unlock(operation);
    return opcode === OP_TXN ? this.#transact(operation) : this.#execute(operation);
  }

  #lock(operation: Operations): Outcome {
    const { opcode, flags, keyText: key, owner } = operation;
    const ttlMs = Number(operation.field(FLAG_TTL));
    const holder = this.#items.get(key)?.value;
    if (holder === owner) return this.#lease(key, owner, ttlMs);
    const waits = isLockWait(opcode, flags);
    if (flags & FLAG_IF_PRESENT && !(waits && this.#waiters.find(key, owner))) return NOT_FOUND;
    const isFree = holder === undefined && this.#waiters.firstFor(key) === undefined;
    if (isFree) return this.#lease(key, owner, ttlMs);
    if (!waits) return EXISTS;
    const attempt = Number(operation.field(FLAG_CURSOR) ?? 0);
    const expiryMs = this.#timeMs + Math.min(ttlMs, WAITER_TTL_MS);
    const isNew = this.#waiters.find(key, owner) === undefined;
    const waiter = this.#waiters.put(key, owner, this.#author, { attempt, expiryMs });
    if (isNew) this.usage.add(waiter.author, bytesOfWaiter(waiter));
    return { ...EXISTS, waiter };
  }

  #unlock(operation: Operations): Outcome {
    const { keyText: key, owner } = operation;
    const attempt = operation.field(FLAG_CURSOR);
    const waiter = this.#waiters.find(key, owner);
    if (waiter !== undefined && (attempt === undefined || Number(attempt) === waiter.attempt))
      this.#endWait(waiter, NOT_FOUND);
    else if (attempt === undefined && this.#items.get(key)?.value === owner)
      this.#replace(key, undefined);
    else return NOT_FOUND;
    return OK;
  }

  /** A renewal keeps the token. */
  #lease(key: string, owner: string, ttlMs: number, position?: Position<Item>): Outcome {
    const token =
      this.#items.get(key)?.token || this.#versionOf({ index: this.#index, wallMs: this.#wallMs });
    const expiryMs = this.#timeMs + ttlMs;
    return { ...OK, item: this.#store(key, owner, ENCODING_UTF8, expiryMs, token, position) };
  }

  /**
   * The waiter may have gone, so its lease ends when its place would have. It is told to ask again,
   * and that request takes the lock for the full time. The lock keeps its position, so that a scan
   * does not miss one that is always held.
   */
  #grant({ key, position }: Item): void {
    const waiter = this.#items.has(key) ? undefined : this.#waiters.firstFor(key);
    if (waiter === undefined) return;
    this.#author = waiter.author;
    this.#lease(key, waiter.owner, waiter.expiryMs - this.#timeMs, position);
    this.#endWait(waiter, EXISTS);
  }

  #endWait(waiter: Waiter, outcome: Outcome): void {
    this.#waiters.remove(waiter);
    this.usage.add(waiter.author, -bytesOfWaiter(waiter));
    this.#endedWaits.push({ waiter, outcome });
  }

  /** Runs a GET. */
  read(request: Uint8Array): Outcome {
    return this.#execute(cursor.load(request, 0));
  }

  /** By how many bytes a request would grow the shard, at most, if it were applied now. */
  growthOf(request: Uint8Array): number {
    const operation = cursor.load(request, 0);
    if (operation.opcode === OP_LOCK) return this.#growthOfLock(operation);
    if (operation.opcode !== OP_TXN) return this.#growthOfOne(operation);
    const growth = [0, 0, 0];
    for (const nested = operation.enter(); nested.next(); )
      growth[nested.id] = (growth[nested.id] ?? 0) + this.#growthOfOne(nested);
    return Math.max(...growth);
  }

  #growthOfLock({ opcode, flags, keyText: key, owner }: Operations): number {
    const holder = this.#items.get(key)?.value;
    const renews = flags & FLAG_IF_PRESENT || holder === owner || this.#waiters.find(key, owner);
    const isRefused = holder !== undefined && !isLockWait(opcode, flags);
    return renews || isRefused ? 0 : ITEM_OVERHEAD_BYTES + key.length + owner.length;
  }

  #growthOfOne(operation: Operations): number {
    const { opcode, keyAt, valueAt, end } = operation;
    if (opcode !== OP_SET && opcode !== OP_INCR) return 0;
    const oldBytes = bytesOf(this.#items.get(operation.keyText));
    if (opcode === OP_INCR && oldBytes > 0) return 0;
    const valueBytes = opcode === OP_SET ? end - valueAt : MAX_COUNTER_BYTES;
    return Math.max(0, ITEM_OVERHEAD_BYTES + valueAt - keyAt + valueBytes - oldBytes);
  }

  #replace(key: string, item: Item | undefined): void {
    const old = this.#items.get(key);
    if (old !== undefined && old.expiryMs !== NEVER) this.#expiries.remove(old);
    if (item !== undefined && item.expiryMs !== NEVER) this.#expiries.add(item);
    this.#bytes += bytesOf(item) - bytesOf(old);
    if (old !== undefined) this.usage.add(old.author, -bytesOf(old));
    if (item !== undefined) this.usage.add(item.author, bytesOf(item));
    if (old !== undefined) old.position.item = undefined;
    if (item?.token) this.#onLease?.(key, item.value, this.#wallMs, item.expiryMs - this.#timeMs);
    else if (old?.token) this.#onLease?.(key, old.value, this.#wallMs, 0);
    if (item !== undefined) {
      item.position.item = item;
      this.#items.set(key, item);
    } else if (old !== undefined) {
      this.#items.delete(key);
      if (this.#waiters.firstFor(key) !== undefined) this.#freed.push(old);
    }
  }

  #store(
    key: string,
    value: string,
    encoding: number,
    expiryMs: number,
    token = 0n,
    position = this.#items.get(key)?.position ?? this.order.add(this.#index),
  ): Item {
    const item = {
      key,
      value,
      encoding,
      index: this.#index,
      wallMs: this.#wallMs,
      author: this.#author,
      token,
      position,
      expiryMs,
      queueIndex: 0,
    };
    this.#replace(key, item);
    return item;
  }

  #expiryOf(operation: Operations): number {
    const ttlMs = operation.field(FLAG_TTL);
    return ttlMs === undefined ? NEVER : this.#timeMs + Number(ttlMs);
  }

  #versionOf({ index, wallMs }: Pick<Item, 'index' | 'wallMs'>): bigint {
    return firstVersionAt(wallMs) + BigInt(index);
  }

  /** The status for the first of the operation's conditions that fails, or `OK`. */
  #checkConditions(operation: Operations, item: Item | undefined): number {
    const { flags } = operation;
    if (item === undefined)
      return flags & (FLAG_IF_PRESENT | FLAG_VERSION) ? STATUS.NOT_FOUND : STATUS.OK;
    if (flags & FLAG_IF_ABSENT) return STATUS.EXISTS;
    const isOther = flags & FLAG_VERSION && operation.field(FLAG_VERSION) !== this.#versionOf(item);
    return isOther ? STATUS.VERSION_MISMATCH : STATUS.OK;
  }

  #execute(operation: Operations): Outcome {
    const { opcode, flags, keyText: key } = operation;
    const old = this.#items.get(key);
    const returned = flags & FLAG_RETURN_OLD ? old : undefined;
    const status = this.#checkConditions(operation, old);
    if (status !== STATUS.OK) return { status, item: old, returned };
    if (opcode === OP_INCR) return this.#increment(operation, key, old);
    if (opcode === OP_SET) {
      const expiryMs = flags & FLAG_KEEP_TTL ? (old?.expiryMs ?? NEVER) : this.#expiryOf(operation);
      const item = this.#store(key, operation.valueText, operation.encoding, expiryMs);
      return { status, item, returned };
    }
    if (old === undefined) return NOT_FOUND;
    if (opcode === OP_TOUCH) {
      const expiryMs = this.#expiryOf(operation);
      return { status, item: this.#store(key, old.value, old.encoding, expiryMs, old.token) };
    }
    if (opcode === OP_DELETE) this.#replace(key, undefined);
    const returnsValue = opcode === OP_GET && (flags & FLAG_NO_VALUE) === 0;
    return { status, item: old, returned: returnsValue ? old : returned };
  }

  #increment(operation: Operations, key: string, old: Item | undefined): Outcome {
    if (old !== undefined) {
      const isText = old.encoding <= ENCODING_UTF8 && COUNTER.test(old.value);
      if (!isText || !fitsCounter(BigInt(old.value))) return { status: STATUS.NOT_A_NUMBER };
    }
    const start =
      old === undefined ? (operation.signedField(FLAG_INITIAL) ?? 0n) : BigInt(old.value);
    const sum = start + (operation.signedField(FLAG_DELTA) ?? 1n);
    if (!fitsCounter(sum)) return { status: STATUS.OVERFLOW };
    const expiryMs = old?.expiryMs ?? this.#expiryOf(operation);
    const item = this.#store(key, String(sum), ENCODING_UTF8, expiryMs);
    return { status: STATUS.OK, item, returned: item };
  }

  #holds(comparison: Operations): boolean {
    const item = this.#items.get(comparison.keyText);
    if (comparison.flags === 0) return item?.value === comparison.valueText;
    return this.#checkConditions(comparison, item) === STATUS.OK;
  }

  #transact(transaction: Operations): Outcome {
    let succeeded = true;
    let returnedBytes = 0;
    const steps: Step[] = [];
    const undo: [key: string, item: Item | undefined][] = [];
    for (const operation = transaction.enter(); operation.next(); ) {
      const { id: section, opcode, flags } = operation;
      if (section === SECTION.compare) succeeded &&= this.#holds(operation);
      if (section !== (succeeded ? SECTION.onSuccess : SECTION.onFailure)) continue;
      const key = operation.keyText;
      undo.unshift([key, this.#items.get(key)]);
      const outcome = this.#execute(operation);
      returnedBytes += valueBytesOf(outcome);
      const hasFailed =
        outcome.status === STATUS.NOT_A_NUMBER || outcome.status === STATUS.OVERFLOW;
      if (hasFailed || returnedBytes > MAX_RETURNED_BYTES) {
        for (const [undoKey, item] of undo) this.#replace(undoKey, item);
        return hasFailed ? outcome : TOO_LARGE;
      }
      steps.push({ opcode, flags, outcome });
    }
    return { status: STATUS.OK, branch: { succeeded, steps } };
  }

  /** The response to a request with this id, opcode and flags that has just had `outcome`. */
  responseFor(id: number, opcode: number, requestFlags: number, outcome: Outcome): Response {
    const { status, item, returned, branch } = outcome;
    const response = {
      id,
      status,
      opcode,
      flags: 0,
      encoding: 0,
      version: 0n,
      ttlMs: 0,
      body: NO_BODY,
    };
    if (branch !== undefined) {
      const writer = new FrameWriter(256);
      writer.data(Uint8Array.of(Number(branch.succeeded)));
      for (const [at, step] of branch.steps.entries())
        encodeResponse(writer, this.responseFor(at, step.opcode, step.flags, step.outcome));
      return { ...response, body: writer.frame() };
    }
    const wantsMeta = requestFlags & (FLAG_WITH_META | FLAG_NO_VALUE);
    if (item !== undefined && (wantsMeta || status === STATUS.VERSION_MISMATCH)) {
      response.flags = item.expiryMs === NEVER ? RESPONSE_VERSION : RESPONSE_VERSION | RESPONSE_TTL;
      response.version = opcode === OP_LOCK ? item.token : this.#versionOf(item);
      if (item.expiryMs !== NEVER) response.ttlMs = this.#remainingMs(item);
    }
    if (returned === undefined) return response;
    response.flags |= RESPONSE_HAS_VALUE;
    response.encoding = returned.encoding;
    response.body = Buffer.from(returned.value, 'latin1');
    return response;
  }

  #remainingMs({ expiryMs }: Item): number {
    return Math.max(1, Math.round(expiryMs - this.#timeMs));
  }

  /** A plain value that has waiters is listed both as a key and as a lock. */
  isListedAs(isLock: boolean, { key, token }: Item): boolean {
    return isLock ? token !== 0n || this.#waiters.firstFor(key) !== undefined : token === 0n;
  }

  keyEntryOf(item: Item): StrongEntry {
    return {
      key: latin1Bytes(item.key),
      encoding: item.encoding,
      size: item.value.length,
      version: this.#versionOf(item),
      ttlMs: item.expiryMs === NEVER ? undefined : this.#remainingMs(item),
      names: [],
    };
  }

  lockEntryOf(item: Item): StrongEntry {
    const { count, owners } = this.#waiters.peek(item.key, MAX_LISTED_WAITERS);
    const names = [item.token === 0n ? '' : item.value, ...owners].map(latin1Bytes);
    return { ...this.keyEntryOf(item), size: count, version: item.token, names };
  }

  /** All keys as a frame of the SET requests that would create them, with their remaining TTLs. */
  dump(): Uint8Array {
    const writer = new FrameWriter(this.#bytes);
    for (const item of this.#items.values()) {
      const expires = item.expiryMs !== NEVER;
      encodeRequest(writer, {
        id: 0,
        opcode: OP_SET,
        namespace: NAMESPACE_STRONG,
        flags: (expires ? FLAG_TTL : 0) | FLAG_AUTHOR,
        author: item.author,
        ttlMs: expires ? this.#remainingMs(item) : 0,
        encoding: item.encoding,
        key: Buffer.from(item.key, 'latin1'),
        value: Buffer.from(item.value, 'latin1'),
      });
    }
    return writer.frame();
  }
}
