/** The pipeline session of a RESP connection: batches requests and turns responses into replies. */

import { copyInto } from '../../base/byteRanges.js';
import { needsPrefix, PREFIX_BYTES, PREFIX_MARK } from '../../base/databases.js';
import { type KillFilter, Session } from '../../pipeline/session.js';
import { isShared } from '../../protocol/bytes.js';
import type { ClientDescription } from '../../protocol/diagnostics.js';
import { ProtocolError } from '../../protocol/errors.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { encodeRequest, type Request } from '../../protocol/request.js';
import {
  type ArgumentRanges,
  beginRequest,
  endRequest,
  lengthOf,
  spanOf,
} from '../../protocol/resp/argumentRanges.js';
import {
  type Call,
  type CallHead,
  commandsSizeOf,
  hitsOf,
  missesOf,
  NOT_WATCHING,
  valueSizeOf,
  writeCallHead,
  writeCommand,
  writeCommands,
} from '../../protocol/resp/call.js';
import { ReplyError } from '../../protocol/resp/reply.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import {
  FLAG_WITH_META,
  ID_AT,
  OP_CALL,
  OP_PUBLISH,
  OP_SET,
  REQUEST_DEADLINE_AT,
  REQUEST_FLAGS_AT,
  REQUEST_HEADER_BYTES,
  REQUEST_OPCODE_AT,
  SIZE_AT,
} from '../../protocol/wire.js';
import { appendKeyRequest, type MultiKeyCommand } from '../../redis/datatypes/multiKeyCommands.js';
import { UNAUTHENTICATED } from '../../security/principal.js';
import type { ProtocolHost } from '../ports/protocolServer.js';
import type { CommandParser } from './commandParser.js';
import { encodePublish, writePublishReply } from './directPublish.js';
import type { NativeCommand, NativeRequest } from './nativeCommands.js';
import { REPLY_KIND, REPLY_KIND_BITS, writeNativeReply } from './nativeReplies.js';
import { type ReplyQueue, SEQUENCE_MASK } from './replyQueue.js';

/** Gets a response that is valid during the call, or undefined if the session has closed. */
export type ResponseCallback = (response: ResponseReader | undefined) => void;

/** Gets the responses to the requests of one command. */
export interface PartCollector {
  /** `n` is the argument of the request's first key. Returns true after the last response. */
  collect(n: number, response: ResponseReader): boolean;
}

/** A range of request ids, one for each argument of a command. */
interface Parts {
  readonly collector: PartCollector;
  readonly commandName: string;
  readonly first: number;
  readonly count: number;
}

export interface SessionOwner {
  readonly label: string;
  /** The input that it buffers. */
  readonly memoryBytes: number;
  describe(nowMs: number): ClientDescription;
  kill(filter: KillFilter): boolean;
  /** Replies were added, or the session may take requests again. Must not submit any. */
  onProgress(): void;
  destroy(): void;
}

/** Sees a session's CALLs, which then ask for the list of their writes. */
export interface CallObserver {
  onCall(id: number): void;
  /** Gets every response first, and removes the list from its body. */
  onResponse(response: ResponseReader): void;
}

export const COMMAND_TOO_LARGE = 'ERR the command or transaction exceeds the size limit';

/** A frame is submitted before it exceeds this size, unless it has a single request. */
const FRAME_BYTES = 64 * 1024;
/** Room for a request's header and for what the pipeline adds to a CALL. */
const CALL_MARGIN_BYTES = 1024;
// V8 folds the constants of this module, but loads and checks an imported one at each use.
const KIND_BITS = REPLY_KIND_BITS;
const KIND_MASK = (1 << KIND_BITS) - 1;
const { callback: CALLBACK, part: PART, encoded: ENCODED } = REPLY_KIND;
const { NOT_FOUND } = STATUS;
const [SET, LAST_RESULT] = [OP_SET, FIRST_ERROR - 1];

/** For a native request. SET reads its key only with options that are not translated. */
const hasFoundKey = ({ opcode, status }: ResponseReader): boolean =>
  opcode !== SET && status !== NOT_FOUND && status <= LAST_RESULT;
const hasMissedKey = ({ opcode, status }: ResponseReader): boolean =>
  opcode !== SET && status === NOT_FOUND;

const partId = ({ first }: Parts, n: number): number =>
  (((first + n) & SEQUENCE_MASK) << KIND_BITS) | PART;

/** Shared by a thread's sessions. Each submits its requests before another one adds any. */
const frame = new FrameWriter(2 * FRAME_BYTES);

/** An upper bound on the size of a CALL's request. */
const requestSizeOf = (keyBytes: number, head: Omit<CallHead, 'version'>): number =>
  CALL_MARGIN_BYTES + keyBytes + valueSizeOf(head);

export class RespSession extends Session {
  /** The database of the requests that are added. */
  database = 0;
  callObserver: CallObserver | undefined;
  readonly #thread: ProtocolHost;
  readonly #replies: ReplyQueue;
  readonly #owner: SessionOwner;
  readonly #reader = new ResponseReader();
  readonly #callbacks = new Map<number, { callback: ResponseCallback; commandName: string }>();
  #nextCallback = 0;
  /** The oldest first, which is about the order of their responses. */
  readonly #openParts: Parts[] = [];
  #nextPart = 0;
  #partCount = 0;

  constructor(thread: ProtocolHost, replies: ReplyQueue, owner: SessionOwner) {
    super(UNAUTHENTICATED);
    this.#thread = thread;
    this.#replies = replies;
    this.#owner = owner;
    this.routesToMaster = true;
    thread.pipeline.open(this);
  }

  override get label(): string {
    return this.#owner.label;
  }

  override describe(nowMs: number): ClientDescription {
    return this.#owner.describe(nowMs);
  }

  override kill(filter: KillFilter): boolean {
    return this.#owner.kill(filter);
  }

  override commandNameOf(id: number): string | undefined {
    const [kind, sequence] = [id & KIND_MASK, id >>> KIND_BITS];
    if (kind === CALLBACK) return this.#callbacks.get(sequence)?.commandName;
    if (kind !== PART) return this.#replies.recorder.nameAt(sequence);
    const hasPart = ({ first, count }: Parts) => ((sequence - first) & SEQUENCE_MASK) < count;
    return this.#openParts.find(hasPart)?.commandName;
  }

  override get isIdle(): boolean {
    return this.#replies.length === 0;
  }

  get callbackCount(): number {
    return this.#callbacks.size + this.#partCount;
  }

  override get memoryBytes(): number {
    return this.pipelineBytes + this.#replies.unsentBytes + this.#owner.memoryBytes;
  }

  override get isBackpressured(): boolean {
    return this.#replies.unsentBytes >= this.#thread.limits.maxBackpressureBytes;
  }

  /** Adds the request, if this form is translated. `submit` must follow in the same task. */
  addNative(request: NativeRequest, args: ArgumentRanges, command: NativeCommand): boolean {
    this.#makeRoom(spanOf(args));
    const start = frame.at;
    if (!request.encode(frame, args, command, this.database)) return false;
    endRequest(frame, start, (this.#replies.reserve() << KIND_BITS) | request.replyKind);
    return true;
  }

  /** Prepares for the requests of a command with `count` arguments. */
  openParts(collector: PartCollector, count: number): Parts {
    const parts = {
      collector,
      commandName: this.#replies.recorder.name,
      first: this.#nextPart,
      count,
    };
    this.#nextPart = (this.#nextPart + count) & SEQUENCE_MASK;
    this.#partCount += count;
    this.#openParts.push(parts);
    return parts;
  }

  /** Like `addNative`, for the key that is argument `n`. */
  addKeyPart(parts: Parts, command: MultiKeyCommand, args: ArgumentRanges, n: number): void {
    this.#makeRoom(lengthOf(args, n) + lengthOf(args, n + command.step - 1));
    appendKeyRequest(frame, partId(parts, n), command, this.database, args, n);
  }

  /** Like `addKeyPart`, with a CALL for the keys of `args`, of which the first is argument `n`. */
  addCallPart(parts: Parts, args: ArgumentRanges, n: number): void {
    this.#makeRoom(spanOf(args));
    const start = frame.at;
    beginRequest(frame, OP_CALL, 0, 0, this.database, args, 1);
    writeCallHead(frame, { version: this.#replies.version, watched: NOT_WATCHING });
    writeCommand(frame, args, []);
    endRequest(frame, start, partId(parts, n));
  }

  #collectPart(part: number, response: ResponseReader): void {
    const open = this.#openParts;
    for (let at = 0; at < open.length; at++) {
      const { collector, first, count } = open[at] as Parts;
      const n = (part - first) & SEQUENCE_MASK;
      if (n >= count) continue;
      if (!collector.collect(n, response)) return;
      open.splice(at, 1);
      this.#partCount -= count;
      return;
    }
  }

  /** Like `addNative`, for a command that `isDirectPublish` has accepted. */
  addPublish(parser: CommandParser): void {
    this.#makeRoom(spanOf(parser));
    encodePublish(frame, parser, (this.#replies.reserve() << KIND_BITS) | REPLY_KIND.integer);
  }

  /** Like `addNative`. Without a callback, the result is the next reply. Throws `ReplyError`. */
  addCall(
    key: Uint8Array,
    { version, watched, commands }: Call,
    callback?: ResponseCallback,
  ): void {
    const head = { version, watched, commandBytes: commandsSizeOf(commands) };
    this.checkCallSize(key.length, head);
    writeCommands(this.beginCall(key, 0, key.length, head, callback), commands);
  }

  /**
   * Like `addCall`, for a call that fits and has the valid key `bytes[at, end)`. The caller must
   * append the commands to the returned frame.
   */
  beginCall(
    bytes: Uint8Array,
    at: number,
    end: number,
    head: CallHead,
    callback?: ResponseCallback,
  ): FrameWriter {
    const { database, callObserver } = this;
    const prefixBytes = needsPrefix(database, bytes, at, end) ? PREFIX_BYTES : 0;
    const keyBytes = prefixBytes + end - at;
    const size = REQUEST_HEADER_BYTES + keyBytes + valueSizeOf(head);
    this.#makeRoom(size);
    const id = callback
      ? this.#register(callback)
      : (this.#replies.reserve() << REPLY_KIND_BITS) | REPLY_KIND.encoded;
    callObserver?.onCall(id);
    const flags = callObserver === undefined ? 0 : FLAG_WITH_META;
    frame.reserve(size);
    const start = frame.extend(REQUEST_HEADER_BYTES + keyBytes);
    const { view } = frame;
    view.setInt32(start + SIZE_AT, size, true);
    view.setInt32(start + ID_AT, id, true);
    view.setInt32(start + REQUEST_OPCODE_AT, OP_CALL, true);
    view.setInt32(start + REQUEST_FLAGS_AT, flags | (keyBytes << 16), true);
    view.setInt32(start + REQUEST_DEADLINE_AT, 0, true);
    const keyAt = start + REQUEST_HEADER_BYTES;
    if (prefixBytes !== 0) view.setUint16(keyAt, PREFIX_MARK | (database << 8), true);
    copyInto(frame.bytes, keyAt + prefixBytes, bytes, at, end);
    writeCallHead(frame, head);
    return frame;
  }

  fitsCall(keyBytes: number, head: Omit<CallHead, 'version'>): boolean {
    return requestSizeOf(keyBytes, head) <= this.#thread.limits.maxFrameBytes;
  }

  /** Returns the size of its request. Throws `ReplyError` if that is too large. */
  checkCallSize(keyBytes: number, head: Omit<CallHead, 'version'>): number {
    if (!this.fitsCall(keyBytes, head)) throw new ReplyError(COMMAND_TOO_LARGE);
    return requestSizeOf(keyBytes, head);
  }

  /** Like `addNative`, for a valid request that fits in a frame. */
  addRequest(request: Omit<Request, 'id'>, callback: ResponseCallback): void {
    this.#makeRoom((request.key?.length ?? 0) + (request.value?.length ?? 0));
    encodeRequest(frame, { ...request, id: this.#register(callback) }, this.database);
  }

  #register(callback: ResponseCallback): number {
    this.#nextCallback = (this.#nextCallback + 1) & SEQUENCE_MASK;
    if (this.slot < 0) callback(undefined);
    else
      this.#callbacks.set(this.#nextCallback, {
        callback,
        commandName: this.#replies.recorder.name,
      });
    return (this.#nextCallback << REPLY_KIND_BITS) | REPLY_KIND.callback;
  }

  #makeRoom(bytes: number): void {
    if (frame.at + bytes > FRAME_BYTES) this.submit();
  }

  submit(): void {
    const { at } = frame;
    if (at === 0) return;
    try {
      if (this.slot >= 0) this.#thread.pipeline.submit(this, frame.frame());
    } finally {
      frame.clear(16 * FRAME_BYTES);
    }
    if (this.held) this.memory?.onBuffered(at);
  }

  override deliver(responses: Uint8Array, closeCode: number): boolean {
    const reader = this.#reader;
    const replies = this.#replies;
    const { limits } = this.#thread;
    reader.reset(responses);
    while (reader.next()) {
      if (this.callObserver !== undefined && !this.#observe(reader)) return false;
      const kind = reader.id & KIND_MASK;
      const sequence = reader.id >>> KIND_BITS;
      if (kind === PART) {
        this.#collectPart(sequence, reader);
        continue;
      }
      if (kind === CALLBACK) {
        const callback = this.#callbacks.get(sequence)?.callback;
        this.#callbacks.delete(sequence);
        callback?.(reader);
        continue;
      }
      const writer = replies.begin(sequence);
      if (reader.opcode === OP_PUBLISH) writePublishReply(writer, reader);
      else writeNativeReply(writer, kind, reader, limits.maxValueBytes);
      const isCall = kind === ENCODED;
      const hits = isCall ? hitsOf(reader) : Number(hasFoundKey(reader));
      const misses = isCall ? missesOf(reader) : Number(hasMissedKey(reader));
      replies.commit(sequence, writer, hits, misses);
    }
    if (!isShared(responses)) reader.release();
    this.#owner.onProgress();
    if (closeCode !== 0) this.overflow();
    return this.isBackpressured;
  }

  /** Closes the connection and returns false if a peer has sent a malformed list of writes. */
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
    if (this.paused && !this.isBackpressured) this.#thread.pipeline.resume(this);
  }

  override overflow(): void {
    if (this.slot >= 0) this.#thread.count('closedPipelined');
    this.#owner.destroy();
  }

  close(): void {
    this.#thread.pipeline.close(this);
    const callbacks = [...this.#callbacks.values()];
    this.#callbacks.clear();
    for (const { callback } of callbacks) callback(undefined);
  }
}
