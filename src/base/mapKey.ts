/** Bytes as the key of a `Map`. */
import { createHash } from 'node:crypto';
import { COST, chargeWork } from './workBudget.js';

/** V8 hashes a longer string by its length alone, so that many of one length would all collide. */
const MAX_HASHED_BYTES = 16_383;

/** Equal only for equal bytes. Charges the running budget for the string and its lookup. */
export function mapKeyOf(bytes: Buffer): string {
  chargeWork(COST.lookup + bytes.length * COST.textByte);
  if (bytes.length <= MAX_HASHED_BYTES) return bytes.toString('latin1');
  // The mark is no Latin-1 character, so a digest differs from every short key.
  return `\u0100${createHash('sha256').update(bytes).digest('base64')}`;
}
