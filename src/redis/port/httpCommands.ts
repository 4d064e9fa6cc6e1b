/**
 * Runs the body of `POST /v1/commands` as the whole input of a RESP connection, whose socket is in
 * memory. Parsing, authorization, limits and auditing are therefore those of the Redis port.
 */
import { Socket } from 'node:net';
import { maxUnreadBytes } from '../../pipeline/sessions/limits.js';
import { StatusError } from '../../protocol/errors.js';
import { STATUS } from '../../protocol/status.js';
import { type AccessControl, Refusal } from '../../security/accessControl.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';
import type { CommandRequest, RunCommands } from '../../server/http/exchange.js';
import type { ClientConnection } from '../../server/ports/clientConnection.js';
import type { Mailbox } from '../../server/ports/protocolServer.js';
import type { ServerThread } from '../../server/serverThread.js';
import { RespServer } from './respServer.js';

/** Commands that wait without a bound, affect later requests, or describe the connection's port. */
const NEED_A_CONNECTION: ReadonlySet<string> = new Set([
  ...['auth', 'hello', 'reset', 'watch', 'wait', 'monitor'],
  ...['subscribe', 'psubscribe', 'ssubscribe', 'unsubscribe', 'punsubscribe', 'sunsubscribe'],
  ...['client|setname', 'client|setinfo', 'client|reply', 'client|tracking', 'client|caching'],
  ...['cluster|slots', 'cluster|shards', 'cluster|nodes', 'cluster|info', 'cluster|myid'],
]);

const CLOSED = 'the node ended the commands, some of which may have run';
const TOO_LARGE = 'the replies exceed the size limit; the commands may have run';

type Callback = (error?: Error | null) => void;

/** Delivers one request's commands, and passes on what is written to it. */
class RequestSocket extends Socket {
  override readonly remoteAddress: string;
  override readonly remotePort = 0;
  override readonly localAddress = '';
  override readonly localPort = 0;
  onOutput: (chunk: Buffer) => void = () => undefined;

  constructor(address: string, input: Uint8Array) {
    super({ allowHalfOpen: true });
    this.remoteAddress = address;
    this.push(input);
    this.push(null);
  }

  override _read(): void {
    // All input has been pushed.
  }

  override _write(chunk: Buffer, _encoding: string, callback: Callback): void {
    this.onOutput(chunk);
    callback();
  }

  override _final(callback: Callback): void {
    callback();
  }
}

/** The request's login, which follows changes of the policy while its commands run. */
function loginOf(
  access: AccessControl | undefined,
  principal: Principal,
): Pick<ClientConnection, 'login' | 'currentLogin'> {
  let current: Principal | undefined = principal;
  let policy = access?.policy;
  const currentLogin = (): Principal | undefined => {
    if (current instanceof ClientPrincipal && access?.policy !== policy) {
      policy = access?.policy;
      current = access?.refresh(current);
    }
    return current;
  };
  return { currentLogin, login: () => currentLogin() ?? new Refusal('authentication') };
}

function run(server: RespServer, request: CommandRequest): Promise<Uint8Array> {
  const { principal, address, database, body } = request;
  const { access, limits } = server.thread;
  const socket = new RequestSocket(address, body);
  const label = `http ${address}`;
  const connection = server.accept({ socket, label, ...loginOf(access, principal) });
  connection.database = database;
  connection.refusedCommands = NEED_A_CONNECTION;
  connection.login.ensure();
  request.onAborted(() => connection.destroy());
  const chunks: Buffer[] = [];
  let bytes = 0;
  return new Promise((resolve, reject) => {
    socket.onOutput = (chunk) => {
      chunks.push(chunk);
      bytes += chunk.length;
      connection.collectedBytes += chunk.length;
      connection.session.memory?.onBuffered(chunk.length);
      if (bytes <= maxUnreadBytes(limits)) return;
      reject(new StatusError(STATUS.OUTCOME_UNKNOWN, TOO_LARGE));
      socket.destroy();
    };
    socket.on('error', () => socket.destroy());
    socket.once('finish', () => resolve(Buffer.concat(chunks)));
    socket.once('close', () => reject(new StatusError(STATUS.OUTCOME_UNKNOWN, CLOSED)));
  });
}

export function createCommandRunner(thread: ServerThread): RunCommands {
  // Only CLIENT TRACKING sends messages to other threads.
  const noMailbox: Mailbox = { lanes: 0, listen: () => undefined, send: () => undefined };
  const server = new RespServer(thread, noMailbox, 'http');
  return (request) => run(server, request);
}
