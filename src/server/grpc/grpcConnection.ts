/**
 * One HTTP/2 connection. It is a session without requests, so that the memory of its calls counts
 * toward the thread's budget, and it is closed if it is among the largest when that is exceeded.
 */
import type { ServerHttp2Session } from 'node:http2';
import { maxUnreadBytes } from '../../pipeline/sessions/limits.js';
import { describeConnection, Session } from '../../pipeline/sessions/session.js';
import type { ClientDescription } from '../../protocol/http/diagnostics.js';
import { UNAUTHENTICATED } from '../../security/principal.js';
import type { ClientConnection } from '../ports/clientConnection.js';
import type { ProtocolConnection } from '../ports/connectionSet.js';
import type { ProtocolHost } from '../ports/protocolServer.js';
import type { CallOwner } from './grpcCall.js';

/** How often `check` must be called. */
export const CHECK_PERIOD_MS = 250;

export class GrpcConnection extends Session implements CallOwner, ProtocolConnection {
  readonly host: ProtocolHost;
  readonly #connection: ClientConnection;
  readonly #http2: ServerHttp2Session;
  readonly #maxBytes: number;
  readonly #openedMs: number;
  /** Each call logs in, and so does each message of a stream. */
  #logins = 0;
  #bytes = 0;
  #bytesRead = 0;
  #silentChecks = 0;

  constructor(host: ProtocolHost, connection: ClientConnection, http2: ServerHttp2Session) {
    super(UNAUTHENTICATED);
    this.host = host;
    this.#connection = connection;
    this.#http2 = http2;
    this.#maxBytes = maxUnreadBytes({
      ...host.limits,
      maxStoredFrameBytes: host.limits.maxFrameBytes,
    });
    this.#openedMs = host.clock.monotonicMs();
    host.pipeline.open(this);
    connection.socket.once('close', () => host.pipeline.close(this));
  }

  override get label(): string {
    return this.#connection.label;
  }

  override describe(nowMs: number): ClientDescription {
    return describeConnection(this, {
      name: '',
      address: this.#connection.socket.remoteAddress ?? '',
      protocol: 'grpc',
      age_ms: nowMs - this.#openedMs,
      frames: this.#logins,
    });
  }

  login(token: string): ReturnType<ClientConnection['login']> {
    this.#logins++;
    return this.#connection.login(token);
  }

  hasRoomFor(bytes: number): boolean {
    // A stored value may be larger than any that a client can send, and must still be readable.
    return this.#bytes + Math.min(bytes, this.host.limits.maxFrameBytes) <= this.#maxBytes;
  }

  charge(bytes: number): void {
    this.#bytes += bytes;
    if (bytes <= 0) return;
    this.memory?.onBuffered(bytes);
    // The response to a transaction or a scan cannot be refused in advance.
    if (this.#bytes > this.#maxBytes + maxUnreadBytes(this.host.limits)) this.overflow();
  }

  /**
   * Probes a client that has been silent for the frame timeout, and closes the connection after
   * another one. After some protocol errors, Node stops reading a socket without any event, and
   * would keep it open even when the client has gone.
   */
  check(): void {
    const timeoutChecks = Math.ceil(this.host.limits.frameTimeoutMs / CHECK_PERIOD_MS);
    const { bytesRead } = this.#connection.socket;
    this.#silentChecks = bytesRead === this.#bytesRead ? this.#silentChecks + 1 : 0;
    this.#bytesRead = bytesRead;
    if (this.#silentChecks > 2 * timeoutChecks) this.overflow();
    // Node sends no PING after the client's GOAWAY, although calls may continue.
    else if (this.#silentChecks === timeoutChecks && !this.#http2.destroyed)
      this.#http2.settings({});
  }

  /** Closes the connection once its calls have finished. */
  close(): void {
    this.#http2.close();
  }

  /** Shutdown waits for its calls instead. */
  override get isIdle(): boolean {
    return true;
  }

  override get memoryBytes(): number {
    return this.#bytes;
  }

  override overflow(): void {
    this.#http2.destroy();
    this.#connection.socket.destroy();
  }

  override deliver(): boolean {
    return false;
  }
}
