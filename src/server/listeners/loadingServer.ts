/**
 * A temporary HTTP server that holds the node's port while the data log loads. `/livez` succeeds;
 * every other request gets a 503 with `retry-after`.
 */
import { createServer as createTcpServer, type Server, type Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { systemClock } from '../../base/clock.js';
import { ProgressMeter, timeLeftSuffix, type WorkProgress } from '../../base/progressMeter.js';
import { systemTimers } from '../../base/timers.js';
import type { TlsCredentials } from '../../security/tlsFiles.js';
import type { Reply } from '../http/exchange.js';
import { errorReply, HEALTHY } from '../http/replies.js';
import { listenOn } from './listenOn.js';
import { createServer } from './nodeHttp.js';
import { rejectUpgrade } from './rejectUpgrade.js';
import { TlsAcceptor } from './tlsAcceptor.js';

const IDLE_TIMEOUT_MS = 1000;
const HANDSHAKE_TIMEOUT_MS = 3000;

export interface LoadingServer {
  readonly port: number;
  /** Releases the port. Connections already accepted still get their reply. */
  close(): Promise<void>;
}

/** `progress` returns the current pass over the log, and its share. Throws `InputError`. */
export async function openLoadingServer(
  host: string,
  port: number,
  progress: () => { readonly pass: number; readonly share: number },
  tls?: TlsCredentials,
): Promise<LoadingServer> {
  const meter = new ProgressMeter(systemClock);
  meter.record(progress().share);
  const reply = (): Reply => {
    meter.record(progress().share);
    return loadingReply(meter.read(), progress().pass);
  };
  const server = createServer(({ url = '/', method }, response) => {
    const isLiveness = url.split('?')[0] === '/livez';
    const { status, headers, body } = isLiveness ? HEALTHY : reply();
    response.writeHead(status, { ...Object.fromEntries(headers), connection: 'close' });
    response.end(method === 'HEAD' ? undefined : body);
  });
  server.setTimeout(IDLE_TIMEOUT_MS);
  server.on('upgrade', (_, stream: Duplex) => rejectUpgrade(stream, reply()));
  const listener = tls === undefined ? server : withTls(server, tls);
  const actual = await listenOn(listener, host, port);
  const close = async (): Promise<void> => {
    // Let the event loop accept the backlog first; closing would reset those connections.
    await new Promise<void>((resolve) => systemTimers.soon(resolve));
    listener.close();
  };
  return { port: actual, close };
}

function withTls(server: Server, tls: TlsCredentials): Server {
  const serve = (socket: Socket): void => void server.emit('connection', socket);
  const acceptor = new TlsAcceptor(tls, HANDSHAKE_TIMEOUT_MS, serve);
  return createTcpServer((socket) => acceptor.accept(socket));
}

function loadingReply(progress: WorkProgress, pass: number): Reply {
  const percent = Math.floor(progress.share * 100);
  const done = pass > 1 ? `${percent} % of pass ${pass}` : `${percent} %`;
  const detail = `the node is loading its data log: ${done}${timeLeftSuffix(progress)}`;
  return errorReply(503, 'LOADING', detail, [['retry-after', '1']], { percent });
}
