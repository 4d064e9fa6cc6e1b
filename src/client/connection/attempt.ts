/**
 * One attempt to connect to one URL, and its socket for as long as that lasts:
 *
 *   connecting --opened--> identifying --> handshake --HELLO OK--> up --> ended
 *
 * Credentials from a function are fetched before the socket is opened (`credentialsSource.ts`).
 * If the client expects a certain node or cluster, it checks the HELLO response before it sends any
 * request. HELLO carries the token, so a client that has one first checks with IDENTIFY.
 *
 * A socket can still emit events after the end (a browser cannot drop one immediately). They are
 * ignored.
 */
import { messageOf } from '../../base/errors.js';
import type { Timer } from '../../base/timers.js';
import { DisconnectedError, OrlopError, ProtocolError } from '../../protocol/errors.js';
import { type HelloResponse, parsePasswordToken } from '../../protocol/hello.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import { CLOSE_NORMAL } from '../../protocol/wire.js';
import type { ClientContext } from '../runtime.js';
import type { CredentialsSource } from './credentialsSource.js';
import {
  fatalErrorOf,
  helloFrame,
  identifyFrame,
  readHelloResponse,
  readIdentity,
} from './handshake.js';
import { checkIdentity, type ExpectedIdentity } from './nodeIdentity.js';
import type { Socket, SocketEvents } from './socket.js';

/** Receives the events of the attempts of one connection. */
export interface AttemptOwner {
  readonly credentials: CredentialsSource;
  expectedIdentity(): ExpectedIdentity | undefined;
  startTimer(delayMs: number, task: () => void): Timer;
  /** The socket is about to be opened. */
  onDial(): void;
  /** A node has accepted the socket, and has been sent a login that is costly to check. */
  onLogin(): void;
  onUp(attempt: Attempt, hello: HelloResponse): void;
  onMessage(message: Uint8Array): void;
  onProgress(): void;
  /** The attempt has failed, or its socket was lost. The owner must `abandon` it. */
  onError(attempt: Attempt, error: OrlopError): void;
  /** The platform refuses to open the URL. */
  onUnusable(error: OrlopError): void;
}

/** Timeout of the WebSocket closing handshake, in milliseconds. */
const CLOSE_TIMEOUT_MS = 1000;

export class Attempt {
  readonly url: string;
  socket: Socket | undefined;
  /** When the socket was created, and when it opened. */
  dialedMs = 0;
  openedMs = 0;
  readonly #context: ClientContext;
  readonly #owner: AttemptOwner;
  readonly #events: SocketEvents;
  #state: 'connecting' | 'identifying' | 'handshake' | 'up' | 'ended' = 'connecting';
  #token = '';
  #timer: Timer | undefined;

  constructor(url: string, context: ClientContext, owner: AttemptOwner) {
    this.url = url;
    this.#context = context;
    this.#owner = owner;
    this.#events = {
      onOpen: () => this.#state === 'connecting' && this.#onOpen(),
      onMessage: (message) =>
        this.#state === 'up' ? owner.onMessage(message) : this.#onHandshakeResponse(message),
      onProgress: () => this.#state === 'up' && owner.onProgress(),
      onProtocolError: (description) =>
        this.#fail(new ProtocolError(`the node sent ${description}`)),
      onClose: (code, reason, cause) => this.#onClose(code, reason, cause),
    };
  }

  start(): void {
    const { token, connectTimeoutMs } = this.#context;
    if (typeof token === 'string') {
      this.#openSocket(token);
      return;
    }
    this.#limit(`the credentials function did not return within ${connectTimeoutMs} ms`);
    this.#owner.credentials.get(token).then(
      (fetched) => this.#state === 'connecting' && this.#openSocket(fetched),
      (cause) => {
        const message = `the credentials function failed: ${messageOf(cause)}`;
        this.#fail(new DisconnectedError(message, { cause }));
      },
    );
  }

  #limit(message = `${this.url} did not respond within ${this.#context.connectTimeoutMs} ms`) {
    this.#timer?.cancel();
    this.#timer = this.#owner.startTimer(this.#context.connectTimeoutMs, () =>
      this.#fail(new DisconnectedError(message)),
    );
  }

  #fail(error: OrlopError): void {
    if (this.#state !== 'ended') this.#owner.onError(this, error);
  }

  #openSocket(token: string): void {
    this.#token = token;
    this.dialedMs = this.#context.clock.monotonicMs();
    this.#limit();
    this.#owner.onDial();
    try {
      this.socket = this.#context.openSocket(this.url, this.#events);
    } catch (cause) {
      // A stack overflow is no fault of the URL. The attempt times out, and the next one follows.
      if (cause instanceof RangeError) return;
      this.#owner.onUnusable(
        new DisconnectedError(`cannot connect to ${this.url}: ${messageOf(cause)}`, { cause }),
      );
    }
  }

  #onOpen(): void {
    this.openedMs = this.#context.clock.monotonicMs();
    if (this.#token !== '' && this.#owner.expectedIdentity() !== undefined) {
      this.#state = 'identifying';
      this.socket?.send(identifyFrame());
    } else this.#sendHello();
  }

  #sendHello(): void {
    const { name, token } = this.#context;
    this.#state = 'handshake';
    this.#owner.credentials.discard();
    this.socket?.send(helloFrame(name, this.#token));
    if (typeof token === 'string' && parsePasswordToken(token) === undefined) return;
    this.#limit();
    this.#owner.onLogin();
  }

  #onHandshakeResponse(message: Uint8Array): void {
    if (this.#state === 'ended') return;
    const reader = new ResponseReader();
    try {
      reader.reset(message);
      if (!reader.next()) throw new ProtocolError('the node sent an empty message');
      if (this.#state === 'identifying') {
        checkIdentity(this.url, readIdentity(reader), this.#owner.expectedIdentity());
        this.#sendHello();
      } else if (this.#state === 'handshake') this.#becomeUp(readHelloResponse(reader));
    } catch (error) {
      this.#fail(error instanceof OrlopError ? error : new ProtocolError(messageOf(error)));
    }
  }

  #becomeUp(hello: HelloResponse): void {
    checkIdentity(this.url, hello, this.#owner.expectedIdentity());
    this.#timer?.cancel();
    this.#state = 'up';
    this.#owner.onUp(this, hello);
  }

  #onClose(closeCode: number, reason: string, cause: unknown): void {
    const prefix = this.#state === 'up' ? 'lost the connection to' : 'cannot connect to';
    const detail = cause === undefined ? `${reason || 'closed'} (${closeCode})` : messageOf(cause);
    const message = `${prefix} ${this.url}: ${detail || 'closed'}`;
    const fatal = fatalErrorOf(closeCode, reason);
    this.#fail(fatal ?? new DisconnectedError(message, { closeCode, cause }));
  }

  /** Ends it at once. */
  abandon(): void {
    this.#state = 'ended';
    this.#timer?.cancel();
    const { socket } = this;
    this.socket = undefined;
    socket?.terminate();
  }

  /** Ends it with the closing handshake. Resolves when the socket is closed. */
  close(): Promise<void> {
    this.#state = 'ended';
    return new Promise((resolve) => {
      const closed = (): void => {
        this.abandon();
        resolve();
      };
      this.#events.onClose = closed;
      this.#timer = this.#context.timers.after(CLOSE_TIMEOUT_MS, closed);
      this.socket?.close(CLOSE_NORMAL, '');
    });
  }
}
