/** The pipeline session of a RESP connection: batches requests and turns responses into replies. */

import { copyInto } from '../../base/byteRanges.js';
import { needsPrefix, PREFIX_BYTES, PREFIX_MARK } from '../../base/databases.js';
import { invariant } from '../../base/invariant.js';
import { routingSlotOfName } from '../../base/slot.js';
import { NO_RUN_ID } from '../../cluster/shared/peerRows.js';
import type { ResponseCallback } from '../../pipeline/sessions/localClient.js';
import { type KillFilter, Session, type Unblocking } from '../../pipeline/sessions/session.js';
import { isShared } from '../../protocol/bytes.js';
import { ProtocolError } from '../../protocol/errors.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import type { ClientDescription } from '../../protocol/http/diagnostics.js';
import { encodeRequest, type Request } from '../../protocol/request.js';
import {
  type CallHead,
  hitsOf,
  missesOf,
  valueSizeOf,
  writeCallHead,
} from '../../protocol/resp/call.js';
import { error, ReplyError } from '../../protocol/resp/reply.js';
import { copyRange } from '../../protocol/resp/replyWriter.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_SLOTS,
  FLAG_WITH_META,
  OP_CALL,
  OP_PUBLISH,
  OP_READ_CALL,
  REQUEST_HEADER_BYTES,
  writeRequestHeader,
} from '../../protocol/wire.js';
import { UNAUTHENTICATED } from '../../security/principal.js';
import type { ProtocolHost } from '../../server/ports/protocolServer.js';
import { constants } from '../engine/tableCore.js';
import type { Workspace } from '../engine/workspace.js';
import { encodePublish, writePublishReply } from './directPublish.js';
import { statusErrorText } from './errorReplies.js';
import type { ParsedCommand, Routed } from './parsedCommand.js';
import { type ReplyQueue, SEQUENCE_MASK } from './replyQueue.js';
import { ANY_SLOT, WriteSet } from './writeSet.js';

export interface SessionOwner {
  readonly label: string;
  /** The input that the owner buffers. */
  readonly memoryBytes: number;
  readonly mayReadCopies: boolean;
  describe(nowMs: number): ClientDescription;
  kill(filter: KillFilter): boolean;
  unblock(unblocking: Unblocking): boolean;
  /** Replies were added, or the session may take requests again. Must not submit any. */
  onProgress(): void;
  /** A request has failed with this status. Returns true if that has closed the connection. */
  onFailure(id: number, status: number): boolean;
  destroy(): void;
}

/** Sees a session's CALLs, which then ask for the list of the keys that they use. */
export interface CallObserver {
  /** The reply of its command has been reserved, and no later one. */
  onCall(id: number, isReadOnly: boolean): void;
  /** Gets every response first, and removes the list from its body. */
  onResponse(response: ResponseReader): void;
}

/** The commands that one `serve` has left to other nodes (`forwardedCommands.ts`). */
export interface Forwarded {
  submit(): void;
  /** Whether one of its calls has this id. */
  has(id: number): boolean;
  commandNameOf(id: number): string;
  /** Whether one that is not split writes to the routing slot, and has no response yet. */
  isWriting(slot: number): boolean;
  onResponse(response: ResponseReader): void;
}

export interface CallOptions extends CallHead {
  /** See `Pipeline.submit`. */
  readonly isRateCounted?: boolean;
}

export const COMMAND_TOO_LARGE = 'ERR the command or transaction exceeds the size limit';

/** A frame is submitted before it exceeds this size, unless it has a single request. */
const FRAME_BYTES = 64 * 1024;
/** Room for a request's header and for what the pipeline adds to a CALL. */
const CALL_MARGIN_BYTES = 1024;
/** The lowest bit of a request id says whether its response is a reply, or goes to a callback. */
const CALLBACK = 1;
/** The distance between the ids of consecutive calls. */
export const ID_STEP = 2;
/** More than one `serve` lists, whose last command may have a part for each peer. */
const MAX_FORWARDED_CALLS = 1024;

/** Shared by a thread's sessions. Each submits its requests before another one adds any. */
const frame = new FrameWriter(2 * FRAME_BYTES);
/** The session whose requests are in `frame`. */
let frameOwner: RespSession | undefined;
/** `isRateCounted` of all requests in `frame`. */
let isFrameCounted = false;

const USE = constants('USE_', ['READ', 'WRITE', 'PART_SHIFT']);

export class RespSession extends Session {
  /** The database of the requests that are added. */
  database = 0;
  callObserver: CallObserver | undefined;
  addedRequests = 0;
  /** After READONLY, or with `--resp-reads local`. It changes only while no call is unanswered. */
  prefersLocalReads = false;
  /** With `prefersLocalReads`: by id, the slots of the unanswered writes of `beginCall`. */
  readonly #unansweredWrites = new Map<number, number>();
  /** The writes that no WAIT has confirmed. */
  writes: WriteSet;
  /** The keys of the unanswered parts of split commands. */
  keysInParts = 0;
  /** `USE` bits: at least the ways in which the unanswered commands use their slots. */
  #uses = 0;
  readonly #thread: ProtocolHost;
  readonly #replies: ReplyQueue;
  readonly #owner: SessionOwner;
  readonly #reader = new ResponseReader();
  readonly #callbacks = new Map<number, { callback: ResponseCallback; commandName: string }>();
  #nextCallback = 0;
  /** Oldest first. Their ids are taken from those of the callbacks. */
  #forwarded: Forwarded[] = [];
  /** They come after the requests in `frame`. */
  #unsent: Forwarded | undefined;

  constructor(thread: ProtocolHost, replies: ReplyQueue, owner: SessionOwner) {
    super(UNAUTHENTICATED);
    this.#thread = thread;
    this.#replies = replies;
    this.#owner = owner;
    this.writes = new WriteSet(thread.view);
    this.routesToMaster = true;
    thread.pipeline.open(this);
  }

  override get label(): string {
    return this.#owner.label;
  }

  override get mayReadCopies(): boolean {
    return this.#owner.mayReadCopies;
  }

  override describe(nowMs: number): ClientDescription {
    return this.#owner.describe(nowMs);
  }

  override kill(filter: KillFilter): boolean {
    return this.#owner.kill(filter);
  }

  override unblock(unblocking: Unblocking): boolean {
    return this.#owner.unblock(unblocking);
  }

  override commandNameOf(id: number): string | undefined {
    if ((id & CALLBACK) === 0) return this.#replies.recorder.nameAt(id >>> 1);
    return this.#forwardedWith(id)?.commandNameOf(id) ?? this.#callbacks.get(id >>> 1)?.commandName;
  }

  override onWrittenBy(peer: string): void {
    this.writes.addPeer(peer, this.#thread.forwarder?.runOf(peer) ?? NO_RUN_ID);
  }

  override get isIdle(): boolean {
    return this.#replies.length === 0 && !this.#replies.isWithholding;
  }

  get callbackCount(): number {
    return this.#callbacks.size;
  }

  override get memoryBytes(): number {
    return this.pipelineBytes + this.#replies.unsentBytes + this.#owner.memoryBytes;
  }

  override get isBackpressured(): boolean {
    return this.#replies.unsentBytes >= this.#thread.limits.maxBackpressureBytes;
  }

  /**
   * For a command that `isDirectPublish` has accepted, whose reply has this sequence number. The
   * frame must have only messages so far. `submit` must follow in the same task.
   */
  addPublish(parsed: ParsedCommand, sequence: number): void {
    this.#makeRoom(parsed.size);
    encodePublish(frame, parsed, sequence << 1);
  }

  /**
   * Like `addPublish`, for a call that fits and has a valid key. The caller must append the
   * commands to the returned frame. Without a callback, the result is the next reply. `isReadOnly`
   * is for one data command that only reads.
   */
  beginCall(
    { bytes, keyAt: at, keyEnd: end }: Pick<Routed, 'bytes' | 'keyAt' | 'keyEnd'>,
    head: CallOptions,
    isReadOnly: boolean,
    callback?: ResponseCallback,
  ): FrameWriter {
    const { database, callObserver } = this;
    const prefixBytes = needsPrefix(database, bytes, at, end) ? PREFIX_BYTES : 0;
    const keyBytes = prefixBytes + end - at;
    const size = REQUEST_HEADER_BYTES + keyBytes + valueSizeOf(head);
    this.#makeRoom(size, head.isRateCounted);
    const id = callback ? this.#register(callback) : this.#replies.reserve() << 1;
    callObserver?.onCall(id, isReadOnly);
    if (!isReadOnly && (this.prefersLocalReads || !this.writes.coversAll)) {
      const slot = routingSlotOfName(this.#thread.view.unsharded, database, bytes, at, end);
      if (this.prefersLocalReads) this.#unansweredWrites.set(id, slot);
      // Without peers, a call may write to other slots than that of its key.
      this.writes.addSlot(this.#thread.view.hasPeers ? slot : ANY_SLOT);
    }
    this.#uses |= isReadOnly ? USE.READ : USE.WRITE;
    const flags = (callObserver === undefined ? 0 : FLAG_WITH_META) | (head.slots ? FLAG_SLOTS : 0);
    frame.reserve(size);
    const start = frame.extend(REQUEST_HEADER_BYTES + keyBytes);
    const { view } = frame;
    const opcode = isReadOnly ? OP_READ_CALL : OP_CALL;
    writeRequestHeader(view, start, size, id, opcode, flags, keyBytes);
    const keyAt = start + REQUEST_HEADER_BYTES;
    if (prefixBytes !== 0) view.setUint16(keyAt, PREFIX_MARK | (database << 8), true);
    copyInto(frame.bytes, keyAt + prefixBytes, bytes, at, end);
    writeCallHead(frame, head);
    return frame;
  }

  /** Whether a read of the routing slot has to follow a write that has no response yet. */
  isWriting(slot: number): boolean {
    if ((this.#uses & (USE.WRITE << USE.PART_SHIFT)) !== 0) return true;
    if ((this.#uses & USE.WRITE) === 0) return false;
    for (const written of this.#unansweredWrites.values()) if (written === slot) return true;
    return this.#forwarded.some((commands) => commands.isWriting(slot));
  }

  /** Has the core pack the commands that `serve` has listed. Returns the size of the result. */
  packForwarded({ core }: Workspace): number {
    if (this.#nextCallback + MAX_FORWARDED_CALLS > SEQUENCE_MASK) this.#nextCallback = 0;
    return core.packForwarded(((this.#nextCallback + 1) << 1) | CALLBACK, ID_STEP);
  }

  /**
   * Follows `packForwarded`, and returns the id of the first call. `submitIfDue` or `submit` must
   * follow, once the caller has the core's other results: a submission could overwrite them.
   */
  addForwarded(commands: Forwarded, calls: number, uses: number, keysInParts: number): number {
    invariant(this.#unsent === undefined, 'forwarded commands are submitted before further ones');
    const firstId = ((this.#nextCallback + 1) << 1) | CALLBACK;
    this.#nextCallback += calls;
    this.addedRequests = (this.addedRequests + 1) & SEQUENCE_MASK;
    this.#uses |= uses;
    this.keysInParts += keysInParts;
    this.#forwarded.push(commands);
    this.#unsent = commands;
    return firstId;
  }

  /** All of the commands have their replies. */
  removeForwarded(commands: Forwarded, keysInParts: number): void {
    const forwarded = this.#forwarded;
    if (forwarded[0] === commands) forwarded.shift();
    else this.#forwarded = forwarded.filter((other) => other !== commands);
    this.keysInParts -= keysInParts;
    if (this.keysInParts === 0) this.#uses &= USE.READ | USE.WRITE;
  }

  #forwardedWith(id: number): Forwarded | undefined {
    for (const commands of this.#forwarded) if (commands.has(id)) return commands;
    return undefined;
  }

  /** For `W.IN_FLIGHT`. */
  get usesInFlight(): number {
    if (this.#replies.length === 0) this.#uses = 0;
    return this.#uses;
  }

  submitIfDue(): void {
    if (frame.at >= FRAME_BYTES || this.#unsent !== undefined) this.submit();
  }

  /** Returns the size of its request. Throws `ReplyError` if that is too large. */
  checkCallSize(keyBytes: number, head: Omit<CallHead, 'version'>, commands = 1): number {
    const { maxFrameBytes, maxPipelinedBytes } = this.#thread.limits;
    const size = CALL_MARGIN_BYTES + keyBytes + valueSizeOf(head);
    if (size > (commands > 1 ? maxPipelinedBytes : maxFrameBytes))
      throw new ReplyError(COMMAND_TOO_LARGE);
    return size;
  }

  /** Like `addPublish`, for a valid request that fits in a frame. */
  addRequest(request: Omit<Request, 'id'>, callback: ResponseCallback): void {
    this.#makeRoom((request.key?.length ?? 0) + (request.value?.length ?? 0));
    encodeRequest(frame, { ...request, id: this.#register(callback) }, this.database);
  }

  #register(callback: ResponseCallback): number {
    this.#nextCallback = (this.#nextCallback + 1) & SEQUENCE_MASK;
    if (!this.isOpen) callback(undefined);
    else
      this.#callbacks.set(this.#nextCallback, {
        callback,
        commandName: this.#replies.recorder.name,
      });
    return (this.#nextCallback << 1) | CALLBACK;
  }

  #makeRoom(bytes: number, isRateCounted = false): void {
    const isFull = frame.at + bytes > FRAME_BYTES;
    if (isFull || isRateCounted !== isFrameCounted || this.#unsent !== undefined) this.submit();
    this.addedRequests = (this.addedRequests + 1) & SEQUENCE_MASK;
    invariant(frame.at === 0 || frameOwner === this, 'a frame has the requests of one session');
    frameOwner = this;
    isFrameCounted = isRateCounted;
  }

  submit(): void {
    const unsent = this.#unsent;
    this.#unsent = undefined;
    if (frame.at > 0) this.#submitFrame();
    if (this.isOpen) unsent?.submit();
  }

  #submitFrame(): void {
    const { at } = frame;
    invariant(frameOwner === this, 'a session submits only its own requests, and only once');
    frameOwner = undefined;
    try {
      if (this.isOpen) this.#thread.pipeline.submit(this, frame.frame(), isFrameCounted);
    } finally {
      frame.clear(16 * FRAME_BYTES);
    }
    if (this.execution.held) this.memory?.onBuffered(at);
  }

  override deliver(responses: Uint8Array, closeCode: number): boolean {
    const reader = this.#reader;
    const replies = this.#replies;
    reader.reset(responses);
    while (reader.next()) {
      if (this.callObserver !== undefined && !this.#observe(reader)) return false;
      if (reader.status !== STATUS.OK && this.#owner.onFailure(reader.id, reader.status))
        return false;
      if (this.#unansweredWrites.size > 0) this.#unansweredWrites.delete(reader.id);
      const sequence = reader.id >>> 1;
      if (reader.id & CALLBACK) {
        const forwarded = this.#forwardedWith(reader.id);
        if (forwarded === undefined) this.#callBack(sequence, reader);
        else forwarded.onResponse(reader);
        continue;
      }
      const writer = replies.begin(sequence, reader.size);
      if (reader.opcode === OP_PUBLISH) writePublishReply(writer, reader);
      else if (reader.status !== STATUS.OK) writer.write(error(statusErrorText(reader.status)));
      else copyRange(reader.view, reader.bodyAt, reader.bodyEnd, writer);
      replies.commit(sequence, writer, hitsOf(reader), missesOf(reader));
    }
    if (!isShared(responses)) reader.release();
    this.#owner.onProgress();
    if (closeCode !== 0) this.overflow();
    return this.isBackpressured;
  }

  #callBack(sequence: number, response: ResponseReader): void {
    const callback = this.#callbacks.get(sequence)?.callback;
    this.#callbacks.delete(sequence);
    callback?.(response);
  }

  /** Closes the connection and returns false if a peer has sent a malformed list of keys. */
  #observe(response: ResponseReader): boolean {
    try {
      this.callObserver?.onResponse(response);
      return true;
    } catch (thrown) {
      if (!(thrown instanceof ProtocolError)) throw thrown;
      this.#owner.destroy();
      return false;
    }
  }

  override resumeIfWritable(): void {
    if (this.isPaused && !this.isBackpressured) this.#thread.pipeline.resume(this);
  }

  override overflow(): void {
    if (this.isOpen) this.#thread.count('closedPipelined');
    this.#owner.destroy();
  }

  close(): void {
    this.#thread.pipeline.close(this);
    const callbacks = [...this.#callbacks.values()];
    this.#callbacks.clear();
    for (const { callback } of callbacks) callback(undefined);
  }
}
