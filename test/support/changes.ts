import type { FrameWriter } from '../../src/protocol/frameWriter.js';

/** Writes one change in the format of `src/protocol/changes.ts`. */
export function writeChange(
  writer: FrameWriter,
  kind: number,
  version: bigint,
  key: Uint8Array,
): void {
  writer.u8(kind);
  writer.u16(key.length);
  writer.bigU64(version);
  writer.data(key);
}
