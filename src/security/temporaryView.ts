/** Copying a key or a small frame takes less time than creating a view on it. */
import { viewOf } from '../protocol/bytes.js';

const SCRATCH = new Uint8Array(2048);
const SCRATCH_VIEW = viewOf(SCRATCH);

/** Valid until the next call. */
export function temporaryViewOf(bytes: Uint8Array): DataView {
  if (bytes.length > SCRATCH.length) return viewOf(bytes);
  SCRATCH.set(bytes);
  return SCRATCH_VIEW;
}
