/** Finds the ends of replies that `ReplyWriter` has encoded. They are trusted, not validated. */

const CR = 0x0d;
const ZERO = 0x30;
const MINUS = 0x2d;
const MAP = 0x25;
const BLOB = 1;
const AGGREGATE = 2;

/** By a reply's first byte. The others have one line. */
const KINDS = new Uint8Array(256);
for (const type of '$=') KINDS[type.charCodeAt(0)] = BLOB;
for (const type of '*~>%') KINDS[type.charCodeAt(0)] = AGGREGATE;

/** The offset after the reply that starts at `start`. */
export function replyEnd(bytes: Uint8Array, start: number): number {
  let at = start;
  for (let left = 1; left > 0 && at < bytes.length; left--) {
    const type = bytes[at++] as number;
    const kind = bytes[at] === MINUS ? 0 : KINDS[type];
    let length = 0;
    for (; at < bytes.length && bytes[at] !== CR; at++)
      if (kind !== 0) length = 10 * length + (bytes[at] as number) - ZERO;
    at += 2;
    if (kind === BLOB) at += length + 2;
    else left += type === MAP ? 2 * length : length;
  }
  return at;
}

/** The integer reply at `start`, which is not negative. */
export function integerAt(bytes: Uint8Array, start: number): number {
  let value = 0;
  for (let at = start + 1; at < bytes.length && bytes[at] !== CR; at++)
    value = 10 * value + (bytes[at] as number) - ZERO;
  return value;
}
