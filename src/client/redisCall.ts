/** Builds the CALL request for one Redis command, and converts its RESP3 reply. */
import { checkOptions, optionNames } from '../protocol/arguments.js';
import { copyToBuffer } from '../protocol/bytes.js';
import { CommandError, InvalidArgumentError, ProtocolError } from '../protocol/errors.js';
import type { Request } from '../protocol/request.js';
import { checkKey } from '../protocol/requestBuilders.js';
import { encodeCall } from '../protocol/resp/call.js';
import type { ResponseReader } from '../protocol/responseReader.js';
import { readOk } from '../protocol/results.js';
import { readText, textBytes } from '../protocol/text.js';
import { OP_CALL } from '../protocol/wire.js';
import type { CallOptions } from './options.js';

/** A string is sent as UTF-8, and a number in decimal. */
export type CommandArgument = string | number | bigint | Uint8Array;

/**
 * An integer is a bigint only if it is not a safe integer. A set is an array, and a map an object.
 * An error within an array is a `CommandError`.
 */
export type CommandReply =
  | null
  | string
  | number
  | bigint
  | boolean
  | Uint8Array
  | CommandError
  | CommandReply[]
  | { [field: string]: CommandReply };

/** Options of `call`. */
export interface CommandOptions extends Omit<CallOptions, 'retryWrites' | 'nearCache'> {
  /** Return bulk strings as bytes instead of decoding them as UTF-8. Field names stay strings. */
  readonly bytes?: boolean | undefined;
}

const OPTIONS = optionNames<CommandOptions>({
  timeoutMs: true,
  level: true,
  signal: true,
  bytes: true,
});
/** The commands that have `numkeys` or a subcommand before their first key. */
const KEY_AT_2 =
  /^([sz]intercard|z(union|inter|diff)|[lz]mpop|object|memory|bitop|msetex|xgroup|xinfo)$/i;
/** These have a timeout before `numkeys`. */
const KEY_AT_3 = /^b[lz]mpop$/i;
const SCRIPT = /^eval(sha)?(_ro)?$/i;
const STREAM_READ = /^xread(group)?$/i;
const CARRIAGE_RETURN = 13;
/** The length of `txt:` in front of a verbatim string. */
const FORMAT_BYTES = 4;

const isWord = (bytes: Uint8Array | undefined, word: string): boolean =>
  bytes?.length === word.length && readText(bytes).toUpperCase() === word;

/** The position of a command's first key, counting its name. */
export function firstKeyAt(name: string, args: readonly Uint8Array[] = []): number {
  if (STREAM_READ.test(name)) {
    let at = 1;
    // A group or a consumer may have the name of an option.
    while (at < args.length && !isWord(args[at], 'STREAMS'))
      at += isWord(args[at], 'GROUP') ? 3 : 1;
    return at + 1;
  }
  if (SCRIPT.test(name) || KEY_AT_3.test(name)) return 3;
  return KEY_AT_2.test(name) ? 2 : 1;
}

function bytesOf(argument: unknown): Uint8Array {
  if (argument instanceof Uint8Array) return argument;
  if (['string', 'number', 'bigint'].includes(typeof argument)) return textBytes(String(argument));
  throw new InvalidArgumentError('an argument must be a string, a number or a Uint8Array');
}

/** Splits off the options, which are the last argument if that is a plain object. */
export function parseCall(
  name: string,
  rest: readonly unknown[],
): { args: Uint8Array[]; request: Request; options: CommandOptions | undefined } {
  const hasOptions = Object.prototype.toString.call(rest.at(-1)) === '[object Object]';
  const options = hasOptions ? (rest.at(-1) as CommandOptions) : undefined;
  checkOptions(options, OPTIONS);
  const args = [name, ...(hasOptions ? rest.slice(0, -1) : rest)].map(bytesOf);
  const at = firstKeyAt(name, args);
  const count = args[2] ?? new Uint8Array(0);
  // A script may declare empty keys that it does not use.
  const first = SCRIPT.test(name)
    ? args.slice(at, at + Number(readText(count, 0, count.length))).find(({ length }) => length > 0)
    : args[at];
  // Any node can run a script without keys, or report that a key is missing.
  const key = checkKey(first ?? name);
  const value = encodeCall({ version: 3, commands: [args], watched: [] });
  return { args, request: { id: 0, opcode: OP_CALL, key, value }, options };
}

class ReplyParser {
  readonly #bytes: Uint8Array;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  next(asBytes: boolean): CommandReply {
    const end = this.#bytes.indexOf(CARRIAGE_RETURN, this.#at);
    if (end < 0) throw new ProtocolError('the node sent a truncated reply');
    const header = readText(this.#bytes, this.#at, end);
    const line = header.slice(1);
    const number = Number(line.replace('inf', 'Infinity'));
    this.#at = end + 2;
    switch (header[0]) {
      case '+':
        return line;
      case '-':
        return new CommandError(line);
      case '_':
        return null;
      case '#':
        return line === 't';
      case ',':
        return number;
      case ':':
      case '(':
        return Number.isSafeInteger(number) ? number : BigInt(line);
      case '$':
        return this.#bulk(0, number, asBytes);
      case '=':
        return this.#bulk(FORMAT_BYTES, number, asBytes);
      case '*':
      case '~':
        return Array.from({ length: number }, () => this.next(asBytes));
      case '%':
        return Object.fromEntries(
          Array.from({ length: number }, () => [this.next(false), this.next(asBytes)]),
        );
      default:
        throw new ProtocolError('the node sent a reply of an unknown type');
    }
  }

  #bulk(skip: number, length: number, asBytes: boolean): string | Uint8Array {
    const at = this.#at;
    this.#at += length + 2;
    return (asBytes ? copyToBuffer : readText)(this.#bytes, at + skip, at + length);
  }
}

/** Throws `CommandError` for an error reply, or the error for the response's status. */
export function readReply(response: ResponseReader, asBytes: boolean): CommandReply {
  readOk(response);
  const body = response.bytes.subarray(response.bodyAt, response.bodyEnd);
  const reply = new ReplyParser(body).next(asBytes);
  if (reply instanceof CommandError) throw reply;
  return reply;
}
