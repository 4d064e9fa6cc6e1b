/**
 * The gRPC server of one thread. `@grpc/grpc-js` runs the calls, but each one is admitted here
 * first, from its headers: the library would read a whole request before a handler could refuse it.
 */
import type {
  Http2Server,
  IncomingHttpHeaders,
  ServerHttp2Session,
  ServerHttp2Stream,
} from 'node:http2';
import {
  type ConnectionInjector,
  Server,
  ServerCredentials,
  type ServerInterceptingCall,
  type ServerInterceptingCallInterface,
  type ServerMethodDefinition,
} from '@grpc/grpc-js';
import { HealthImplementation } from 'grpc-health-check';
import { ignore } from '../../base/ignore.js';
import { SlotTable } from '../../base/slotTable.js';
import { StatusError } from '../../protocol/errors.js';
import { STATUS } from '../../protocol/status.js';
import { tokenIn } from '../http/authentication.js';
import type { ClientConnection } from '../ports/clientConnection.js';
import { ConnectionSet } from '../ports/connectionSet.js';
import type {
  ProtocolHost,
  ProtocolServer,
  ProtocolServerFactory,
} from '../ports/protocolServer.js';
import { addCacheService } from './cacheService.js';
import { addClusterService } from './clusterService.js';
import { FlowControl } from './flowControl.js';
import { CONNECTION_FULL, GrpcCall } from './grpcCall.js';
import { CHECK_PERIOD_MS, GrpcConnection } from './grpcConnection.js';
import { addReflection } from './reflection.js';
import { loadSchema } from './schema.js';
import { type CallLookup, ServiceBuilder } from './serviceBuilder.js';
import { HAS_RESET_LIMITS, RESET_LIMITS, watchResets } from './streamResets.js';
import { addStrongService } from './strongService.js';

const MAX_CONCURRENT_CALLS = 128;
/** The bytes that a client may send in one round trip. HTTP/2 starts with 64 KiB for both. */
const CALL_WINDOW_BYTES = 1024 * 1024;
const CONNECTION_WINDOW_BYTES = 8 * 1024 * 1024;
/** The limit on a request of the health and reflection services. */
const MAX_STANDARD_MESSAGE_BYTES = 4096;

const SERVICES = {
  'orlop.v1.Cache': addCacheService,
  'orlop.v1.Strong': addStrongService,
  'orlop.v1.Cluster': addClusterService,
};

/** The metadata by which a handler finds its call. A client cannot set it. */
const CALL_ID = 'orlop-call';

const UNIT_MS = { H: 3_600_000, M: 60_000, S: 1000, m: 1, u: 1e-3, n: 1e-6 };
const MAX_TIMEOUT_MS = 99_999_999;

/** Leaves a deadline of over a day to the client: in grpc-js 1.14.7, one of 25 days overflows. */
function timeoutMsOf(header: string | string[] | undefined): number | undefined {
  const match = typeof header === 'string' ? /^(\d{1,8})([HMSmun])$/.exec(header) : null;
  if (match === null) return undefined;
  const timeoutMs = Number(match[1]) * UNIT_MS[match[2] as keyof typeof UNIT_MS];
  return timeoutMs <= MAX_TIMEOUT_MS ? timeoutMs : undefined;
}

type Dispatch = (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => void;

/** The library has no public access to its HTTP/2 server, which is why its version is pinned. */
function http2ServerOf(server: Server): Http2Server {
  const { http2Servers } = server as unknown as { http2Servers: Map<Http2Server, unknown> };
  return [...http2Servers.keys()][0] as Http2Server;
}

/** Nor has it options for these. They must be set before it creates its HTTP/2 server. */
function configureHttp2(server: Server): void {
  const { commonServerOptions } = server as unknown as { commonServerOptions: object };
  Object.assign(commonServerOptions, RESET_LIMITS, {
    settings: { maxConcurrentStreams: MAX_CONCURRENT_CALLS, initialWindowSize: CALL_WINDOW_BYTES },
  });
}

class GrpcServer extends ConnectionSet implements ProtocolServer {
  readonly #host: ProtocolHost;
  readonly #injector: ConnectionInjector;
  readonly #http2: Http2Server;
  readonly #dispatch: Dispatch;
  readonly #health = new HealthImplementation();
  /** The old tables of a busy `Map` could keep finished calls alive. */
  readonly #calls = new SlotTable<GrpcCall>();
  #serial = 0;
  #dispatching: GrpcCall | undefined;
  #isServing: boolean | undefined;

  constructor(host: ProtocolHost) {
    super(host, CHECK_PERIOD_MS);
    this.#host = host;
    const server = new Server({
      'grpc.enable_channelz': 0,
      'grpc.max_receive_message_length': host.limits.maxFrameBytes,
      interceptors: [(method, next) => this.#intercept(method, next)],
    });
    configureHttp2(server);
    this.#addServices(server);
    this.#injector = server.createConnectionInjector(ServerCredentials.createInsecure());
    this.#http2 = http2ServerOf(server);
    this.#dispatch = this.#http2.listeners('stream')[0] as Dispatch;
    this.#http2.removeAllListeners('stream');
  }

  #addServices(server: Server): void {
    const schema = loadSchema();
    const callOf: CallLookup = (metadata) => {
      const id = metadata.get(CALL_ID)[0] as string;
      const call = this.#calls.get(Number.parseInt(id, 10));
      // The slot of a closed call may already belong to another one.
      return call?.id === id ? call : undefined;
    };
    for (const [name, add] of Object.entries(SERVICES))
      add(new ServiceBuilder(server, schema.lookupService(name), callOf));
    this.#health.addToServer(server);
    addReflection(server);
  }

  #intercept(
    { path, requestStream }: ServerMethodDefinition<unknown, unknown>,
    next: ServerInterceptingCallInterface,
  ): ServerInterceptingCall {
    const call = this.#dispatching as GrpcCall;
    call.libraryCall = next;
    if (path.startsWith('/grpc.'))
      call.onShutdown = () => next.sendStatus(call.failure(new StatusError(STATUS.SHUTTING_DOWN)));
    // Other calls are not wrapped, which would only cost time.
    return requestStream ? new FlowControl(next, call) : (next as ServerInterceptingCall);
  }

  accept(accepted: ClientConnection): void {
    const { socket } = accepted;
    let retire: () => void = ignore;
    // The event is emitted during the injection, unless the client has chosen HTTP/1.1 by ALPN.
    const open = (session: ServerHttp2Session): void => {
      const connection = new GrpcConnection(this.#host, accepted, session);
      this.add(connection, socket);
      retire = () => connection.close();
      session.setLocalWindowSize(CONNECTION_WINDOW_BYTES);
      session.on('stream', (stream, headers) => this.#admit(connection, stream, headers));
    };
    this.#http2.on('session', open);
    this.#injector.injectConnection(
      HAS_RESET_LIMITS ? socket : watchResets(socket, this.#host.clock, () => retire()),
    );
    this.#http2.off('session', open);
  }

  protected override check(): void {
    this.#updateHealth();
    const nowMs = this.#host.clock.monotonicMs();
    for (const call of this.#calls) call.checkTimeout(nowMs);
    super.check();
  }

  #updateHealth(): void {
    const isServing = this.#host.router.notReadyReason === undefined && !this.#host.isDraining;
    if (isServing === this.#isServing) return;
    this.#isServing = isServing;
    for (const name of ['', ...Object.keys(SERVICES)])
      this.#health.setStatus(name, isServing ? 'SERVING' : 'NOT_SERVING');
  }

  #admit(
    connection: GrpcConnection,
    stream: ServerHttp2Stream,
    headers: IncomingHttpHeaders,
  ): void {
    // A stream that fails also closes.
    stream.on('error', ignore);
    if (stream.destroyed) return;
    const { limits, clock } = this.#host;
    const path = headers[':path'] ?? '';
    const timeoutMs = timeoutMsOf(headers['grpc-timeout']);
    const call = new GrpcCall(connection, stream, {
      path,
      token: tokenIn(headers.authorization ?? ''),
      isDuplex: path.endsWith('/Pipeline') || path.endsWith('/ServerReflectionInfo'),
      maxMessageBytes: path.startsWith('/orlop.')
        ? limits.maxFrameBytes
        : MAX_STANDARD_MESSAGE_BYTES,
      deadlineMs: timeoutMs === undefined ? undefined : clock.monotonicMs() + timeoutMs,
    });
    const slot = this.#calls.add(call);
    call.id = `${slot}/${this.#serial++}`;
    stream.on('close', () => {
      this.#calls.delete(slot);
      call.close();
    });
    const start = (): void => this.#start(call, stream, path, headers['content-type']);
    if (call.isClosed) return;
    if (!connection.hasRoomFor(0)) call.abort(CONNECTION_FULL);
    else if (path.startsWith('/grpc.health.')) this.#admitHealth(call, path, start);
    else call.login((refusal) => (refusal === undefined ? start() : call.abort(refusal)));
  }

  /** Like `/readyz`, it needs no credentials. A watch tries them, to keep its connection open. */
  #admitHealth(call: GrpcCall, path: string, start: () => void): void {
    this.#updateHealth();
    if (path.endsWith('/Watch')) call.login(start);
    else start();
  }

  #start(call: GrpcCall, stream: ServerHttp2Stream, path: string, type?: string): void {
    // Other metadata has no meaning here, and the library would parse it and log what is invalid.
    const headers: IncomingHttpHeaders = {
      ':path': path,
      'content-type': type,
      [CALL_ID]: call.id,
    };
    const remainingMs = call.remainingMs();
    if (remainingMs !== undefined && remainingMs <= 0) {
      call.abort(new StatusError(STATUS.TIMEOUT));
      return;
    }
    if (remainingMs !== undefined) headers['grpc-timeout'] = `${Math.ceil(remainingMs)}m`;
    this.#dispatching = call;
    this.#dispatch(stream, headers);
    this.#dispatching = undefined;
  }

  override get isIdle(): boolean {
    return [...this.#calls].every(({ inFlight }) => inFlight === 0);
  }

  override close(): void {
    this.#updateHealth();
    for (const call of this.#calls) call.onShutdown?.();
    super.close();
  }
}

export const createProtocolServer: ProtocolServerFactory = (host) => new GrpcServer(host);
