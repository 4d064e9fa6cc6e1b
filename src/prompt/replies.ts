/** RESP2 on the client's side, and redis-cli's way of showing replies. */
import { ProtocolError } from '../protocol/errors.js';
import { fromLatin1, toLatin1 } from '../protocol/text.js';

export type Reply =
  | null
  | Uint8Array
  | { readonly type: 'status' | 'error' | 'integer'; readonly text: string }
  | Reply[];

/** The name of a command and its arguments. Like all text of a `Reply`, they are Latin-1. */
export type Words = readonly string[];

const CARRIAGE_RETURN = 13;
const LINE_TYPES = { '+': 'status', '-': 'error', ':': 'integer' } as const;
const ESCAPES: Readonly<Record<string, string>> = {
  '\n': '\\n',
  '\r': '\\r',
  '\t': '\\t',
  '\x07': '\\a',
  '\b': '\\b',
};

export function encodeCommands(commands: readonly Words[]): Uint8Array<ArrayBuffer> {
  const bulk = (word: string): string => `$${word.length}\r\n${word}\r\n`;
  return fromLatin1(commands.map((it) => `*${it.length}\r\n${it.map(bulk).join('')}`).join(''));
}

/** Throws `ProtocolError`. */
export function parseReplies(bytes: Uint8Array): Reply[] {
  let at = 0;
  const next = (): Reply => {
    const end = bytes.indexOf(CARRIAGE_RETURN, at);
    const line = toLatin1(bytes.subarray(at, Math.max(at, end)));
    const kind = line[0];
    const text = line.slice(1);
    at = end + 2;
    if (kind === '+' || kind === '-' || kind === ':') return { type: LINE_TYPES[kind], text };
    const length = Number(text);
    if ((kind !== '$' && kind !== '*') || !(length <= bytes.length - at))
      throw new ProtocolError('the node sent a malformed reply');
    if (length < 0) return null;
    if (kind === '*') return Array.from({ length }, next);
    at += length + 2;
    return bytes.subarray(end + 2, at - 2);
  };
  const replies: Reply[] = [];
  while (at < bytes.length) replies.push(next());
  return replies;
}

/** The text of a reply of this type; undefined for any other. */
export function textOf(reply: Reply, type: 'status' | 'error'): string | undefined {
  return reply !== null && 'type' in reply && reply.type === type ? reply.text : undefined;
}

/** Leaves only printable ASCII, so that no value can control a terminal or reorder a line. */
export function escapeBytes(text: string): string {
  const hex = (char: string): string => char.charCodeAt(0).toString(16).padStart(2, '0');
  return text.replace(/[^ -~]/g, (char) => ESCAPES[char] ?? `\\x${hex(char)}`);
}

export function quote(bytes: Uint8Array, maxBytes: number): string {
  const text = escapeBytes(toLatin1(bytes.subarray(0, maxBytes)).replace(/["\\]/g, '\\$&'));
  return bytes.length > maxBytes ? `"${text}"... (${bytes.length} bytes)` : `"${text}"`;
}

/** The lines that redis-cli shows on a terminal. Strings are cut after `maxBytes`. */
export function* formatReply(reply: Reply, maxBytes = Number.POSITIVE_INFINITY): Generator<string> {
  if (reply === null) yield '(nil)';
  else if (reply instanceof Uint8Array) yield quote(reply, maxBytes);
  else if (!Array.isArray(reply))
    yield (reply.type === 'status' ? '' : `(${reply.type}) `) + escapeBytes(reply.text);
  else if (reply.length === 0) yield '(empty array)';
  else {
    const width = `${reply.length}) `.length;
    for (const [at, element] of reply.entries()) {
      let margin = `${at + 1}) `;
      for (const line of formatReply(element, maxBytes)) {
        yield margin.padStart(width) + line;
        margin = '';
      }
    }
  }
}

/** The lines that redis-cli writes to a pipe: each string as it is, without numbers or quotes. */
export function* rawLines(reply: Reply): Generator<Uint8Array> {
  if (reply instanceof Uint8Array) yield reply;
  else if (!Array.isArray(reply)) yield fromLatin1(reply?.text ?? '');
  else if (reply.length === 0) yield new Uint8Array(0);
  else for (const element of reply) yield* rawLines(element);
}
