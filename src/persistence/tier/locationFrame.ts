/**
 * Builds frames of the internal requests that carry a log location. The disk tier uses them
 * to update the store's view of where values are.
 */
import type { FrameWriter } from '../../protocol/frameWriter.js';
import {
  FLAG_LOCATION,
  FLAG_VERSION,
  REQUEST_HEADER_BYTES,
  writeRequestHeader,
} from '../../protocol/wire.js';
import type { BlockLocation } from '../format/location.js';

/** Identifies one version of a key. */
export interface ItemVersion {
  readonly key: Uint8Array;
  readonly version: bigint;
}

/** Appends the field of `FLAG_LOCATION`. */
export function writeLocation(writer: FrameWriter, { file, offset }: BlockLocation): void {
  writer.u32(offset / 8);
  writer.u32(file);
}

/**
 * Appends one of these requests:
 * - `OP_LOCATE` records the location of this version's value.
 * - `OP_PROMOTE` brings a `value` that was read from `location` back into memory.
 * - `OP_DROP_STUB` reports that the value at `location` is no longer readable.
 */
export function encodeTierRequest(
  writer: FrameWriter,
  opcode: number,
  { key, version }: ItemVersion,
  location: BlockLocation,
  value?: Uint8Array,
): void {
  const at = writer.extend(REQUEST_HEADER_BYTES);
  writer.bigU64(version);
  writeLocation(writer, location);
  writer.data(key);
  if (value !== undefined) writer.data(value);
  const flags = FLAG_VERSION | FLAG_LOCATION;
  writeRequestHeader(writer.view, at, writer.at - at, 0, opcode, flags, key.length);
}
