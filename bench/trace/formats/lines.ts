const NEWLINE = 10;
const RETURN = 13;

/** Reads a text trace with one key per line, skipping empty lines. */
export function* readLines(bytes: Buffer): Generator<string> {
  for (let from = 0; from < bytes.length; ) {
    const found = bytes.indexOf(NEWLINE, from);
    const next = found < 0 ? bytes.length : found;
    const end = next > from && bytes[next - 1] === RETURN ? next - 1 : next;
    // latin1 maps bytes one to one, so distinct keys stay distinct in any encoding.
    if (end > from) yield bytes.toString('latin1', from, end);
    from = next + 1;
  }
}
