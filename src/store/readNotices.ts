/** Empties the lanes' buffers of read notices. `assembly/policy/readNotices.ts` has the layout. */
import { NOTICE_BUFFER_BYTES } from './geometry.js';

export class NoticeBuffer {
  readonly #length: Uint32Array;
  readonly #notices: Uint8Array;

  /** A buffer may have only one reader. */
  constructor(memory: SharedArrayBuffer, at: number) {
    this.#length = new Uint32Array(memory, at, 1);
    const { byteLength } = this.#length;
    this.#notices = new Uint8Array(memory, at + byteLength, NOTICE_BUFFER_BYTES - byteLength);
  }

  /** Removes the notices and returns them as the body of a scan page, if there are any. */
  take(): Uint8Array | undefined {
    if (Atomics.load(this.#length, 0) === 0) return undefined;
    const length = Atomics.exchange(this.#length, 0, NOTICE_BUFFER_BYTES);
    const notices = this.#notices.slice(0, length);
    Atomics.store(this.#length, 0, 0);
    return notices;
  }
}
