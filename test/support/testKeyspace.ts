/** Runs Redis commands in the core, on a real store but without a pipeline. */

import { DEFAULT_WORK_LIMITS, type WorkLimits } from '../../src/base/workBudget.js';
import type { CallView, Publisher } from '../../src/pipeline/callRunner.js';
import { FrameWriter } from '../../src/protocol/frameWriter.js';
import { requestFrame } from '../../src/protocol/request.js';
import { encodeCall } from '../../src/protocol/resp/call.js';
import { ReplyWriter } from '../../src/protocol/resp/replyWriter.js';
import { STATUS, statusName } from '../../src/protocol/status.js';
import { OP_CALL } from '../../src/protocol/wire.js';
import { Attempt, type Result } from '../../src/redis/calls/attempt.js';
import { CallFrame, PreparedCall } from '../../src/redis/calls/preparedCall.js';
import { Engine } from '../../src/redis/engine/engine.js';
import { INPUT_BYTES, MODE, OUTCOME, W } from '../../src/redis/engine/workspace.js';
import { ThreadScripts } from '../../src/redis/scripting/threadScripts.js';
import type { CallLimits, CallLimitsData } from '../../src/security/callLimits.js';
import { ExclusiveSection } from '../../src/store/exclusiveSection.js';
import { withLimits } from './calls.js';
import { localScripts } from './localScripts.js';
import {
  encodeCommand,
  parseFrame,
  plainValue,
  type RespArgument,
  type RespCommand,
  type RespFrame,
  type RespValue,
} from './respClient.js';
import { Rig } from './rig.js';
import { OP } from './wire.js';

const SERVE_WORK = 4000;
const MAX_ATTEMPTS = 5000;
const REPEATED: readonly Result[] = ['again', 'building', 'stalled'];

const parsed = new WeakMap<object, CallLimits | undefined>();

/** A single string is split at spaces. */
const wordsOf = (command: string | RespCommand): RespCommand =>
  typeof command === 'string' ? command.split(' ') : command;

export class TestKeyspace {
  readonly rig: Rig;
  readonly engine: Engine;
  database = 0;
  /** Those of the user, where they differ from none. */
  limits: Partial<CallLimitsData> | undefined;
  readonly #work: WorkLimits;

  /** By default, the store has one arena and the debug build. */
  constructor(rig = new Rig(), work = DEFAULT_WORK_LIMITS) {
    this.rig = rig;
    this.engine = Engine.of(rig.lane, rig.store.geometry, work);
    this.#work = work;
  }

  /** The writes and removals that the store has counted. */
  get writes(): number {
    const { commands } = this.rig.store.stats();
    return commands.set.ok + commands.delete.ok + commands.touch.ok;
  }

  /** Stores any bytes as a value of this kind. */
  store(key: string, kind: number, value: Uint8Array): void {
    const { status } = this.rig.set(key, value, { encoding: kind });
    if (status !== STATUS.OK) throw new Error(`the store has answered ${statusName(status)}`);
  }

  /** The stored bytes of a value of this kind. */
  valueOf(key: string, kind: number): Uint8Array | undefined {
    return this.rig.call({ op: OP.GET, key, encoding: kind }).value;
  }

  /** The reply to one command, as a `plainValue`. */
  run(...words: RespArgument[]): RespValue {
    const [first] = words;
    const reply = this.reply(words.length === 1 && typeof first === 'string' ? first : words);
    return plainValue(parseFrame(reply) as RespFrame);
  }

  /** Like the Redis port, it has the core serve each command, or else sends it in a CALL. */
  reply(...commands: (string | RespCommand)[]): string {
    return commands.map((command) => this.#serve(wordsOf(command)) ?? this.call(command)).join('');
  }

  #serve(command: RespCommand): string | undefined {
    const workspace = this.engine.current;
    const bytes = encodeCommand(command);
    if (bytes.length > INPUT_BYTES) return undefined;
    workspace.input.set(bytes);
    let mode = this.database | MODE.READS | MODE.WRITES;
    const limits = this.#parsedLimits();
    if (limits !== undefined) {
      this.engine.loadLimits(limits);
      mode |= MODE.LIMITS;
    }
    const { inputAt, outbox } = workspace;
    const end = inputAt + bytes.length;
    this.engine.serve(inputAt, end, mode, SERVE_WORK, this.rig.nowMs);
    if (workspace.word(W.AT) !== end) return undefined;
    return Buffer.from(outbox.subarray(0, workspace.word(W.REPLY_BYTES))).toString('latin1');
  }

  #parsedLimits(): CallLimits | undefined {
    const { limits } = this;
    if (limits !== undefined && !parsed.has(limits)) parsed.set(limits, this.prepare([]).limits);
    return limits && parsed.get(limits);
  }

  prepare(commands: readonly (string | RespCommand)[]): PreparedCall {
    const bytesOf = (word: RespArgument) =>
      Buffer.from(word instanceof Uint8Array ? word : `${word}`);
    const encoded = commands.map((command) => wordsOf(command).map(bytesOf));
    const value = encodeCall({ version: 2, commands: encoded, watched: [] });
    const request = { id: 0, opcode: OP_CALL, database: this.database, key: 'k', value };
    const frame = new CallFrame(
      requestFrame(this.limits ? withLimits(request, this.limits) : request),
    );
    frame.request.next();
    return new PreparedCall(frame, {} as CallView);
  }

  /** Its messages have no subscribers. */
  newAttempt(call: PreparedCall): Attempt {
    const { engine, rig } = this;
    const { maxValueBytes } = rig.store.geometry;
    const publisher = { canPublish: true, post: () => undefined } as unknown as Publisher;
    const scripts = new ThreadScripts(localScripts());
    const deps = { engine, work: this.#work, publisher, maxValueBytes, scripts };
    call.subscribers = new Map();
    return new Attempt(deps, call, rig.nowMs);
  }

  /** Runs a transaction. Returns its replies as Latin-1, or a status as an error reply. */
  call(...commands: (string | RespCommand)[]): string {
    const call = this.prepare(commands);
    let result: Result = 'again';
    for (let n = 0; n < MAX_ATTEMPTS && REPEATED.includes(result); n++) {
      const output = new ReplyWriter(2);
      result = this.newAttempt(call).run(output, new FrameWriter(1));
      if (result === STATUS.OK) return Buffer.from(output.frame()).toString('latin1');
    }
    if (typeof result !== 'number') throw new Error(`the call has ended with ${result}`);
    return `-${statusName(result)}\r\n`;
  }

  /** A command as a script passes it to its host. */
  encode(command: string): FrameWriter {
    const writer = new FrameWriter();
    writer.data(encodeCommand(wordsOf(command)));
    return writer;
  }

  /** Runs `task` on the host of a script, and stores its writes unless it throws. */
  transact<T>(task: (host: Attempt) => T, { isExclusive = true } = {}): T {
    const call = this.prepare([]);
    const section = new ExclusiveSection(this.rig.lane);
    if (isExclusive && section.enter() !== 'entered') throw new Error('another lane is running');
    call.isExclusive = isExclusive;
    const host = this.newAttempt(call);
    this.engine.begin(host, this.database | (isExclusive ? MODE.EXCLUSIVE : 0), this.rig.nowMs);
    try {
      const result = task(host);
      const outcome = this.engine.commit(false);
      if (outcome !== OUTCOME.DONE) throw new Error(`the commit has the outcome ${outcome}`);
      return result;
    } finally {
      this.engine.end();
      section.leave();
    }
  }
}
