/** The commands of the handshake and of the connection's state. */

import { StatusError } from '../../protocol/errors.js';
import { passwordToken } from '../../protocol/hello.js';
import {
  map,
  OK,
  type Reply,
  ReplyError,
  SYNTAX_ERROR,
  status,
} from '../../protocol/resp/reply.js';
import { STATUS } from '../../protocol/status.js';
import { DEFAULT_USER } from '../../security/callLimits.js';
import { userOf } from '../../security/clientPrincipal.js';
import { argument, keyword, parseDatabase, parseInteger } from '../engine/arguments.js';
import { type Arguments, arityError, REDIS_VERSION } from '../engine/redisCommand.js';
import { serverModeOf } from './admin/clusterCommands.js';
import { parseClientName } from './clientCommands.js';
import { rowsOf } from './commandRows.js';
import type { ConnectionCommand, ConnectionState } from './connectionState.js';

const PONG = status('PONG');
/** The header of a JWT is a JSON object in Base64. */
const JWT = /^eyJ[\w-]*\.[\w-]*\.[\w-]*$/;

const WRONG_PASSWORD = 'WRONGPASS invalid username-password pair or user is disabled.';
const NO_PASSWORD_CONFIGURED =
  'ERR AUTH <password> called without any password configured for the default user. ' +
  'Are you sure your configuration is correct?';
const HELLO_NEEDS_AUTH =
  'NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO ' +
  '<proto> AUTH <user> <pass> option can be used to authenticate the client and select the ' +
  'RESP protocol version at the same time';

/** The password may also be the auth token, an API key or a JWT. */
async function authenticate(client: ConnectionState, user: string, secret: string): Promise<void> {
  const { access } = client.host.thread;
  if (!access?.requiresCredentials && user !== DEFAULT_USER) throw new ReplyError(WRONG_PASSWORD);
  const { users, jwt } = access?.policy ?? {};
  const namesNoUser = user === DEFAULT_USER && users?.users.has(user) !== true;
  const isToken = (namesNoUser && secret !== '') || (jwt !== undefined && JWT.test(secret));
  const refusal = await client.login.logIn(isToken ? secret : passwordToken(user, secret));
  if (refusal?.status === 'UNAUTHENTICATED') throw new ReplyError(WRONG_PASSWORD);
  if (refusal !== undefined) throw new StatusError(STATUS[refusal.status]);
}

async function auth(client: ConnectionState, args: Arguments): Promise<Reply> {
  if (args.length > 3) throw new ReplyError(SYNTAX_ERROR);
  if (args.length === 2 && !client.host.thread.access?.requiresCredentials)
    throw new ReplyError(NO_PASSWORD_CONFIGURED);
  const user = args.length === 3 ? String(args[1]) : DEFAULT_USER;
  await authenticate(client, user, String(args.at(-1)));
  return OK;
}

async function hello(client: ConnectionState, args: Arguments): Promise<Reply> {
  const version = args[1]
    ? parseInteger(args[1], 'ERR Protocol version is not an integer or out of range')
    : client.version;
  if (version !== 2 && version !== 3) throw new ReplyError('NOPROTO unsupported protocol version');
  let credentials: [user: string, secret: string] | undefined;
  let name: string | undefined;
  for (let at = 2; at < args.length; at++) {
    const option = keyword(args[at]);
    if (option === 'AUTH' && at + 2 < args.length)
      credentials = [String(args[++at]), String(args[++at])];
    else if (option === 'SETNAME' && at + 1 < args.length)
      name = parseClientName(argument(args, ++at));
    else throw new ReplyError(`ERR Syntax error in HELLO option '${args[at]}'`);
  }
  if (credentials !== undefined) await authenticate(client, ...credentials);
  if (!client.login.ensure()) throw new ReplyError(HELLO_NEEDS_AUTH);
  client.name = name ?? client.name;
  client.version = version;
  const mode = serverModeOf(client);
  const server = { server: 'redis', version: REDIS_VERSION, proto: version, id: client.id };
  const { zone } = client.host.thread.limits;
  const place = zone ? { availability_zone: zone } : {};
  return map(Object.entries({ ...server, mode, role: 'master', modules: [], ...place }).flat(1));
}

function ping(client: ConnectionState, args: Arguments): Reply {
  if (args.length > 2) throw new ReplyError(arityError({ name: 'ping' }));
  if (client.subscriptionCount > 0 && client.version === 2) return ['pong', args[1] ?? ''];
  return args[1] ?? PONG;
}

function select(client: ConnectionState, args: Arguments): Reply {
  const database = parseDatabase(argument(args, 1));
  // A transaction runs in one database, and that includes its watched keys.
  if (database !== client.database && client.transaction.watched?.size)
    throw new ReplyError('ERR SELECT is not allowed while keys are watched');
  client.database = database;
  return OK;
}

function setLocalReads(isOn: boolean): ConnectionCommand['run'] {
  return ({ session }) => {
    session.prefersLocalReads = isOn;
    return OK;
  };
}

const row = rowsOf('connection');
const login = rowsOf('connection', { isAllowedBeforeLogin: true, inTransaction: 'refused' });
const always = rowsOf('connection', {
  isAllowedBeforeLogin: true,
  isAllowedWhenSubscribed: true,
  inTransaction: 'immediate',
});

export const CONNECTION_COMMANDS: readonly ConnectionCommand[] = [
  login(
    'hello',
    -1,
    'Chooses the protocol version, and may log in and name the connection.',
    hello,
  ),
  login('auth', -2, 'Logs in.', auth),
  row('ping', -1, 'Replies with PONG, or with its argument.', ping, {
    isAllowedWhenSubscribed: true,
  }),
  row('echo', 2, 'Replies with its argument.', (_, args) => argument(args, 1)),
  row('select', 2, 'Selects one of 16 databases.', select, { inTransaction: 'refused' }),
  row('readonly', 1, 'Lets reads use a local copy, and ends redirects.', setLocalReads(true)),
  row('readwrite', 1, "Makes reads use the master's copy again.", setLocalReads(false)),
  always('quit', -1, 'Closes the connection.', (client) => {
    client.close();
    return OK;
  }),
  always('reset', 1, 'Returns the connection to its initial state, and logs out.', (client) => {
    client.reset();
    return status('RESET');
  }),
  row('acl|whoami', 2, 'Returns the name of the user.', ({ principal }) => userOf(principal), {
    group: 'server',
  }),
];
