/**
 * A lane is one thread's context in an arena: a core instance, an inbox of request frames and an
 * outbox of response messages. At most one thread holds a lane. Lanes block each other only in an
 * exclusive section (`exclusiveSection.ts`).
 *
 *   inbox    frames back to back    | descriptor 16 | requests …  | padded to 8 |
 *   outbox   messages back to back  | descriptor 48 | responses … | padded to 8 |
 *
 *   inbox descriptor    u32 connection   u32 length   u32 permissions   u32 arrival ms, low bits
 *   outbox descriptor   u32 connection   u32 length   u32 close code    `MessageSummary`
 *
 * The core keeps its inbox position across calls, so frames are appended until it reports DONE; the
 * inbox then restarts at the beginning. Nothing is allocated per message: `next` advances the
 * `message…` fields to describe the current one.
 */

import { maxFrameBytes } from '../base/frameLimit.js';
import { Futex } from '../base/futex.js';
import { SLOTS } from '../base/slot.js';
import { u16At, u32At } from '../protocol/bytes.js';
import { ResponseReader } from '../protocol/responseReader.js';
import type { Core, CoreFunctions } from './core.js';
import { RECORD_HEADER_BYTES } from './feedReader.js';
import { BATCH_BYTES } from './geometry.js';
import { copyOfShared, copyShared } from './sharedMemoryCopy.js';
import { type WasmMemory, webAssembly } from './wasm.js';

/** The requests behind a message, as far as the core has counted them (`messageSummary.ts`). */
export class MessageSummary {
  requestBytes = 0;
  /** A bit for the database of each. */
  databases = 0;
  /** The GETs that found nothing. */
  misses = 0;
  /** The number of GETs, SETs, DELETEs, TOUCHes and INCRs, which have consecutive opcodes. */
  readonly counts = new Int32Array(5);

  /** Reads the summary in the descriptor at `words[word]`. */
  read(words: Uint32Array, word: number): void {
    this.requestBytes = words[word + 3] as number;
    this.databases = words[word + 4] as number;
    this.misses = words[word + 5] as number;
    for (let n = 0; n < this.counts.length; n++) this.counts[n] = words[word + 6 + n] as number;
  }

  clear(): void {
    this.requestBytes = 0;
    this.databases = 0;
    this.misses = 0;
    for (let n = 0; n < this.counts.length; n++) this.counts[n] = 0;
  }

  add({ requestBytes, databases, misses, counts }: MessageSummary): void {
    this.requestBytes += requestBytes;
    this.databases |= databases;
    this.misses += misses;
    for (let n = 0; n < counts.length; n++) (this.counts[n] as number) += counts[n] as number;
  }
}

/**
 * One thread's access to a store with any number of arenas: frames in, messages out. `Lane`
 * implements it directly, so a single-arena store adds no overhead.
 */
export interface StoreLane {
  /** The lane number, which is the same in every arena. */
  readonly index: number;
  /** The underlying lane of each arena, in arena order. */
  readonly arenaLanes: readonly Lane[];
  /** The memory containing the current message. */
  readonly memory: Uint8Array;
  /** `memory.buffer`, cached because the getter is slow. */
  readonly buffer: ArrayBufferLike;
  /** The connection the current message is for. */
  readonly messageConnection: number;
  /** Offset of the current message in `memory`. */
  readonly messageAt: number;
  readonly messageLength: number;
  /** If nonzero, close the connection with this code after sending the current message. */
  readonly closeCode: number;
  /** Of the current message. */
  readonly summary: MessageSummary;
  /** Bytes awaiting execution, including descriptors; 0 once everything is executed. */
  readonly queuedBytes: number;

  /**
   * Queues a frame. `permissions` is the bit set of allowed commands and `arrivalMs` is Unix
   * milliseconds. Returns false, queuing nothing, if the frame must wait for the next `execute`.
   */
  push(connection: number, permissions: number, arrivalMs: number, bytes: Uint8Array): boolean;

  /** Resumes executing queued frames; see `Lane.execute`. Throws `LaneTrap`. */
  execute(nowMs: number): ExecuteResult;

  /** Advances to the next message; false if there is none. */
  next(): boolean;

  /**
   * After MORE or WAIT: removes and returns all unexecuted requests, preserving the order of each
   * connection's requests for the same key.
   */
  takeUnexecuted(nowMs: number): PendingFrame[];

  /** See `Lane.mayHaveEvicted`. */
  mayHaveEvicted(key: Uint8Array): boolean;

  /** Removes expired items from the next `lines` table lines and returns their number. */
  sweep(nowMs: number, lines: number): number;

  /** Number of table lines in one full sweep. */
  sweepLines(): number;

  /** The earliest expiry, in Unix milliseconds, that the last `sweep` saw; Infinity if none. */
  sweptExpiryMs(): number;

  /** A number that changes when any lane stores an item or clears the store. */
  changeCount(): number;

  /**
   * Releases the resources of a lane whose thread died, so that it can be opened again, and
   * finishes its commit. Throws if a part of a durable transaction is left: the node must stop.
   */
  recoverLane(lane: number, nowMs: number): void;
}

export type ExecuteResult = typeof DONE | typeof MORE | typeof WAIT;

/** All frames were executed and the inbox is empty. */
export const DONE = 0;
/** The outbox is full or the work budget is spent: drain the outbox and execute again. */
export const MORE = 1;
/** Other threads hold the memory, a lock or the gate: drain the outbox and execute later. */
export const WAIT = 2;

/** Size of an inbox descriptor. */
export const DESCRIPTOR_BYTES = 16;
export const OUTBOX_DESCRIPTOR_BYTES = 48;

/** Rounds up to 8. The result is unsigned because offsets can exceed 2 GiB. */
const padded = (bytes: number): number => ((bytes + 7) & -8) >>> 0;

const LISTING_USES = ['sample', 'direct', 'call'] as const;
/**
 * No client sees a `sample`, so it puts no key in doubt. The other uses are scans, whose last page
 * may need a record in the log. A `direct` reply waits for no log, so it gets no such page.
 */
export type ListingUse = (typeof LISTING_USES)[number];

/** The core trapped. The lane is unusable until `recoverLane` is called from another lane. */
export class LaneTrap extends Error {
  override readonly name = 'LaneTrap';
}

/** The unexecuted remainder of a frame, which the caller resubmits as a new frame. */
export interface PendingFrame {
  readonly connection: number;
  /** Arrival time in Unix milliseconds; only the low 32 bits are guaranteed. */
  readonly arrivalMs: number;
  readonly bytes: Uint8Array<ArrayBuffer>;
}

export class Lane implements StoreLane {
  readonly index: number;
  readonly arenaLanes: readonly Lane[] = [this];
  /** The whole arena. Messages are views into it, valid until the next `execute`. */
  readonly memory: Uint8Array<SharedArrayBuffer>;
  readonly buffer: SharedArrayBuffer;
  messageConnection = 0;
  messageAt = 0;
  messageLength = 0;
  closeCode = 0;
  readonly summary = new MessageSummary();

  readonly core: Core;
  readonly #core: CoreFunctions;
  readonly #instantiate: () => Core;
  readonly #words: Uint32Array<SharedArrayBuffer>;
  readonly #inboxAt: number;
  /** Small frames do not fill the inbox beyond this, and so leave its other pages untouched. */
  readonly #batchLimit: number;
  readonly #feedHeadWord: number;
  readonly #inboxLimit: number;
  readonly #outboxAt: number;
  readonly #slotKeysWord: number;
  readonly #listHeaderBytes: number;
  readonly #maxListBytes: number;
  #inboxEnd: number;
  #outboxNext = 0;
  #outboxEnd = 0;
  /** Execution stopped in the middle of a frame. */
  #stopped = false;
  #trap: LaneTrap | undefined;
  /** Offset of the core's list of pending disk reads; see `pendingReads.ts`. */
  readonly pendingReadsAt: number;
  /** The core notifies it after each clear of the arena. */
  readonly clears: Futex;

  /** Attaches to lane `index`. The caller must ensure no other thread holds it. */
  constructor(instantiate: () => Core, memory: WasmMemory, index: number) {
    const core = instantiate();
    this.#instantiate = instantiate;
    this.index = index;
    this.buffer = memory.buffer;
    this.memory = new Uint8Array(memory.buffer);
    this.#words = new Uint32Array(memory.buffer);
    this.core = core;
    this.#core = core.functions;
    this.#core.attach(index);
    this.#inboxAt = this.#core.inboxAt() >>> 0;
    this.#inboxLimit = this.#inboxAt + (this.#core.inboxBytes() >>> 0);
    const maxValueBytes = this.#words[core.constant('H_VALUE_BYTES_MAX') / 4] as number;
    const maxStoredBytes = this.#words[core.constant('H_STORED_BYTES_MAX') / 4] as number;
    const extraBytes = Math.max(0, maxFrameBytes(maxStoredBytes) - maxFrameBytes(maxValueBytes));
    this.#batchLimit = this.#inboxLimit - extraBytes;
    this.#outboxAt = this.#core.outboxAt() >>> 0;
    this.pendingReadsAt = this.#core.pendingReadsAt() >>> 0;
    this.#feedHeadWord = (this.#core.feedHeadAt(index) >>> 0) / 4;
    this.clears = new Futex(new Int32Array(memory.buffer), core.constant('H_CLEAR_COUNT') / 4);
    this.#slotKeysWord = (this.#words[core.constant('H_SLOT_KEYS_AT') / 4] as number) / 4;
    this.#listHeaderBytes = core.constant('LIST_HEADER_BYTES');
    this.#maxListBytes = this.#listHeaderBytes + core.constant('BODY_BYTES_MAX');
    this.clearPendingReads();
    this.#inboxEnd = this.#inboxAt;
    this.#outboxEnd = this.#outboxAt;
    this.#outboxNext = this.#outboxAt;
  }

  /** Feed position of this lane's next write, modulo 2^32. */
  get feedHead(): number {
    return this.#words[this.#feedHeadWord] ?? 0;
  }

  /** Number of disk reads requested by the last `execute`. */
  get pendingReadCount(): number {
    return this.#words[this.pendingReadsAt >>> 2] ?? 0;
  }

  clearPendingReads(): void {
    this.#words[this.pendingReadsAt >>> 2] = 0;
  }

  /** Inbox bytes in use, including descriptors; 0 once everything is executed. */
  get queuedBytes(): number {
    return this.#inboxEnd - this.#inboxAt;
  }

  /** The largest frame `push` would currently accept. */
  get freeBytes(): number {
    return Math.max(0, this.#pushLimit - this.#inboxEnd - DESCRIPTOR_BYTES);
  }

  get #pushLimit(): number {
    return this.queuedBytes > BATCH_BYTES ? this.#batchLimit : this.#inboxLimit;
  }

  /** Outbox bytes written by the last `execute`, including descriptors. */
  get responseBytes(): number {
    return this.#outboxEnd - this.#outboxAt;
  }

  /**
   * Queues a frame of complete requests. `permissions` is the bit set of allowed commands and
   * `arrivalMs` is Unix milliseconds. Returns false, queuing nothing, if the frame does not fit.
   */
  push(connection: number, permissions: number, arrivalMs: number, bytes: Uint8Array): boolean {
    const at = this.#inboxEnd;
    const end = at + DESCRIPTOR_BYTES + padded(bytes.length);
    if (end > this.#batchLimit && end > this.#pushLimit) return false;
    const words = this.#words;
    const word = at >>> 2;
    words[word] = connection;
    words[word + 1] = bytes.length;
    words[word + 2] = permissions;
    words[word + 3] = arrivalMs;
    copyShared(this.memory, at + DESCRIPTOR_BYTES, bytes);
    this.#inboxEnd = end;
    return true;
  }

  /** Resets the outbox and resumes executing queued frames. Throws `LaneTrap` if the core traps. */
  execute(nowMs: number): ExecuteResult {
    if (this.#trap !== undefined) throw this.#trap;
    const result = this.#run(nowMs);
    this.#outboxNext = this.#outboxAt;
    this.#outboxEnd = this.#core.outboxEnd() >>> 0;
    this.#stopped = result !== DONE;
    if (result === DONE) this.#inboxEnd = this.#inboxAt;
    return result;
  }

  /** Visits the frames that were pushed while `queuedBytes` went from `from` to `to`. */
  forEachFrame(from: number, to: number, visit: (frame: Uint8Array) => void): void {
    for (let at = this.#inboxAt + from; at < this.#inboxAt + to; ) {
      const length = this.#words[(at >>> 2) + 1] ?? 0;
      visit(new Uint8Array(this.buffer, at + DESCRIPTOR_BYTES, length));
      at += DESCRIPTOR_BYTES + padded(length);
    }
  }

  #run(nowMs: number): ExecuteResult {
    try {
      return this.#core.execute(this.#inboxEnd, nowMs) as ExecuteResult;
    } catch (cause) {
      throw this.fail(cause);
    }
  }

  /** The whole inbox, for the arguments of direct calls. */
  inbox(): Uint8Array<SharedArrayBuffer> {
    return this.memory.subarray(this.#inboxAt, this.#inboxLimit);
  }

  /** The whole outbox, for the results of direct calls. */
  outbox(): Uint8Array<SharedArrayBuffer> {
    const end = this.#outboxAt + (this.#core.outboxBytes() >>> 0);
    return this.memory.subarray(this.#outboxAt, end);
  }

  /** See `assembly/exec/directCalls.ts`. No frames may be queued. Throws `LaneTrap`. */
  getDirect(keyLength: number, nowMs: number): number {
    if (this.#trap !== undefined) throw this.#trap;
    try {
      return this.#core.getDirect(keyLength, nowMs);
    } catch (cause) {
      throw this.fail(cause);
    }
  }

  /** See `assembly/exec/directCalls.ts`. No frames may be queued. Throws `LaneTrap`. */
  setDirect(keyLength: number, length: number, kind: number, ttlMs: number, nowMs: number): number {
    if (this.#trap !== undefined) throw this.#trap;
    try {
      return this.#core.setDirect(keyLength, length, kind, ttlMs, nowMs);
    } catch (cause) {
      throw this.fail(cause);
    }
  }

  /**
   * Whether the key is absent, from a slot whose eviction watermark has been raised. The key is
   * passed in the free part of the inbox; false if that is too small. Throws `LaneTrap`.
   */
  mayHaveEvicted(key: Uint8Array): boolean {
    if (key.length > this.freeBytes) return false;
    copyShared(this.memory, this.#inboxEnd, key);
    return this.#guard(() => this.#core.mayHaveEvicted(this.#inboxEnd, key.length)) !== 0;
  }

  /**
   * About `wanted` keys with the stored `prefix`, as in the body of a SCAN, the next cursor, and
   * the work in chains: see `assembly/commands/scan.ts`. It uses the free part of the inbox;
   * undefined if that is too small, or the page has to wait. Throws `LaneTrap`.
   */
  listKeys(
    use: ListingUse,
    prefix: Uint8Array,
    typeMask: number,
    cursor: number,
    wanted: number,
    nowMs: number,
  ) {
    const at = this.#inboxEnd;
    const { length } = prefix;
    if (length + this.#maxListBytes > this.freeBytes) return undefined;
    copyShared(this.memory, at, prefix);
    const code = LISTING_USES.indexOf(use);
    if (!this.#guard(() => this.#core.listKeys(at, length, typeMask, cursor, wanted, nowMs, code)))
      return undefined;
    const bodyAt = at + length + this.#listHeaderBytes;
    const body = Buffer.allocUnsafe(u32At(this.memory, at + length + 4));
    copyShared(body, 0, new Uint8Array(this.buffer, bodyAt, body.length));
    const chains = u32At(this.memory, at + length + 8);
    return { body, cursor: u32At(this.memory, at + length), chains };
  }

  /**
   * A key's record: see `assembly/exec/backupCalls.ts`. It uses the free part of the inbox;
   * undefined if that is too small, or the gate is closed. Throws `LaneTrap`.
   */
  peekRecord(key: Uint8Array, maxTreeBytes: number, nowMs: number): Uint8Array | undefined {
    return this.#peek(key, RECORD_HEADER_BYTES, (at) =>
      this.#core.peekRecord(at, key.length, maxTreeBytes, nowMs),
    );
  }

  /** Like `peekRecord`, for a part of the tree whose roots that has returned. */
  peekPart(roots: Uint8Array, snapshot: number, start: number, nowMs: number) {
    return this.#peek(roots, 0, (at) =>
      this.#core.peekPart(at, u16At(roots, 6), snapshot, start, nowMs),
    );
  }

  #peek(input: Uint8Array, offset: number, call: (at: number) => number): Uint8Array | undefined {
    const at = this.#inboxEnd;
    // Beyond a batch, the inbox has room for the largest frame, and so for any record.
    if (this.queuedBytes > BATCH_BYTES / 2) return undefined;
    copyShared(this.memory, at + offset, input);
    if (!this.#guard(() => call(at))) return undefined;
    const record = Buffer.allocUnsafe(u32At(this.memory, at));
    copyShared(record, 0, new Uint8Array(this.buffer, at, record.length));
    return record;
  }

  /**
   * The keys of a database, or of its slots that have a 1 in `slots`, with the expired ones that
   * are not swept yet. Undefined if cleared keys may be among them, or slots are not counted.
   */
  countKeys(database: number, slots?: Uint8Array): number | undefined {
    if (this.hasUnsweptClear()) return undefined;
    if (slots === undefined) return this.#core.databaseKeys(database);
    if (this.#slotKeysWord === 0) return undefined;
    const counts = new Int32Array(this.buffer, 4 * (this.#slotKeysWord + database * SLOTS), SLOTS);
    let sum = 0;
    for (let slot = 0; slot < SLOTS; slot++) if (slots[slot]) sum += counts[slot] as number;
    return Math.max(0, sum);
  }

  /** Whether `sweep` has yet to finish a pass since the latest clear. */
  hasUnsweptClear(): boolean {
    return this.#core.hasUnsweptClear() !== 0;
  }

  /** Frees a part of the large collections that have been removed. Returns false if it has not. */
  freeRemovedTrees(): boolean {
    return this.#guard(() => this.#core.freeRemovedTrees()) !== 0;
  }

  /** Makes the lane unusable after its core has trapped. */
  fail(cause: unknown): LaneTrap {
    this.#trap = new LaneTrap(`the core trapped on lane ${this.index}`, {
      cause,
    });
    this.#outboxNext = 0;
    this.#outboxEnd = 0;
    return this.#trap;
  }

  /** Advances to the next outbox message; false if there is none. */
  next(): boolean {
    const at = this.#outboxNext;
    if (at >= this.#outboxEnd) return false;
    const words = this.#words;
    const word = at >>> 2;
    const length = words[word + 1] ?? 0;
    this.messageConnection = words[word] ?? 0;
    this.messageLength = length;
    this.closeCode = words[word + 2] ?? 0;
    this.summary.read(words, word);
    this.messageAt = at + OUTBOX_DESCRIPTOR_BYTES;
    this.#outboxNext = this.messageAt + padded(length);
    return true;
  }

  /** A view of the current message, valid until the next `execute`. */
  message(): Uint8Array<SharedArrayBuffer> {
    return this.memory.subarray(this.messageAt, this.messageAt + this.messageLength);
  }

  /**
   * After MORE or WAIT: removes the current frame's unexecuted requests from the inbox and returns
   * a copy, or undefined if there are none.
   */
  takePending(): PendingFrame | undefined {
    if (!this.#stopped) return undefined;
    const at = this.#core.pendingAt() >>> 0;
    const end = this.#core.pendingEnd() >>> 0;
    if (at >= end) return undefined;
    const connection = this.#core.pendingConnection() >>> 0;
    const arrivalMs = this.#core.pendingArrival() >>> 0;
    const bytes = new Uint8Array(end - at);
    copyShared(bytes, 0, this.memory.subarray(at, end));
    this.#core.skipPending();
    return { connection, arrivalMs, bytes };
  }

  /**
   * After MORE or WAIT: returns copies of all unexecuted frames in order, and empties the inbox and
   * outbox. The caller is responsible for preserving per-connection order.
   */
  takeUnexecuted(nowMs: number): PendingFrame[] {
    const words = this.#words;
    let at = this.#stopped ? padded(this.#core.pendingEnd() >>> 0) : this.#inboxAt;
    const first = this.takePending();
    const rest = first === undefined ? [] : [first];
    while (at < this.#inboxEnd) {
      const word = at >>> 2;
      const bytes = new Uint8Array(words[word + 1] ?? 0);
      const start = at + DESCRIPTOR_BYTES;
      copyShared(bytes, 0, this.memory.subarray(start, start + bytes.length));
      rest.push({ connection: words[word] ?? 0, arrivalMs: words[word + 3] ?? 0, bytes });
      at = start + padded(bytes.length);
    }
    // Executing an empty inbox resets the core's position to the start.
    this.#inboxEnd = this.#inboxAt;
    this.execute(nowMs);
    return rest;
  }

  /** The version a CLEAR would get now: higher than any version known to any lane. */
  clearVersion(retries = 0): bigint {
    return BigInt.asUintN(64, this.#core.versionOfClear(retries));
  }

  /** Removes expired items from the next `lines` table lines and returns their number. */
  sweep(nowMs: number, lines: number): number {
    return this.#guard(() => this.#core.sweep(nowMs, lines) >>> 0);
  }

  /** Like `sweep`, for those of `count` ranges that are due: see `assembly/table/events.ts`. */
  sweepDue(nowMs: number, first: number, count: number): void {
    this.#guard(() => this.#core.sweepDue(nowMs, first, count));
  }

  /**
   * The stored keys of some hashes with expired fields, of which one may be repeated: see
   * `assembly/eviction/dueHashes.ts`. The store must have events. It uses the free part of the
   * inbox. Throws `LaneTrap`.
   */
  listDueHashes(nowMs: number): { keys: Buffer[]; endsPass: boolean } {
    const { memory } = this;
    const start = this.#inboxEnd;
    const keys: Buffer[] = [];
    if (this.freeBytes === 0) return { keys, endsPass: false };
    const endsPass = this.#guard(() => this.#core.listDueHashes(start, this.#inboxLimit, nowMs));
    for (let at = start + 4, end = at + u32At(memory, start); at < end; at += 2 + u16At(memory, at))
      keys.push(copyOfShared(memory, at + 2, at + 2 + u16At(memory, at)));
    return { keys, endsPass: endsPass !== 0 };
  }

  /** Number of table lines in one full sweep. */
  sweepLines(): number {
    return this.#core.sweepLines() >>> 0;
  }

  sweptExpiryMs(): number {
    return this.#core.sweptExpiry();
  }

  changeCount(): number {
    return this.#core.changeCount();
  }

  recoverLane(lane: number, nowMs: number): void {
    Lane.recoverInArenas([this], lane, nowMs);
  }

  /**
   * Recovers the lane from its previous user, which must have run no Redis commands. This object is
   * of no use afterwards. Returns false, having changed nothing, while another lane holds the gate.
   */
  recoverItself(nowMs: number, keepsSegments: boolean): boolean {
    return this.#guard(() => this.#core.recoverOwnLane(nowMs, keepsSegments)) !== 0;
  }

  /** `recoverLane` by a thread that has these lanes, one in each arena. */
  static recoverInArenas(own: readonly Lane[], lane: number, nowMs: number): void {
    const recover = (keepsCommit: boolean): number[] =>
      own.map((it) => it.#guard(() => it.#core.recoverLane(lane, nowMs, keepsCommit)));
    const database = Math.max(...own.map((it) => it.#core.decidedDatabase(lane)));
    if (database >= 0) {
      recover(true);
      const cores = own.map((it) => it.#instantiate().functions);
      redoCommit(cores, lane, database);
    }
    if (recover(false).includes(0))
      throw new Error('a thread has failed within a transaction of a noeviction database');
  }

  /** Whether the table and the ghost have segments to free; see `assembly/exec/shrink.ts`. */
  needsShrink(): boolean {
    return this.#core.needsShrink() !== 0;
  }

  /** One step, in the exclusive section. Returns false if it has to wait for a free segment. */
  shrink(work: number): boolean {
    return this.#guard(() => this.#core.shrink(work) !== 0);
  }

  /** Whether the arena has yet to reach its size; see `assembly/exec/resize.ts`. */
  isResizing(): boolean {
    return this.#core.isResizing() !== 0;
  }

  /** One step, in the exclusive section. Returns a released segment, or a `RESIZE_…` result. */
  resizeStep(nowMs: number, work: number): number {
    return this.#guard(() => this.#core.resizeStep(nowMs, work) >>> 0);
  }

  /** For `ExclusiveSection`. Returns whether this lane holds the gate. */
  closeGate(): boolean {
    return this.#core.closeGate() !== 0;
  }

  /**
   * Whether a sweep should wait: for room for its events, or for the exclusive section, where a
   * long call would have to start again if a key that it has read were removed.
   */
  get defersSweep(): boolean {
    return this.core.events?.isBacklogged === true || this.#core.isGateClosed() !== 0;
  }

  haveLanesLeft(): boolean {
    return this.#core.haveLanesLeft() !== 0;
  }

  openGate(): void {
    this.#core.openGate(this.index);
  }

  #guard<T>(work: () => T): T {
    if (this.#trap !== undefined) throw this.#trap;
    try {
      return work();
    } catch (cause) {
      throw this.fail(cause);
    }
  }
}

/** Stores the rest of the commit of a dead thread, with new instances on its lane. */
function redoCommit(cores: readonly CoreFunctions[], lane: number, database: number): void {
  for (const core of cores) core.attach(lane);
  try {
    if (cores.every((core) => core.redoCommit(database) !== 0))
      for (const core of cores) core.endStoring();
  } catch (thrown) {
    // The trap that has ended the thread may recur, and must not end this one too.
    if (!(thrown instanceof webAssembly.RuntimeError)) throw thrown;
  }
}

/** Visits the responses of the lane's last `execute`. */
export function readOutbox(lane: StoreLane, visit: (response: ResponseReader) => void): void {
  const response = new ResponseReader();
  while (lane.next()) {
    response.reset(lane.memory, lane.messageAt, lane.messageLength);
    while (response.next()) visit(response);
  }
}
