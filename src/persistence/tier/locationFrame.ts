/**
 * Builds frames of the internal MERGE requests that carry a log location. The disk tier uses them
 * to update the store's view of where values are.
 */
import { FrameWriter } from '../../protocol/frameWriter.js';
import {
  FIELD_BYTES,
  FLAG_EXPIRY,
  FLAG_IF_PRESENT,
  FLAG_LOCATION,
  FLAG_NO_VALUE,
  FLAG_TOMBSTONE,
  FLAG_VERSION,
  OP_MERGE,
  REQUEST_HEADER_BYTES,
} from '../../protocol/wire.js';
import type { BlockLocation } from '../format/location.js';

const EMPTY = new Uint8Array(0);

/** Identifies one version of a key. */
export interface ItemVersion {
  readonly key: Uint8Array;
  readonly version: bigint;
}

export class LocationFrame {
  readonly #writer = new FrameWriter();

  get length(): number {
    return this.#writer.at;
  }

  /** Returns a view that is valid until the next request is added. */
  bytes(): Uint8Array<ArrayBuffer> {
    return this.#writer.frame();
  }

  clear(): void {
    this.#writer.clear();
  }

  /** Records the location of this version's value. */
  locate(item: ItemVersion, location: BlockLocation): void {
    this.#add(FLAG_IF_PRESENT | FLAG_NO_VALUE, item, location, EMPTY);
  }

  /** Brings a value that was read from `location` back into memory. */
  promote(item: ItemVersion, location: BlockLocation, value: Uint8Array): void {
    this.#add(FLAG_IF_PRESENT, item, location, value);
  }

  /** Reports that the value at `location` is no longer readable. */
  drop(item: ItemVersion, location: BlockLocation): void {
    this.#add(FLAG_IF_PRESENT | FLAG_TOMBSTONE, item, location, EMPTY);
  }

  /** Inserts a stub for a value of `length` bytes that stays on disk. */
  addStub(
    item: ItemVersion & { expiryMs: number; kind: number },
    location: BlockLocation,
    length: number,
  ): void {
    const value = new Uint8Array(4);
    new DataView(value.buffer).setUint32(0, length, true);
    this.#add(FLAG_NO_VALUE, item, location, value, item.expiryMs, item.kind);
  }

  #add(
    modifiers: number,
    { key, version }: ItemVersion,
    { file, offset }: BlockLocation,
    value: Uint8Array,
    expiryMs = 0,
    kind = 0,
  ): void {
    const expires = expiryMs !== 0;
    const fieldBytes = (expires ? 3 : 2) * FIELD_BYTES;
    const size = REQUEST_HEADER_BYTES + fieldBytes + key.length + value.length;
    const flags = modifiers | FLAG_VERSION | FLAG_LOCATION | (expires ? FLAG_EXPIRY : 0);
    const writer = this.#writer;
    writer.reserve(size);
    const { at, view } = writer;
    view.setUint32(at, size, true);
    view.setUint32(at + 4, 0, true);
    view.setUint32(at + 8, OP_MERGE, true);
    view.setUint32(at + 12, flags | (key.length << 16), true);
    view.setUint32(at + 16, kind << 16, true);
    writer.at += REQUEST_HEADER_BYTES;
    writer.bigU64(version);
    if (expires) writer.u64(expiryMs);
    view.setUint32(writer.at, offset / 8, true);
    view.setUint32(writer.at + 4, file, true);
    writer.at += FIELD_BYTES;
    writer.data(key);
    writer.data(value);
  }
}
