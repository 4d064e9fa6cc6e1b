/** Builds the CALL request for Redis commands, and reads the arguments of `call`. */

import type { Key } from '../../protocol/apiTypes.js';
import { checkOptions, optionNames } from '../../protocol/arguments.js';
import { isBytes } from '../../protocol/bytes.js';
import { InvalidArgumentError } from '../../protocol/errors.js';
import type { FrameWriter } from '../../protocol/frameWriter.js';
import { newRequest, type Request } from '../../protocol/request.js';
import { checkKey } from '../../protocol/requestBuilders.js';
import { NOT_WATCHING, writeCallHead } from '../../protocol/resp/call.js';
import { ARRAY, BULK, CRLF, endLine, writeHeader } from '../../protocol/resp/command.js';
import { endSlab, takeSlab } from '../../protocol/slab.js';
import { readText } from '../../protocol/text.js';
import { OP_CALL } from '../../protocol/wire.js';
import type { CallOptions } from '../options.js';

/** A string is sent as UTF-8, and a number in decimal. */
export type CommandArgument = string | number | bigint | Uint8Array;

/** The name and the arguments of a command. */
export type Words = readonly CommandArgument[];

/** Options of `call`. */
export interface CommandOptions extends Omit<CallOptions, 'retryWrites' | 'nearCache'> {
  /** Return all bulk strings as bytes, also those that are UTF-8. Field names stay strings. */
  readonly bytes?: boolean | undefined;
}

/** The arguments that decide how a blocking command waits. */
export interface Blocking {
  readonly keys: readonly Key[];
  /** Infinity for no timeout. */
  readonly waitMs: number;
}

export interface ParsedCall {
  /** In lower case. */
  readonly name: string;
  readonly words: readonly Key[];
  /** The key that routes the command. */
  readonly key: Key;
  readonly options: CommandOptions | undefined;
}

const OPTIONS = optionNames<CommandOptions>({
  timeoutMs: true,
  level: true,
  signal: true,
  bytes: true,
});
const namesOf = (names: string): ReadonlySet<string> => new Set(names.split(' '));
/** The commands that have `numkeys` or a subcommand before their first key. */
const KEY_AT_2 = namesOf(
  'sintercard zintercard zunion zinter zdiff lmpop zmpop object memory bitop msetex xgroup xinfo',
);
/** These have a timeout before `numkeys`. */
const KEY_AT_3 = namesOf('blmpop bzmpop');
const SCRIPT = namesOf('eval evalsha eval_ro evalsha_ro');
const STREAM_READ = namesOf('xread xreadgroup');
/** These have their timeout last. A move waits only for its first key. */
const BLOCKING_POP = namesOf('blpop brpop bzpopmin bzpopmax');
const BLOCKING_MOVE = namesOf('blmove brpoplpush');

const textOf = (word: Key = ''): string => (typeof word === 'string' ? word : readText(word));

/** The position of an option of a read of streams, or else that of STREAMS. */
function streamOptionAt(words: readonly Key[], option: string): number {
  let at = 1;
  while (at < words.length) {
    const word = textOf(words[at]).toUpperCase();
    if (word === option || word === 'STREAMS') break;
    // A group or a consumer may have the name of an option.
    at += word === 'GROUP' ? 3 : 1;
  }
  return at;
}

/** The position of a command's first key, counting its name, which is in lower case. */
export function firstKeyAt(name: string, words: readonly Key[] = []): number {
  if (STREAM_READ.has(name)) return streamOptionAt(words, 'STREAMS') + 1;
  if (SCRIPT.has(name) || KEY_AT_3.has(name)) return 3;
  return KEY_AT_2.has(name) ? 2 : 1;
}

function blocking(keys: readonly Key[], timeout: Key | undefined, unitMs: number): Blocking {
  // The node refuses an invalid timeout at the first try.
  return { keys, waitMs: Math.ceil(Number(textOf(timeout)) * unitMs) || Number.POSITIVE_INFINITY };
}

function blockingRead(words: readonly Key[]): Blocking | undefined {
  const blockAt = streamOptionAt(words, 'BLOCK');
  const keysAt = streamOptionAt(words, 'STREAMS') + 1;
  if (blockAt + 1 === keysAt) return undefined;
  const idsAt = keysAt + ((words.length - keysAt) >> 1);
  // Each try would start after the entries that have arrived since the one before.
  if (words.slice(idsAt).some((id) => textOf(id) === '$'))
    throw new InvalidArgumentError(
      'call cannot wait after the id $: pass the id of the last entry',
    );
  return blocking(words.slice(keysAt, idsAt), words[blockAt + 1], 1);
}

/** Undefined unless the command blocks. Throws `InvalidArgumentError` if it cannot wait. */
export function blockingOf({ name, words }: ParsedCall): Blocking | undefined {
  if (BLOCKING_POP.has(name)) return blocking(words.slice(1, -1), words.at(-1), 1000);
  if (BLOCKING_MOVE.has(name)) return blocking(words.slice(1, 2), words.at(-1), 1000);
  if (KEY_AT_3.has(name))
    return blocking(words.slice(3, 3 + Number(textOf(words[2]))), words[1], 1000);
  return STREAM_READ.has(name) ? blockingRead(words) : undefined;
}

function wordOf(argument: unknown): Key {
  if (typeof argument === 'string') return argument;
  if (typeof argument === 'number' || typeof argument === 'bigint') return String(argument);
  if (isBytes(argument)) return argument;
  throw new InvalidArgumentError('an argument must be a string, a number or a Uint8Array');
}

/** Splits off the options, which are the last argument if that is a plain object. */
export function parseCall(command: string, rest: readonly unknown[]): ParsedCall {
  const last = rest.at(-1);
  const hasOptions =
    typeof last === 'object' && Object.prototype.toString.call(last) === '[object Object]';
  const options = hasOptions ? (last as CommandOptions) : undefined;
  checkOptions(options, OPTIONS);
  const words = [wordOf(command)];
  for (let n = 0; n < rest.length - Number(hasOptions); n++) words.push(wordOf(rest[n]));
  const name = textOf(words[0]).toLowerCase();
  const at = firstKeyAt(name, words);
  // A script may declare empty keys that it does not use.
  const first = SCRIPT.has(name)
    ? words.slice(at, at + Number(textOf(words[2]))).find(({ length }) => length > 0)
    : words[at];
  // Any node can run a script without keys, or report that a key is missing.
  return { name, words, key: checkKey(first ?? name), options };
}

const HEAD = { version: 3, watched: NOT_WATCHING } as const;
const LENGTH_BYTES = 4;
const SHORT_WORD = 32;

/** Most words are names, keys and numbers. Returns false, having appended nothing, for others. */
function writeShortAscii(writer: FrameWriter, word: string): boolean {
  const { length } = word;
  if (length > SHORT_WORD) return false;
  const start = writer.at;
  const at = writeHeader(writer, BULK, length, length + 2);
  const { bytes } = writer;
  let allBits = 0;
  for (let n = 0; n < length; n++) {
    const unit = word.charCodeAt(n);
    allBits |= unit;
    bytes[at + n] = unit;
  }
  writer.view.setUint16(at + length, CRLF);
  if (allBits > 0x7f) writer.truncate(start);
  return allBits <= 0x7f;
}

function writeWord(writer: FrameWriter, word: Key): void {
  if (typeof word === 'string' && writeShortAscii(writer, word)) return;
  const headerAt = writer.at;
  const dataAt = writeHeader(writer, BULK, word.length);
  writer.data(word);
  const bytes = writer.at - dataAt;
  // The length of a string was a guess, which holds for ASCII.
  if (bytes !== word.length) {
    writer.truncate(headerAt);
    writeHeader(writer, BULK, bytes);
    writer.data(word);
  }
  endLine(writer);
}

/** Builds the CALL that runs `commands` as one unit. Throws `InvalidArgumentError`. */
export function callRequest(key: Key, commands: readonly Words[]): Request {
  const request = newRequest(OP_CALL, key);
  const writer = takeSlab();
  const start = writer.at;
  writeCallHead(writer, HEAD);
  for (const words of commands) {
    const lengthAt = writer.extend(LENGTH_BYTES);
    writeHeader(writer, ARRAY, words.length);
    for (const word of words) writeWord(writer, wordOf(word));
    writer.view.setUint32(lengthAt, writer.at - lengthAt - LENGTH_BYTES, true);
  }
  request.value = endSlab(writer, start);
  return request;
}
