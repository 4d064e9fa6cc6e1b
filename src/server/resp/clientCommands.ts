/** The subcommands of CLIENT. */
import {
  OK,
  type Reply,
  ReplyError,
  SYNTAX_ERROR,
  status,
  verbatim,
} from '../../protocol/resp/reply.js';
import { MAX_CLIENT_NAME_BYTES } from '../../protocol/wire.js';
import { argument, keyword, parseInteger } from '../../redis/datatypes/arguments.js';
import type { Arguments } from '../../redis/datatypes/redisCommand.js';
import { fetchDiagnostic } from './admin/mainThreadRequests.js';
import type { ConnectionCommand, ConnectionState } from './connectionState.js';
import { TRACKING_COMMANDS } from './tracking/trackingCommands.js';

const CLIENT_TYPES = ['NORMAL', 'PUBSUB', 'MASTER', 'REPLICA', 'SLAVE'];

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

function parseFilter(args: Arguments): (line: string) => boolean {
  if (args.length === 2) return () => true;
  const option = keyword(args[2]);
  if (option === 'ID' && args.length > 3) {
    const ids = new Set(args.slice(3).map((id) => parseInteger(id, 'ERR Invalid client ID')));
    return (line) => ids.has(Number.parseInt(line.slice('id='.length), 10));
  }
  if (option !== 'TYPE' || args.length !== 4) throw new ReplyError(SYNTAX_ERROR);
  const type = keyword(args[3]);
  if (!CLIENT_TYPES.includes(type)) throw new ReplyError(`ERR Unknown client type '${args[3]}'`);
  return (line) => type === (line.includes(' flags=P') ? 'PUBSUB' : 'NORMAL');
}

/** The connections of other threads are known only through the node's diagnostics. */
async function list(client: ConnectionState, args: Arguments): Promise<Reply> {
  const matches = parseFilter(args);
  const { clients } = await fetchDiagnostic(client, 'clients');
  const lines = clients.flatMap(({ resp }) => resp ?? []);
  return verbatim(
    lines
      .filter(matches)
      .map((line) => `${line}\n`)
      .join(''),
  );
}

const TRAITS = { group: 'connection', category: undefined, arity: 2 } as const;

export const CLIENT_COMMANDS: readonly ConnectionCommand[] = [
  { ...TRAITS, name: 'client|id', summary: "Returns the connection's id.", run: ({ id }) => id },
  {
    ...TRAITS,
    name: 'client|setname',
    arity: 3,
    summary: 'Names the connection.',
    run(client, args) {
      client.name = parseClientName(argument(args, 2));
      return OK;
    },
  },
  {
    ...TRAITS,
    name: 'client|getname',
    summary: "Returns the connection's name.",
    run: ({ name }) => (name === '' ? null : name),
  },
  {
    ...TRAITS,
    name: 'client|setinfo',
    arity: 4,
    summary: 'Records the name or version of the client library.',
    run: setInfo,
  },
  {
    ...TRAITS,
    name: 'client|info',
    summary: 'Describes the connection.',
    run: ({ info }) => verbatim(`${info}\n`),
  },
  {
    ...TRAITS,
    name: 'client|list',
    arity: -2,
    category: 'monitor',
    countsAs: ['clients'],
    summary: "Describes the node's busiest Redis connections.",
    run: list,
  },
  ...TRACKING_COMMANDS,
  {
    ...TRAITS,
    name: 'client|help',
    summary: 'Lists the subcommands.',
    run: (): Reply =>
      CLIENT_COMMANDS.map(({ name, summary }) =>
        status(`${name.replace('|', ' ').toUpperCase()}: ${summary}`),
      ),
  },
];
