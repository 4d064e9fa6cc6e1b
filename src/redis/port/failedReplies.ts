/**
 * Turns encoded replies into errors, when the data log cannot take the writes that they report.
 * Nothing records which of them are those of writes, because every command would pay for that. So
 * the reads among them fail too, which is safe.
 */
import { asBuffer } from '../../base/asBuffer.js';
import { replyEnd } from '../../protocol/resp/replyBounds.js';

/** Whole replies, back to back. */
export interface Output {
  readonly bytes: Uint8Array;
  /** The start and the end of each run of replies that belong to no command on keys. */
  readonly keyless: readonly number[];
}

const QUEUED = Buffer.from('+QUEUED\r\n');
const QUEUED_FIRST = Buffer.from('+OK\r\n+QUEUED\r\n');
/** The first bytes of an error and of a push. */
const KEPT_TYPES = Buffer.from('->');

/** Keeps the replies from which a client knows the state of its connection, as after SELECT. */
export function failReplies({ bytes, keyless }: Output, errorText: string): Output {
  const replies = asBuffer(bytes);
  const failure = Buffer.from(`-${errorText}\r\n`);
  const startsWith = (at: number, text: Buffer): boolean =>
    text.equals(replies.subarray(at, at + text.length));
  const parts: Buffer[] = [];
  for (let at = 0, end = 0, run = 0; at < replies.length; at = end) {
    const isKeyless = keyless[run] === at;
    end = isKeyless ? (keyless[run + 1] as number) : replyEnd(replies, at);
    if (isKeyless) run += 2;
    const isKept =
      isKeyless ||
      KEPT_TYPES.includes(replies[at] as number) ||
      startsWith(at, QUEUED) ||
      startsWith(at, QUEUED_FIRST);
    parts.push(isKept ? replies.subarray(at, end) : failure);
  }
  const failed = Buffer.concat(parts);
  // A second failure finds nothing left to replace.
  return { bytes: failed, keyless: [0, failed.length] };
}
