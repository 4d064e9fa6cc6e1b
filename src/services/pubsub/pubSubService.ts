/** The pipeline service for the native pub/sub requests, of clients and of other nodes. */
import type { Timers } from '../../base/timers.js';
import { type Limits, MAX_PENDING_READ_BYTES } from '../../pipeline/limits.js';
import { MemoryReservation } from '../../pipeline/memoryBudget.js';
import type { Service } from '../../pipeline/services.js';
import type { Session } from '../../pipeline/session.js';
import { commandOf } from '../../protocol/commands.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { encodeMessage } from '../../protocol/pubsub.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import { encodeResponse, type Response } from '../../protocol/response.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_PATTERN,
  FLAG_SHARDED,
  OP_CHANNELS,
  OP_PUBLISH,
  OP_SUBSCRIBE,
  OP_UNSUBSCRIBE,
} from '../../protocol/wire.js';
import { OVER_BUDGET, type Result } from './broker.js';
import { encodeResult, FLAG_FROM_PEER, FLAG_LIST, type PubSub } from './pubSub.js';
import type { Subscriber } from './subscriber.js';
import { kindOf, MAX_NAME_BYTES, nameOf } from './subscriptions.js';

const CHANNELS_SYNTAX = {
  flags: FLAG_PATTERN | FLAG_SHARDED | FLAG_LIST | FLAG_FROM_PEER,
  key: 'optional',
  value: true,
} as const;

/** A session's output is sent at this size, or else at the end of the event loop iteration. */
const MESSAGE_BYTES = 256 * 1024;
const INITIAL_BYTES = 256;

export class PubSubService implements Service {
  readonly opcodes = [OP_PUBLISH, OP_SUBSCRIBE, OP_UNSUBSCRIBE, OP_CHANNELS];
  readonly #pubSub: PubSub;
  readonly #limits: Limits;
  readonly #timers: Timers;
  readonly #subscribers = new Map<Session, Subscriber>();
  readonly #output = new Map<Session, FrameWriter>();
  #pendingCount = 0;

  constructor(pubSub: PubSub, limits: Limits, timers: Timers) {
    this.#pubSub = pubSub;
    this.#limits = limits;
    this.#timers = timers;
  }

  get idle(): boolean {
    return this.#pendingCount === 0 && this.#output.size === 0;
  }

  handle(session: Session, request: RequestReader, frame: Uint8Array): void {
    // Sending an earlier response may have closed it, and it must not subscribe afterwards.
    if (session.slot < 0) return;
    const { id, opcode } = request;
    let status: number | undefined = request.validate(commandOf(opcode) ?? CHANNELS_SYNTAX);
    if (status === STATUS.OK) {
      const isChange = opcode === OP_SUBSCRIBE || opcode === OP_UNSUBSCRIBE;
      status = isChange ? this.#change(session, request) : this.#start(session, request, frame);
    }
    if (status !== undefined) this.#respond(session, { id, opcode, status });
  }

  close(session: Session): void {
    const subscriber = this.#subscribers.get(session);
    if (subscriber === undefined) return;
    this.#subscribers.delete(session);
    this.#pubSub.subscriptions.removeAll(subscriber);
  }

  #change(session: Session, request: RequestReader): number {
    const { subscriptions } = this.#pubSub;
    const subscriber = this.#subscribers.get(session) ?? this.#addSubscriber(session);
    const [kind, name] = [kindOf(request.flags), nameOf(request.key())];
    if (request.opcode === OP_UNSUBSCRIBE) subscriptions.remove(subscriber, kind, name);
    else if (name.length > MAX_NAME_BYTES[kind]) return STATUS.TOO_LARGE;
    else if (!subscriptions.hasRoom(subscriber, kind, [name])) return STATUS.NO_SPACE;
    else subscriptions.add(subscriber, kind, name);
    return STATUS.OK;
  }

  #addSubscriber(session: Session): Subscriber {
    const subscriber: Subscriber = {
      principal: () => (session.isRevoked ? undefined : session.principal),
      isCountedLocally: () => false,
      send: (message, pattern) => {
        // A deferred message can outlast its subscriber.
        if (session.slot >= 0) encodeMessage(this.#writerOf(session), message, pattern);
      },
      disconnect: () => session.evict(),
    };
    this.#subscribers.set(session, subscriber);
    return subscriber;
  }

  /** Starts a PUBLISH or CHANNELS, or returns the status that refuses it. */
  #start(session: Session, request: RequestReader, frame: Uint8Array): number | undefined {
    const { id, opcode, flags, at, valueAt, end } = request;
    const { maxValueBytes, maxPipelinedBytes } = this.#limits;
    if (opcode === OP_CHANNELS && !session.isPeer) return STATUS.UNSUPPORTED;
    if (end - valueAt > maxValueBytes) return STATUS.TOO_LARGE;
    if (!session.isPeer && !this.#pubSub.canPublish) return STATUS.UNAVAILABLE;
    const bytes = frame.subarray(at, end);
    const reservation = MemoryReservation.open(session, bytes, maxPipelinedBytes);
    if (reservation === undefined) return STATUS.BUSY;
    this.#pendingCount++;
    const finish = (result: Result = flags & FLAG_LIST ? [] : 0): void => {
      this.#pendingCount--;
      reservation.close();
      if (result === OVER_BUDGET) this.#respond(session, { id, opcode, status: STATUS.TOO_LARGE });
      else this.#respond(session, { id, opcode, status: STATUS.OK, body: encodeResult(result) });
    };
    if (session.isPeer) this.#pubSub.runOnNode(bytes, finish);
    else this.#pubSub.publish(bytes, finish);
    return undefined;
  }

  #respond(session: Session, response: Response): void {
    encodeResponse(this.#writerOf(session), response);
  }

  #writerOf(session: Session): FrameWriter {
    let writer = this.#output.get(session);
    if (writer === undefined) {
      if (this.#output.size === 0) this.#timers.soon(this.#flushAll);
      writer = new FrameWriter(INITIAL_BYTES);
      this.#output.set(session, writer);
    } else if (writer.at >= MESSAGE_BYTES) this.#flush(session, writer);
    return writer;
  }

  readonly #flushAll = (): void => {
    for (const [session, writer] of this.#output) {
      this.#output.delete(session);
      this.#flush(session, writer);
    }
  };

  /** Pausing a session does not stop its messages, so one that does not read them is closed. */
  #flush(session: Session, writer: FrameWriter): void {
    const maxUnreadBytes = this.#limits.maxBackpressureBytes + MAX_PENDING_READ_BYTES;
    const isSlow = this.#subscribers.has(session) && session.memoryBytes > maxUnreadBytes;
    if (isSlow) session.evict();
    else if (session.slot >= 0) session.send(writer.frame());
    writer.clear();
  }
}
