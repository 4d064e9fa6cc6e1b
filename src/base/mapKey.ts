/** Bytes as the key of a `Map`. */
import { createHash } from 'node:crypto';
import { COST, chargeWork } from './workBudget.js';

/** V8 hashes a longer string by its length alone, so that many of one length would all collide. */
const MAX_HASHED_BYTES = 16_383;

/** Equal only for equal bytes. Charges the running budget for the string and its lookup. */
export function mapKeyOf(bytes: Buffer, start = 0, end = bytes.length): string {
  chargeWork(COST.lookup + (end - start) * COST.textByte);
  if (end - start <= MAX_HASHED_BYTES) return bytes.toString('latin1', start, end);
  // The mark is no Latin-1 character, so a digest differs from every short key.
  return `\u0100${createHash('sha256').update(bytes.subarray(start, end)).digest('base64')}`;
}
