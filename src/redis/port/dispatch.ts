/** Starts a command that the core has not run. The checks come in Redis' order. */

import { asBuffer } from '../../base/asBuffer.js';
import { COST, chargeObjects, chargeWork, withoutCharge } from '../../base/workBudget.js';
import { decodeCommand } from '../../protocol/resp/command.js';
import { ReplyError } from '../../protocol/resp/reply.js';
import { UNAUTHENTICATED } from '../../security/principal.js';
import {
  commandNameOf,
  KEYED_COMMANDS,
  NO_KEYS,
  QUOTED_BYTES,
  unknownCommandError,
} from '../engine/commandTable.js';
import { type Arguments, arityError, fitsArity } from '../engine/redisCommand.js';
import { sendWithWatches } from './absentWatches.js';
import { checkClusterSupport } from './admin/clusterCommands.js';
import { authorize, authorizeParsed, checkRate, runAuthorized } from './authorization.js';
import { BlockingCommand, isBlockingCommand } from './blockingCommand.js';
import { type ConnectionCommand, type ConnectionState, Transaction } from './connectionState.js';
import { errorReplyOf, NO_AUTH } from './errorReplies.js';
import { inTurn } from './inTurn.js';
import { partsOf, routingKeyOf, sendCall } from './keyedCommands.js';
import type { KeyedCommand, ParsedCommand } from './parsedCommand.js';
import { hasScript, prepareScript } from './scriptCommands.js';
import type { EncodedReplies, Outcome } from './serverCommand.js';
import { SERVER_COMMANDS } from './serverCommandTable.js';
import { isReadByNode, isSplit, readByNode, runSplit } from './splitBatch.js';
import { execAbortError, queueCommand } from './transactionCommands.js';

/** Starting a command with no more arguments than this fits in the lowest budget of work. */
export const MAX_UNCHARGED_ARGUMENTS = 200;

const COMMANDS = new Map<string, ConnectionCommand>(
  SERVER_COMMANDS.map((command) => [command.name, command]),
);
/** The arguments of a command that has only its name, which need no copy. */
const ONLY_NAMES = new Map([...COMMANDS.keys()].map((name) => [name, [Buffer.from(name)]]));
const NAMES = [...KEYED_COMMANDS, ...SERVER_COMMANDS].map(({ name }) => name);
const PARENTS = new Set(
  NAMES.filter((name) => name.includes('|')).map((name) => name.split('|')[0]),
);

/** `name` is in lower case. A subcommand is `parent|name`; its parent alone also counts. */
export function hasCommand(name: string): boolean {
  return NAMES.includes(name) || PARENTS.has(name);
}

function findCommand(client: ConnectionState, name: string, args: Arguments): ConnectionCommand {
  const isSubcommand = PARENTS.has(name) && args.length > 1;
  const command = COMMANDS.get(isSubcommand ? `${name}|${commandNameOf(args[1])}` : name);
  if (command !== undefined && !name.includes('|')) return command;
  if (!PARENTS.has(name)) throw new ReplyError(unknownCommandError(args));
  if (!isSubcommand) throw new ReplyError(arityError({ name }));
  if (name === 'cluster') checkClusterSupport(client);
  const subcommand = args[1]?.toString('utf8', 0, QUOTED_BYTES);
  throw new ReplyError(`ERR unknown subcommand '${subcommand}'. Try ${name.toUpperCase()} HELP.`);
}

function check(client: ConnectionState, command: ConnectionCommand, args: Arguments): void {
  if (client.refusedCommands?.has(command.name)) {
    const name = command.name.replace('|', ' ').toUpperCase();
    const port = command.group === 'cluster' ? 'Redis Cluster port' : 'Redis port';
    throw new ReplyError(`ERR ${name} needs a connection to the ${port}`);
  }
  if (!fitsArity(command, args.length)) throw new ReplyError(arityError(command));
  if (!command.isAllowedBeforeLogin && !client.login.ensure()) throw new ReplyError(NO_AUTH);
  if (command.inTransaction === 'refused' && client.transaction.queued !== undefined)
    throw new ReplyError('ERR Command not allowed inside a transaction');
  checkRate(client, command);
  authorize(client, command, args);
  if (!command.isAllowedWhenSubscribed) checkSubscribed(client, command.name);
}

function checkSubscribed({ subscriptionCount, version }: ConnectionState, name: string): void {
  if (subscriptionCount === 0 || version !== 2) return;
  const allowed = '(P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET';
  throw new ReplyError(`ERR Can't execute '${name}': only ${allowed} are allowed in this context`);
}

function reply(client: ConnectionState, outcome: Outcome): void {
  client.complete(client.replies.reserve(), outcome);
}

/** A refused command spoils an open transaction, and a refused EXEC discards it. */
function refuse(client: ConnectionState, name: string, thrown: unknown): void {
  if (name === 'exec' && thrown instanceof ReplyError) {
    client.transaction = new Transaction();
    client.replies.recorder.onDiscarded();
    reply(client, errorReplyOf(execAbortError(thrown.message)));
    return;
  }
  if (client.transaction.queued !== undefined) client.transaction.hasErrors = true;
  reply(client, errorReplyOf(thrown));
}

/** Returns a promise if the command has not finished. */
function run(
  client: ConnectionState,
  command: ConnectionCommand,
  args: Arguments,
): Promise<void> | undefined {
  // INFO and SLOWLOG must see the commands before them.
  if (command.group === 'server') client.replies.flush();
  const sequence = client.replies.reserve();
  const complete = (outcome: Outcome): void => client.complete(sequence, outcome);
  let outcome: Outcome | Promise<Outcome>;
  try {
    outcome = runAuthorized(client, command, args);
  } catch (thrown) {
    outcome = errorReplyOf(thrown);
  }
  if (outcome instanceof Promise) return outcome.catch(errorReplyOf).then(complete);
  complete(outcome);
  return undefined;
}

function runServerCommand(client: ConnectionState, name: string, args: Arguments): void {
  const command = findCommand(client, name, args);
  check(client, command, args);
  if (client.transaction.queued !== undefined && command.inTransaction !== 'immediate') {
    const bytes = args.reduce((sum, { length }) => sum + length, 0);
    reply(client, queueCommand(client, { command, args }, args.length, bytes));
  } else if (command.isPipelined?.(client)) void run(client, command, args);
  else {
    client.afterEarlierCommands(() => {
      const work = run(client, command, args);
      if (work !== undefined) client.holdUntil(work);
    });
  }
}

function send(client: ConnectionState, parsed: KeyedCommand): void {
  const { name } = parsed.command;
  const parts = partsOf(client, [parsed]);
  if (!isSplit(client, name, parts.commands)) {
    if (!sendWithWatches(client, parsed)) sendCall(client, parts);
    return;
  }
  const command = parsed.copy();
  const answer = (run: () => Promise<EncodedReplies>): Promise<void> => {
    const sequence = client.replies.reserve();
    return run().then(
      (replies) => client.complete(sequence, replies),
      (thrown) => client.complete(sequence, errorReplyOf(thrown)),
    );
  };
  if (isReadByNode(client, command))
    client.afterEarlierCommands(() => client.holdUntil(answer(() => readByNode(client, command))));
  else void answer(() => runSplit(client, name, [command]));
}

function startKeyed(client: ConnectionState, parsed: KeyedCommand): void {
  const { command, count } = parsed;
  if (!fitsArity(command, count)) throw new ReplyError(arityError(command));
  if (client.session.principal === UNAUTHENTICATED) throw new ReplyError(NO_AUTH);
  authorizeParsed(client, parsed);
  checkSubscribed(client, command.name);
  if (client.transaction.queued !== undefined) {
    // Cluster clients look for the redirect in the reply to the command, and not in that to EXEC.
    if (client.redirect !== undefined) routingKeyOf(client, [parsed]);
    reply(client, queueCommand(client, parsed.copy(), count, parsed.size));
  } else if (isBlockingCommand(client, parsed)) BlockingCommand.start(client, parsed);
  else if (command.group !== 'scripting' || hasScript(client, parsed)) send(client, parsed);
  else {
    const script = parsed.copy();
    const sent = prepareScript(client, script).then(() => send(client, script));
    client.holdUntil(sent.catch((thrown) => reply(client, errorReplyOf(thrown))));
  }
}

export function isKeyed(parsed: ParsedCommand): parsed is KeyedCommand {
  return parsed.command !== undefined && parsed.command.keys !== NO_KEYS;
}

function nameOf(parsed: ParsedCommand): string {
  if (isKeyed(parsed)) return parsed.command.name;
  return commandNameOf(decodeCommand(asBuffer(parsed.bytes), parsed.at, parsed.end, 1)?.[0]);
}

/** Whether starting the command makes an object for each of too many arguments. */
export function isLong(parsed: ParsedCommand): boolean {
  return parsed.count > MAX_UNCHARGED_ARGUMENTS && !isKeyed(parsed);
}

/** Starts a command that is not long. `name` is in lower case. */
export function dispatch(client: ConnectionState, parsed: ParsedCommand, name = nameOf(parsed)) {
  // A web page can make a browser send an HTTP request whose body lines would be commands.
  if (name === 'post' || name === 'host:') {
    client.host.thread.count('closedMalformed');
    client.destroy();
    return;
  }
  client.tracking?.onCommand(name);
  try {
    const bare = parsed.count === 1 ? ONLY_NAMES.get(name) : undefined;
    if (isKeyed(parsed)) startKeyed(client, parsed);
    else runServerCommand(client, name, bare ?? parsed.keepArguments());
  } catch (thrown) {
    refuse(client, name, thrown);
  }
  client.tracking?.send();
}

/** Like `dispatch`, within a budget and in a fair turn. No later command may start meanwhile. */
export async function dispatchLong(client: ConnectionState, parsed: ParsedCommand): Promise<void> {
  const name = nameOf(parsed);
  const task = (): void => {
    if (client.isClosed) return;
    const { args } = parsed;
    findCommand(client, name, args);
    // Each key, channel or other operand of a server command may become a request of its own.
    chargeWork(args.length * COST.key);
    chargeObjects(2 * args.length);
    // Dispatching may run the requests of other clients, which this one must not pay for.
    withoutCharge(() => dispatch(client, parsed, name));
  };
  await inTurn(client, 'call', task).catch((thrown) => {
    // Clients pipeline MULTI behind WATCH, and the transaction must not run unguarded.
    if (name === 'watch') client.transaction.hasErrors = true;
    refuse(client, name, thrown);
  });
}
