import { READ_BUFFER_BYTES } from '../../persistence/backup/backupReader.js';
import { FrameWriter } from '../../protocol/frameWriter.js';

/** A frame is submitted once it reaches this size. */
export const FRAME_BYTES = 128 * 1024;
/** A frame buffer is reused unless it has grown beyond this. */
const KEEP_BYTES = 2 * FRAME_BYTES;
/** Enough for the frame in flight and those that one more chunk produces. */
const MAX_POOLED_FRAMES = 4;

/**
 * Buffers reused by successive restores. A backup arrives in many parts, and allocating for each
 * would create garbage faster than it is collected.
 */
export class RestoreBuffers {
  /** Input buffer of the backup reader. */
  readonly bytes = new Uint8Array(READ_BUFFER_BYTES);
  readonly #frames: FrameWriter[] = [];

  acquire(): FrameWriter {
    return this.#frames.pop() ?? new FrameWriter(KEEP_BYTES);
  }

  /** The caller must hold no view of the frame afterwards. */
  release(frame: FrameWriter | undefined): void {
    if (frame === undefined || this.#frames.length >= MAX_POOLED_FRAMES) return;
    frame.clear(KEEP_BYTES);
    this.#frames.push(frame);
  }
}
