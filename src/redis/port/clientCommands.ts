/** The subcommands of CLIENT. */
import { shareRuns } from '../../base/sharedRuns.js';
import type { KillFilter } from '../../pipeline/sessions/session.js';
import { OK, type Reply, ReplyError, SYNTAX_ERROR, verbatim } from '../../protocol/resp/reply.js';
import { MAX_CLIENT_NAME_BYTES } from '../../protocol/wire.js';
import { userOf } from '../../security/clientPrincipal.js';
import { argument, keyword, parseAtLeast, parseInteger } from '../engine/arguments.js';
import type { Arguments } from '../engine/redisCommand.js';
import { helpFor, rowsOf } from './commandRows.js';
import type { ConnectionCommand, ConnectionState } from './connectionState.js';
import { subcommandError } from './errorReplies.js';
import { NO_REPLY, type Outcome, type RespHost } from './serverCommand.js';
import { TRACKING_COMMANDS } from './tracking/trackingCommands.js';

const CLIENT_TYPES = ['NORMAL', 'PUBSUB', 'MASTER', 'REPLICA', 'SLAVE'];
/** A thread asks for the list of connections at most once in this time. */
const LIST_INTERVAL_MS = 5;
const NEXT_LISTS = new WeakMap<RespHost['thread'], () => Promise<string[]>>();

/** Spaces would break the lines of CLIENT LIST. */
function parseWord(bytes: Buffer, subject: string): string {
  if (bytes.length > MAX_CLIENT_NAME_BYTES)
    throw new ReplyError(`ERR ${subject} cannot be longer than ${MAX_CLIENT_NAME_BYTES} bytes.`);
  const text = bytes.toString('latin1');
  if (/^[!-~]*$/.test(text)) return text;
  throw new ReplyError(`ERR ${subject} cannot contain spaces, newlines or special characters.`);
}

/** Throws `ReplyError`. */
export function parseClientName(bytes: Buffer): string {
  return parseWord(bytes, 'Client names');
}

function setInfo(client: ConnectionState, args: Arguments): Reply {
  const option = keyword(args[2]);
  if (option !== 'LIB-NAME' && option !== 'LIB-VER')
    throw new ReplyError(`ERR Unrecognized option '${args[2]}'`);
  const value = parseWord(argument(args, 3), String(args[2]));
  if (option === 'LIB-NAME') client.libraryName = value;
  else client.libraryVersion = value;
  return OK;
}

function parseType(bytes: Buffer): string {
  const type = keyword(bytes);
  if (!CLIENT_TYPES.includes(type)) throw new ReplyError(`ERR Unknown client type '${bytes}'`);
  return type;
}

function parseFilter(args: Arguments): (line: string) => boolean {
  if (args.length === 2) return () => true;
  const option = keyword(args[2]);
  if (option === 'ID' && args.length > 3) {
    const ids = new Set(args.slice(3).map((id) => parseInteger(id, 'ERR Invalid client ID')));
    return (line) => ids.has(Number.parseInt(line.slice('id='.length), 10));
  }
  if (option !== 'TYPE' || args.length !== 4) throw new ReplyError(SYNTAX_ERROR);
  const type = parseType(argument(args, 3));
  return (line) => type === (line.includes(' flags=P') ? 'PUBSUB' : 'NORMAL');
}

/** A list costs every thread a pass over its connections, so a thread's callers share the next. */
function fetchLines({ thread }: RespHost): Promise<string[]> {
  const next =
    NEXT_LISTS.get(thread) ??
    shareRuns(
      thread,
      () => thread.handleAdmin('respClients', null),
      () => LIST_INTERVAL_MS,
    );
  NEXT_LISTS.set(thread, next);
  return next();
}

async function list({ host }: ConnectionState, args: Arguments): Promise<Reply> {
  const matches = parseFilter(args);
  const lines = (await fetchLines(host)).filter(matches);
  return verbatim(lines.map((line) => `${line}\n`).join(''));
}

function parseKillFilter(callerId: number, args: Arguments): KillFilter {
  if (args.length === 3) return { fields: [`addr=${args[2]}`], callerId, skipsCaller: false };
  // If an option is repeated, its last value counts.
  const fields = new Map<string, string>();
  let filter: Omit<KillFilter, 'fields'> = { callerId, skipsCaller: true };
  for (let at = 2; at < args.length; at += 2) {
    const option = keyword(args[at]).toLowerCase();
    const value = args[at + 1];
    if (value === undefined) throw new ReplyError(SYNTAX_ERROR);
    if (['addr', 'laddr', 'user'].includes(option)) fields.set(option, `${option}=${value}`);
    else if (option === 'id')
      fields.set(option, `id=${parseAtLeast(value, 1, 'ERR client-id should be greater than 0')}`);
    else if (option === 'type') filter = { ...filter, type: parseType(value) };
    else if (option === 'skipme' && ['YES', 'NO'].includes(keyword(value)))
      filter = { ...filter, skipsCaller: keyword(value) === 'YES' };
    else if (option === 'maxage') {
      const seconds = parseInteger(value, 'ERR maxage is not an integer or out of range');
      if (seconds <= 0) throw new ReplyError('ERR maxage should be greater than 0');
      filter = { ...filter, minAgeMs: 1000 * seconds };
    } else throw new ReplyError(SYNTAX_ERROR);
  }
  return { ...filter, fields: [...fields.values()] };
}

export function matchesKillFilter(client: ConnectionState, filter: KillFilter): boolean {
  const { fields, type, minAgeMs = 0, callerId, skipsCaller } = filter;
  const { id, socket } = client;
  if (id === callerId && skipsCaller) return false;
  if (type !== undefined && type !== (client.subscriptionCount > 0 ? 'PUBSUB' : 'NORMAL'))
    return false;
  if (client.host.thread.clock.monotonicMs() - client.openedMs < minAgeMs) return false;
  const own = [
    `id=${id}`,
    `user=${userOf(client.principal)}`,
    `addr=${socket.remoteAddress}:${socket.remotePort}`,
    `laddr=${socket.localAddress}:${socket.localPort}`,
  ];
  return fields.every((field) => own.includes(field));
}

/** The old form, with only an address, does not count. */
async function kill({ id, host }: ConnectionState, args: Arguments): Promise<Reply> {
  const filter = parseKillFilter(id, args);
  const count = await host.thread.handleAdmin('actOnThreads', { kind: 'killClients', filter });
  if (args.length > 3) return count;
  if (count === 0) throw new ReplyError('ERR No such client');
  return OK;
}

async function unblock({ host }: ConnectionState, args: Arguments): Promise<Reply> {
  if (args.length > 4) throw subcommandError('CLIENT', args);
  const reason = args.length === 4 ? keyword(args[3]) : 'TIMEOUT';
  if (reason !== 'TIMEOUT' && reason !== 'ERROR')
    throw new ReplyError('ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR');
  const id = parseInteger(argument(args, 2));
  const fails = reason === 'ERROR';
  return host.thread.handleAdmin('actOnThreads', { kind: 'unblockClients', id, fails });
}

function setReplyMode({ replies }: ConnectionState, args: Arguments): Outcome {
  const mode = keyword(args[2]);
  if (mode !== 'ON' && mode !== 'OFF' && mode !== 'SKIP') throw new ReplyError(SYNTAX_ERROR);
  replies.setMode(mode);
  return mode === 'ON' ? OK : NO_REPLY;
}

const row = rowsOf('connection');
const admin = rowsOf('connection', { category: 'admin', countsAs: ['clients'] });

export const CLIENT_COMMANDS: readonly ConnectionCommand[] = [
  row('client|id', 2, "Returns the connection's id.", ({ id }) => id),
  row('client|setname', 3, 'Names the connection.', (client, args) => {
    client.name = parseClientName(argument(args, 2));
    return OK;
  }),
  row('client|getname', 2, "Returns the connection's name.", ({ name }) => name || null),
  row('client|setinfo', 4, 'Records the name or version of the client library.', setInfo),
  row('client|reply', 3, 'Turns replies off or on, or skips the next one.', setReplyMode, {
    inTransaction: 'refused',
  }),
  admin('client|kill', -3, "Closes the node's Redis connections that match a filter.", kill),
  admin(
    'client|unblock',
    -3,
    "Ends the wait of one of the node's connections in a blocking command.",
    unblock,
  ),
  row('client|info', 2, 'Describes the connection.', ({ info }) => verbatim(`${info}\n`)),
  row('client|list', -2, "Describes the node's Redis connections.", list, {
    category: 'monitor',
    countsAs: ['clients'],
  }),
  ...TRACKING_COMMANDS,
  row('client|help', 2, 'Lists the subcommands.', () => helpFor(CLIENT_COMMANDS)),
];
