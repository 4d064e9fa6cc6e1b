/** The session of a Thrift connection, which adds the connection's buffers and backpressure. */

import { describeConnection } from '../../pipeline/sessions/session.js';
import type { ClientDescription } from '../../protocol/http/diagnostics.js';
import { UNAUTHENTICATED } from '../../security/principal.js';
import { OperationSession } from '../operations/operationSession.js';
import type { ClientConnection } from '../ports/clientConnection.js';
import type { ProtocolHost } from '../ports/protocolServer.js';

export interface SessionOwner {
  /** Bytes of calls and replies that it holds. */
  readonly memoryBytes: number;
  /** Closes the connection after the replies to the calls that have started. */
  close(): void;
}

export class ThriftSession extends OperationSession {
  /** The calls that the connection has started. */
  calls = 0;
  readonly #openedMs: number;
  readonly #host: ProtocolHost;
  readonly #socket: ClientConnection['socket'];
  readonly #owner: SessionOwner;

  constructor(host: ProtocolHost, { socket, label }: ClientConnection, owner: SessionOwner) {
    super(host.pipeline, host.limits, UNAUTHENTICATED, { protocol: 'thrift', label });
    this.#host = host;
    this.#socket = socket;
    this.#owner = owner;
    this.#openedMs = host.clock.monotonicMs();
  }

  override describe(nowMs: number): ClientDescription {
    return describeConnection(this, {
      name: '',
      address: this.#socket.remoteAddress ?? '',
      protocol: 'thrift',
      age_ms: nowMs - this.#openedMs,
      frames: this.calls,
    });
  }

  override get memoryBytes(): number {
    return super.memoryBytes + this.#owner.memoryBytes;
  }

  override get isBackpressured(): boolean {
    return this.#socket.writableNeedDrain;
  }

  /**
   * Pauses when the replies are large. Whether the client reads them shows only after they have
   * been written, and a batch that is incomplete must go on, so the pause is checked again soon.
   */
  override deliver(responses: Uint8Array, closeCode: number): boolean {
    super.deliver(responses, closeCode);
    if (this.memoryBytes < this.#host.limits.maxBackpressureBytes) return false;
    this.#host.timers.soon(() => this.resumeIfWritable());
    return true;
  }

  override resumeIfWritable(): void {
    if (this.isPaused && !this.isBackpressured) this.#host.pipeline.resume(this);
  }

  override overflow(): void {
    super.overflow();
    this.#owner.close();
  }

  /** A graceful close would keep the unread replies in memory. */
  override evict(): void {
    this.#socket.destroy();
  }
}
