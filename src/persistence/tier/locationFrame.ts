/**
 * Builds frames of the internal requests that carry a log location. The disk tier uses them
 * to update the store's view of where values are.
 */
import { FrameWriter } from '../../protocol/frameWriter.js';
import {
  FIELD_BYTES,
  FLAG_LOCATION,
  FLAG_VERSION,
  OP_DROP_STUB,
  OP_LOCATE,
  OP_PROMOTE,
  REQUEST_HEADER_BYTES,
  writeRequestHeader,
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
    this.#add(OP_LOCATE, item, location, EMPTY);
  }

  /** Brings a value that was read from `location` back into memory. */
  promote(item: ItemVersion, location: BlockLocation, value: Uint8Array): void {
    this.#add(OP_PROMOTE, item, location, value);
  }

  /** Reports that the value at `location` is no longer readable. */
  drop(item: ItemVersion, location: BlockLocation): void {
    this.#add(OP_DROP_STUB, item, location, EMPTY);
  }

  #add(
    opcode: number,
    { key, version }: ItemVersion,
    { file, offset }: BlockLocation,
    value: Uint8Array,
  ): void {
    const size = REQUEST_HEADER_BYTES + 2 * FIELD_BYTES + key.length + value.length;
    const flags = FLAG_VERSION | FLAG_LOCATION;
    const writer = this.#writer;
    const at = writer.extend(REQUEST_HEADER_BYTES);
    writeRequestHeader(writer.view, at, size, 0, opcode, flags, key.length);
    writer.bigU64(version);
    writer.u32(offset / 8);
    writer.u32(file);
    writer.data(key);
    writer.data(value);
  }
}
