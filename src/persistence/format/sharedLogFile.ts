/** The memory in which threads that append to one `LogFile` in turn leave it for the next. */
import { FILE_HEADER_BYTES } from './fileHeader.js';
import { FOOTER_STATE_BYTES, Footer } from './footer.js';

/** The size of a log file's write buffer, unless a large record has made it grow. */
export const BUFFER_BYTES = 1 << 20;
const OFFSETS = 7;

export const SHARED_FILE_BYTES =
  FILE_HEADER_BYTES + 8 * OFFSETS + FOOTER_STATE_BYTES + BUFFER_BYTES;

export class SharedLogFile {
  readonly header: Uint8Array;
  /** The file's number, and then its counts and offsets; see `LogFile.suspend`. */
  readonly offsets: Float64Array;
  readonly footer: Footer;
  readonly bytes: Uint8Array;

  constructor(buffer: SharedArrayBuffer, at: number) {
    const offsetsAt = at + FILE_HEADER_BYTES;
    const footerAt = offsetsAt + 8 * OFFSETS;
    this.header = new Uint8Array(buffer, at, FILE_HEADER_BYTES);
    this.offsets = new Float64Array(buffer, offsetsAt, OFFSETS);
    this.footer = new Footer(new Uint8Array(buffer, footerAt, FOOTER_STATE_BYTES));
    this.bytes = new Uint8Array(buffer, footerAt + FOOTER_STATE_BYTES, BUFFER_BYTES);
  }

  get number(): number {
    return this.offsets[0] as number;
  }
}
