/** Starts a command that has no native form. The checks come in Redis' order. */

import { COST, chargeObjects, chargeWork, withoutCharge } from '../../base/workBudget.js';
import { ReplyError } from '../../protocol/resp/reply.js';
import {
  commandNameOf,
  KEYSPACE_COMMANDS,
  QUOTED_BYTES,
  unknownCommandError,
} from '../../redis/engine/commandTable.js';
import { NameTable } from '../../redis/engine/nameTable.js';
import {
  type Arguments,
  arityError,
  hasValidArity,
  type KeyspaceCommand,
  keysOf,
} from '../../redis/engine/redisCommand.js';
import { authorize, checkRate, runAuthorized } from './authorization.js';
import type { CommandParser, DeferredArguments } from './commandParser.js';
import { type ConnectionCommand, type ConnectionState, Transaction } from './connectionState.js';
import { errorReplyOf, NO_AUTH } from './errorReplies.js';
import { execInPlace, startInPlace } from './inPlaceCalls.js';
import { inTurn } from './inTurn.js';
import { startKeyedCommand } from './keyedCommands.js';
import type { Outcome, RewrittenCommand } from './serverCommand.js';
import { SERVER_COMMANDS } from './serverCommandTable.js';
import { isSplit, runSplit } from './splitBatch.js';
import { execAbortError, queueCommand } from './transactionCommands.js';

type Command = KeyspaceCommand | RewrittenCommand | ConnectionCommand;

const COMMANDS = new Map<string, Command>(
  [...KEYSPACE_COMMANDS, ...SERVER_COMMANDS].map((command) => [command.name, command]),
);
const BY_BYTES = new NameTable([...COMMANDS.values()]);
const PARENTS = new Set(
  [...COMMANDS.keys()].filter((name) => name.includes('|')).map((name) => name.split('|')[0]),
);

/** `name` is in lower case. A subcommand is `parent|name`; its parent alone also counts. */
export function hasCommand(name: string): boolean {
  return COMMANDS.has(name) || PARENTS.has(name);
}

function findCommand(name: string, args: Arguments): Command {
  const isSubcommand = PARENTS.has(name) && args.length > 1;
  const command = COMMANDS.get(isSubcommand ? `${name}|${commandNameOf(args[1])}` : name);
  if (command !== undefined && !name.includes('|')) return command;
  if (!PARENTS.has(name)) throw new ReplyError(unknownCommandError(args));
  if (!isSubcommand) throw new ReplyError(arityError({ name }));
  const subcommand = args[1]?.toString('utf8', 0, QUOTED_BYTES);
  throw new ReplyError(`ERR unknown subcommand '${subcommand}'. Try ${name.toUpperCase()} HELP.`);
}

function check(client: ConnectionState, command: Command, args: Arguments): void {
  if (client.refusedCommands?.has(command.name)) {
    const name = command.name.replace('|', ' ').toUpperCase();
    throw new ReplyError(`ERR ${name} needs a connection to the Redis port`);
  }
  if (!hasValidArity(command, args)) throw new ReplyError(arityError(command));
  const local = 'keys' in command ? undefined : command;
  if (!local?.isAllowedBeforeLogin && !client.isAuthenticated()) throw new ReplyError(NO_AUTH);
  if (local?.inTransaction === 'refused' && client.transaction.queued !== undefined)
    throw new ReplyError('ERR Command not allowed inside a transaction');
  checkRate(client, command);
  authorize(client, command, args);
  if (client.subscriptionCount > 0 && client.version === 2 && !local?.isAllowedWhenSubscribed) {
    const allowed = '(P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET';
    throw new ReplyError(
      `ERR Can't execute '${command.name}': only ${allowed} are allowed in this context`,
    );
  }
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

function startKeyed(
  client: ConnectionState,
  command: KeyspaceCommand | RewrittenCommand,
  args: Arguments,
): void {
  client.tracking?.beforeKeys([{ command, args }]);
  if (command.name !== 'mset' || !isSplit(client, keysOf(command.keys, args))) {
    startKeyedCommand(client, command, args);
    return;
  }
  const sequence = client.replies.reserve();
  void runSplit(client, command.name, [{ command, args }])
    .catch(errorReplyOf)
    .then((outcome) => client.complete(sequence, outcome));
}

function startRewritten(client: ConnectionState, command: RewrittenCommand, args: Arguments): void {
  const start = (rewritten: Arguments): void => startKeyed(client, command, rewritten);
  const result = command.rewrite(client, args);
  if (result instanceof Promise)
    client.holdUntil(result.then(start).catch((thrown) => reply(client, errorReplyOf(thrown))));
  else start(result);
}

function start(client: ConnectionState, command: Command, args: Arguments): void {
  const isImmediate = !('keys' in command) && command.inTransaction === 'immediate';
  if (client.transaction.queued !== undefined && !isImmediate)
    reply(client, queueCommand(client, { command, args }));
  else if ('rewrite' in command) startRewritten(client, command, args);
  else if ('keys' in command) startKeyed(client, command, args);
  else if (command.isPipelined?.(client)) void run(client, command, args);
  else {
    client.afterEarlierCommands(() => {
      const work = run(client, command, args);
      if (work !== undefined) client.holdUntil(work);
    });
  }
}

/** Starts the parser's current command, which has at most `MAX_UNCHARGED_ARGUMENTS`. */
export function dispatch(client: ConnectionState, parser: CommandParser): void {
  const { bytes, bounds, count } = parser;
  const command = BY_BYTES.find(bytes, bounds[0] as number, bounds[1] as number);
  if (command?.name === 'exec' && count === 1 && execInPlace(client)) return;
  try {
    if (command !== undefined && 'keys' in command && startInPlace(client, command, parser)) return;
  } catch (thrown) {
    refuse(client, command?.name ?? '', thrown);
    return;
  }
  const args = parser.arguments();
  dispatchArguments(client, command?.name ?? commandNameOf(args[0]), args);
}

function dispatchArguments(client: ConnectionState, name: string, args: Arguments): void {
  // A web page can make a browser send an HTTP request whose body lines would be commands.
  if (name === 'post' || name === 'host:') {
    client.host.thread.count('closedMalformed');
    client.destroy();
    return;
  }
  client.tracking?.onCommand(name);
  try {
    const command = findCommand(name, args);
    check(client, command, args);
    start(client, command, args);
  } catch (thrown) {
    refuse(client, name, thrown);
  }
  client.tracking?.send();
}

/** Starting a command with no more arguments than this fits in the lowest budget of work. */
export const MAX_UNCHARGED_ARGUMENTS = 200;

/** Like `dispatch`, within a budget and in a fair turn. No later command may start meanwhile. */
export async function dispatchLong(
  client: ConnectionState,
  deferred: DeferredArguments,
): Promise<void> {
  const name = commandNameOf(deferred.name);
  const task = (): void => {
    if (client.isClosed) return;
    chargeObjects(deferred.count);
    const args = deferred.split();
    const command = findCommand(name, args);
    // Each key, channel or other operand of a server command may become a request of its own.
    const requests = 'keys' in command ? keysOf(command.keys, args).length : args.length;
    chargeWork(requests * COST.key);
    chargeObjects(2 * requests);
    // It may run the requests of other clients.
    withoutCharge(() => dispatchArguments(client, name, args));
  };
  await inTurn(client, 'call', task).catch((thrown) => {
    // Clients pipeline MULTI behind WATCH, and the transaction must not run unguarded.
    if (name === 'watch') client.transaction.hasErrors = true;
    refuse(client, name, thrown);
  });
}
