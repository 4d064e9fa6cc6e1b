import type { FrameWriter } from '../../src/protocol/frameWriter.js';

/** Appends the body of a SCAN response, which in a node only the core writes. */
export function encodeScanPage(writer: FrameWriter, keys: readonly (string | Uint8Array)[]): void {
  for (const key of keys) {
    const lengthAt = writer.at;
    writer.u16(0);
    writer.data(key);
    writer.view.setUint16(lengthAt, writer.at - lengthAt - 2, true);
  }
}
