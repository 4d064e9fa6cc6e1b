/**
 * Authorizes the Redis port's commands by their rows in the command table. A command is checked
 * when it arrives, so that a refusal discards its transaction, and again with the current role when
 * it runs: a server command here, and a command on keys by the core.
 */
import { StatusError } from '../../protocol/errors.js';
import { ReplyError } from '../../protocol/resp/reply.js';
import { STATUS } from '../../protocol/status.js';
import type { Rule } from '../../security/audit.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import { type Arguments, type KeyspaceCommand, keysOf } from '../engine/redisCommand.js';
import type { ConnectionCommand, ConnectionState, QueuedCommand } from './connectionState.js';
import { NO_CHANNEL_PERMISSION, noPermissionError, statusErrorText } from './errorReplies.js';
import type { KeyedCommand } from './parsedCommand.js';
import type { Outcome } from './serverCommand.js';

type Command = QueuedCommand['command'];

/** The rule that refuses a command and the error reply, if it is refused. */
export function refusalOf(
  principal: ClientPrincipal,
  command: Command,
  args: Arguments,
  database: number,
): { readonly rule: Rule; readonly text: string } | undefined {
  const { name, category, countsAs = [] } = command;
  if ('keys' in command)
    return principal.callLimits.check(command, keysOf(command.keys, args), database);
  const { privileges } = principal;
  const isPartial = command.writesDatabase && !privileges.mayWriteDatabase(database);
  const rule = isPartial ? 'role' : privileges.checkCommand(category, countsAs);
  if (!rule && command.refusesChannel?.(principal, args))
    return { rule: 'role', text: NO_CHANNEL_PERMISSION };
  return rule && { rule, text: noPermissionError(principal, name) };
}

/** Throws `ReplyError` unless the client's current role permits the command. */
export function authorize(client: ConnectionState, command: Command, args: Arguments): void {
  const { principal } = client;
  if (!(principal instanceof ClientPrincipal)) return;
  const refusal = refusalOf(principal, command, args, client.database);
  if (refusal === undefined) return;
  principal.recordRefusal(refusal.rule, command.name);
  // Clients pipeline MULTI behind WATCH, and the transaction must not run unguarded.
  if (command.name === 'watch') client.transaction.hasErrors = true;
  throw new ReplyError(refusal.text);
}

/** Throws `ReplyError` if the core has found that the client's role refuses a command. */
export function authorizeParsed({ session }: ConnectionState, parsed: KeyedCommand): void {
  const { principal } = session;
  if (parsed.refusal === undefined || !(principal instanceof ClientPrincipal)) return;
  const { rule, text } = principal.callLimits.refusal(parsed.refusal, parsed.command.name);
  principal.recordRefusal(rule, parsed.command.name);
  throw new ReplyError(text);
}

/** For a command that reads, or writes, every key. Throws `StatusError`, as its CALL would fail. */
export function authorizeKey(
  { session: { principal, database } }: ConnectionState,
  { name, category }: KeyspaceCommand,
  bytes: Uint8Array,
  at: number,
  end: number,
): void {
  if (!(principal instanceof ClientPrincipal)) return;
  if (!principal.callLimits.checkAccess(bytes.subarray(at, end), category, database)) return;
  principal.recordRefusal('role', name);
  throw new StatusError(STATUS.FORBIDDEN);
}

/** Counts a command against the rate limits, unless the pipeline will. Throws `ReplyError`. */
export function checkRate(client: ConnectionState, command: ConnectionCommand): void {
  if (command.isAuthorizedByPipeline || command.isAllowedBeforeLogin) return;
  takeRate(client, 1, command.name);
}

/** Counts all of `count` commands against the rate limits, or throws `ReplyError`. */
export function takeRate({ principal }: ConnectionState, count: number, name: string): void {
  if (!(principal instanceof ClientPrincipal)) return;
  if (principal.takeRequests(count, count) === count) return;
  principal.recordRefusal(principal.exceededRate, name);
  throw new ReplyError(statusErrorText(STATUS.RATE_LIMITED));
}

/** The only way to run a server command, directly or from EXEC. Throws as its `run` does. */
export function runAuthorized(
  client: ConnectionState,
  command: ConnectionCommand,
  args: Arguments,
): Outcome | Promise<Outcome> {
  authorize(client, command, args);
  const { principal } = client;
  const isAudited = command.category === 'admin' && !command.isAuthorizedByPipeline;
  if (isAudited && principal instanceof ClientPrincipal)
    principal.record({ event: 'admin', outcome: 'allowed', action: command.name });
  // The change stream would report the client's own flush only after its reply.
  if (command.countsAs?.includes('clear')) client.tracking?.flush();
  return command.run(client, args);
}
