/** The pipeline service for the native pub/sub requests, of clients and of other nodes. */
import type { Timers } from '../../base/timers.js';
import { type Limits, MAX_PENDING_READ_BYTES } from '../../pipeline/sessions/limits.js';
import { MemoryReservation } from '../../pipeline/sessions/memoryBudget.js';
import type { Session } from '../../pipeline/sessions/session.js';
import type { Service } from '../../pipeline/stages/services.js';
import { commandOf } from '../../protocol/commands.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { encodeMessage, encodeReceivers } from '../../protocol/pubsub.js';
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
import type { PubSub } from './pubSub.js';
import { encodeResult, FLAG_FROM_PEER, FLAG_LIST, OVER_BUDGET } from './requests.js';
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
const MAX_SPARE_BYTES = 16 * 1024;
const MAX_SPARE_WRITERS = 64;
/** Consecutive messages of a frame travel together, up to this size. */
const RUN_BYTES = 64 * 1024;

export class PubSubService implements Service {
  readonly opcodes = [OP_PUBLISH, OP_SUBSCRIBE, OP_UNSUBSCRIBE, OP_CHANNELS];
  readonly #pubSub: PubSub;
  readonly #limits: Limits;
  readonly #timers: Timers;
  readonly #subscribers = new Map<Session, Subscriber>();
  readonly #output = new Map<Session, FrameWriter>();
  readonly #spareWriters: FrameWriter[] = [];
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
    if (!session.isOpen) return;
    const { id, opcode } = request;
    const status = this.#check(session, request);
    if (opcode === OP_SUBSCRIBE || opcode === OP_UNSUBSCRIBE)
      this.#respond(session, { id, opcode, status: status || this.#change(session, request) });
    else if (status !== STATUS.OK) this.#respond(session, { id, opcode, status });
    else if (opcode === OP_PUBLISH) this.#publish(session, request, frame);
    else this.#query(session, request, frame);
  }

  #check(session: Session, request: RequestReader): number {
    const { opcode, valueAt, end } = request;
    const validity = request.validate(commandOf(opcode) ?? CHANNELS_SYNTAX);
    if (validity !== STATUS.OK) return validity;
    if (opcode === OP_CHANNELS && !session.isPeer) return STATUS.UNSUPPORTED;
    if (end - valueAt > this.#limits.maxValueBytes) return STATUS.TOO_LARGE;
    const isTooEarly = opcode === OP_PUBLISH && !this.#pubSub.canPublish && !session.isPeer;
    return isTooEarly ? STATUS.UNAVAILABLE : STATUS.OK;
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
    const kind = kindOf(request.flags);
    const name = nameOf(request.key());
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
        if (session.isOpen) encodeMessage(this.#writerOf(session), message, pattern);
      },
      disconnect: () => session.evict(),
    };
    this.#subscribers.set(session, subscriber);
    return subscriber;
  }

  /** Also takes the valid messages that follow, and leaves the reader before the next request. */
  #publish(session: Session, request: RequestReader, frame: Uint8Array): void {
    if (!this.#pubSub.mayHaveSubscribers(frame, request, session.isPeer)) {
      this.#respondCount(session, request.id, 0);
      return;
    }
    const start = request.at;
    const ids = [request.id];
    let { end } = request;
    while (request.next() && request.opcode === OP_PUBLISH && request.end - start <= RUN_BYTES) {
      if (this.#check(session, request) !== STATUS.OK) break;
      ids.push(request.id);
      end = request.end;
    }
    request.reset(end, frame.length);
    const run = frame.subarray(start, end);
    const finish = this.#begin(session, run);
    if (finish === undefined) {
      for (const id of ids) this.#respond(session, { id, opcode: OP_PUBLISH, status: STATUS.BUSY });
      return;
    }
    const respond = (counts: readonly number[]): void => {
      finish();
      for (const [n, id] of ids.entries()) this.#respondCount(session, id, counts[n] as number);
    };
    this.#pubSub.publish(run, respond, session.isPeer);
  }

  #query(session: Session, request: RequestReader, frame: Uint8Array): void {
    const { id, opcode, flags, at, end } = request;
    const bytes = frame.subarray(at, end);
    const finish = this.#begin(session, bytes);
    if (finish === undefined) {
      this.#respond(session, { id, opcode, status: STATUS.BUSY });
      return;
    }
    this.#pubSub.queryNode(bytes, (result = flags & FLAG_LIST ? [] : 0) => {
      finish();
      if (result === OVER_BUDGET) this.#respond(session, { id, opcode, status: STATUS.TOO_LARGE });
      else this.#respond(session, { id, opcode, status: STATUS.OK, body: encodeResult(result) });
    });
  }

  /** Charges requests to the session until the result is called. Undefined if it has no room. */
  #begin(session: Session, requests: Uint8Array): (() => void) | undefined {
    const reservation = MemoryReservation.open(session, requests, this.#limits.maxPipelinedBytes);
    if (reservation === undefined) return undefined;
    this.#pendingCount++;
    return () => {
      this.#pendingCount--;
      reservation.close();
    };
  }

  #respondCount(session: Session, id: number, count: number): void {
    encodeReceivers(this.#writerOf(session), id, count);
  }

  #respond(session: Session, response: Response): void {
    encodeResponse(this.#writerOf(session), response);
  }

  #writerOf(session: Session): FrameWriter {
    let writer = this.#output.get(session);
    if (writer === undefined) {
      if (this.#output.size === 0) this.#timers.soon(this.#flushAll);
      writer = this.#spareWriters.pop() ?? new FrameWriter(INITIAL_BYTES);
      this.#output.set(session, writer);
    } else if (writer.at >= MESSAGE_BYTES) this.#flush(session, writer);
    return writer;
  }

  readonly #flushAll = (): void => {
    for (const [session, writer] of this.#output) {
      this.#output.delete(session);
      this.#flush(session, writer);
      if (this.#spareWriters.length === MAX_SPARE_WRITERS) continue;
      writer.clear(MAX_SPARE_BYTES);
      this.#spareWriters.push(writer);
    }
  };

  /** Pausing a session does not stop its messages, so one that does not read them is closed. */
  #flush(session: Session, writer: FrameWriter): void {
    const maxUnreadBytes = this.#limits.maxBackpressureBytes + MAX_PENDING_READ_BYTES;
    const isSlow = this.#subscribers.has(session) && session.memoryBytes > maxUnreadBytes;
    if (isSlow) session.evict();
    else if (session.isOpen) session.send(writer.frame());
    writer.clear();
  }
}
