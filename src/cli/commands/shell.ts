/** `orlop shell`: a prompt for Redis commands, which needs no Redis port. */
import { createInterface } from 'node:readline';
import { buffer } from 'node:stream/consumers';
import { InputError } from '../../base/errors.js';
import { linesOf, nameOf, Prompt, parseLine, type Result } from '../../prompt/prompt.js';
import { escapeBytes, type Reply, rawLines, textOf, type Words } from '../../prompt/replies.js';
import { RESP_MEDIA_TYPE } from '../../protocol/http/httpRoutes.js';
import { fromLatin1, readText, toLatin1 } from '../../protocol/text.js';
import {
  addConnectionFlags,
  addDatabaseFlag,
  type ConnectionFlags,
  resolveConnection,
} from '../connectionFlags.js';
import { type CliCommand, print, type Shell, waitForDrain } from '../context.js';
import { EXIT, type ExitCode } from '../exitCodes.js';
import { classifyError, printFailure } from '../failure.js';
import { jsonText } from '../formatValue.js';
import { httpUrl } from '../nodeAddress.js';
import { pickReachableNode, streamFromNode } from '../nodeHttp.js';
import { withoutByteOrderMark } from '../readInput.js';

interface ShellFlags extends ConnectionFlags {
  /** Redis-cli's `--no-raw` sets it to false. */
  readonly raw: boolean;
}

const EXAMPLES = `
Examples:
  orlop shell                                 a prompt; HELP lists the commands
  orlop shell HGETALL user:7
  orlop shell -- ZRANGEBYSCORE scores -inf 5  after --, nothing is read as a flag
  orlop shell --database 3 < commands.txt     stops at the first error

Exits with 4 for an error reply, and with 1 if a command in the arguments replies with nil.`;

const HISTORY_LINES = 1000;

const isExit = (words: Words): boolean => ['QUIT', 'EXIT'].includes(nameOf(words));

function jsonOf(reply: Reply): unknown {
  if (reply === null) return null;
  if (reply instanceof Uint8Array) return readText(reply);
  if (Array.isArray(reply)) return reply.map(jsonOf);
  const text = readText(fromLatin1(reply.text));
  if (reply.type === 'error') return { error: text };
  return reply.type === 'integer' && Number.isSafeInteger(Number(text)) ? Number(text) : text;
}

/** As in redis-cli, a terminal gets quoted strings, and a pipe their bytes. */
async function show(result: Result, shell: Shell<ShellFlags>): Promise<void> {
  if (shell.flags.json) print(shell, jsonText(jsonOf(result.reply)));
  else if (shell.stdout.isTTY || !shell.flags.raw) print(shell, [...linesOf(result)].join('\n'));
  else {
    const newline = Buffer.from('\n');
    shell.stdout.write(Buffer.concat([...rawLines(result.reply)].flatMap((it) => [it, newline])));
  }
  await waitForDrain(shell);
}

/** Runs a command that no person watches, so its error goes to standard error. */
async function runUnattended(
  prompt: Prompt,
  words: Words,
  shell: Shell<ShellFlags>,
): Promise<ExitCode> {
  const result = await prompt.run(words);
  const { reply } = result;
  const refusal = textOf(reply, 'error');
  if (refusal === undefined) await show(result, shell);
  // EXEC has the errors of its commands among its replies.
  const errors = Array.isArray(reply) ? reply.map((it) => textOf(it, 'error')) : [refusal];
  const error = errors.find((text) => text !== undefined);
  if (error === undefined) return reply === null ? EXIT.negative : EXIT.ok;
  const message = escapeBytes(error);
  printFailure({ code: message.split(' ')[0] ?? '', message }, shell);
  return EXIT.server;
}

/** Stops at an error, because later lines may depend on it, as FLUSHDB does on SELECT. */
async function runScript(prompt: Prompt, shell: Shell<ShellFlags>): Promise<ExitCode> {
  // Latin-1 keeps the bytes of values that are not UTF-8.
  const input = shell.stdin.setEncoding('latin1');
  for await (const line of createInterface({ input, crlfDelay: Number.POSITIVE_INFINITY })) {
    const words = parseLine(withoutByteOrderMark(Buffer.from(line, 'latin1')));
    if (isExit(words)) break;
    if (words.length === 0) continue;
    if ((await runUnattended(prompt, words, shell)) === EXIT.server) return EXIT.server;
  }
  return EXIT.ok;
}

async function interact(prompt: Prompt, shell: Shell<ShellFlags>): Promise<void> {
  const docs = await prompt.docs();
  const { host } = new URL(httpUrl(resolveConnection(shell).url, '/'));
  const terminal = createInterface({
    input: shell.stdin,
    output: shell.stdout,
    historySize: HISTORY_LINES,
    completer: (line: string) => [docs.complete(line), line],
  });
  let isOpen = true;
  terminal.once('close', () => {
    isOpen = false;
  });
  const ask = (): void => {
    terminal.setPrompt(host + prompt.label);
    if (isOpen) terminal.prompt();
  };
  ask();
  for await (const line of terminal) {
    try {
      const words = parseLine(Buffer.from(line));
      if (isExit(words)) break;
      if (words.length > 0) await show(await prompt.run(words), shell);
    } catch (error) {
      const failure = classifyError(error);
      if (failure.exitCode === EXIT.internal) throw error;
      printFailure(failure, shell);
    }
    ask();
  }
  terminal.close();
}

async function runShell(given: Shell<ShellFlags>, args: string[]): Promise<void> {
  const node = await pickReachableNode('/v1/whoami', given);
  const shell = { ...given, flags: { ...given.flags, ...node.flags } };
  const post = async (path: string, body: Uint8Array): Promise<Uint8Array> => {
    const request = { method: 'POST', body, contentType: RESP_MEDIA_TYPE };
    return buffer(await streamFromNode(path, shell, request));
  };
  const prompt = new Prompt(post, shell.flags.database);
  if (args.length === 0 && shell.stdin.isTTY) return interact(prompt, shell);
  const words = args.map((arg) => toLatin1(Buffer.from(arg)));
  const exitCode = await (words.length > 0
    ? runUnattended(prompt, words, shell)
    : runScript(prompt, shell));
  shell.setExitCode(exitCode);
  if (prompt.isInTransaction && exitCode === EXIT.ok)
    throw new InputError('MULTI without EXEC: the queued commands did not run');
}

export function define(command: CliCommand): void {
  addDatabaseFlag(addConnectionFlags(command))
    .description('Runs Redis commands from a prompt, standard input or the arguments.')
    .argument('[command...]', 'one command and its arguments')
    .option('--no-raw', 'quote and number the replies also if the output is not a terminal')
    .addHelpText('after', EXAMPLES)
    .handle(runShell);
}
