/**
 * The command prompt of the console and of `orlop shell`. Each line is one request to
 * `POST /v1/commands`, which keeps no state, so the database and an open transaction are kept here.
 */
import { InputError } from '../base/errors.js';
import { ProtocolError } from '../protocol/errors.js';
import { splitInlineCommand } from '../protocol/resp/inlineCommand.js';
import { fromLatin1, toLatin1 } from '../protocol/text.js';
import { CommandDocs } from './commandDocs.js';
import {
  encodeCommands,
  escapeBytes,
  formatReply,
  parseReplies,
  type Reply,
  textOf,
  type Words,
} from './replies.js';

/** Posts `body` to `path` as `RESP_MEDIA_TYPE`, and resolves to the body of the response. */
export type Post = (path: string, body: Uint8Array<ArrayBuffer>) => Promise<Uint8Array>;

export interface Result {
  readonly reply: Reply;
  /** The reply is text for people, which is shown without quotes. */
  readonly isText: boolean;
}

const TEXT_COMMANDS = /^(HELP|INFO|CLIENT (LIST|INFO))( |$)/;

const statusOf = (text: string): Reply => ({ type: 'status', text });
const errorOf = (text: string): Reply => ({ type: 'error', text });

/** Splits a line by redis-cli's rules for quotes. Throws `InputError`. */
export function parseLine(line: Uint8Array): Words {
  const words = splitInlineCommand(toLatin1(line));
  if (words === undefined) throw new InputError('unbalanced quotes, or no space after a quote');
  return words;
}

/** In upper case; empty for an empty line. */
export const nameOf = (words: Words): string => words[0]?.toUpperCase() ?? '';

const isBare = (words: Words, name: string): boolean =>
  words.length === 1 && nameOf(words) === name;

/** Printable ASCII only. Strings are cut after `maxBytes`. */
export function linesOf({ reply, isText }: Result, maxBytes?: number): Iterable<string> {
  if (!isText || !(reply instanceof Uint8Array)) return formatReply(reply, maxBytes);
  return toLatin1(reply).trimEnd().split(/\r?\n/).map(escapeBytes);
}

export class Prompt {
  readonly #post: Post;
  #database: number;
  /** The commands from MULTI on, until EXEC or DISCARD. */
  #transaction: Words[] | undefined;
  #docs: CommandDocs | undefined;

  constructor(post: Post, database = 0) {
    this.#post = post;
    this.#database = database;
  }

  get database(): number {
    return this.#database;
  }

  /** Like SELECT, without asking the node. An open transaction keeps its database. */
  select(database: number): void {
    if (!this.isInTransaction) this.#database = database;
  }

  get isInTransaction(): boolean {
    return this.#transaction !== undefined;
  }

  /** The end of the prompt as redis-cli shows it, such as `[3](TX)> `. */
  get label(): string {
    const database = this.#database === 0 ? '' : `[${this.#database}]`;
    return `${database}${this.isInTransaction ? '(TX)' : ''}> `;
  }

  /** Rejects like `run`, also if the node refuses the command. */
  async docs(): Promise<CommandDocs> {
    if (this.#docs !== undefined) return this.#docs;
    const reply = await this.#send(['COMMAND', 'DOCS']);
    const refusal = textOf(reply, 'error');
    if (refusal !== undefined) throw new ProtocolError(`cannot list the commands: ${refusal}`);
    this.#docs = new CommandDocs(reply);
    return this.#docs;
  }

  /** Runs one command. Rejects if its request fails. Calls must not overlap. */
  async run(words: Words): Promise<Result> {
    const isText = TEXT_COMMANDS.test(words.slice(0, 2).join(' ').toUpperCase());
    if (nameOf(words) === 'HELP') return { reply: await this.#help(words), isText };
    const open = this.#transaction;
    const reply = await (open ? this.#runInTransaction(open, words) : this.#runAlone(words));
    return { reply, isText };
  }

  async #help(words: Words): Promise<Reply> {
    const topic = words.slice(1).join(' ');
    const docs = await this.docs();
    const lines = docs.help(topic);
    if (lines !== undefined) return fromLatin1(lines.join('\n'));
    return errorOf(`ERR no command or group '${topic}'${docs.suggestionFor(topic)}`);
  }

  async #runAlone(words: Words): Promise<Reply> {
    if (isBare(words, 'MULTI')) {
      this.#transaction = [words];
      return statusOf('OK');
    }
    const reply = await this.#send(words);
    if (nameOf(words) === 'SELECT' && textOf(reply, 'status') === 'OK')
      this.#database = Number(words[1]);
    return reply;
  }

  /** The node sees a transaction only as a whole, so that it checks and counts a command once. */
  async #runInTransaction(transaction: Words[], words: Words): Promise<Reply> {
    const name = nameOf(words);
    if (name === 'MULTI') return errorOf('ERR MULTI calls can not be nested');
    if (name !== 'EXEC' && !isBare(words, 'DISCARD')) {
      transaction.push(words);
      return statusOf('QUEUED');
    }
    this.#transaction = undefined;
    return name === 'EXEC' ? this.#send(...transaction, words) : statusOf('OK');
  }

  /** Resolves to the last reply, or to the error of an earlier command of a transaction. */
  async #send(...commands: Words[]): Promise<Reply> {
    const path = `/v1/commands?database=${this.#database}`;
    const replies = parseReplies(await this.#post(path, encodeCommands(commands)));
    const errors = replies.map((reply) => textOf(reply, 'error'));
    const at = errors.findIndex((text) => text !== undefined);
    // After a protocol error, such as a command above the size limit, no reply follows.
    if (at < 0 && replies.length !== commands.length)
      throw new ProtocolError('the node did not reply to every command');
    if (at < 0 || at === commands.length - 1) return replies.at(-1) ?? null;
    return errorOf(`EXECABORT Transaction discarded because of command ${at}: ${errors[at]}`);
  }
}
