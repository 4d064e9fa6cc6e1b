/**
 * A deterministic environment for the client, with a manual clock and scripted sockets. It is for
 * timing tests only; node behaviour is tested against real nodes.
 */
import type { Clock } from '../../../../src/base/clock.js';
import type { Timer, Timers } from '../../../../src/base/timers.js';
import { type Client, createClient } from '../../../../src/client/client.js';
import type { Socket, SocketEvents } from '../../../../src/client/connection/socket.js';
import type { ClientEvent } from '../../../../src/client/events.js';
import type { ClientOptions } from '../../../../src/client/options.js';
import type { Runtime } from '../../../../src/client/runtime.js';
import { FrameWriter } from '../../../../src/protocol/frameWriter.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { encodeResponse, type Response } from '../../../../src/protocol/response.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { readText } from '../../../../src/protocol/text.js';
import { ENCODING_UTF8, OP_HELLO, RESPONSE_HAS_VALUE } from '../../../../src/protocol/wire.js';

interface Task {
  readonly atMs: number;
  readonly run: () => void;
  readonly referenced: { is: boolean };
}

/** A request as decoded on the node's side of a socket. */
export interface ReceivedRequest {
  readonly id: number;
  readonly opcode: number;
  readonly level: number;
  readonly deadlineMs: number;
  readonly key: string;
  readonly value: string;
}

/** The node's end of a socket that the client opened. */
export class FakeSocket implements Socket {
  readonly frames: Uint8Array[] = [];
  closedWith: number | undefined;
  terminated = false;
  isGreeted = false;
  open = true;
  bufferedBytes = 0;
  readonly url: string;
  readonly events: SocketEvents;

  constructor(url: string, events: SocketEvents) {
    this.url = url;
    this.events = events;
  }

  send(message: Uint8Array<ArrayBuffer>): void {
    this.frames.push(message.slice());
  }

  close(code: number): void {
    this.closedWith = code;
    this.events.onClose(code, '', undefined);
  }

  terminate(): void {
    this.terminated = true;
  }

  /** All received requests except HELLO. */
  requests(): ReceivedRequest[] {
    return this.frames.flatMap((frame) => requestsIn(frame)).filter((r) => r.opcode !== OP_HELLO);
  }

  /** Opens the socket and responds to HELLO. */
  handshake(maxValueBytes = 1024, fields: object = {}): void {
    this.events.onOpen();
    this.respondToHello(maxValueBytes, fields);
  }

  respondToHello(maxValueBytes: number, fields: object): void {
    this.isGreeted = true;
    const body = JSON.stringify({ server: 'fake/1', maxValue: maxValueBytes, ...fields });
    const flags = RESPONSE_HAS_VALUE;
    this.respond({ id: 0, opcode: OP_HELLO, status: 0, flags, encoding: ENCODING_UTF8, body });
  }

  /** Sends responses in one message. */
  respond(...responses: Response[]): void {
    const writer = new FrameWriter();
    for (const response of responses) encodeResponse(writer, response);
    this.events.onMessage(writer.frame());
    // The next read of any socket overwrites the message.
    writer.bytes.fill(0xee);
  }

  /** Responds to each request with a string, by default its key. */
  respondTo(
    requests: readonly ReceivedRequest[],
    text = (request: ReceivedRequest) => request.key,
  ): void {
    this.respond(
      ...requests.map((request) => ({
        id: request.id,
        opcode: request.opcode,
        status: STATUS.OK,
        flags: RESPONSE_HAS_VALUE,
        encoding: ENCODING_UTF8,
        body: text(request),
      })),
    );
  }
}

/** The requests of a frame. */
export function requestsIn(frame: Uint8Array): ReceivedRequest[] {
  const reader = new RequestReader(frame);
  const seen: ReceivedRequest[] = [];
  while (reader.next()) {
    const { id, opcode, level, deadlineMs } = reader;
    seen.push({
      id,
      opcode,
      level,
      deadlineMs,
      key: readText(reader.key()),
      value: readText(reader.value()),
    });
  }
  if (reader.malformed) throw new Error('the client sent a malformed frame');
  return seen;
}

/** A clock, timers, randomness and sockets controlled by the test. */
export class FakeEnvironment {
  nowMs = 1000;
  /** The value that `random.fraction()` returns. */
  fraction = 0.5;
  readonly sockets: FakeSocket[] = [];
  readonly events: ClientEvent[] = [];
  #tasks: Task[] = [];
  #soon: (() => void)[] = [];

  readonly clock: Clock = { nowMs: () => this.nowMs, monotonicMs: () => this.nowMs };

  readonly timers: Timers = {
    after: (delayMs, run) => this.#schedule(delayMs, run),
    every: (periodMs, run) => this.#repeat(periodMs, run),
    soon: (task) => void this.#soon.push(task),
  };

  readonly runtime: Runtime = {
    clock: this.clock,
    timers: this.timers,
    random: {
      fraction: () => this.fraction,
      below: () => 0,
      bytes: (length) => new Uint8Array(length),
    },
    openSocket: (url, events) => {
      const socket = new FakeSocket(url, events);
      this.sockets.push(socket);
      return socket;
    },
  };

  /** Creates a client in this environment. */
  connect(options: ClientOptions = {}): Client {
    const onEvent = (event: ClientEvent): void => void this.events.push(event);
    return createClient(this.runtime, 'ws://node:1', { onEvent, ...options });
  }

  /** Creates a client and completes its handshake. */
  connectAndHandshake(options: ClientOptions = {}, maxValueBytes?: number): Client {
    const client = this.connect(options);
    this.socket.handshake(maxValueBytes);
    return client;
  }

  /** The most recently opened socket. */
  get socket(): FakeSocket {
    const socket = this.sockets.at(-1);
    if (socket === undefined) throw new Error('no socket was opened');
    return socket;
  }

  #schedule(delayMs: number, run: () => void): Timer {
    const referenced = { is: true };
    // Like Node.js, which replaces an overlong delay with 1 ms.
    const task = { atMs: this.nowMs + (delayMs < 2 ** 31 ? delayMs : 1), run, referenced };
    this.#tasks.push(task);
    const timer: Timer = {
      cancel: () => {
        this.#tasks = this.#tasks.filter((other) => other !== task);
      },
      unref: () => {
        referenced.is = false;
        return timer;
      },
    };
    return timer;
  }

  #repeat(periodMs: number, run: () => void): Timer {
    let cancelled = false;
    let current: Timer;
    const again = (): void => {
      if (cancelled) return;
      current = this.#schedule(periodMs, again);
      run();
    };
    current = this.#schedule(periodMs, again);
    const timer: Timer = {
      cancel: () => {
        cancelled = true;
        current.cancel();
      },
      unref: () => {
        current.unref();
        return timer;
      },
    };
    return timer;
  }

  /** Ends the event-loop tick: runs `soon` tasks and lets promises settle. */
  async tick(): Promise<void> {
    await new Promise((resolve) => setImmediate(resolve));
    for (const task of this.#soon.splice(0)) task();
    await new Promise((resolve) => setImmediate(resolve));
  }

  /** Advances time, running timers as they become due. */
  async advance(durationMs: number): Promise<void> {
    const endMs = this.nowMs + durationMs;
    await this.tick();
    for (let next = this.#takeDue(endMs); next; next = this.#takeDue(endMs)) {
      this.nowMs = Math.max(this.nowMs, next.atMs);
      next.run();
      await this.tick();
    }
    this.nowMs = endMs;
  }

  #takeDue(endMs: number): Task | undefined {
    const due = this.#tasks.filter((task) => task.atMs <= endMs);
    const next = due.sort((a, b) => a.atMs - b.atMs)[0];
    this.#tasks = this.#tasks.filter((task) => task !== next);
    return next;
  }

  /** Simulates an event-loop stall: time jumps, timers fire, and only then is input read. */
  async stall(durationMs: number, read: () => void): Promise<void> {
    this.nowMs += durationMs;
    const endMs = this.nowMs;
    for (let next = this.#takeDue(endMs); next; next = this.#takeDue(endMs)) next.run();
    read();
    await this.tick();
  }

  /** Whether a pending timer would keep the process alive. */
  get keepsProcessAlive(): boolean {
    return this.#tasks.some((task) => task.referenced.is);
  }
}

/** The state of a promise, readable synchronously. */
export interface TrackedPromise<T> {
  state: 'pending' | 'fulfilled' | 'rejected';
  value?: T;
  error?: unknown;
}

/** Tracks a promise without awaiting it. */
export function track<T>(promise: Promise<T>): TrackedPromise<T> {
  const tracked: TrackedPromise<T> = { state: 'pending' };
  promise.then(
    (value) => Object.assign(tracked, { state: 'fulfilled', value }),
    (error: unknown) => Object.assign(tracked, { state: 'rejected', error }),
  );
  return tracked;
}
