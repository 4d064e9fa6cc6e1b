/**
 * Puts the commands of one connection into the thread's record of requests. However a command runs,
 * it reserves exactly one reply before the next command starts, so the reply queue drives this:
 *
 *   begin ─▶ onReserved ─▶ onReply: note its outcome ─▶ onSent: count and time a whole batch
 *
 * The core counts the commands that it serves. A run of them has one place among the replies.
 * A queued command is counted and timed with the EXEC that runs it, by its own reply in the array.
 */

import { IdTable } from '../../base/idTable.js';
import type { StageWait } from '../../pipeline/monitoring/threadDelays.js';
import type { RequestRecorder } from '../../pipeline/requestStats/recorder.js';
import { OUTCOME, type Outcome } from '../../pipeline/requestStats/requestTable.js';
import type { Session } from '../../pipeline/sessions/session.js';
import { COUNTER, increment, type ThreadCounters } from '../../pipeline/sharedState.js';
import { errorCodeOf } from '../../protocol/resp/errorCodes.js';
import { replyEnd } from '../../protocol/resp/replyBounds.js';
import type { ReplyWriter } from '../../protocol/resp/replyWriter.js';
import { constant } from '../engine/tableCore.js';
import { W, type Workspace } from '../engine/workspace.js';
import { isRefusal } from './errorReplies.js';
import { NO_SLOT, type ParsedCommand } from './parsedCommand.js';
import { type CommandSeries, type RecordedCommand, TAG } from './recordedCommand.js';
import { SlowCandidates } from './slowCandidates.js';

const INITIAL_SLOTS = 8;
const ERROR = '-'.charCodeAt(0);
const ARRAY = '*'.charCodeAt(0);
const LINE_FEED = '\n'.charCodeAt(0);
/** An error's code, and the words that make it a refusal, are within this many bytes. */
const ERROR_TEXT_BYTES = 128;
const ROW_COUNTS_BYTES = constant('ROW_COUNTS_BYTES');
/** Puts the core's units of work on the scale of a command's size. */
const BYTES_PER_WORK = 32;

const databaseOf = (tag: number): number => (tag >> TAG.DATABASE_SHIFT) & TAG.DATABASE_MASK;

interface RecordedConnection {
  readonly label: string;
  readonly session?: Session;
}

export class CommandRecorder {
  /** All that have begun, or that the core has served. */
  commands = 0;
  readonly #table: CommandSeries;
  readonly #recorder: RequestRecorder;
  readonly #counters: ThreadCounters;
  readonly #client: RecordedConnection;
  /** Two rings by sequence number, with `#length` replies that are unsent from `#first` on. */
  #tags = new Int32Array(INITIAL_SLOTS);
  #arrivalsMs = new Float64Array(INITIAL_SLOTS);
  #first = 0;
  #length = 0;
  #readMs = 0;
  /** The latest command. It loses its flags when it reserves its reply. */
  #tag = 0;
  #sequence = 0;
  /** The tags of the open transaction, and of the running ones by the sequence number of EXEC. */
  #queued: number[] = [];
  #running: IdTable<{ readonly id: number; readonly tags: number[] }> | undefined;
  /** Their places are counted like `#first`. A queued command gets that of its EXEC. */
  readonly #candidates = new SlowCandidates();
  /** The index and the number of each kind of served command that has not been timed. */
  readonly #served: number[] = [];
  /** `pop` would free the array's memory each time. */
  #servedLength = 0;
  #servedSinceMs = 0;
  /** The arrival of the latest commands that are in the slow log. */
  #loggedMs = Number.NaN;

  constructor(table: CommandSeries, counters: ThreadCounters, client: RecordedConnection) {
    this.#table = table;
    this.#recorder = table.recorder;
    this.#counters = counters;
    this.#client = client;
  }

  /** The name of the latest command. */
  get name(): string {
    return this.latest.command;
  }

  /** The time of the latest input on the monotonic clock, or 0. */
  get readMs(): number {
    return this.#readMs;
  }

  /** The name of the command that has reserved an unsent reply. */
  nameAt(sequence: number): string {
    return this.#table.commandAt(this.#tagAt(sequence) & TAG.INDEX_MASK).command;
  }

  #tagAt(sequence: number): number {
    return this.#tags[sequence & (this.#tags.length - 1)] as number;
  }

  #arrivalAt(sequence: number): number {
    return this.#arrivalsMs[sequence & (this.#tags.length - 1)] as number;
  }

  /** Commands count as having arrived with the latest input before they reserve their reply. */
  onInput(): void {
    this.#readMs = this.#recorder.clock.monotonicMs();
    this.#recorder.delays.onArrival(this.#readMs);
  }

  /** `selected` is the connection's database. */
  begin(command: RecordedCommand, selected: number): void {
    this.commands++;
    this.#tag = command.tag | (command.hasDatabase ? selected << TAG.DATABASE_SHIFT : 0);
  }

  /** Only counts the command that has just begun. */
  skipTiming(): void {
    this.#tag &= ~TAG.TO_TIME;
  }

  /** Lets the slow log see the key of the command that has just begun. */
  offerKey(command: RecordedCommand, parsed: ParsedCommand, selected: number): void {
    const { bytes, keyAt, keyEnd, slot } = parsed;
    const candidate = this.offer(command, parsed.end - parsed.at);
    candidate?.keepKey(selected, bytes, keyAt, slot === NO_SLOT ? keyAt : keyEnd);
  }

  /** Like `offerKey`, for a command of this size. The caller passes the key to the result. */
  offer({ isCheap }: RecordedCommand, bytes: number): ReturnType<SlowCandidates['offer']> {
    return this.#candidates.offer(isCheap, bytes);
  }

  /** Whether `takeServed` has found commands, and no reply has been reserved since. */
  get hasUnplacedServed(): boolean {
    return (this.#tag & TAG.IS_SERVED) !== 0;
  }

  /**
   * Counts the commands that `serve` has run, and clears the core's figures. Their replies must be
   * reserved next, as one. Returns whether any may have written.
   */
  takeServed(workspace: Workspace, database: number): boolean {
    const table = this.#table;
    let mayHaveWritten = false;
    const rows = workspace.word(W.COUNTED_ROWS);
    if (this.#servedLength === 0) this.#servedSinceMs = this.#readMs;
    for (let n = 0; n < rows; n++) {
      const row = workspace.bytes[W.COUNTED + n] as number;
      this.#countServed(workspace, row, database);
      mayHaveWritten ||= table.ofRow[row]?.access === 'write';
    }
    if (rows > 0) {
      const work = workspace.word(W.COSTLIEST_WORK);
      const command = table.ofRow[workspace.word(W.COSTLIEST_ROW)] as RecordedCommand;
      this.#tag = (command.tag & TAG.INDEX_MASK) | TAG.IS_SERVED;
      const at = (workspace.word(W.COSTLIEST_KEY_AT) - workspace.inputAt) | 0;
      const end = at + workspace.word(W.COSTLIEST_KEY_LENGTH);
      const candidate = this.#candidates.offer(command.isCheap, work * BYTES_PER_WORK);
      candidate?.keepKey(database, workspace.input, at, end);
    }
    workspace.setWord(W.COUNTED_ROWS, 0);
    workspace.setWord(W.COSTLIEST_WORK, 0);
    return mayHaveWritten;
  }

  #countServed(workspace: Workspace, row: number, selected: number): void {
    const { tag, hasDatabase } = this.#table.ofRow[row] as RecordedCommand;
    const series = this.#table.seriesAt(tag & TAG.INDEX_MASK);
    const database = hasDatabase ? selected : databaseOf(tag);
    const at = W.COUNTS + row * ROW_COUNTS_BYTES;
    const commands = workspace.takeWord(at);
    const hits = workspace.takeWord(at + 4);
    const misses = workspace.takeWord(at + 8);
    const found = workspace.takeWord(at + 12);
    const missing = workspace.takeWord(at + 16);
    if (hits > 0) series.count(database, OUTCOME.hit, hits);
    if (misses > 0) series.count(database, OUTCOME.miss, misses);
    if (commands > hits + misses) series.count(database, OUTCOME.ok, commands - hits - misses);
    if (found + missing > 0) series.countLookups(database, found, missing);
    this.#served[this.#servedLength++] = tag & TAG.INDEX_MASK;
    this.#served[this.#servedLength++] = commands;
    this.commands += commands;
  }

  /** Times the served commands, and returns the number of slow ones. */
  #timeServed(nowMs: number): number {
    const durationMs = nowMs - this.#servedSinceMs;
    const served = this.#served;
    let total = 0;
    while (this.#servedLength > 0) {
      const commands = served[--this.#servedLength] as number;
      this.#table.seriesAt(served[--this.#servedLength] as number).time(durationMs, commands);
      total += commands;
    }
    return this.#recorder.slowLog.isSlow(durationMs) ? total : 0;
  }

  /** The latest command has joined the open transaction. Call it before its reply is reserved. */
  onQueued(): void {
    this.#queued.push(this.#tag);
    this.#tag &= ~(TAG.TO_COUNT | TAG.TO_TIME);
  }

  /** The latest command runs the queued ones. Call it after its reply is reserved. */
  onExec(): void {
    if (this.#queued.length === 0) return;
    this.#running ??= new IdTable();
    this.#running.add({ id: this.#sequence, tags: this.#queued });
    this.#queued = [];
    this.#candidates.placeAt(this.#first + this.#length - 1);
    (this.#tags[this.#sequence & (this.#tags.length - 1)] as number) |= TAG.RUNS_QUEUED;
  }

  onDiscarded(): void {
    for (const tag of this.#queued.splice(0)) this.#count(tag, OUTCOME.canceled);
    this.#candidates.dropUnplaced();
  }

  /** The latest command has reserved its reply. */
  onReserved(sequence: number): void {
    this.#append(sequence, this.#tag);
    this.#tag &= ~(TAG.TO_COUNT | TAG.TO_TIME | TAG.IS_SERVED);
    this.#sequence = sequence;
    if (this.#queued.length === 0) this.#candidates.placeAt(this.#first + this.#length - 1);
  }

  onPushReserved(sequence: number): void {
    this.#append(sequence, 0);
  }

  #append(sequence: number, tag: number): void {
    if (this.#length === 0) this.#first = sequence;
    else if (this.#length === this.#tags.length) this.#resize(2 * this.#length);
    const slot = sequence & (this.#tags.length - 1);
    this.#tags[slot] = tag;
    this.#arrivalsMs[slot] = this.#readMs;
    this.#length++;
  }

  #resize(slots: number): void {
    const tags = new Int32Array(slots);
    const arrivalsMs = new Float64Array(slots);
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
    this.#served.length = this.#servedLength;
  }

  /** The reply is in `writer` from `at` on. `hits` and `misses` are the keys that it has read. */
  onReply(sequence: number, writer: ReplyWriter, at: number, hits: number, misses: number): void {
    const slot = sequence & (this.#tags.length - 1);
    const tag = this.#tags[slot] as number;
    if (writer.bytes[at] === ERROR || (tag & TAG.NESTED_LOOKUPS) !== 0 || hits + misses > 1)
      this.#countNow(sequence, writer, at, hits, misses);
    else if ((tag & TAG.OWN_LOOKUPS) !== 0 && hits !== misses)
      this.#tags[slot] = tag | TAG.IS_LOOKUP | (misses * TAG.IS_MISS);
  }

  /** For the outcomes that a tag cannot hold: an error, or other keys than one of its own. */
  #countNow(sequence: number, writer: ReplyWriter, at: number, hits: number, misses: number): void {
    const tag = this.#tagAt(sequence);
    const outcome = this.#outcomeOf(writer, at);
    if ((tag & TAG.TO_COUNT) === 0) return;
    this.#tags[sequence & (this.#tags.length - 1)] = tag & ~TAG.TO_COUNT;
    this.#count(tag, outcome);
    if ((tag & (TAG.OWN_LOOKUPS | TAG.NESTED_LOOKUPS)) !== 0)
      this.#table.seriesAt(tag & TAG.INDEX_MASK).countLookups(databaseOf(tag), hits, misses);
    if ((tag & TAG.RUNS_QUEUED) !== 0) this.#recordQueued(sequence, writer, at);
  }

  #outcomeOf(writer: ReplyWriter, at: number): Outcome {
    return at < writer.at && writer.bytes[at] === ERROR ? this.#countError(writer, at) : OUTCOME.ok;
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
    for (const tag of this.#running?.take(sequence)?.tags ?? []) {
      if (at >= writer.at) this.#count(tag, OUTCOME.canceled);
      else {
        this.#count(tag, this.#outcomeOf(writer, at));
        this.#table.seriesAt(tag & TAG.INDEX_MASK).time(durationMs);
        at = replyEnd(bytes, at);
      }
    }
  }

  #count(tag: number, outcome: Outcome): void {
    this.#table.seriesAt(tag & TAG.INDEX_MASK).count(databaseOf(tag), outcome);
  }

  /** All replies but the last `unsent` are going to the socket. */
  onSent(unsent: number): void {
    const count = this.#length - unsent;
    if (count === 0) return;
    const nowMs = this.#recorder.clock.monotonicMs();
    const end = this.#first + count;
    let slow = this.#timeServed(nowMs);
    const tags = this.#tags;
    const arrivalsMs = this.#arrivalsMs;
    const mask = tags.length - 1;
    // Commands of one kind that arrived together are recorded together.
    for (let from = this.#first, to = from; from < end; from = to) {
      const tag = (tags[from & mask] as number) | TAG.IS_MISS;
      const arrivalMs = arrivalsMs[from & mask] as number;
      let misses = 0;
      for (; to < end && arrivalsMs[to & mask] === arrivalMs; to++) {
        const next = tags[to & mask] as number;
        if ((next | TAG.IS_MISS) !== tag) break;
        misses += Number(next === tag);
      }
      if ((tag & TAG.TO_COUNT) !== 0) this.#countRun(tag, to - from, misses);
      if ((tag & TAG.TO_TIME) === 0) continue;
      this.#table.seriesAt(tag & TAG.INDEX_MASK).time(nowMs - arrivalMs, to - from);
      if (this.#recorder.slowLog.isSlow(nowMs - arrivalMs)) slow += to - from;
    }
    if (slow > 0) this.#logSlow(nowMs, end, slow);
    if (this.#client.session !== undefined) this.#client.session.waitedFor = undefined;
    this.#candidates.dropBefore(end);
    this.#first = end;
    this.#length = unsent;
  }

  #countRun(tag: number, commands: number, misses: number): void {
    const series = this.#table.seriesAt(tag & TAG.INDEX_MASK);
    series.count(
      databaseOf(tag),
      (tag & TAG.IS_LOOKUP) === 0 ? OUTCOME.ok : OUTCOME.hit,
      commands - misses,
    );
    if (misses > 0) series.count(databaseOf(tag), OUTCOME.miss, misses);
  }

  /** Logs the costliest of the slow commands before `end`, or else the first, without its key. */
  #logSlow(nowMs: number, end: number, batch: number): void {
    const { slowLog, delays } = this.#recorder;
    const isSlow = (at: number): boolean => slowLog.isSlow(nowMs - this.#arrivalAt(at));
    const costliest = this.#candidates.costliest((place) => place < end && isSlow(place));
    let at = costliest?.place ?? this.#first;
    while (!costliest && at < end - 1 && (this.#tagAt(at) & (TAG.TO_TIME | TAG.IS_SERVED)) === 0)
      at++;
    const details = { client: this.#client.label, batch, ...costliest?.key };
    const command = this.#table.commandAt(this.#tagAt(at) & TAG.INDEX_MASK);
    const { session } = this.#client;
    this.#loggedMs = this.#arrivalAt(at);
    const durationMs = nowMs - this.#loggedMs;
    const wait = delays.causeOf(this.#loggedMs, session ?? this.#client, true);
    slowLog.add(command, durationMs, { ...details, ...wait });
    // A command that the core serves takes no turn, so only this shows it to those that it delays.
    if (wait.waited_for === 'none' && !command.isCheap && session !== undefined)
      delays.onBlocked(durationMs, session);
  }

  /** The latest command, for `onConfirmed`. */
  get latest(): RecordedCommand {
    return this.#table.commandAt(this.#tag & TAG.INDEX_MASK);
  }

  /** Replies that `onSent` has counted were withheld until now, for the writes of `command`. */
  onConfirmed(command: RecordedCommand, arrivalMs: number, waitedFor: StageWait = 'peer'): void {
    const { clock, slowLog, delays } = this.#recorder;
    const durationMs = clock.monotonicMs() - arrivalMs;
    if (!slowLog.isSlow(durationMs) || arrivalMs === this.#loggedMs) return;
    this.#loggedMs = arrivalMs;
    const { label } = this.#client;
    const wait = delays.causeOf(arrivalMs, { label, waitedFor }, false);
    slowLog.add(command, durationMs, { client: label, batch: 1, ...wait });
  }

  /** Commands whose replies are unsent count as canceled, although they may still run. */
  onClosed(): void {
    const running = this.#running?.values().flatMap(({ tags }) => tags) ?? [];
    this.#running = undefined;
    for (const tag of [this.#tag, ...this.#queued.splice(0), ...running])
      if ((tag & TAG.TO_COUNT) !== 0) this.#count(tag, OUTCOME.canceled);
    this.#tag &= TAG.INDEX_MASK;
    for (let at = this.#first; at < this.#first + this.#length; at++) {
      const tag = this.#tagAt(at);
      if ((tag & TAG.TO_COUNT) === 0) continue;
      this.#count(tag, OUTCOME.canceled);
      this.#tags[at & (this.#tags.length - 1)] = tag & TAG.INDEX_MASK;
    }
  }
}
