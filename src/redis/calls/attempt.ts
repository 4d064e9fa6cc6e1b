/**
 * One attempt at a CALL: a transaction of the engine, which runs the commands and then commits
 * their writes. An attempt that would have to wait, or that exceeds its budget of work, stores
 * nothing.
 *
 * The budget protects users from each other. So a script or transaction of a user without limits
 * may become a *long call*, which goes on beyond `max-work` until its time limit.
 */

import { asBuffer } from '../../base/asBuffer.js';
import { messageOf } from '../../base/errors.js';
import { mapKeyOf } from '../../base/mapKey.js';
import {
  COST,
  chargeObjects,
  chargeWork,
  OverBudgetError,
  WorkBudget,
  type WorkLimits,
  withoutCharge,
} from '../../base/workBudget.js';
import type { EngineOptions, Publisher } from '../../pipeline/callRunner.js';
import type { RequestMonitor } from '../../pipeline/monitoring/requestMonitor.js';
import { RESTORE_COLLECTION } from '../../protocol/collections.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { type CallReader, NOTHING_STORED, type WatchedKey } from '../../protocol/resp/call.js';
import { decodeCommand, writeCommand } from '../../protocol/resp/command.js';
import { error, ReplyError, type RespVersion, SLOT_ADVICE } from '../../protocol/resp/reply.js';
import type { ReplyWriter } from '../../protocol/resp/replyWriter.js';
import { STATUS } from '../../protocol/status.js';
import { MAX_KEY_BYTES } from '../../protocol/wire.js';
import { type Rule, STATUS_BY_RULE } from '../../security/audit.js';
import {
  type CallLimits,
  DEFAULT_USER,
  isLimited,
  type Refusal,
} from '../../security/callLimits.js';
import { LaneTrap } from '../../store/lane.js';
import { unknownCommandError } from '../engine/commandTable.js';
import { Engine, type TransactionHost } from '../engine/engine.js';
import { arityError } from '../engine/redisCommand.js';
import type { Script } from '../engine/script.js';
import {
  appendReply,
  CORE_UNITS,
  MODE,
  OUTCOME,
  REFUSALS,
  SCRIPT_REPLY_BYTES,
  W,
} from '../engine/workspace.js';
import { loadedEngine } from '../scripting/evalCommands.js';
import { MonitoredCommands } from '../scripting/monitoredCommands.js';
import {
  CallAborted,
  type KeyPage,
  NO_SCRIPT,
  READ_ONLY_SCRIPT,
  type ScriptHost,
  WRONG_ARITY,
} from '../scripting/scriptHost.js';
import { shaIn } from '../scripting/scriptSource.js';
import { ThreadScripts } from '../scripting/threadScripts.js';
import type { Call } from './preparedCall.js';
import { requestOf, type ScriptMessage, topicOf } from './scriptMessages.js';
import { countInTransaction, scanInTransaction } from './scriptScan.js';
import { TagVerdicts } from './tagVerdicts.js';

/**
 * A status, or when to repeat the call: at once (`again`), in its next turn (`building`), later
 * (`stalled`), or after a fetch, a verdict on tags, a count of subscribers, or the loading of Lua
 * or of a script.
 */
export type Result =
  | number
  | 'again'
  | 'building'
  | 'stalled'
  | 'disk'
  | 'tags'
  | 'count'
  | 'lua'
  | 'script';

/** Values from the disk tier, by the `mapKeyOf` of their stored keys. */
export type FetchedValues = Map<string, { readonly version: bigint; readonly value: Uint8Array }>;

export interface AttemptDeps {
  readonly engine: Engine;
  readonly work: WorkLimits;
  readonly maxValueBytes: number;
  readonly publisher: Publisher | undefined;
  readonly scripts: ThreadScripts;
  readonly monitor?: RequestMonitor | undefined;
}

export interface AttemptOptions {
  readonly fetched?: FetchedValues | undefined;
  /** The time until `maxCallMs` is over. Without it, the attempt cannot become a long call. */
  readonly timeLeftMs?: (() => number) | undefined;
  /** It runs outside a turn, so it leaves a call that may become a long one to another attempt. */
  readonly isDirect?: boolean;
}

export function attemptDepsOf(options: EngineOptions): AttemptDeps {
  const { lane, store, work, publisher } = options;
  const scripts = ThreadScripts.of(options.scriptCache);
  const engine = Engine.of(lane, store.geometry, work);
  const { maxValueBytes } = store.geometry;
  return { engine, work, publisher, scripts, maxValueBytes, monitor: options.recorder?.monitor };
}

/** After this many, the exclusive section guarantees progress. */
const MAX_CONFLICTS = 4;
/** After this many in a row the call waits, because cleaning does not help against a full feed. */
const MAX_CLEANINGS = 4;
/** A call that begins more keeps losing them, or has another result at each attempt. */
const MAX_DRAFTS = 16;
/** About a millisecond of work, after which other lanes may free memory or enter the section. */
const PINNED_WORK = 1000;
/** The most that is repeated because a direct attempt has turned out to be a long call. */
const DIRECT_WORK = 50_000;
/** Half the usual rate, because one command may use all that is left, and reads no clock. */
const WORK_PER_MS = 500;
/** About the work of a step of `assembly/commands/stepwiseBuild.ts`. */
const BUILD_STEP_WORK = 4000;
/** The work of counting a channel's subscribers, and of passing a message to threads and peers. */
const MESSAGE_COST = 50;
const MESSAGE_OVERHEAD_BYTES = 256;
/** An error quotes at most so many arguments. */
const QUOTED_ARGUMENTS = 64;
const HAS_VERSION = Buffer.from('orlop.hasversion');
const ONE = '1'.charCodeAt(0);
const READ_ONLY_CALL = 'ERR Write commands are not allowed in a read-only call';
const NOT_LOCAL = 'ERR Script attempted to access a non local key in a cluster node';
const NO_CLUSTER_SCAN =
  'ERR KEYS, SCAN and DBSIZE are not allowed from script in a cluster, where it sees only one ' +
  "node's keys, unless the database is in --unsharded-databases";

/** The commands that may read a whole collection, and how to read it in steps instead. */
const SCANS: readonly (readonly [RegExp, string])[] = [
  [/^h(getall|keys|vals)$/, 'HSCAN'],
  [/^smembers$/, 'SSCAN'],
  [/^z(rev)?range(byscore|bylex)?$/, 'ZSCAN'],
  [/^lrange$/, 'LRANGE with shorter ranges'],
];

function scanAdvice(command: string): string {
  const scan = SCANS.find(([names]) => names.test(command));
  return scan === undefined ? '' : `; use ${scan[1]}`;
}

export class Attempt implements ScriptHost, TransactionHost {
  readonly user: string;
  readonly limits: CallLimits | undefined;
  readonly database: number;
  nowMs: number;
  /** With the name of the command. */
  readonly refusals: { readonly rule: Rule; readonly name: string }[] = [];
  readonly messages: ScriptMessage[] = [];
  /** A PUBLISH has returned 0 for a channel that may have subscribers. */
  #needsCount = false;
  isReadOnly = true;
  /** Whether it may go on beyond `max-work`. */
  hasTimeLimit = false;
  /** After `disk`: the stored key whose value is missing. */
  keyOnDisk: Buffer | undefined;
  /** After `script`: the SHA-1 whose source is missing. */
  missingScript = '';
  monitored: MonitoredCommands | undefined;
  readonly #deps: AttemptDeps;
  readonly #call: Call;
  readonly #fetched: FetchedValues | undefined;
  readonly #budget: WorkBudget;
  readonly #timeLeftMs: (() => number) | undefined;
  readonly #leavesLongCall: boolean;
  /** The command that is running, which may be a script's. */
  #name = 'call';
  #grows = false;
  #messageBytes = 0;
  /** Why the attempt has to end. A script gets only errors from then on. */
  #interruption: Result | undefined;

  constructor(deps: AttemptDeps, call: Call, nowMs: number, options: AttemptOptions = {}) {
    const mayBeLong = deps.work.maxCallMs !== undefined && !isLimited(call.limits);
    this.#timeLeftMs = mayBeLong ? options.timeLeftMs : undefined;
    this.#leavesLongCall = mayBeLong && options.isDirect === true;
    this.#deps = deps;
    this.#call = call;
    this.#fetched = options.fetched;
    this.limits = call.limits;
    this.user = call.limits?.user ?? DEFAULT_USER;
    this.database = call.database;
    this.nowMs = nowMs;
    // Each attempt has a whole budget, so that conflicts cannot fail a sound call.
    const work = call.hasBudget ? deps.work : { ...deps.work, maxWork: Infinity };
    this.#budget = new WorkBudget(work, this.#leavesLongCall ? DIRECT_WORK : call.limits?.maxWork);
  }

  /** In the units of `base/workBudget.ts`. */
  get usedWork(): number {
    return this.#budget.used;
  }

  /** Returns the work after which it is to be called again. */
  readonly #onProgress = (): number => {
    if (this.hasTimeLimit) this.#budget.extend((this.#timeLeftMs?.() ?? 0) * WORK_PER_MS);
    // In the section no other lane needs memory, and a pause would repeat the staged edits.
    return PINNED_WORK + (this.#call.isExclusive ? 0 : 2 * this.#deps.engine.pause());
  };

  /** For a script or a transaction. A lone command has only its budget. */
  #allowLongCall(): void {
    if (this.#timeLeftMs === undefined || this.hasTimeLimit) return;
    this.hasTimeLimit = true;
    this.#budget.extend((this.#deps.work.maxCallMs ?? 0) * WORK_PER_MS);
  }

  /** Appends the replies to `output`, and lists the keys that the call asks for or has to await. */
  run(output: ReplyWriter, used?: FrameWriter, written?: FrameWriter): Result {
    const result = this.#transact(undefined, output, used, written);
    if (this.#call.drafts) this.#deps.engine.setEditLocks(typeof result !== 'number');
    if (typeof result === 'number') this.monitored?.offer(this.database);
    return result;
  }

  /** Runs a script of `serve` in place of the call's commands. After a success, another may run. */
  runServed(script: Script, nowMs: number, output: ReplyWriter): Result {
    this.nowMs = nowMs;
    this.#grows = false;
    this.#messageBytes = this.#budget.used = 0;
    // Setting the length takes a call into the runtime.
    if (this.messages.length > 0) this.messages.length = 0;
    return this.#transact(script, output);
  }

  #transact(
    script: Script | undefined,
    output: ReplyWriter,
    used?: FrameWriter,
    written?: FrameWriter,
  ): Result {
    const { engine } = this.#deps;
    const call = this.#call;
    const start = output.at;
    const modes = (call.isSharded ? MODE.CLUSTER : 0) | (call.isExclusive ? MODE.EXCLUSIVE : 0);
    call.hits = call.misses = 0;
    call.verdicts?.forgetQuestions();
    engine.begin(this, call.database | modes | (call.drafts ? MODE.DRAFTS : 0), this.nowMs);
    this.#budget.every(PINNED_WORK, this.#onProgress);
    let isStored = false;
    try {
      const result = this.#budget.run(() =>
        script ? this.#runScript(script, output) : this.#runCommands(output),
      );
      if (result !== STATUS.OK) return result;
      if (this.#needsCount) return 'count';
      if (script && output.at > SCRIPT_REPLY_BYTES) return STATUS.TOO_LARGE;
      const outcome = engine.commit(!this.#grows, this.#prepareMessages());
      if (outcome !== OUTCOME.DONE) return this.#resultOf(outcome);
      isStored = true;
      if (used && call.listsKeys) engine.listKeys(used, true);
      if (written && call.awaitsReplicas) engine.listKeys(written, false);
      return STATUS.OK;
    } catch (thrown) {
      // A call that has been stored must be neither repeated nor reported as failed.
      if (isStored || thrown instanceof LaneTrap) throw thrown;
      output.truncate(start);
      return this.#interruption ?? this.#abort(output, thrown, script !== undefined);
    } finally {
      engine.end();
    }
  }

  /** Returns the function that sends the messages, if there are any. */
  #prepareMessages(): (() => void) | undefined {
    if (this.messages.length === 0) return undefined;
    const requests = this.messages.map(requestOf);
    return () => this.#deps.publisher?.post(requests, this.database);
  }

  /** Gives each command the error. Any other exception than the known ones is a bug. */
  #abort(output: ReplyWriter, thrown: unknown, isServed: boolean): Result {
    const call = this.#call;
    const isOverBudget = thrown instanceof OverBudgetError;
    if (isOverBudget && this.#leavesLongCall) return 'again';
    // A script that has read keys at different times may have been misled.
    const validity = this.#deps.engine.validate();
    if (validity !== OUTCOME.DONE) return this.#resultOf(validity);
    // The next attempt finds the tree, and so has more of its budget left.
    if (isOverBudget && this.#deps.engine.hasBuiltTree) return 'stalled';
    if (isOverBudget) this.refusals.push({ rule: 'work', name: this.#name });
    const prefix = thrown instanceof CallAborted ? '' : 'ERR internal error: ';
    const text = isOverBudget
      ? `ERR ${this.#exceededLimit(thrown)}${NOTHING_STORED}${scanAdvice(this.#name)}`
      : prefix + messageOf(thrown);
    call.hits = call.misses = this.messages.length = 0;
    if (isServed) output.write(error(text));
    else for (const reader = call.read(); reader.next(); ) output.write(error(text));
    return STATUS.OK;
  }

  #exceededLimit({ message }: OverBudgetError): string {
    if (!this.hasTimeLimit || this.#budget.left > 0) return message;
    const limit = `${this.#deps.work.maxCallMs} ms, half of thread-timeout`;
    return `the script or transaction exceeds its time limit (${limit})`;
  }

  #runCommands(output: ReplyWriter): Result {
    const call = this.#call;
    const reader = call.read();
    for (const watched of reader.watched) {
      const result = this.#checkWatch(watched);
      if (result !== STATUS.OK) return result;
    }
    output.version = reader.version;
    const limit = output.at + this.#deps.engine.maxBytes;
    let mayBeAlone = reader.watched.length === 0 && !call.listsKeys && !call.awaitsReplicas;
    for (; reader.next(); mayBeAlone = false) {
      const start = output.at;
      const isAlone = mayBeAlone && reader.isAtEnd;
      if (!reader.isAtEnd) this.#allowLongCall();
      const result = this.#runCommand(reader, output, isAlone);
      // A lone command may have written to the store, so nothing may fail after it.
      if (result !== STATUS.OK || isAlone) return result;
      // A reply is copied twice more on its way to the socket.
      chargeWork(3 * (output.at - start) * COST.byte);
      if (output.at > limit) return STATUS.TOO_LARGE;
    }
    return reader.isMalformed ? STATUS.BAD_REQUEST : STATUS.OK;
  }

  #checkWatch({ key, version }: WatchedKey): Result {
    const command = new FrameWriter(128);
    const expected = Buffer.allocUnsafe(8);
    expected.writeBigUInt64LE(version);
    writeCommand(command, [HAS_VERSION, key, expected]);
    const outcome = this.#runInCore(command.bytes, 0, command.at, 0);
    this.#name = 'watch';
    if (outcome !== OUTCOME.DONE && outcome !== OUTCOME.FAILED) return this.#resultOf(outcome);
    return this.#deps.engine.reply[1] === ONE ? STATUS.OK : STATUS.VERSION_MISMATCH;
  }

  #runInCore(bytes: Uint8Array, at: number, end: number, mode: number, view?: DataView): number {
    const { engine } = this.#deps;
    const work = Math.min(this.#budget.left * CORE_UNITS, 2 ** 30) | 0;
    const outcome = engine.run(bytes, at, end, mode, work, view);
    if (this.#call.verdicts?.hasQuestions) return OUTCOME.ON_DISK;
    if (outcome === OUTCOME.FOR_HOST || outcome === OUTCOME.MALFORMED) return outcome;
    if (outcome === OUTCOME.BUILDING) return this.#continueBuild(bytes, at, end, mode, work);
    // A step that has run out of memory must not exhaust a small budget.
    if (outcome === OUTCOME.CLEANED || outcome === OUTCOME.WAIT) return outcome;
    const { row, current } = engine;
    this.#name = row.name;
    this.#grows ||= row.grows;
    this.isReadOnly &&= row.category === 'read';
    this.#call.hits += current.word(W.HITS);
    this.#call.misses += current.word(W.MISSES);
    if ((mode & MODE.ALONE) === 0) chargeWork(current.word(W.WORK) / CORE_UNITS);
    return outcome;
  }

  /**
   * Takes further steps for as much work as the attempt has done before, so that repeating that
   * work at most doubles the cost of a build. Whatever the command stages is discarded.
   */
  #continueBuild(bytes: Uint8Array, at: number, end: number, mode: number, work: number): number {
    const { engine } = this.#deps;
    for (let left = this.#budget.used; left > BUILD_STEP_WORK; left -= BUILD_STEP_WORK) {
      engine.pause();
      const outcome = engine.run(bytes, at, end, mode & ~MODE.ALONE, work);
      if (outcome === OUTCOME.NEW_DRAFT) return outcome;
      if (outcome !== OUTCOME.BUILDING) break;
    }
    return OUTCOME.BUILDING;
  }

  #runLongCommand({ bytes, commandAt, commandEnd }: CallReader<Uint8Array>, mode: number): number {
    const run = (): number => this.#runInCore(bytes, commandAt, commandEnd, mode);
    return this.#deps.engine.withLongCommands(run);
  }

  #runCommand(reader: CallReader<Uint8Array>, output: ReplyWriter, isAlone: boolean): Result {
    const { engine } = this.#deps;
    const { bytes, commandAt, commandEnd } = reader;
    const writes = (this.#call.mayWrite ? MODE.WRITES : 0) | (reader.mayBlock ? MODE.BLOCKS : 0);
    const lease = reader.watched.length > 0 || this.#call.needsLease ? MODE.CONDITIONAL : 0;
    const mode = writes | (reader.version === 3 ? MODE.RESP3 : 0) | (isAlone ? MODE.ALONE : 0);
    const outcome =
      commandEnd - commandAt > this.#deps.maxValueBytes
        ? this.#runLongCommand(reader, mode | lease)
        : this.#runInCore(bytes, commandAt, commandEnd, mode | lease);
    if (outcome === OUTCOME.DONE || outcome === OUTCOME.FAILED)
      appendReply(output, engine.reply, engine.replyView, engine.replyBytes);
    else if (outcome === OUTCOME.SCRIPT) {
      const script = engine.current.script(false);
      const { monitor } = this.#deps;
      if (monitor?.hasViewers()) this.monitored ??= new MonitoredCommands(monitor);
      return this.#findSource(script) ? this.#runScript(script, output) : 'script';
    } else if (outcome === OUTCOME.WRONG_ARITY) output.write(error(arityError(engine.row)));
    else if (outcome === OUTCOME.NOT_NOW) output.write(error(READ_ONLY_CALL));
    else if (outcome === OUTCOME.FOR_HOST) {
      chargeWork(COST.command);
      const args = decodeCommand(asBuffer(bytes), commandAt, commandEnd, QUOTED_ARGUMENTS) ?? [];
      output.write(error(unknownCommandError(args)));
    } else if (outcome === OUTCOME.OVER_BUDGET && isAlone && this.#mayLiftBudget()) {
      this.#call.hasBudget = false;
      return 'again';
    } else if (outcome === OUTCOME.MALFORMED && commandEnd - commandAt > this.#deps.maxValueBytes)
      return STATUS.TOO_LARGE;
    else return this.#resultOf(outcome);
    return STATUS.OK;
  }

  /** A restore has no role, and must accept every collection that a backup can have. */
  #mayLiftBudget(): boolean {
    return this.#name === RESTORE_COLLECTION && this.limits === undefined && this.#call.hasBudget;
  }

  /** Returns false if the source has to be fetched first. Throws `CallAborted` if none has it. */
  #findSource(script: Script): boolean {
    const { command, bytes, view } = script;
    script.source = undefined;
    if (!command.takesSha) return true;
    script.source = this.#deps.scripts.copies.find(true, bytes, script.at(1), script.end(1), view);
    if (script.source !== undefined) return true;
    const { fetchedScripts } = this.#call;
    this.missingScript = shaIn(script.buffer(1));
    if (!fetchedScripts?.has(this.missingScript)) return false;
    script.source = fetchedScripts.get(this.missingScript);
    if (script.source === undefined) throw new CallAborted(NO_SCRIPT);
    return true;
  }

  #runScript(script: Script, output: ReplyWriter): Result {
    if (loadedEngine === undefined) return 'lua';
    const { command } = script;
    const start = output.at;
    const { objects } = this.#budget;
    const isReadOnly = command.category === 'read' || !this.#call.mayWrite;
    this.#name = command.name;
    this.#allowLongCall();
    try {
      loadedEngine.run(this, script, isReadOnly, output);
    } catch (thrown) {
      if (!(thrown instanceof ReplyError)) throw thrown;
      output.write(error(thrown.message));
    }
    this.#budget.objects = objects;
    chargeWork(3 * (output.at - start) * COST.byte);
    return this.#interruption ?? STATUS.OK;
  }

  /** For an outcome that ends the attempt. Throws if the call must fail with an error reply. */
  #resultOf(outcome: number): Result {
    const { engine } = this.#deps;
    const { maxBytes } = engine;
    const call = this.#call;
    switch (outcome) {
      case OUTCOME.CONFLICT:
        // A costly attempt counts as several.
        call.conflicts += 1 + this.#budget.used / PINNED_WORK;
        call.isExclusive ||= call.conflicts >= MAX_CONFLICTS;
        return 'again';
      case OUTCOME.STAGING_FULL:
        if (call.isExclusive) {
          const problem = `ERR the keys and values of one call exceed ${maxBytes} bytes`;
          throw new CallAborted(problem + NOTHING_STORED);
        }
        call.isExclusive = true;
        return 'again';
      case OUTCOME.CLEANED:
        return ++call.cleanings % MAX_CLEANINGS === 0 ? 'stalled' : 'again';
      case OUTCOME.NEW_DRAFT:
        return call.drafts !== undefined && ++call.drafts > MAX_DRAFTS ? STATUS.BUSY : 'building';
      case OUTCOME.BUILDING:
        return 'building';
      case OUTCOME.WAIT:
        // Other threads' locks and sections could otherwise interrupt a long call each time.
        call.isExclusive ||= this.hasTimeLimit && this.#budget.used >= MAX_CONFLICTS * PINNED_WORK;
        return 'stalled';
      case OUTCOME.ON_DISK:
        return call.verdicts?.hasQuestions ? (call.verdicts.failure ?? 'tags') : 'disk';
      case OUTCOME.OVER_BUDGET:
        return this.#budget.exceed();
      case OUTCOME.STATUS:
        return engine.current.word(W.STATUS);
      case OUTCOME.OTHER_NODE:
        return STATUS.CROSS_SLOT;
      case OUTCOME.REFUSED:
        return STATUS[STATUS_BY_RULE[this.#keepRefusalOfCore().rule]];
      case OUTCOME.FAILED:
        throw new CallAborted(`ERR a stored collection is corrupt${NOTHING_STORED}`);
      default:
        return STATUS.BAD_REQUEST;
    }
  }

  #keepRefusalOfCore(): Refusal {
    const reason = REFUSALS[this.#deps.engine.current.word(W.REFUSAL)] ?? 'key';
    return this.#keep((this.limits as CallLimits).refusal(reason, this.#name));
  }

  #keep(refusal: Refusal): Refusal {
    chargeObjects(1);
    this.refusals.push({ rule: refusal.rule, name: this.#name });
    return refusal;
  }

  /** An exception of another class would leave the interpreter unusable. */
  #interrupt(result: Result): never {
    this.#interruption = result;
    throw new ReplyError('ERR the script will be repeated');
  }

  call({ bytes, view, at }: FrameWriter, version: RespVersion, isReadOnly: boolean) {
    if (this.#interruption !== undefined) this.#interrupt(this.#interruption);
    const mode =
      (version === 3 ? MODE.RESP3 : 0) | (isReadOnly ? 0 : MODE.WRITES | MODE.CONDITIONAL);
    const outcome = this.#runInCore(bytes, 0, at, mode, view);
    if (outcome === OUTCOME.DONE || outcome === OUTCOME.FAILED) return this.#deps.engine.replyView;
    if (outcome === OUTCOME.FOR_HOST || outcome === OUTCOME.SCRIPT) return undefined;
    if (outcome === OUTCOME.WRONG_ARITY) throw new ReplyError(WRONG_ARITY);
    if (outcome === OUTCOME.NOT_NOW) throw new ReplyError(READ_ONLY_SCRIPT);
    if (outcome === OUTCOME.OTHER_NODE) throw new ReplyError(`${NOT_LOCAL}; ${SLOT_ADVICE}`);
    if (outcome === OUTCOME.MALFORMED)
      throw new ReplyError('ERR the command exceeds the size limit');
    if (outcome === OUTCOME.REFUSED) throw new ReplyError(this.#keepRefusalOfCore().text);
    return this.#interrupt(this.#resultOf(outcome));
  }

  authorize(name: string, category: 'read' | 'write', native: string): void {
    this.#name = name;
    const refusal = this.limits?.checkCommand({ name, category, countsAs: [native] });
    if (refusal !== undefined) throw new ReplyError(this.#keep(refusal).text);
  }

  /** Repeats the call in the exclusive section, where no other thread adds or removes a key. */
  #requireAllKeys(): void {
    const call = this.#call;
    if (call.isSharded) throw new ReplyError(NO_CLUSTER_SCAN);
    if (this.#interruption !== undefined || !call.isExclusive) {
      call.isExclusive = true;
      this.#interrupt(this.#interruption ?? 'again');
    }
  }

  scan(cursor: number, prefix: Buffer, limit: number): KeyPage {
    this.#requireAllKeys();
    const { engine } = this.#deps;
    return scanInTransaction(engine, this, cursor, prefix, limit) ?? this.#interrupt('stalled');
  }

  countKeys(): number | undefined {
    this.#requireAllKeys();
    return countInTransaction(this.#deps.engine, this);
  }

  publish(channel: Buffer, payload: Buffer, isSharded: boolean): number {
    const { publisher, maxValueBytes, engine } = this.#deps;
    const { maxBytes } = engine;
    const refusal = this.limits?.checkChannel(channel, payload);
    if (refusal !== undefined) throw new ReplyError(this.#keep(refusal).text);
    const valueBytesMax = Math.min(maxValueBytes, this.limits?.maxValueBytes ?? maxValueBytes);
    if (channel.length > MAX_KEY_BYTES || payload.length > valueBytesMax)
      throw new ReplyError('ERR the channel name or the message exceeds the size limit');
    // An error of this command alone would keep the earlier writes, which a client may repeat.
    if (!publisher?.canPublish) return this.#interrupt(STATUS.UNAVAILABLE);
    const bytes = channel.length + payload.length;
    chargeWork(MESSAGE_COST + bytes * COST.textByte);
    if (this.#messageBytes + MESSAGE_OVERHEAD_BYTES + bytes > maxBytes)
      throw new ReplyError(`ERR the keys and values of one call exceed ${maxBytes} bytes`);
    this.#messageBytes += MESSAGE_OVERHEAD_BYTES + bytes;
    const message = { channel: Buffer.from(channel), payload: Buffer.from(payload), isSharded };
    this.messages.push(message);
    if (this.#call.subscribers === undefined)
      this.#needsCount ||= publisher.mayHaveOnNode(channel, isSharded);
    return this.#call.subscribers?.get(topicOf(message)) ?? 0;
  }

  isLocal(bytes: Uint8Array, at: number, end: number): boolean {
    return this.#call.isLocal(bytes, at, end);
  }

  judge(header: Uint8Array, untilMs: number, mayGuess: boolean): number {
    this.#call.verdicts ??= new TagVerdicts();
    return this.#call.verdicts.verdictOn(header, untilMs, mayGuess);
  }

  valueOnDisk(key: Uint8Array, version: bigint): Uint8Array | undefined {
    this.keyOnDisk = Buffer.from(key);
    const item = this.#fetched?.get(withoutCharge(() => mapKeyOf(this.keyOnDisk as Buffer)));
    return item?.version === version ? item.value : undefined;
  }
}
