/**
 * Sends the replies of one connection in the order of its commands. Each command takes a sequence
 * number. A reply is encoded straight into the output if it is the next one, and is otherwise kept
 * until the replies before it have been written. A large reply is written from a buffer of its own.
 */

import type { Socket } from 'node:net';
import { coalesce, microtasks } from '../../base/coalesce.js';
import { IdTable } from '../../base/idTable.js';
import { invariant } from '../../base/invariant.js';
import type { Timer, Timers } from '../../base/timers.js';
import { COUNTER, increment, type ThreadCounters } from '../../pipeline/sharedState.js';
import { viewOf } from '../../protocol/bytes.js';
import type { RespVersion } from '../../protocol/resp/reply.js';
import { copyRange, ReplyWriter } from '../../protocol/resp/replyWriter.js';
import { WriterPool } from '../../protocol/writerPool.js';
import { sendSyscall } from '../../server/ports/sendSyscall.js';
import { descriptorOf, writeDirectly, writeStart } from '../../sockets/directSocket.js';
import { appendReply, type Workspace } from '../engine/workspace.js';
import type { CommandRecorder } from './commandRecorder.js';
import { failReplies, type Output } from './failedReplies.js';
import { EncodedReplies, type Outcome, SeveralReplies } from './serverCommand.js';

/**
 * Sequence numbers wrap around, so that a request id has room for one and stays a small integer.
 */
export const SEQUENCE_MASK = 2 ** 26 - 1;

/** Output of this size is written without waiting for more. */
const FLUSH_BYTES = 128 * 1024;
/** Replies of this size are written from the core's memory, or from a writer of their own. */
const UNCOPIED_BYTES = 16 * 1024;
/** The most memory that the spare writers may have together. */
const MAX_SPARE_BYTES = 1024 * 1024;
/** The longest time for which `flushLater` waits. */
const MAX_DELAY_MS = 10;
/** The memory of an early reply besides its bytes. */
const EARLY_OVERHEAD_BYTES = 192;

/** Shared by a thread's connections, which hold one only between a reply and the next `flush`. */
const spareWriters: ReplyWriter[] = [];
let spareBytes = 0;

function takeWriter(): ReplyWriter {
  const spare = spareWriters.pop();
  spareBytes -= spare?.bytes.length ?? 0;
  return spare ?? new ReplyWriter(2, 4096);
}

function returnWriter(writer: ReplyWriter): void {
  writer.clear(2 * FLUSH_BYTES);
  if (spareBytes + writer.bytes.length > MAX_SPARE_BYTES) return;
  spareBytes += writer.bytes.length;
  spareWriters.push(writer);
}

/** Shared by a thread's connections. */
export const largeWriters = new WriterPool((capacity) => new ReplyWriter(2, capacity));

/** Early replies share buffers of this size, as those from Node's pool do. */
const EARLY_BUFFER_BYTES = 8 * 1024;
let earlyWriter = new ReplyWriter(2, EARLY_BUFFER_BYTES);

interface EarlyReply {
  /** The reply's sequence number. */
  readonly id: number;
  readonly view: DataView;
  readonly at: number;
  readonly end: number;
  /** From `largeWriters`, if the reply has one to itself. */
  readonly writer: ReplyWriter | undefined;
}

/** Takes the bytes of `earlyWriter` from `at` on, and leaves it with room for one as large. */
function takeEarlyReply(id: number, at: number): EarlyReply {
  const { bytes, view, at: end } = earlyWriter;
  if (bytes.length > EARLY_BUFFER_BYTES) {
    // The buffer has grown, and may be much larger than the reply.
    earlyWriter = new ReplyWriter(2, EARLY_BUFFER_BYTES);
    return { id, view: viewOf(bytes.slice(at, end)), at: 0, end: end - at, writer: undefined };
  }
  if (end + (end - at) > EARLY_BUFFER_BYTES) earlyWriter = new ReplyWriter(2, EARLY_BUFFER_BYTES);
  return { id, view, at, end, writer: undefined };
}

export function writeOutcome(writer: ReplyWriter, outcome: Outcome): void {
  if (outcome instanceof EncodedReplies) writer.data(outcome.bytes);
  else if (outcome instanceof SeveralReplies)
    for (const reply of outcome.replies) writer.write(reply);
  else writer.write(outcome);
}

/** Output that waits until the writes of directly run commands are confirmed. */
export interface Withheld {
  parts: Output[];
  isConfirmed: boolean;
}

/** The argument of CLIENT REPLY. */
export type ReplyMode = 'ON' | 'OFF' | 'SKIP';

export class ReplyQueue {
  version: RespVersion = 2;
  /** The memory of the replies that wait for earlier ones. */
  earlyBytes = 0;
  /** The memory of the commands that wait for other nodes, and of the replies among them. */
  forwardedBytes = 0;
  /** All bytes that the socket has been given. */
  sentBytes = 0;
  /** Called once, before the next output leaves. It may `withhold` that. */
  beforeSend: (() => void) | undefined;
  readonly recorder: CommandRecorder;
  readonly #socket: Socket;
  readonly #descriptor: number;
  readonly #counters: ThreadCounters;
  readonly #onBuffered: (bytes: number) => void;
  readonly #early = new IdTable<EarlyReply>();
  #output: ReplyWriter | undefined;
  /** The replies before the output, in a buffer that was lent to `putServed`. */
  #held: Uint8Array | undefined;
  #heldBytes = 0;
  readonly #withheld: Withheld[] = [];
  #withheldBytes = 0;
  /** `Output.keyless` for the next flush, if it has such replies. */
  #keyless: number[] | undefined;
  /** After `fail`: its error, until the replies before the sequence number `end` have left. */
  #failure: { readonly text: string; readonly end: number; readonly output: Withheld } | undefined;
  #nextToReserve = 0;
  #nextToWrite = 0;
  #mode: ReplyMode = 'ON';
  /** The reserved replies that are to be discarded. */
  #muted: Set<number> | undefined;
  /** The writer of the latest `begin` until its `commit`, if it is from `largeWriters`. */
  #large: ReplyWriter | undefined;
  /** The writer's position at the latest `begin`. */
  #begunAt = 0;
  #flushTimer: Timer | undefined;
  readonly #scheduleFlush = coalesce(microtasks, () => this.flush());

  constructor(
    socket: Socket,
    counters: ThreadCounters,
    recorder: CommandRecorder,
    onBuffered: (bytes: number) => void,
  ) {
    this.recorder = recorder;
    this.#socket = socket;
    this.#descriptor = descriptorOf(socket);
    this.#counters = counters;
    this.#onBuffered = onBuffered;
  }

  /** The number of replies that have been reserved and not written. */
  get length(): number {
    return (this.#nextToReserve - this.#nextToWrite) & SEQUENCE_MASK;
  }

  /** The sequence number of the oldest of them, or else of the next one. */
  get firstUnwritten(): number {
    return this.#nextToWrite;
  }

  /** Whether the reply for a recently reserved sequence number has been added. */
  has(sequence: number): boolean {
    const isWritten = ((sequence - this.#nextToWrite) & SEQUENCE_MASK) >= this.length;
    return isWritten || this.#early.has(sequence);
  }

  /** The bytes of replies that the kernel has not taken. */
  get unsentBytes(): number {
    const waitingBytes =
      this.earlyBytes + this.forwardedBytes + this.#heldBytes + this.#withheldBytes;
    return waitingBytes + (this.#output?.at ?? 0) + this.#socket.writableLength;
  }

  get isWithholding(): boolean {
    return this.#withheld.length > 0;
  }

  /** Keeps all further output from the socket until the result is passed to `confirm`. */
  withhold(): Withheld {
    const withheld = { parts: [], isConfirmed: false };
    this.#withheld.push(withheld);
    return withheld;
  }

  confirm(withheld: Withheld): void {
    withheld.isConfirmed = true;
    while (this.#withheld[0]?.isConfirmed) {
      for (const { bytes: part } of (this.#withheld.shift() as Withheld).parts) {
        this.#withheldBytes -= part.length + EARLY_OVERHEAD_BYTES;
        if (!this.#socket.writable) continue;
        writeStart(this.#socket, this.#descriptor, part, part.length, sendSyscall);
        this.#countSent(part.length);
      }
    }
  }

  /**
   * Replaces the replies of commands on keys by an error, from those in `withheld` on. That
   * includes the replies that are ready but wait for earlier ones, and so those earlier ones too.
   */
  fail(withheld: Withheld, text: string): void {
    const earlier = this.#failure?.output;
    const end = this.earlyBytes + this.forwardedBytes > 0 ? this.#nextToReserve : this.#nextToWrite;
    this.#failure = { text, end, output: this.withhold() };
    if (earlier !== undefined) earlier.isConfirmed = true;
    for (const later of this.#withheld.slice(this.#withheld.indexOf(withheld)))
      later.parts = later.parts.map((part) => {
        const failed = failReplies(part, text);
        this.#withheldBytes += failed.bytes.length - part.bytes.length;
        return failed;
      });
    this.flush();
    this.#continueFailure();
  }

  /** Lets the failed replies go, and withholds the next ones if they have to fail too. */
  #continueFailure(): void {
    if (this.#failure === undefined) return;
    const { text, end, output } = this.#failure;
    const left = (end - this.#nextToWrite) & SEQUENCE_MASK;
    const isOver = left === 0 || left > this.length;
    this.#failure = isOver ? undefined : { text, end, output: this.withhold() };
    this.confirm(output);
  }

  #addWithheld(parts: readonly (Uint8Array | undefined)[], keyless: readonly number[] = []): void {
    const output = { bytes: Buffer.concat(parts.filter((part) => part !== undefined)), keyless };
    const part = this.#failure ? failReplies(output, this.#failure.text) : output;
    this.#withheld.at(-1)?.parts.push(part);
    this.#withheldBytes += part.bytes.length + EARLY_OVERHEAD_BYTES;
    this.#onBuffered(part.bytes.length + EARLY_OVERHEAD_BYTES);
  }

  #countSent(bytes: number): void {
    this.sentBytes += bytes;
    increment(this.#counters, COUNTER.bytesOut, bytes);
    if (this.#socket.writableLength > 0) this.#onBuffered(bytes);
  }

  get skipsNext(): boolean {
    return this.#mode === 'SKIP';
  }

  /** Applies to later commands. Call it from a command, once the earlier ones have replied. */
  setMode(mode: ReplyMode): void {
    if (mode === 'SKIP' && this.#mode === 'OFF') return;
    this.#mode = mode;
    this.#muted = mode === 'ON' ? undefined : new Set();
  }

  /** Returns the sequence number of the next command's reply. */
  reserve(): number {
    if (this.#muted !== undefined && this.#mode !== 'ON') {
      this.#muted.add(this.#nextToReserve);
      if (this.#mode === 'SKIP') this.#mode = 'ON';
    }
    this.recorder.onReserved(this.#nextToReserve);
    return this.#takeSequence();
  }

  /** Like `reserve`, for a message that is sent in every mode. */
  reserveForPush(): number {
    this.recorder.onPushReserved(this.#nextToReserve);
    return this.#takeSequence();
  }

  #takeSequence(): number {
    const sequence = this.#nextToReserve;
    this.#nextToReserve = (sequence + 1) & SEQUENCE_MASK;
    return sequence;
  }

  /** Returns the writer for a reserved reply of `bytes`, if that is known. `commit` must follow. */
  begin(sequence: number, bytes = 0): ReplyWriter {
    const earlierReplies = (sequence - this.#nextToWrite) & SEQUENCE_MASK;
    invariant(earlierReplies < this.length, 'a reply is reserved and not yet written');
    let writer = earlyWriter;
    if (bytes >= UNCOPIED_BYTES) {
      writer = largeWriters.take(bytes);
      this.#large = writer;
    } else if (sequence === this.#nextToWrite) {
      this.#output ??= takeWriter();
      writer = this.#output;
    }
    writer.version = this.version;
    this.#begunAt = writer.at;
    return writer;
  }

  /** `hits` and `misses` are the keys that the command has found and not found. */
  commit(sequence: number, writer: ReplyWriter, hits = 0, misses = 0): void {
    this.recorder.onReply(sequence, writer, this.#begunAt, hits, misses);
    this.#advance(sequence, writer);
  }

  #advance(sequence: number, writer: ReplyWriter): void {
    if (this.#muted?.delete(sequence)) writer.truncate(this.#begunAt);
    if (writer === earlyWriter) this.#keepEarly(takeEarlyReply(sequence, this.#begunAt));
    else if (writer === this.#large) {
      this.#large = undefined;
      if (sequence !== this.#nextToWrite)
        this.#keepEarly({ id: sequence, view: writer.view, at: 0, end: writer.at, writer });
      else {
        this.#writeLarge(writer);
        this.#writeEarly();
      }
    } else {
      invariant(writer === this.#output, 'no flush happens between begin and commit');
      this.#nextToWrite = (sequence + 1) & SEQUENCE_MASK;
      if (writer.at >= FLUSH_BYTES) this.flush();
      if (this.earlyBytes > 0) this.#writeEarly();
    }
  }

  /**
   * Adds the first `length` bytes of an outbox: the replies of commands that the core has run. They
   * may stay in `buffer`, a part of the same arena, until `flush` or `flushLater`.
   */
  putServed(workspace: Workspace, length: number, isLast: boolean, buffer?: Uint8Array): void {
    const sequence = this.reserve();
    const isNext = sequence === this.#nextToWrite && this.#muted === undefined;
    const isFirst = isNext && this.#output === undefined && this.#held === undefined;
    if ((isNext && length >= UNCOPIED_BYTES) || (isFirst && isLast)) {
      this.#nextToWrite = this.#nextToReserve;
      this.flush(workspace.outbox, length);
    } else if (isFirst && buffer !== undefined && length <= buffer.length) {
      this.#nextToWrite = this.#nextToReserve;
      workspace.core.copyVectors(buffer.byteOffset | 0, workspace.outboxAt, length);
      this.#held = buffer;
      this.#heldBytes = length;
    } else {
      const writer = this.begin(sequence, length);
      appendReply(writer, workspace.outbox, workspace.outboxView, length);
      this.#advance(sequence, writer);
    }
  }

  /** Like `putServed`, for the replies before that of a forwarded command. */
  putServedStart({ outbox, outboxView }: Workspace, length: number): void {
    const sequence = this.reserve();
    const writer = this.begin(sequence, length);
    appendReply(writer, outbox, outboxView, length);
    this.#advance(sequence, writer);
  }

  put(sequence: number, outcome: Outcome, isPush = false): void {
    // As in Redis, the confirmations of subscriptions count as pushes.
    if (outcome instanceof SeveralReplies) this.#muted?.delete(sequence);
    const writer = this.begin(sequence);
    writeOutcome(writer, outcome);
    const lookups = outcome instanceof EncodedReplies ? outcome.lookups : undefined;
    const isKeyless = isPush || !(outcome instanceof EncodedReplies);
    if (isKeyless && writer === this.#output && !this.#muted?.has(sequence))
      this.#markKeyless(this.#heldBytes + this.#begunAt, this.#heldBytes + writer.at);
    this.commit(sequence, writer, lookups?.hits, lookups?.misses);
  }

  #markKeyless(at: number, end: number): void {
    this.#keyless ??= [];
    const runs = this.#keyless;
    if (runs.at(-1) === at) runs[runs.length - 1] = end;
    else runs.push(at, end);
  }

  #keepEarly(reply: EarlyReply): void {
    const bytes = reply.end - reply.at + EARLY_OVERHEAD_BYTES;
    this.#early.add(reply);
    this.earlyBytes += bytes;
    this.#onBuffered(bytes);
  }

  /** Writes the next reply, behind the output. */
  #writeLarge(writer: ReplyWriter): void {
    this.#nextToWrite = (this.#nextToWrite + 1) & SEQUENCE_MASK;
    this.flush(writer.bytes, writer.at);
    largeWriters.release(writer);
  }

  #writeEarly(): void {
    for (;;) {
      const reply = this.#early.take(this.#nextToWrite);
      if (reply === undefined) break;
      const { view, at, end, writer } = reply;
      this.earlyBytes -= end - at + EARLY_OVERHEAD_BYTES;
      if (writer !== undefined) this.#writeLarge(writer);
      else {
        this.#nextToWrite = (this.#nextToWrite + 1) & SEQUENCE_MASK;
        this.#output ??= takeWriter();
        copyRange(view, at, end, this.#output);
        if (this.#output.at >= FLUSH_BYTES) this.flush();
      }
    }
    invariant(this.length > 0 || this.earlyBytes === 0, 'an early reply waits for an earlier one');
  }

  /** Replies that are added before the current task ends share one write. */
  flushSoon(): void {
    if (this.#output !== undefined) this.#scheduleFlush();
  }

  /** Waits a short time for further replies, and for a `flush` that they then share. */
  flushLater(timers: Timers): void {
    if (this.#held !== undefined) this.flush();
    else if (this.#output !== undefined)
      this.#flushTimer ??= timers.after(MAX_DELAY_MS, () => this.flush());
  }

  /** Writes the output, and then the first bytes of `more`. */
  flush(more?: Uint8Array, length = 0): void {
    const writer = this.#output;
    const held = this.#held;
    const heldBytes = this.#heldBytes;
    const source = more ?? writer?.bytes;
    if (source === undefined && held === undefined) return;
    const { beforeSend } = this;
    this.beforeSend = undefined;
    beforeSend?.();
    const keyless = this.#keyless;
    this.#output = this.#held = this.#keyless = undefined;
    this.#heldBytes = 0;
    this.#flushTimer?.cancel();
    this.#flushTimer = undefined;
    this.recorder.onSent(this.length);
    const socket = this.#socket;
    const rest = (writer?.at ?? 0) + length;
    const bytes = heldBytes + rest;
    if (this.isWithholding && bytes > 0)
      this.#addWithheld(
        [held?.subarray(0, heldBytes), writer?.frame(), more?.subarray(0, length)],
        keyless,
      );
    else if (socket.writable && bytes > 0) {
      if (held) writeStart(socket, this.#descriptor, held, heldBytes, sendSyscall);
      if (writer && more)
        writeDirectly(socket, this.#descriptor, [writer.frame(), more.subarray(0, length)]);
      else if (source) writeStart(socket, this.#descriptor, source, rest, sendSyscall);
      this.#countSent(bytes);
    }
    if (writer !== undefined) returnWriter(writer);
    if (this.#failure !== undefined) this.#continueFailure();
  }
}
