/**
 * Puts the commands of one connection into the thread's record of requests. However a command runs,
 * it reserves exactly one reply before the next command starts, so the reply queue drives this:
 *
 *   begin ─▶ onReserved ─▶ onReply: count it ─▶ onSent: time it, with one clock read for all
 *
 * A queued command is counted and timed with the EXEC that runs it, by its own reply in the array.
 */
import { COUNTER, increment, type ThreadCounters } from '../../pipeline/counters.js';
import type { RequestRecorder } from '../../pipeline/requests/recorder.js';
import { NO_DATABASE, OUTCOME, type Outcome } from '../../pipeline/requests/requestTable.js';
import type { CommandBytes } from '../../protocol/resp/call.js';
import { errorCodeOf } from '../../protocol/resp/errorCodes.js';
import { isErrorReply, replyEnd } from '../../protocol/resp/replyBounds.js';
import type { ReplyWriter } from '../../protocol/resp/replyWriter.js';
import { isRefusal } from './errorReplies.js';
import { CostliestCommand, HotKeySample } from './keySamples.js';
import type { CommandSeries, RecordedCommand } from './recordedCommand.js';

/** A *tag* has a command's index, its database and these flags. That of a push is 0. */
const INDEX_MASK = 0x3ff;
const DATABASE_SHIFT = 10;
const DATABASE_MASK = 0x1f;
const TO_COUNT = 1 << 15;
const TO_TIME = 1 << 16;
const RUNS_QUEUED = 1 << 17;

const INITIAL_SLOTS = 8;
const NONE = -1;
const UNRESERVED = -2;
const ARRAY = '*'.charCodeAt(0);
const LINE_FEED = '\n'.charCodeAt(0);
/** An error's code, and the words that make it a refusal, are within this many bytes. */
const ERROR_TEXT_BYTES = 128;

const databaseOf = (tag: number): number => (tag >> DATABASE_SHIFT) & DATABASE_MASK;

export class CommandRecorder {
  readonly #table: CommandSeries;
  readonly #recorder: RequestRecorder;
  readonly #counters: ThreadCounters;
  readonly #client: { readonly label: string };
  /** Two rings by sequence number, with `#length` replies that are unsent from `#first` on. */
  #tags = new Int32Array(INITIAL_SLOTS);
  #arrivalsMs = new Float64Array(INITIAL_SLOTS);
  #first = 0;
  #length = 0;
  #readMs = 0;
  /** The latest command. It loses its flags when it reserves its reply. */
  #tag = 0;
  #arrivalMs = 0;
  #sequence = 0;
  /** The tags of the open transaction, and of the running ones by the sequence number of EXEC. */
  #queued: number[] = [];
  #running: Map<number, number[]> | undefined;
  readonly #costliest = new CostliestCommand();
  /** Its place, counted like `#first`. */
  #costliestAt = NONE;
  #sample: HotKeySample | undefined;

  constructor(table: CommandSeries, counters: ThreadCounters, client: { readonly label: string }) {
    this.#table = table;
    this.#recorder = table.recorder;
    this.#counters = counters;
    this.#client = client;
  }

  /** The name of the latest command. */
  get name(): string {
    return this.#table.commandAt(this.#tag & INDEX_MASK).command;
  }

  /** The name of the command that has reserved an unsent reply. */
  nameAt(sequence: number): string {
    return this.#table.commandAt(this.#tagAt(sequence) & INDEX_MASK).command;
  }

  #tagAt(sequence: number): number {
    return this.#tags[sequence & (this.#tags.length - 1)] as number;
  }

  #arrivalAt(sequence: number): number {
    return this.#arrivalsMs[sequence & (this.#tags.length - 1)] as number;
  }

  /** Commands count as having arrived with the latest input before they start. */
  onInput(): void {
    this.#readMs = this.#recorder.clock.monotonicMs();
  }

  /** Offers one key of the commands until `endBatch` to the hot keys, for a few batches. */
  sampleBatch(): void {
    const { hotKeys } = this.#recorder;
    const weight = hotKeys.weigh();
    if (weight > 0) this.#sample = new HotKeySample(hotKeys, weight);
  }

  endBatch(): void {
    this.#sample?.finish();
    this.#sample = undefined;
  }

  /** `selected` is the connection's database. */
  begin(command: RecordedCommand, selected: number): void {
    const database = command.hasDatabase ? selected : NO_DATABASE;
    const flags = command.isTimed ? TO_COUNT | TO_TIME : TO_COUNT;
    this.#tag = command.index | (database << DATABASE_SHIFT) | flags;
    this.#arrivalMs = this.#readMs;
  }

  /** Lets the slow log and the hot keys see the keys of the command that has just begun. */
  offerKeys(command: RecordedCommand, args: CommandBytes, selected: number): void {
    if (this.#costliest.offer(command, args, selected)) this.#costliestAt = UNRESERVED;
    this.#sample?.offer(command, args, selected);
  }

  /** The latest command has joined the open transaction. Call it before its reply is reserved. */
  onQueued(): void {
    this.#queued.push(this.#tag);
    this.#tag &= ~(TO_COUNT | TO_TIME);
  }

  /** The latest command runs the queued ones. Call it after its reply is reserved. */
  onExec(): void {
    if (this.#queued.length === 0) return;
    this.#running ??= new Map();
    this.#running.set(this.#sequence, this.#queued);
    this.#queued = [];
    (this.#tags[this.#sequence & (this.#tags.length - 1)] as number) |= RUNS_QUEUED;
  }

  onDiscarded(): void {
    for (const tag of this.#queued.splice(0)) this.#count(tag, OUTCOME.canceled);
  }

  /** The latest command has reserved its reply. */
  onReserved(sequence: number): void {
    this.#append(sequence, this.#tag);
    this.#tag &= ~(TO_COUNT | TO_TIME);
    this.#sequence = sequence;
    if (this.#costliestAt === UNRESERVED) this.#costliestAt = this.#first + this.#length - 1;
  }

  onPushReserved(sequence: number): void {
    this.#append(sequence, 0);
  }

  #append(sequence: number, tag: number): void {
    if (this.#length === 0) this.#first = sequence;
    else if (this.#length === this.#tags.length) this.#resize(2 * this.#length);
    const slot = sequence & (this.#tags.length - 1);
    this.#tags[slot] = tag;
    this.#arrivalsMs[slot] = this.#arrivalMs;
    this.#length++;
  }

  #resize(slots: number): void {
    const [tags, arrivalsMs] = [new Int32Array(slots), new Float64Array(slots)];
    for (let sequence = this.#first; sequence < this.#first + this.#length; sequence++) {
      tags[sequence & (slots - 1)] = this.#tagAt(sequence);
      arrivalsMs[sequence & (slots - 1)] = this.#arrivalAt(sequence);
    }
    this.#tags = tags;
    this.#arrivalsMs = arrivalsMs;
  }

  /** Frees the memory that a long pipeline has left. */
  trim(): void {
    if (this.#length === 0 && this.#tags.length > INITIAL_SLOTS) this.#resize(INITIAL_SLOTS);
  }

  /** The reply is in `writer` from `at` on. `hits` and `misses` are the keys that it has read. */
  onReply(sequence: number, writer: ReplyWriter, at: number, hits: number, misses: number): void {
    const slot = sequence & (this.#tags.length - 1);
    const tag = this.#tags[slot] as number;
    let outcome = this.#outcomeOf(writer, at);
    if ((tag & TO_COUNT) === 0) return;
    this.#tags[slot] = tag & ~TO_COUNT;
    const series = this.#table.seriesAt(tag & INDEX_MASK);
    const { lookups } = this.#table.commandAt(tag & INDEX_MASK);
    if (lookups === 'own' && hits + misses === 1 && outcome === OUTCOME.ok)
      outcome = hits === 1 ? OUTCOME.hit : OUTCOME.miss;
    else if (lookups !== 'none') series.countLookups(databaseOf(tag), hits, misses);
    series.count(databaseOf(tag), outcome);
    if ((tag & RUNS_QUEUED) !== 0) this.#recordQueued(sequence, writer, at);
  }

  #outcomeOf(writer: ReplyWriter, at: number): Outcome {
    const isError = at < writer.at && isErrorReply(writer.bytes, at);
    return isError ? this.#countError(writer, at) : OUTCOME.ok;
  }

  #countError({ bytes }: ReplyWriter, at: number): Outcome {
    const end = Math.min(replyEnd(bytes, at) - 2, at + ERROR_TEXT_BYTES);
    const text = Buffer.from(bytes.subarray(at + 1, end)).toString('latin1');
    increment(this.#counters, COUNTER[`respErrors_${errorCodeOf(text)}`]);
    return isRefusal(text) ? OUTCOME.refused : OUTCOME.error;
  }

  /** The reply of EXEC is an array with one for each command, unless they have not run. */
  #recordQueued(sequence: number, writer: ReplyWriter, start: number): void {
    const { bytes } = writer;
    const durationMs = this.#recorder.clock.monotonicMs() - this.#arrivalAt(sequence);
    let at = bytes[start] === ARRAY ? start : writer.at;
    while (at < writer.at && bytes[at++] !== LINE_FEED);
    for (const tag of this.#running?.get(sequence) ?? []) {
      if (at >= writer.at) this.#count(tag, OUTCOME.canceled);
      else {
        this.#count(tag, this.#outcomeOf(writer, at));
        this.#table.seriesAt(tag & INDEX_MASK).time(durationMs);
        at = replyEnd(bytes, at);
      }
    }
    this.#running?.delete(sequence);
  }

  #count(tag: number, outcome: Outcome): void {
    this.#table.seriesAt(tag & INDEX_MASK).count(databaseOf(tag), outcome);
  }

  /** All replies but the last `unsent` are going to the socket. */
  onSent(unsent: number): void {
    const count = this.#length - unsent;
    if (count === 0) return;
    const nowMs = this.#recorder.clock.monotonicMs();
    const end = this.#first + count;
    let slow = 0;
    // Commands of one kind that arrived together are timed together.
    for (let from = this.#first, to = from + 1; from < end; from = to++) {
      const tag = this.#tagAt(from);
      if ((tag & TO_TIME) === 0) continue;
      const arrivalMs = this.#arrivalAt(from);
      while (to < end && this.#tagAt(to) === tag && this.#arrivalAt(to) === arrivalMs) to++;
      this.#table.seriesAt(tag & INDEX_MASK).time(nowMs - arrivalMs, to - from);
      if (this.#recorder.slowLog.isSlow(nowMs - arrivalMs)) slow += to - from;
    }
    if (slow > 0) this.#logSlow(nowMs, end, slow);
    if (this.#costliestAt >= 0 && this.#costliestAt < end) {
      this.#costliestAt = NONE;
      this.#costliest.clear();
    }
    this.#first = end;
    this.#length = unsent;
  }

  /** Logs the costliest of the slow commands before `end`, or else the first, without its key. */
  #logSlow(nowMs: number, end: number, batch: number): void {
    const { slowLog } = this.#recorder;
    const isSlow = (at: number): boolean => slowLog.isSlow(nowMs - this.#arrivalAt(at));
    const isCostliest = this.#costliestAt >= 0 && this.#costliestAt < end;
    const hasKey = isCostliest && isSlow(this.#costliestAt);
    let at = hasKey ? this.#costliestAt : this.#first;
    while (!hasKey && (this.#tagAt(at) & TO_TIME) === 0) at++;
    const details = { client: this.#client.label, batch, ...(hasKey && this.#costliest.key) };
    const command = this.#table.commandAt(this.#tagAt(at) & INDEX_MASK);
    slowLog.add(command, nowMs - this.#arrivalAt(at), details);
  }

  /** The commands without a reply count as canceled, although they may still run. */
  onClosed(): void {
    const running = [...(this.#running?.values() ?? [])].flat();
    this.#running = undefined;
    for (const tag of [this.#tag, ...this.#queued.splice(0), ...running])
      if ((tag & TO_COUNT) !== 0) this.#count(tag, OUTCOME.canceled);
    this.#tag &= INDEX_MASK;
    for (let at = this.#first; at < this.#first + this.#length; at++) {
      const tag = this.#tagAt(at);
      if ((tag & TO_COUNT) === 0) continue;
      this.#count(tag, OUTCOME.canceled);
      this.#tags[at & (this.#tags.length - 1)] = tag & INDEX_MASK;
    }
  }
}
