/**
 * The commands that one `serve` has left to other nodes. The core has encoded their calls and
 * sorted them by peer (`assembly/redis/forwardList.ts`), so each peer's are submitted at once.
 *
 * One buffer has the core's result, the replies of the commands that it has run in between, and
 * then the replies of peers that have come before their turn. Each forwarded command has a place in
 * the reply queue, which also takes the local replies up to the next one.
 */
import { microtasks } from '../../base/coalesce.js';
import { maxUnreadBytes } from '../../pipeline/sessions/limits.js';
import { copyBytes } from '../../protocol/bytes.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { valueOffsetOf } from '../../protocol/requestReader.js';
import { CallReader, hitsOf, missesOf } from '../../protocol/resp/call.js';
import { error, OK } from '../../protocol/resp/reply.js';
import { integerAt, replyEnd } from '../../protocol/resp/replyBounds.js';
import { copyRange, type ReplyWriter } from '../../protocol/resp/replyWriter.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { OP_CALL, REQUEST_OPCODE_AT } from '../../protocol/wire.js';
import type { Member } from '../../topology/topology.js';
import { ROWS } from '../engine/commandTable.js';
import type { Routes } from '../engine/engine.js';
import type { KeyspaceCommand } from '../engine/redisCommand.js';
import { constant } from '../engine/tableCore.js';
import { appendReply, type Workspace } from '../engine/workspace.js';
import type { ConnectionState } from './connectionState.js';
import { errorTextOf, mayHaveRun, statusErrorText } from './errorReplies.js';
import { type KeyedCommand, ParsedCommand } from './parsedCommand.js';
import type { RecordedCommand } from './recordedCommand.js';
import { largeWriters, SEQUENCE_MASK } from './replyQueue.js';
import { type Forwarded, ID_STEP } from './respSession.js';
import { JOINS, partialErrorText, REPLY_TOO_LARGE, runSplit } from './splitBatch.js';

/** The offsets in the core's `Packed`, which `assembly/redis/forwardLayout.ts` describes. */
const CALLS_AT = constant('PACKED_CALLS_AT');
const PEER_ENDS_AT = constant('PACKED_PEER_ENDS_AT');
const KEY_PEERS_AT = constant('PACKED_KEY_PEERS_AT');
const REQUESTS_AT = constant('PACKED_REQUESTS_AT');
const USES = constant('PACKED_USES');
const KEYS_IN_PARTS = constant('PACKED_KEYS_IN_PARTS');
const FIRST_LISTED = constant('PACKED_HEADER_BYTES');

/** The offsets in a `Listed`. */
const ROW = constant('LISTED_ROW');
const REQUESTS_END = constant('LISTED_REQUESTS_END');
const KEYS = constant('LISTED_KEYS');
const SLOT = constant('LISTED_SLOT');
const REPLY_AT = constant('LISTED_REPLY_AT');
const REPLY_END = constant('LISTED_REPLY_END');
const HITS = constant('LISTED_HITS');
const MISSES = constant('LISTED_MISSES');
const KEY_AT = constant('LISTED_KEY_AT');
const KEY_LENGTH = constant('LISTED_KEY_LENGTH');
const FIRST_CALL = constant('LISTED_FIRST_CALL');
/** Counts down with the responses, and is `WRITTEN` once the reply queue has the reply. */
const CALLS = constant('LISTED_CALLS');
const PEER_REPLY_BYTES = constant('LISTED_PEER_REPLY_BYTES');
const LISTED_BYTES = constant('LISTED_BYTES');
const WRITTEN = -1;

/** The offsets in a `PackedCall`. The range of its request is replaced by that of its reply. */
const LISTED_AT = constant('PACKED_CALL_LISTED_AT');
const PEER = constant('PACKED_CALL_PEER');
const AT = constant('PACKED_CALL_AT');
const END = constant('PACKED_CALL_END');
const CALL_BYTES = constant('PACKED_CALL_BYTES');

/** The peer number of a key that is here, and of a command whose peer the core has not numbered. */
const NO_PEER = 0;
const ERROR_MARK = '-'.charCodeAt(0);
const LF = 0x0a;
/** A larger reply waits in the reply queue, which limits the memory of early replies. */
const MAX_KEPT_BYTES = 1024;
/** Beyond this size of the buffer, the reply to a part gets its own, which its join frees. */
const MAX_SHARED_BYTES = 128 * 1024;
const KEEP_BYTES = 32 * 1024;
const MAX_SPARE_BYTES = 1024 * 1024;

/** Shared by a thread's connections. */
const spare: FrameWriter[] = [];
let spareBytes = 0;
/** During a join, by the number of a peer: the buffer of its reply, and the next value there. */
const sources = new Array<FrameWriter | undefined>(256).fill(undefined);
const cursors = new Int32Array(256);

function takeSpare(): FrameWriter {
  const data = spare.pop();
  spareBytes -= data?.bytes.length ?? 0;
  return data ?? new FrameWriter();
}

function returnSpare(data: FrameWriter): void {
  data.clear(KEEP_BYTES);
  if (spareBytes + data.bytes.length > MAX_SPARE_BYTES) return;
  spareBytes += data.bytes.length;
  spare.push(data);
}

/** The first error of a split command's parts, and the number that have certainly not run. */
interface Failure {
  readonly text: string;
  refusals: number;
}

export class ForwardedCommands implements Forwarded {
  readonly #client: ConnectionState;
  readonly #routes: Routes | undefined;
  readonly #data: FrameWriter;
  /** The same, if it is from `largeWriters`. */
  readonly #large: ReplyWriter | undefined;
  #firstId = 0;
  #calls = 0;
  #firstSequence = 0;
  /** The end of the `Listed`, and the first whose turn has not come. */
  #listEnd = 0;
  #next = FIRST_LISTED;
  /** The peers of the keys of the next split command. */
  #keyPeersAt = 0;
  /** Turns an offset in the outbox into one in the buffer. */
  #localOffset = 0;
  readonly #servedBytes: number;
  /** Its share of the reply queue's `forwardedBytes`. */
  #heldBytes = 0;
  /** By the offset of the `PackedCall`; see `MAX_SHARED_BYTES`. */
  #ownBuffers: Map<number, FrameWriter> | undefined;
  /** By the offset of the `Listed`. */
  #failures: Map<number, Failure> | undefined;

  /**
   * Follows a `serve` that has listed commands, and has put `servedBytes` of replies in the outbox.
   * Without the core's `routes`, the pipeline routes each call. `take` must follow.
   */
  constructor(
    client: ConnectionState,
    routes: Routes | undefined,
    workspace: Workspace,
    servedBytes: number,
  ) {
    const packedBytes = client.session.packForwarded(workspace);
    const bytes = packedBytes + servedBytes;
    this.#client = client;
    this.#routes = routes;
    this.#servedBytes = servedBytes;
    this.#large = bytes > KEEP_BYTES ? largeWriters.take(bytes) : undefined;
    this.#data = this.#large ?? takeSpare();
    appendReply(this.#data, workspace.packed, workspace.packedView, packedBytes);
  }

  #word(at: number): number {
    return this.#data.view.getInt32(at, true);
  }

  #setWord(at: number, value: number): void {
    this.#data.view.setInt32(at, value, true);
  }

  #add(at: number, value: number): void {
    this.#setWord(at, this.#word(at) + value);
  }

  /** Returns whether the local part of a command may have written. */
  take(workspace: Workspace): boolean {
    const { session, replies } = this.#client;
    const data = this.#data;
    const localAt = this.#word(FIRST_LISTED + REPLY_AT);
    this.#localOffset = data.at - localAt;
    appendReply(data, workspace.outbox, workspace.outboxView, this.#servedBytes, localAt);
    this.#listEnd = this.#word(CALLS_AT);
    this.#keyPeersAt = this.#word(KEY_PEERS_AT);
    this.#calls = (this.#word(PEER_ENDS_AT) - this.#listEnd) / CALL_BYTES;
    const keysInParts = this.#word(KEYS_IN_PARTS);
    this.#firstId = session.addForwarded(this, this.#calls, this.#word(USES), keysInParts);
    // The record of the served commands needs its place before another command begins.
    if (localAt > 0 || replies.recorder.hasUnplacedServed)
      replies.putServedStart(workspace, localAt);
    let hasWritten = false;
    for (let listed = FIRST_LISTED; listed < this.#listEnd; listed += LISTED_BYTES) {
      this.#begin(workspace, listed);
      hasWritten ||= this.#hasLocalPart(listed) && this.#isWrite(listed);
    }
    this.#hold(data.at);
    return hasWritten;
  }

  #begin(workspace: Workspace, listed: number): void {
    const { replies, database, host } = this.#client;
    const { recorder } = replies;
    const isFirst = listed === FIRST_LISTED;
    const start = isFirst ? 0 : this.#word(listed - LISTED_BYTES + REQUESTS_END);
    const recorded = host.commandSeries.ofRow[this.#word(listed + ROW)] as RecordedCommand;
    recorder.begin(recorded, database);
    const candidate = recorder.offer(recorded, this.#word(listed + REQUESTS_END) - start);
    if (candidate !== undefined) {
      const keyAt = (this.#word(listed + KEY_AT) - workspace.inputAt) | 0;
      candidate.keepKey(database, workspace.input, keyAt, keyAt + this.#word(listed + KEY_LENGTH));
    }
    const sequence = replies.reserve();
    if (isFirst) this.#firstSequence = sequence;
    this.#setWord(listed + PEER_REPLY_BYTES, 0);
  }

  /** Only while its first call has no response. */
  #isWrite(listed: number): boolean {
    const requestAt = this.#word(this.#word(listed + FIRST_CALL) + AT);
    return this.#data.bytes[requestAt + REQUEST_OPCODE_AT] === OP_CALL;
  }

  isWriting(slot: number): boolean {
    for (let listed = this.#next; listed < this.#listEnd; listed += LISTED_BYTES) {
      const isInFlight = this.#word(listed + KEYS) === 0 && this.#word(listed + CALLS) > 0;
      if (isInFlight && this.#word(listed + SLOT) === slot && this.#isWrite(listed)) return true;
    }
    return false;
  }

  #hasLocalPart(listed: number): boolean {
    return this.#word(listed + REPLY_END) > this.#word(listed + REPLY_AT);
  }

  #hold(bytes: number): void {
    this.#heldBytes += bytes;
    this.#client.replies.forwardedBytes += bytes;
    this.#client.session.memory?.onBuffered(bytes);
  }

  submit(): void {
    const { session, host } = this.#client;
    const { pipeline } = host.thread;
    const { bytes, view } = this.#data;
    const routes = this.#routes;
    const endsAt = this.#word(PEER_ENDS_AT);
    const end = view.getInt32(this.#word(KEY_PEERS_AT) - 4, true);
    for (let peer = 0, at = this.#word(REQUESTS_AT); at < end && session.isOpen; peer++) {
      const start = at;
      at = view.getInt32(endsAt + 4 * peer, true);
      if (at === start) continue;
      const frame = bytes.subarray(start, at);
      if (peer === NO_PEER || routes === undefined) pipeline.submit(session, frame);
      else
        pipeline.submitForPeer(session, frame, routes.peers[peer - 1] as Member, routes.generation);
    }
  }

  has(id: number): boolean {
    return id >= this.#firstId && id < this.#firstId + this.#calls * ID_STEP;
  }

  #callOf(id: number): number {
    return this.#listEnd + (id - this.#firstId) * (CALL_BYTES / ID_STEP);
  }

  #commandOf(listed: number): KeyspaceCommand {
    return ROWS[this.#word(listed + ROW)] as KeyspaceCommand;
  }

  #sequenceOf(listed: number): number {
    return (this.#firstSequence + (((listed - FIRST_LISTED) / LISTED_BYTES) | 0)) & SEQUENCE_MASK;
  }

  commandNameOf(id: number): string {
    const listed = this.#word(this.#callOf(id) + LISTED_AT);
    return this.#client.replies.recorder.nameAt(this.#sequenceOf(listed));
  }

  onResponse(response: ResponseReader): void {
    const call = this.#callOf(response.id);
    const listed = this.#word(call + LISTED_AT);
    const isOk = response.status === STATUS.OK;
    if (this.#word(listed + KEYS) > 0) this.#onPartResponse(listed, call, response);
    else if (isOk && listed !== this.#next && response.size <= MAX_KEPT_BYTES) {
      this.#keepResponse(listed, call, response, this.#data);
      this.#setWord(listed + CALLS, 0);
    } else {
      const writer = this.#beginReply(listed, response.size);
      if (isOk) copyRange(response.view, response.bodyAt, response.bodyEnd, writer);
      else writer.write(error(statusErrorText(response.status)));
      this.#commit(listed, writer, hitsOf(response), missesOf(response));
      this.#advance();
    }
  }

  #keepResponse(listed: number, call: number, response: ResponseReader, to: FrameWriter): void {
    const { view, bodyAt, bodyEnd } = response;
    copyRange(view, bodyAt, bodyEnd, to);
    this.#keepReply(listed, call, to.at, bodyEnd - bodyAt, hitsOf(response), missesOf(response));
  }

  /** The reply has `bytes`, and ends at `end` in its buffer. */
  #keepReply(
    listed: number,
    call: number,
    end: number,
    bytes: number,
    hits: number,
    misses: number,
  ) {
    this.#setWord(call + AT, end - bytes);
    this.#setWord(call + END, end);
    this.#add(listed + HITS, hits);
    this.#add(listed + MISSES, misses);
    this.#hold(bytes);
  }

  /** The end of the replies that `serve` has written before the next listed command. */
  #servedEnd(listed: number): number {
    const next = listed + LISTED_BYTES;
    return next < this.#listEnd ? this.#word(next + REPLY_AT) : this.#servedBytes;
  }

  /** The peers' replies to the command have at most `peerBytes`. */
  #beginReply(listed: number, peerBytes: number): ReplyWriter {
    const localBytes = this.#servedEnd(listed) - this.#word(listed + REPLY_AT);
    return this.#client.replies.begin(this.#sequenceOf(listed), peerBytes + localBytes);
  }

  /** Follows the command's reply with those of the commands that `serve` has run after it. */
  #commit(listed: number, writer: ReplyWriter, hits: number, misses: number): void {
    const at = this.#word(listed + REPLY_END);
    const end = this.#servedEnd(listed);
    if (end > at)
      copyRange(this.#data.view, this.#localOffset + at, this.#localOffset + end, writer);
    this.#setWord(listed + CALLS, WRITTEN);
    this.#client.replies.commit(this.#sequenceOf(listed), writer, hits, misses);
  }

  /** Writes the replies whose turn has come. */
  #advance(): void {
    for (; this.#next < this.#listEnd; this.#next += LISTED_BYTES) {
      const listed = this.#next;
      const unanswered = this.#word(listed + CALLS);
      if (unanswered > 0) return;
      if (unanswered === WRITTEN) continue;
      const writer = this.#beginReply(
        listed,
        this.#word(listed + PEER_REPLY_BYTES) + MAX_KEPT_BYTES,
      );
      const call = this.#word(listed + FIRST_CALL);
      if (this.#word(listed + KEYS) > 0) this.#join(listed, writer);
      else copyRange(this.#data.view, this.#word(call + AT), this.#word(call + END), writer);
      this.#commit(listed, writer, this.#word(listed + HITS), this.#word(listed + MISSES));
    }
    this.#client.session.removeForwarded(this, this.#word(KEYS_IN_PARTS));
    this.#client.replies.forwardedBytes -= this.#heldBytes;
    if (this.#large === undefined) returnSpare(this.#data);
    else largeWriters.release(this.#large);
  }

  #onPartResponse(listed: number, call: number, response: ResponseReader): void {
    const { status } = response;
    if (status === STATUS.UNAVAILABLE || status === STATUS.NOT_MASTER) {
      // The pipeline must not be entered from a delivery.
      microtasks.soon(() => void this.#repeatPart(listed, call));
      return;
    }
    if (status !== STATUS.OK) this.#fail(listed, statusErrorText(status), !mayHaveRun(status));
    else if (this.#hasRoom(listed, response.size)) {
      this.#keepResponse(listed, call, response, this.#bufferFor(call, response.size));
      this.#checkReply(listed, call);
    }
    this.#settlePart(listed);
  }

  #fail(listed: number, text: string, isRefusal: boolean): void {
    this.#failures ??= new Map();
    const failure = this.#failures.get(listed) ?? { text, refusals: 0 };
    this.#failures.set(listed, failure);
    if (isRefusal) failure.refusals++;
  }

  #hasRoom(listed: number, bytes: number): boolean {
    const localBytes = this.#word(listed + REPLY_END) - this.#word(listed + REPLY_AT);
    const maxBytes = maxUnreadBytes(this.#client.host.thread.limits);
    const hasRoom = localBytes + this.#word(listed + PEER_REPLY_BYTES) + bytes <= maxBytes;
    if (hasRoom) this.#add(listed + PEER_REPLY_BYTES, bytes);
    else this.#fail(listed, REPLY_TOO_LARGE, false);
    return hasRoom;
  }

  #bufferFor(call: number, bytes: number): FrameWriter {
    if (this.#data.at + bytes <= MAX_SHARED_BYTES) return this.#data;
    const buffer = new FrameWriter(bytes);
    this.#ownBuffers ??= new Map();
    this.#ownBuffers.set(call, buffer);
    return buffer;
  }

  #bufferOf(call: number): FrameWriter {
    return this.#ownBuffers?.get(call) ?? this.#data;
  }

  #freeOwnBuffer(call: number): void {
    const bytes = this.#ownBuffers?.get(call)?.at ?? 0;
    this.#ownBuffers?.delete(call);
    this.#heldBytes -= bytes;
    this.#client.replies.forwardedBytes -= bytes;
  }

  #checkReply(listed: number, call: number): void {
    const { bytes } = this.#bufferOf(call);
    const at = this.#word(call + AT);
    if (bytes[at] !== ERROR_MARK) return;
    const text = Buffer.from(bytes.subarray(at + 1, this.#word(call + END) - 2)).toString();
    this.#fail(listed, text, false);
  }

  #settlePart(listed: number): void {
    this.#add(listed + CALLS, -1);
    if (listed === this.#next) this.#advance();
  }

  /** A part is repeated slot by slot if it was refused. */
  async #repeatPart(listed: number, call: number): Promise<void> {
    const client = this.#client;
    const data = this.#data;
    const valueAt = valueOffsetOf(data.bytes, this.#word(call + AT));
    const reader = new CallReader(data.bytes, valueAt, this.#word(call + END));
    reader.next();
    const words = copyBytes(reader.bytes, reader.commandAt, reader.commandEnd);
    const command = this.#commandOf(listed);
    const parsed = new ParsedCommand();
    parsed.reset(words, 0, words.length);
    parsed.command = command;
    parsed.count = parsed.read().count;
    try {
      const { bytes, lookups } = await runSplit(client, command.name, [parsed as KeyedCommand]);
      if (this.#hasRoom(listed, bytes.length)) {
        const buffer = this.#bufferFor(call, bytes.length);
        buffer.data(bytes);
        this.#keepReply(
          listed,
          call,
          buffer.at,
          bytes.length,
          lookups?.hits ?? 0,
          lookups?.misses ?? 0,
        );
        this.#checkReply(listed, call);
      }
    } catch (thrown) {
      this.#fail(listed, errorTextOf(thrown), true);
    }
    this.#settlePart(listed);
    client.onProgress();
  }

  /** Writes the reply of a split command from those of its parts. */
  #join(listed: number, writer: ReplyWriter): void {
    const { name, category } = this.#commandOf(listed);
    const next = listed + LISTED_BYTES;
    const firstCall = this.#word(listed + FIRST_CALL);
    const callsEnd = this.#word(next < this.#listEnd ? next + FIRST_CALL : PEER_ENDS_AT);
    const hasLocalPart = this.#hasLocalPart(listed);
    const localAt = this.#localOffset + this.#word(listed + REPLY_AT);
    const keys = this.#word(listed + KEYS);
    const keyPeersAt = this.#keyPeersAt;
    const failure = this.#failures?.get(listed);
    const join = JOINS.get(name);
    this.#keyPeersAt += keys;
    if (failure !== undefined) {
      const isRefused = !hasLocalPart && failure.refusals === (callsEnd - firstCall) / CALL_BYTES;
      const hasChangedNothing = category === 'read' || isRefused;
      writer.write(error(hasChangedNothing ? failure.text : partialErrorText(name, failure.text)));
    } else if (join === 'ok') writer.write(OK);
    else if (join === 'sum') {
      let sum = hasLocalPart ? integerAt(this.#data.bytes, localAt) : 0;
      for (let call = firstCall; call < callsEnd; call += CALL_BYTES)
        sum += integerAt(this.#bufferOf(call).bytes, this.#word(call + AT));
      writer.integer(sum);
    } else {
      if (hasLocalPart) openValues(NO_PEER, this.#data, localAt);
      for (let call = firstCall; call < callsEnd; call += CALL_BYTES)
        openValues(this.#word(call + PEER), this.#bufferOf(call), this.#word(call + AT));
      joinValues(this.#data.bytes, keyPeersAt, keys, writer);
    }
    sources[NO_PEER] = undefined;
    for (let call = firstCall; call < callsEnd; call += CALL_BYTES) {
      sources[this.#word(call + PEER)] = undefined;
      if (this.#ownBuffers !== undefined) this.#freeOwnBuffer(call);
    }
  }
}

/** Points a peer's cursor at the first element of the array reply at `start`. */
function openValues(peer: number, source: FrameWriter, start: number): void {
  const { bytes } = source;
  let at = start;
  while (bytes[at++] !== LF && at < bytes.length);
  sources[peer] = source;
  cursors[peer] = at;
}

/** `peers` has the number of each key's peer, from `from` on. */
function joinValues(peers: Uint8Array, from: number, keys: number, writer: ReplyWriter): void {
  writer.arrayHeader(keys);
  for (let key = from; key < from + keys; key++) {
    const peer = peers[key] as number;
    const { bytes, view } = sources[peer] as FrameWriter;
    const at = cursors[peer] as number;
    const end = replyEnd(bytes, at);
    cursors[peer] = end;
    copyRange(view, at, end, writer);
  }
}
