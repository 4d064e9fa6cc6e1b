/**
 * The pipeline stage that takes the requests for the strong keyspace out of a thread's frames. It
 * validates them and hands them to the main thread, one batch per tick, under ids of its own.
 */
import type { Timers } from '../base/timers.js';
import { MemoryReservation } from '../pipeline/sessions/memoryBudget.js';
import type { Session } from '../pipeline/sessions/session.js';
import type { Stage } from '../pipeline/stage.js';
import { u32At } from '../protocol/bytes.js';
import { PERMISSION } from '../protocol/commands.js';
import { FrameWriter } from '../protocol/frameWriter.js';
import { isLockWait, unlockRequest } from '../protocol/lock.js';
import { requestFrame } from '../protocol/request.js';
import { RequestReader } from '../protocol/requestReader.js';
import { encodeResponse } from '../protocol/response.js';
import { STATUS } from '../protocol/status.js';
import { validateScan, validateStrongRequest } from '../protocol/transaction.js';
import {
  FLAG_CURSOR,
  FLAG_NO_VALUE,
  ID_AT,
  NAMESPACE_STRONG,
  OP_DUMP_SHARD,
  OP_RAFT,
  OP_SCAN,
  REQUEST_HEADER_BYTES,
  REQUEST_LEVEL_AT,
  REQUEST_NAMESPACE_AT,
  RESPONSE_OPCODE_AT,
  RESPONSE_STATUS_AT,
  SIZE_AT,
} from '../protocol/wire.js';
import type { ClusterView } from '../topology/view.js';
import { validateWithAuthor, withAuthor } from './authors.js';
import type { ConnectStrong, SubmitStrong } from './keyspace.js';
import { withScope } from './scan.js';

export interface StrongStageDeps {
  readonly connect: ConnectStrong;
  readonly timers: Timers;
  readonly view?: Pick<ClusterView, 'topology'>;
  readonly maxPipelinedBytes: number;
  readonly isDraining?: (() => boolean) | undefined;
  /** Called for a client's scan whose pattern has exceeded the budget of work. */
  readonly onCostlyScan: (session: Session) => void;
}

/** The strong requests of one frame. */
interface PendingFrame {
  readonly session: Session;
  readonly reservation: MemoryReservation;
  remaining: number;
}

/** The stage's own ids are lower, so the response to a request with this one is dropped. */
const UNANSWERED_ID = 0x4000_0000;
const KEEP_BYTES = 64 * 1024;
/** A message of responses ends at this size. */
const MESSAGE_BYTES = 1024 * 1024;
/** The approximate memory of a request in progress, besides its bytes. */
const REQUEST_OVERHEAD_BYTES = 400;
const DUMP_SYNTAX = { flags: FLAG_CURSOR | FLAG_NO_VALUE, key: 'none', value: false } as const;

/** Every frame passes this check, so it reads no more than it must. */
function mayHaveStrongRequest(frame: Uint8Array): boolean {
  for (let at = 0; at + REQUEST_HEADER_BYTES <= frame.length; ) {
    if (frame[at + REQUEST_NAMESPACE_AT] !== 0) return true;
    at += Math.max(REQUEST_HEADER_BYTES, u32At(frame, at));
  }
  return false;
}

function validate(session: Session, frame: Uint8Array, request: RequestReader): number {
  const { opcode } = request;
  if (opcode === OP_RAFT) return session.isPeer ? STATUS.OK : STATUS.FORBIDDEN;
  if (opcode === OP_SCAN && session.isPeer) return validateScan(request, Number.POSITIVE_INFINITY);
  const mayCopyData = (session.principal.permissions & PERMISSION.merge) !== 0;
  if (opcode !== OP_DUMP_SHARD)
    return (mayCopyData ? validateWithAuthor : validateStrongRequest)(frame, request);
  return mayCopyData ? request.validate(DUMP_SYNTAX, NAMESPACE_STRONG) : STATUS.FORBIDDEN;
}

/** Adds what the shard needs to know of the client. `bytes` is the reader's current request. */
function withClient({ principal, isPeer }: Session, bytes: Uint8Array, request: RequestReader) {
  if (request.opcode !== OP_SCAN) return withAuthor(bytes, request, principal);
  return isPeer ? bytes : withScope(bytes, request, principal);
}

/** Whether the response at `at` refuses a scan for the work of its pattern. */
function isCostlyScan(responses: DataView, at: number): boolean {
  const isTooLarge = responses.getUint8(at + RESPONSE_STATUS_AT) === STATUS.TOO_LARGE;
  return isTooLarge && responses.getUint8(at + RESPONSE_OPCODE_AT) === OP_SCAN;
}

export class StrongStage implements Stage {
  readonly #deps: StrongStageDeps;
  readonly #submit: SubmitStrong;
  readonly #batch = new FrameWriter(KEEP_BYTES);
  /** By this stage's id, the frame and the original id of each request in progress. */
  readonly #pending = new Map<number, { readonly frame: PendingFrame; readonly id: number }>();
  /** By session and this stage's id, for each LOCK that waits, the UNLOCK that ends the wait. */
  readonly #waits = new Map<Session, Map<number, Uint8Array>>();
  #nextId = 0;

  constructor(deps: StrongStageDeps) {
    this.#deps = deps;
    this.#submit = deps.connect((responses) => this.#onResponses(responses));
  }

  /** A drain does not wait for lock waiters, which ask again at once and so would never end. */
  get idle(): boolean {
    let waits = 0;
    for (const { size } of this.#waits.values()) waits += size;
    return this.#pending.size === waits;
  }

  /** Drops the waiters of a client that has gone. In a drain, they continue on another node. */
  close(session: Session): void {
    if (session.isPeer || this.#deps.isDraining?.()) return;
    for (const leave of this.#waits.get(session)?.values() ?? []) this.#append(leave);
  }

  request(session: Session, frame: Uint8Array): Uint8Array | undefined {
    if (!mayHaveStrongRequest(frame)) return frame;
    const reader = new RequestReader(frame);
    const others: Uint8Array[] = [];
    let rejections: FrameWriter | undefined;
    let pending: PendingFrame | undefined;
    let reservedBytes = 0;
    while (reader.next()) {
      const { id, opcode, at, end } = reader;
      const bytes = frame.subarray(at, end);
      if (reader.namespace !== NAMESPACE_STRONG) {
        others.push(bytes);
        continue;
      }
      let status = validate(session, frame, reader);
      if (status === STATUS.OK && opcode === OP_RAFT) this.#append(bytes);
      else if (status === STATUS.OK) {
        pending ??= this.#open(session);
        reservedBytes += REQUEST_OVERHEAD_BYTES + bytes.length;
        if (pending?.reservation.tryReserve(reservedBytes))
          this.#add(pending, reader, withClient(session, bytes, reader));
        else status = STATUS.BUSY;
      }
      if (status === STATUS.OK) continue;
      rejections ??= new FrameWriter();
      encodeResponse(rejections, { id, opcode, status });
    }
    if (pending?.remaining === 0) pending.reservation.close();
    if (rejections !== undefined) session.send(rejections.frame());
    // The core reports a malformed remainder.
    if (reader.malformed) others.push(frame.subarray(reader.at));
    return others.length === 0 || !session.isOpen ? undefined : Buffer.concat(others);
  }

  #open(session: Session): PendingFrame | undefined {
    const reservation = MemoryReservation.open(
      session,
      { length: 0 },
      this.#deps.maxPipelinedBytes,
    );
    return reservation && { session, reservation, remaining: 0 };
  }

  #add(frame: PendingFrame, header: RequestReader, request: Uint8Array): void {
    const { id, opcode, flags } = header;
    const at = this.#append(request);
    const ownId = this.#nextId;
    this.#nextId = (ownId + 1) % UNANSWERED_ID;
    this.#batch.view.setUint32(at + ID_AT, ownId, true);
    // Only between nodes does the field mean anything: it counts the hops.
    if (!frame.session.isPeer) this.#batch.bytes[at + REQUEST_LEVEL_AT] = 0;
    this.#pending.set(ownId, { frame, id });
    frame.remaining++;
    if (isLockWait(opcode, flags)) this.#addWait(frame.session, ownId, header);
  }

  #addWait(session: Session, ownId: number, lock: RequestReader): void {
    const leave = unlockRequest(lock.key(), lock.value(), lock.field(FLAG_CURSOR) ?? 0n);
    const waits = this.#waits.get(session) ?? new Map<number, Uint8Array>();
    this.#waits.set(session, waits.set(ownId, requestFrame({ ...leave, id: UNANSWERED_ID })));
  }

  #removeWait(session: Session, ownId: number): void {
    const waits = this.#waits.get(session);
    if (waits?.delete(ownId) && waits.size === 0) this.#waits.delete(session);
  }

  /** Returns the request's offset in the batch. */
  #append(request: Uint8Array): number {
    const { at } = this.#batch;
    if (at === 0) this.#deps.timers.soon(this.#flush);
    this.#batch.data(request);
    return at;
  }

  readonly #flush = (): void => {
    const frame = this.#batch.frame().slice();
    this.#batch.clear(KEEP_BYTES);
    this.#submit(frame);
  };

  /** Sends each session its responses in one message. */
  #onResponses(responses: Uint8Array<ArrayBuffer>): void {
    const view = new DataView(responses.buffer, responses.byteOffset, responses.length);
    const messages = new Map<Session, { parts: Uint8Array[]; bytes: number }>();
    const hasPeers = (this.#deps.view?.topology?.target.members.length ?? 1) > 1;
    const send = (session: Session, parts: readonly Uint8Array[]): void => {
      messages.delete(session);
      session.waitedFor = hasPeers ? 'peer' : 'disk';
      if (session.isOpen) session.send(Buffer.concat(parts));
    };
    for (let at = 0, end = 0; at < responses.length; at = end) {
      end = at + view.getUint32(at + SIZE_AT, true);
      const ownId = view.getUint32(at + ID_AT, true);
      const request = this.#pending.get(ownId);
      if (request === undefined) continue;
      this.#pending.delete(ownId);
      view.setUint32(at + ID_AT, request.id, true);
      const { frame } = request;
      if (this.#waits.size > 0) this.#removeWait(frame.session, ownId);
      if (isCostlyScan(view, at) && !frame.session.isPeer) this.#deps.onCostlyScan(frame.session);
      if (--frame.remaining === 0) frame.reservation.close();
      const message = messages.get(frame.session) ?? { parts: [], bytes: 0 };
      if (message.bytes === 0) messages.set(frame.session, message);
      message.parts.push(responses.subarray(at, end));
      message.bytes += end - at;
      if (message.bytes >= MESSAGE_BYTES) send(frame.session, message.parts);
    }
    for (const [session, { parts }] of messages) send(session, parts);
  }
}
