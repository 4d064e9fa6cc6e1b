/** Finds the ends of replies that `ReplyWriter` has encoded. They are trusted, not validated. */

const BLOBS = '$=';
const AGGREGATES = '*~>%';

/** The offset after the reply that starts at `start`. */
export function replyEnd(bytes: Buffer, start: number): number {
  let at = start;
  for (let left = 1; left > 0; left--) {
    const type = String.fromCharCode(bytes[at] as number);
    const lineEnd = bytes.indexOf('\r\n', at);
    const isBlob = BLOBS.includes(type);
    const hasLength = isBlob || AGGREGATES.includes(type);
    const length = hasLength ? Number(bytes.toString('latin1', at + 1, lineEnd)) : -1;
    at = lineEnd + 2;
    if (length < 0) continue;
    if (isBlob) at += length + 2;
    else left += type === '%' ? 2 * length : length;
  }
  return at;
}
