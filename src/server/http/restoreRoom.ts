import { READ_BYTES } from '../../persistence/backup/backupReader.js';
import { FrameWriter } from '../../protocol/frameWriter.js';

/** A frame is executed when it has this many bytes. */
export const FRAME_BYTES = 128 * 1024;
/** Its memory is used again unless it has grown beyond this. */
const KEEP_BYTES = 2 * FRAME_BYTES;
/** While so many frames wait, no more of a body is looked at. */
export const READY_MAX = 8;
/** Frames that are kept to be used again: those, and what one more piece makes. */
const FRAMES_KEPT = 2 * READY_MAX;

/**
 * Memory that one restoration after the other uses: a backup comes in many parts, and what each
 * would leave behind grows faster than it is collected.
 */
export class RestoreRoom {
  /** What has come and was not read yet. */
  readonly bytes = new Uint8Array(READ_BYTES);
  readonly #frames: FrameWriter[] = [];

  /** An empty frame. */
  take(): FrameWriter {
    return this.#frames.pop() ?? new FrameWriter(KEEP_BYTES);
  }

  /** Takes a frame back that nobody reads any more. */
  give(frame: FrameWriter | undefined): void {
    if (frame === undefined || this.#frames.length >= FRAMES_KEPT) return;
    frame.clear(KEEP_BYTES);
    this.#frames.push(frame);
  }
}
