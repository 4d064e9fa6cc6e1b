/**
 * A small arena that stands for a store of another size (Waldspurger et al., "Cache Modeling and
 * Optimization using Miniature Simulations", ATC 2017). It runs the core itself, so it evicts and
 * expires as the store does. Its size is fixed, and the items are scaled to it.
 */
import { PREFIX_BYTES, PREFIX_MARK, type Quota } from '../../base/databases.js';
import { KIB } from '../../base/sizes.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { encodeRequest, type Request } from '../../protocol/request.js';
import { FLAG_TTL, OP_CLEAR, OP_DELETE, OP_SET } from '../../protocol/wire.js';
import { Arena, type ArenaOptions } from '../arena.js';
import { SEGMENT_BYTES_MIN } from '../geometry.js';
import { DONE, type Lane } from '../lane.js';
import { capacityOf, Utilization } from './capacity.js';
import type { SampledRequest } from './sampleReader.js';

/** The room for items in the miniature of the store's actual size. */
export const MINIATURE_BYTES = 768 * KIB;

/** The table is sized for items of this size. With the ghost and the headers, it adds a fifth. */
const TABLE_ITEM_BYTES = 80;
const OVERHEAD_FACTOR = 1.2;
/** The arena's header, lane and version floors, and the segments that it keeps free. */
const FIXED_BYTES = 96 * KIB;
const MAX_VALUE_BYTES = 64 * KIB;
/** So small an arena refuses quotas for more of its memory. */
const MAX_QUOTA_SHARE = 0.7;
/** A database's prefix and an id. */
const KEY_BYTES = PREFIX_BYTES + 4;

export interface MiniatureOptions extends Pick<ArenaOptions, 'policy' | 'promotion' | 'random'> {
  /** The store's memory and quotas. */
  readonly memoryBytes: number;
  readonly quotas: readonly Quota[];
}

/** More memory leaves the quotas as they are. With less, they shrink too, or would not fit. */
function scaleQuotas(factor: number, { quotas, memoryBytes }: MiniatureOptions): Quota[] {
  const totalBytes = quotas.reduce((sum, { bytes }) => sum + bytes, 0);
  const wholeBytes = Math.max(memoryBytes, totalBytes / MAX_QUOTA_SHARE);
  const scale = (Math.min(1, factor) * MINIATURE_BYTES) / wholeBytes;
  return quotas.map((quota) => ({ ...quota, bytes: Math.floor(quota.bytes * scale) }));
}

export class MiniatureCache {
  /** The memory that it stands for, as a multiple of the store's. */
  readonly factor: number;
  readonly #arena: Arena;
  readonly #lane: Lane;
  /** The arguments of direct calls: a key, and then any bytes as its value. */
  readonly #inbox: DataView;
  readonly #writer = new FrameWriter();
  readonly #capacityBytes: number;
  readonly #overheadBytes: number;
  readonly #directMiss: number;
  readonly #directStored: number;
  readonly #permissions: number;
  readonly #utilization = new Utilization();
  #scale = 1;

  constructor(factor: number, options: MiniatureOptions) {
    this.factor = factor;
    const arena = Arena.create({
      ...options,
      memoryBytes: Math.ceil(factor * MINIATURE_BYTES * OVERHEAD_FACTOR) + FIXED_BYTES,
      quotas: scaleQuotas(factor, options),
      lanes: 1,
      segmentBytes: SEGMENT_BYTES_MIN,
      itemBytes: TABLE_ITEM_BYTES,
      maxValueBytes: MAX_VALUE_BYTES,
    });
    this.#arena = arena;
    this.#lane = arena.openLane(0);
    this.#inbox = new DataView(this.#lane.buffer, this.#lane.inbox().byteOffset);
    this.#capacityBytes = capacityOf([arena.stats()], 1, 1);
    this.#overheadBytes = arena.constant('ITEM_HEADER_BYTES') + KEY_BYTES;
    this.#directMiss = arena.constant('DIRECT_MISS');
    this.#directStored = arena.constant('DIRECT_STORED');
    this.#permissions = arena.constant('PERMISSIONS_CLIENT');
  }

  /** Scales the items written from now on, so that it holds as many as such a store. */
  standFor(capacityBytes: number, utilization: number | undefined): void {
    const stats = this.#arena.stats();
    this.#utilization.measure(stats, stats.itemBytes / this.#capacityBytes);
    const own = this.#utilization.value;
    const correction = own === undefined || utilization === undefined ? 1 : own / utilization;
    this.#scale = (correction * this.#capacityBytes) / capacityBytes;
  }

  /** The share of its memory that items take. */
  get usedShare(): number {
    return this.#arena.stats().itemBytes / this.#capacityBytes;
  }

  /** Returns whether it is a hit. */
  read(request: SampledRequest, nowMs: number): boolean {
    this.#writeKey(request);
    return this.#lane.getDirect(KEY_BYTES, nowMs) !== this.#directMiss;
  }

  write(request: SampledRequest, nowMs: number): void {
    const { bytes, ttlMs } = request;
    const scaledBytes = Math.round(bytes * this.#scale) - this.#overheadBytes;
    const length = Math.max(0, Math.min(MAX_VALUE_BYTES, scaledBytes));
    this.#writeKey(request);
    if (this.#lane.setDirect(KEY_BYTES, length, 0, ttlMs, nowMs) === this.#directStored) return;
    // Only a request in a frame makes room for itself.
    const key = this.#inboxBytes(KEY_BYTES);
    const value = this.#inboxBytes(length);
    this.#execute({ id: 0, opcode: OP_SET, flags: ttlMs && FLAG_TTL, ttlMs, key, value }, nowMs);
  }

  delete(request: SampledRequest, nowMs: number): void {
    this.#writeKey(request);
    this.#execute({ id: 0, opcode: OP_DELETE, key: this.#inboxBytes(KEY_BYTES) }, nowMs);
  }

  /** `target` is `CLEAR_ALL` or a `clearTarget`. */
  clear(target: number, nowMs: number): void {
    this.#execute({ id: 0, opcode: OP_CLEAR, encoding: target }, nowMs);
  }

  /** Removes all expired and cleared items. */
  sweep(nowMs: number): void {
    this.#lane.sweep(nowMs, this.#lane.sweepLines());
  }

  #writeKey({ database, id }: SampledRequest): void {
    this.#inbox.setUint16(0, PREFIX_MARK | (database << 8), true);
    this.#inbox.setInt32(PREFIX_BYTES, id, true);
  }

  #inboxBytes(length: number): Uint8Array {
    return new Uint8Array(this.#inbox.buffer, this.#inbox.byteOffset, length);
  }

  /** A request that finds no memory is dropped. */
  #execute(request: Request, nowMs: number): void {
    this.#writer.clear();
    encodeRequest(this.#writer, request);
    this.#lane.push(1, this.#permissions, nowMs, this.#writer.frame());
    if (this.#lane.execute(nowMs) !== DONE) this.#lane.takeUnexecuted(nowMs);
  }
}
