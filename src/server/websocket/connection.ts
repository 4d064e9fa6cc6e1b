/**
 * The state of one WebSocket connection: handshake, backpressure and closing. It is independent of
 * the listener, which calls its event methods and supplies a `Socket`.
 *
 *                      HELLO                    output buffer full
 *    unauthenticated ────────▶ authenticated ◀────────────────────▶ paused
 *           │                        │              drained           │
 *           └────────────────────────┼────────────────────────────────┘
 *                                    ▼
 *                     closed (`socket` is undefined)
 *
 * While a node is frozen, its clients give up on their writes and send newer ones to other nodes.
 * The old ones are still in its sockets. They would overwrite those, or pop elements for nobody. So
 * after a freeze, the frames of a client or a peer wait for the pong to a ping, which one that has
 * given up never sends.
 */

import type { Timers } from '../../base/timers.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import {
  type Limits,
  MAX_HANDSHAKE_UNREAD_BYTES,
  maxStoredFrameBytes,
  routesToMaster,
} from '../../pipeline/sessions/limits.js';
import { describeConnection, Session } from '../../pipeline/sessions/session.js';
import { COUNTER, increment, type ThreadCounters } from '../../pipeline/sharedState.js';
import { isRoutedWrite } from '../../protocol/commands.js';
import { isLastFragment, reassemble } from '../../protocol/fragments.js';
import type { ClientDescription } from '../../protocol/http/diagnostics.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { responseMessage } from '../../protocol/response.js';
import { STATUS } from '../../protocol/status.js';
import {
  CLOSE_FRAME_TIMEOUT,
  CLOSE_MALFORMED,
  CLOSE_SLOW_READER,
  CLOSE_TEXT,
  CLOSE_TOO_BIG,
  CLOSE_TOO_MUCH_PIPELINED,
  OP_FRAGMENT,
  OP_HELLO,
  REQUEST_OPCODE_AT,
} from '../../protocol/wire.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import { RECORD_STREAM, UNAUTHENTICATED } from '../../security/principal.js';
import { closeCounter, closeReason } from './closeCodes.js';
import type { Handshake, HandshakeResult, Initiator } from './handshake.js';
import { DROPPED, type Progress, SENT, type Socket } from './socket.js';

/** Shared by all connections of a thread. */
export interface ConnectionDeps {
  readonly pipeline: Pipeline;
  readonly handshake: Handshake;
  readonly limits: Limits;
  readonly counters: ThreadCounters;
  readonly timers: Timers;
  /** Runs work that is not part of a socket event. An exception fails the thread. */
  readonly guard: (work: () => void) => void;
  /** Changes whenever the thread has been frozen for so long that a client may have given up. */
  readonly countFreezes: () => number;
  /** Whether a shutdown has come so far that clients must take new requests to other nodes. */
  readonly isLeaving: () => boolean;
}

/** The memory of a kept frame besides its bytes. */
const KEPT_FRAME_OVERHEAD_BYTES = 256;

interface KeptFrames {
  readonly frames: Uint8Array[];
  bytes: number;
}

export class Connection extends Session {
  /** Monotonic time of the accept, or of the last timeout check that found activity. */
  lastActiveMs: number;
  /** A frame or a pong has arrived since the last timeout check. */
  active = true;
  /** A keepalive ping is outstanding. */
  pingPending = false;
  /** Size of the output buffer at the last timeout check. */
  bufferedBytes = 0;
  /** The result of `Socket.getProgress` at the last timeout check. */
  progress: Progress | undefined;
  /** The other side has proved in the TLS handshake that it has a cluster key. */
  hasClusterKey = false;
  /** From its HELLO. */
  name = '';
  /** The number of frames received. */
  frames = 0;
  /** Monotonic time of the accept. */
  readonly openedMs: number;
  readonly #deps: ConnectionDeps;
  readonly #initiator: Initiator;
  /** Undo what the firewall has counted for this connection. */
  readonly #releases: (() => void)[] = [];
  /** The frames that arrived while a HELLO is being verified. */
  #early: KeptFrames | undefined;
  /** The frames that wait for a pong after a freeze. */
  #unconfirmed: KeptFrames | undefined;
  /** The pieces so far of a peer's large frame. */
  #fragments: KeptFrames | undefined;
  #freezes: number;
  /** A HELLO after the handshake is being verified. */
  #isRenewing = false;
  #socket: Socket | undefined;

  constructor(deps: ConnectionDeps, socket: Socket, nowMs: number, initiator: Initiator) {
    super(UNAUTHENTICATED);
    this.protocol = 'websocket';
    this.#initiator = initiator;
    this.#deps = deps;
    this.#socket = socket;
    this.#freezes = deps.countFreezes();
    this.lastActiveMs = nowMs;
    this.openedMs = nowMs;
  }

  get address(): string {
    const initiator = this.#initiator;
    return typeof initiator === 'string' ? initiator : initiator.address.toString();
  }

  override get label(): string {
    return `${this.name} ${this.address}`;
  }

  override describe(nowMs: number): ClientDescription {
    const { name, address, frames } = this;
    const age_ms = nowMs - this.openedMs;
    return describeConnection(this, { name, address, protocol: 'websocket', age_ms, frames });
  }

  /** Undefined once the connection has ended. */
  get socket(): Socket | undefined {
    return this.#socket;
  }

  /** A HELLO has arrived, and its credential is being verified. */
  get isLoggingIn(): boolean {
    return this.#early !== undefined;
  }

  /** True after a successful HELLO. */
  get isAuthenticated(): boolean {
    return this.principal !== UNAUTHENTICATED;
  }

  /** Handles a binary message. `bytes` is not retained. */
  receive(bytes: Uint8Array): void {
    const { limits } = this.#deps;
    if (this.#socket === undefined || this.isRevoked) return;
    if (this.#early !== undefined) {
      this.#keep(bytes, this.#early, limits.maxFrameBytes);
      this.memory?.onBuffered(bytes.length);
      return;
    }
    if (bytes.length > limits.maxFrameBytes) this.#reject(CLOSE_TOO_BIG);
    else if (bytes[REQUEST_OPCODE_AT] !== OP_FRAGMENT || !this.isPeer) this.#receiveFrame(bytes);
    else this.#receiveFragment(bytes);
  }

  #receiveFragment(bytes: Uint8Array): void {
    const kept = this.#fragments ?? { frames: [], bytes: 0 };
    const { limits } = this.#deps;
    // The limit of a transaction counts its arguments, but not their lengths and headers.
    this.#keep(bytes, kept, 2 * Math.max(limits.maxPipelinedBytes, maxStoredFrameBytes(limits)));
    this.#fragments = isLastFragment(bytes) ? undefined : kept;
    if (this.#fragments === undefined) this.#receiveFrame(reassemble(kept.frames));
  }

  #receiveFrame(bytes: Uint8Array): void {
    if (this.#socket === undefined || this.isRevoked || this.#holdAfterFreeze(bytes)) return;
    const { counters } = this.#deps;
    const length = bytes.length;
    this.active = true;
    this.frames++;
    increment(counters, COUNTER.framesIn);
    increment(counters, COUNTER.bytesIn, length);
    if (!this.isAuthenticated) this.#authenticate(bytes);
    else if (length === 0) this.#reject(CLOSE_MALFORMED);
    else if (bytes[REQUEST_OPCODE_AT] === OP_HELLO) this.#renewLogin(bytes);
    else if (!this.isPeer && this.#deps.isLeaving()) this.#refuse(bytes);
    else this.#deps.pipeline.submit(this, bytes);
    if (this.execution.held || this.tokenState?.waiting !== undefined)
      this.memory?.onBuffered(length);
  }

  #refuse(frame: Uint8Array): void {
    const responses: Uint8Array[] = [];
    for (const request = new RequestReader(frame); request.next(); ) {
      const { id, opcode } = request;
      responses.push(responseMessage({ id, opcode, status: STATUS.SHUTTING_DOWN }));
    }
    // uWebSockets.js loses TLS input if it writes during a read.
    this.#deps.timers.soon(() => this.deliver(Buffer.concat(responses), 0));
  }

  #holdAfterFreeze(bytes: Uint8Array): boolean {
    const before = this.#freezes;
    this.#freezes = this.#deps.countFreezes();
    if (this.#freezes !== before && this.isAuthenticated && this.principal !== RECORD_STREAM) {
      this.#unconfirmed ??= { frames: [], bytes: 0 };
      // The pong repeats this payload, so that one from before the freeze is not taken for it.
      const payload = Uint8Array.of(this.#freezes >> 8, this.#freezes);
      // uWebSockets.js loses TLS input if it writes during a read.
      this.#deps.timers.soon(() => this.#socket?.ping(payload));
    }
    if (this.#unconfirmed === undefined) return false;
    // A replicated write has its version already, and so cannot undo a later one.
    if (this.isPeer && this.#unconfirmed.frames.length === 0 && !hasRoutedWrite(bytes))
      return false;
    this.#keep(bytes, this.#unconfirmed, this.#deps.limits.maxPipelinedBytes);
    this.memory?.onBuffered(bytes.length);
    return true;
  }

  receivePong(payload: Uint8Array): void {
    this.active = true;
    const [high = 0, low = 0] = payload;
    if (payload.length !== 2 || high * 256 + low !== this.#freezes % 65_536) return;
    const frames = this.#unconfirmed?.frames ?? [];
    this.#unconfirmed = undefined;
    for (const frame of frames) this.#receiveFrame(frame);
  }

  receiveText(): void {
    this.#reject(CLOSE_TEXT);
  }

  /** Closes because of an invalid message, after executing the requests that preceded it. */
  #reject(closeCode: number): void {
    this.#deps.pipeline.flush();
    this.end(closeCode);
  }

  #authenticate(bytes: Uint8Array): void {
    const result = this.#deps.handshake.process(bytes, this.#initiator, this.hasClusterKey);
    if (result.pending === undefined) {
      this.#applyHandshake(result);
      return;
    }
    this.#early = { frames: [], bytes: bytes.length };
    void result.pending.then((finish) => this.#deps.guard(() => this.#onVerified(finish)));
  }

  /**
   * Takes a HELLO that is alone in its frame, one at a time; the pipeline refuses any other.
   * Requests run under the previous login until it has been verified.
   */
  #renewLogin(frame: Uint8Array): void {
    const { handshake, pipeline, guard } = this.#deps;
    const { principal } = this;
    const reader = new RequestReader(frame);
    const isAlone = reader.next() && reader.end === frame.length;
    if (!isAlone || this.#isRenewing || !(principal instanceof ClientPrincipal)) {
      pipeline.submit(this, frame);
      return;
    }
    this.#isRenewing = true;
    void handshake.renew(reader, frame, principal).then((renewal) =>
      guard(() => {
        this.#isRenewing = false;
        if (this.#socket === undefined || this.isRevoked) return;
        this.principal = renewal.principal ?? this.principal;
        pipeline.recordLogin('websocket', renewal.status);
        this.send(renewal.response);
      }),
    );
  }

  #keep(bytes: Uint8Array, kept: KeptFrames, maxBytes: number): void {
    kept.bytes += bytes.length + KEPT_FRAME_OVERHEAD_BYTES;
    if (kept.bytes > maxBytes) this.end(CLOSE_TOO_MUCH_PIPELINED);
    else kept.frames.push(bytes.slice());
  }

  #onVerified(finish: () => HandshakeResult): void {
    const frames = this.#early?.frames ?? [];
    this.#early = undefined;
    if (this.#socket === undefined) return;
    this.#applyHandshake(finish());
    for (const frame of frames) this.receive(frame);
  }

  #applyHandshake({ responses, loginStatus, accepted, closeCode, reason }: HandshakeResult): void {
    if (loginStatus !== undefined) this.#deps.pipeline.recordLogin('websocket', loginStatus);
    if (accepted?.release !== undefined) this.onRelease(accepted.release);
    const bufferedBytes = this.#socket?.getBufferedAmount() ?? 0;
    if (bufferedBytes + responses.length > MAX_HANDSHAKE_UNREAD_BYTES) {
      this.end(CLOSE_SLOW_READER);
      return;
    }
    if (responses.length > 0) this.#send(responses);
    if (closeCode !== 0) {
      this.end(closeCode, reason);
      return;
    }
    if (accepted === undefined) return;
    this.principal = accepted.principal;
    this.routesToMaster = !this.isPeer && routesToMaster(this.#deps.limits);
    this.name = accepted.name;
    if (accepted.rest.length > 0) this.#deps.pipeline.submit(this, accepted.rest);
  }

  /** Calls back when the socket has closed. */
  onRelease(release: () => void): void {
    this.#releases.push(release);
  }

  /** Returns true if the output buffer is full and the session must be paused. */
  #send(message: Uint8Array): boolean {
    const socket = this.#socket;
    if (socket === undefined) return false;
    const { counters, limits } = this.#deps;
    const sent = socket.send(message, true);
    increment(counters, COUNTER.messagesOut);
    increment(counters, COUNTER.bytesOut, message.length);
    if (sent === SENT) return false;
    this.memory?.onBuffered(message.length);
    // The listener's limit is far above ours. A dropped message leaves a gap in the responses.
    if (sent === DROPPED) this.end(CLOSE_SLOW_READER);
    return sent !== DROPPED && socket.getBufferedAmount() >= limits.maxBackpressureBytes;
  }

  override deliver(responses: Uint8Array, closeCode: number): boolean {
    const backpressured = responses.length > 0 && this.#send(responses);
    if (closeCode === 0) return backpressured;
    this.end(closeCode);
    return false;
  }

  override resumeIfWritable(): void {
    this.onDrain();
  }

  override overflow(): void {
    this.end(CLOSE_TOO_MUCH_PIPELINED);
  }

  /** A peer is not counted: closing it would stop replication, and its send window bounds it. */
  override get memoryBytes(): number {
    if (this.isPeer) return 0;
    const keptBytes = (this.#unconfirmed?.bytes ?? 0) + (this.#early?.bytes ?? 0);
    const outputBytes = this.#socket?.getBufferedAmount() ?? 0;
    return this.pipelineBytes + keptBytes + this.#unfinishedBytes + outputBytes;
  }

  get #unfinishedBytes(): number {
    return this.#socket?.getUnfinishedBytes?.() ?? 0;
  }

  /** An orderly close would keep the unread responses, or the unfinished message, in memory. */
  override evict(): void {
    if ((this.#socket?.getBufferedAmount() ?? 0) > 0) this.#detach(CLOSE_SLOW_READER)?.close();
    else if (this.#unfinishedBytes > 0) this.#detach(CLOSE_TOO_MUCH_PIPELINED)?.close();
    else this.overflow();
  }

  /** Called when the output buffer has shrunk. */
  onDrain(): void {
    if (this.isPaused && this.#socket !== undefined && !this.isBackpressured)
      this.#deps.pipeline.resume(this);
  }

  override get isBackpressured(): boolean {
    const bufferedBytes = this.#socket?.getBufferedAmount() ?? 0;
    return bufferedBytes >= this.#deps.limits.maxBackpressureBytes / 2;
  }

  /**
   * Closes after a timeout or for a slow reader. An unauthenticated connection gets no close frame:
   * the listener would keep its partial frame buffered until the other side closed too.
   */
  expire(slowReader: boolean): void {
    const closeCode = slowReader ? CLOSE_SLOW_READER : CLOSE_FRAME_TIMEOUT;
    if (this.isAuthenticated) this.end(closeCode);
    else this.#detach(closeCode)?.close();
  }

  /** Closes with a close frame. */
  end(closeCode: number, reason = closeReason(closeCode)): void {
    this.#detach(closeCode)?.end(closeCode, reason);
  }

  /** Removes the session from the pipeline and returns the socket, which the caller must close. */
  #detach(closeCode: number): Socket | undefined {
    const socket = this.#socket;
    if (socket === undefined) return undefined;
    const counter = closeCounter(closeCode);
    if (counter !== undefined) increment(this.#deps.counters, COUNTER[counter]);
    this.#socket = undefined;
    this.#deps.pipeline.close(this);
    return socket;
  }

  /** Must be called exactly once, when the socket has closed, from either side. */
  onClose(): void {
    for (const release of this.#releases.splice(0)) release();
    this.#socket = undefined;
    this.#deps.pipeline.close(this);
  }
}

function hasRoutedWrite(frame: Uint8Array): boolean {
  for (const reader = new RequestReader(frame); reader.next(); )
    if (isRoutedWrite(reader.opcode)) return true;
  return false;
}
