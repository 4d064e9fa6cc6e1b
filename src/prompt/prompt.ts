/**
 * The command prompt of the console and of `orlop shell`. Each line is one request to
 * `POST /v1/commands`, which keeps no state, so the database and an open transaction are kept here.
 */
import { InputError } from '../base/errors.js';
import { ProtocolError } from '../protocol/errors.js';
import { splitInlineCommand } from '../protocol/resp/inlineCommand.js';
import { CommandDocs } from './commandDocs.js';
import {
  encodeCommands,
  escapeBytes,
  formatReply,
  fromLatin1,
  parseReplies,
  type Reply,
  textOf,
  toLatin1,
  type Words,
} from './replies.js';

/** Posts `body` to `path` as `RESP_MEDIA_TYPE`, and resolves to the body of the response. */
export type Post = (path: string, body: Uint8Array<ArrayBuffer>) => Promise<Uint8Array>;

export interface Result {
  readonly reply: Reply;
  /** The reply is text for people, which is shown without quotes. */
  readonly isText: boolean;
}

interface Transaction {
  readonly queued: Words[];
  hasErrors: boolean;
}

const MULTI: Words = ['MULTI'];
const TEXT_COMMANDS = /^(HELP|INFO|CLIENT (LIST|INFO))( |$)/;
const EXEC_ABORT = 'EXECABORT Transaction discarded because of previous errors.';

const errorOf = (text: string): Reply => ({ type: 'error', text });

/** Splits a line by redis-cli's rules for quotes. Throws `InputError`. */
export function parseLine(line: Uint8Array): Words {
  const words = splitInlineCommand(toLatin1(line));
  if (words === undefined) throw new InputError('unbalanced quotes, or no space after a quote');
  return words;
}

/** In upper case; empty for an empty line. */
export const nameOf = (words: Words): string => words[0]?.toUpperCase() ?? '';

/** Printable ASCII only. Strings are cut after `maxBytes`. */
export function linesOf({ reply, isText }: Result, maxBytes?: number): Iterable<string> {
  if (!isText || !(reply instanceof Uint8Array)) return formatReply(reply, maxBytes);
  return toLatin1(reply).trimEnd().split(/\r?\n/).map(escapeBytes);
}

export class Prompt {
  readonly #post: Post;
  #database: number;
  /** Set from MULTI until EXEC or DISCARD. */
  #transaction: Transaction | undefined;
  #docs: CommandDocs | undefined;

  constructor(post: Post, database = 0) {
    this.#post = post;
    this.#database = database;
  }

  get database(): number {
    return this.#database;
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
    const reply = await this.#send(words);
    if (textOf(reply, 'status') !== 'OK') return reply;
    if (nameOf(words) === 'SELECT') this.#database = Number(words[1]);
    if (nameOf(words) === 'MULTI') this.#transaction = { queued: [], hasErrors: false };
    return reply;
  }

  async #runInTransaction(transaction: Transaction, words: Words): Promise<Reply> {
    const { queued, hasErrors } = transaction;
    const name = nameOf(words);
    if (name === 'EXEC' || (name === 'DISCARD' && words.length === 1)) {
      this.#transaction = undefined;
      if (name === 'DISCARD') return { type: 'status', text: 'OK' };
      return hasErrors ? errorOf(EXEC_ABORT) : this.#send(MULTI, ...queued, words);
    }
    // The node only checks the command. If the request fails, so does the transaction.
    transaction.hasErrors = true;
    const reply = await this.#send(MULTI, words);
    const isQueued = textOf(reply, 'status') === 'QUEUED';
    if (isQueued) queued.push(words);
    if (isQueued || name === 'MULTI') transaction.hasErrors = hasErrors;
    return reply;
  }

  /** Resolves to the last reply. */
  async #send(...commands: Words[]): Promise<Reply> {
    const path = `/v1/commands?database=${this.#database}`;
    const replies = parseReplies(await this.#post(path, encodeCommands(commands)));
    const last = replies.at(-1) ?? null;
    // A protocol error, such as a command above the size limit, is the last reply.
    if (replies.length === commands.length || textOf(last, 'error') !== undefined) return last;
    throw new ProtocolError('the node did not reply to every command');
  }
}
