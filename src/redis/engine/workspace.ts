/** The host's side of a lane's workspace in one arena; see `assembly/redis/workspace.ts`. */
import { copyView, LOOP_BYTES, viewOf } from '../../protocol/bytes.js';
import type { FrameWriter } from '../../protocol/frameWriter.js';
import type { Lookups } from '../../protocol/resp/call.js';
import { copyRange } from '../../protocol/resp/replyWriter.js';
import type { CallLimits } from '../../security/callLimits.js';
import { partsOf } from '../../security/roles.js';
import type { CoreFunctions } from '../../store/core.js';
import { type Lane, LaneTrap } from '../../store/lane.js';
import { copyShared } from '../../store/sharedMemoryCopy.js';
import { nativeFlagsOf } from './commandTable.js';
import { Script } from './script.js';
import { constant, constants } from './tableCore.js';

// biome-ignore format: a table
export const OUTCOME = constants('OUTCOME_', [
  'DONE', 'MORE', 'FAILED', 'INCOMPLETE', 'INLINE', 'MALFORMED', 'NEEDS_LOGIN', 'FOR_HOST',
  'WRONG_ARITY', 'REFUSED', 'SCRIPT', 'UNKNOWN_SLOT', 'OTHER_NODE', 'OTHER_ARENA', 'NOT_NOW',
  'CONFLICT', 'CLEANED', 'WAIT', 'ON_DISK', 'STAGING_FULL', 'OVER_BUDGET', 'STATUS', 'UNCHANGED',
  'BLOCKED', 'BUILDING', 'NEW_DRAFT', 'AFTER_REPLIES',
]);

// biome-ignore format: a table
export const MODE = constants('MODE_', [
  'RESP3', 'READS', 'WRITES', 'CLUSTER', 'LIMITS', 'ANONYMOUS', 'ALONE', 'EXCLUSIVE',
  'RANGES', 'BLOCKS', 'SCRIPTS', 'MULTI', 'CONDITIONAL', 'DRAFTS', 'LOCAL_READS',
  'FORWARDS', 'SPLITS', 'SPLITS_MSET', 'PARTS', 'ZONE_READS',
]);

// biome-ignore format: a table
export const W = constants('W_', [
  'ARENA', 'ARENAS', 'COMMAND_BYTES_MAX', 'STAGING_BYTES_MAX', 'STATUS', 'REPLY_BYTES',
  'ERROR_AT', 'WORK', 'HITS', 'MISSES', 'AT', 'END', 'ROW', 'COUNT', 'KEY_AT', 'KEY_LENGTH', 'SLOT',
  'COUNTED_ROWS', 'COSTLIEST_WORK', 'COSTLIEST_ROW', 'COSTLIEST_KEY_AT', 'COSTLIEST_KEY_LENGTH',
  'LINKS', 'COUNTED', 'COUNTS', 'TABLE', 'UNSHARDED', 'SLOTS', 'LIMITS', 'INPUT', 'REFUSAL',
  'KEY_ARENA', 'REQUEST_ID', 'HAS_BUILT',
  'FORWARDED', 'FORWARD_ROOM', 'IN_FLIGHT', 'PEER_COUNT', 'SLOT_PEERS', 'PACKED', 'WRITTEN_SLOT',
]);

/** The reasons for the outcome REFUSED, by `W.REFUSAL`. */
export const REFUSALS = [undefined, 'category', 'denied_command', 'key', 'key_size'] as const;

/**
 * The parts of a workspace's input. Sockets read into it, so most commands are not copied.
 *
 *   | from elsewhere | start of a cut command | the latest read | batched reads | their replies |
 *   0                INPUT_BYTES              READ_AT           BATCH_AT        REPLIES_AT
 */
export const INPUT_BYTES = 1020 * 1024;
export const READ_AT = 1284 * 1024;
export const BATCH_AT = READ_AT + 512 * 1024;
export const REPLIES_AT = BATCH_AT + 124 * 1024;
/** Where the reply of `run` starts in the outbox. A script starts before this position. */
export const RUN_REPLY_AT = constant('REPLY_BYTES_ENOUGH');
export const SCRIPT_REPLY_BYTES = constant('REPLY_BYTES') - RUN_REPLY_AT;
/** The core's units of work in one unit of `base/workBudget.ts`. */
export const CORE_UNITS = 4;
/** About a millisecond, in the core's units. Costlier commands wait for a fair turn. */
export const WORK_SLICE = constant('WORK_SLICE');

const LIMITS_BYTES = constant('LIMITS_BYTES');
const PREFIXES_AT = 20;
const MAX_PREFIX_BYTES = 0xffff;

/** The error that `unwind` throws through the core. Reused, because a stack trace is costly. */
export const INTERRUPTED = new Error('the command was interrupted');

const compiledLimits = new WeakMap<CallLimits, Uint8Array>();

/** See `assembly/redis/limits.ts`. A prefix for which there is no room grants nothing. */
function compile(limits: CallLimits): Uint8Array {
  const { read, write, denied } = limits.toJSON();
  const parts = [Buffer.alloc(PREFIXES_AT)];
  const header = parts[0] as Buffer;
  let end = PREFIXES_AT;
  for (const [n, prefixes] of [read, write].entries()) {
    for (const [text, databases] of prefixes.map(partsOf)) {
      const prefix = Buffer.from(`....${text}`);
      if (prefix.length > Math.min(4 + MAX_PREFIX_BYTES, LIMITS_BYTES - end)) continue;
      prefix.writeUInt16LE(databases & 0xffff, 0);
      prefix.writeUInt16LE(prefix.length - 4, 2);
      parts.push(prefix);
      end += prefix.length;
    }
    header.writeUInt32LE(end, 12 + 4 * n);
  }
  for (const [n, bytes] of [limits.maxKeyBytes, limits.maxValueBytes].entries())
    header.writeUInt32LE(Math.min(Math.max(bytes, 0), 2 ** 32 - 1), 4 * n);
  header.writeUInt32LE(nativeFlagsOf(denied), 8);
  const bytes = Buffer.concat(parts);
  compiledLimits.set(limits, bytes);
  return bytes;
}

/** Appends the bytes from `at` to `end` of an outbox, or of other memory that `view` is on. */
export function appendReply(
  target: FrameWriter,
  bytes: Uint8Array,
  view: DataView,
  end: number,
  at = 0,
) {
  if (end - at <= LOOP_BYTES) copyRange(view, at, end, target);
  else {
    const to = target.extend(end - at);
    copyShared(target.bytes, to, bytes, at, end);
  }
}

export class Workspace {
  readonly lane: Lane;
  readonly core: CoreFunctions;
  /** The start of the workspace, up to its input. */
  readonly bytes: Uint8Array;
  readonly view: DataView;
  /** The commands that `serve` has listed for other nodes, after `packForwarded`. */
  readonly packed: Uint8Array;
  readonly packedView: DataView;
  /** The input of `serve`. */
  readonly input: Uint8Array;
  readonly inputView: DataView;
  /** The input of `run`. */
  readonly inbox: Uint8Array;
  readonly inboxView: DataView;
  /** The replies start at its first byte. */
  readonly outbox: Uint8Array;
  readonly outboxView: DataView;
  /** The part of the outbox from `RUN_REPLY_AT` on. */
  readonly reply: Uint8Array;
  readonly replyView: DataView;
  /** The positions of the first three in the arena. */
  readonly inputAt: number;
  readonly inboxAt: number;
  readonly outboxAt: number;
  /** A tag by which the writer of `input` recognizes its own bytes. */
  inputId = 0;
  readonly #words: Int32Array;
  readonly #inputScript: Script;
  readonly #inboxScript: Script;
  #limits: CallLimits | undefined;

  constructor(lane: Lane) {
    const at = lane.core.functions.attachWorkspace() >>> 0;
    this.lane = lane;
    this.core = lane.core.functions;
    this.#words = new Int32Array(lane.buffer, at, W.INPUT / 4);
    this.bytes = new Uint8Array(lane.buffer, at, W.INPUT);
    this.view = viewOf(this.bytes);
    this.packed = this.bytes.subarray(W.PACKED);
    this.packedView = viewOf(this.packed);
    this.input = new Uint8Array(lane.buffer, at + W.INPUT, constant('INPUT_AREA_BYTES'));
    this.inputView = viewOf(this.input);
    this.inbox = lane.inbox();
    this.inboxView = viewOf(this.inbox);
    this.outbox = lane.outbox();
    this.outboxView = viewOf(this.outbox);
    this.reply = this.outbox.subarray(RUN_REPLY_AT);
    this.replyView = viewOf(this.reply);
    this.#inputScript = new Script(this.input);
    this.#inboxScript = new Script(this.inbox);
    // Signed like the words, so that differences are small integers in an arena of any size.
    this.inputAt = this.input.byteOffset | 0;
    this.inboxAt = this.inbox.byteOffset | 0;
    this.outboxAt = this.outbox.byteOffset | 0;
  }

  /** The word at the offset `W.…`, as a signed integer. */
  word(offset: number): number {
    return this.#words[offset >> 2] as number;
  }

  setWord(offset: number, value: number): void {
    this.#words[offset >> 2] = value;
  }

  /** Returns a word, and sets it to 0. */
  takeWord(offset: number): number {
    const value = this.word(offset);
    this.setWord(offset, 0);
    return value;
  }

  /** A view of the arena. */
  bytesAt(position: number, length: number): Uint8Array {
    return new Uint8Array(this.lane.buffer, position >>> 0, length);
  }

  /** Puts the limits where the core reads them in `MODE.LIMITS`. */
  loadLimits(limits: CallLimits): void {
    if (limits === this.#limits) return;
    this.#limits = limits;
    this.bytes.set(compiledLimits.get(limits) ?? compile(limits), W.LIMITS);
  }

  /** The script that `serve` has reached, or else the one that `run` has found. */
  script(isServed: boolean): Script {
    const script = isServed ? this.#inputScript : this.#inboxScript;
    return script.select(this.word(W.ROW), this.word(W.TABLE), this.word(W.COUNT));
  }

  /** Hands `serve` the result of a script, whose reply follows `to` bytes of the outbox. */
  setResult(reply: FrameWriter, to: number, work: number, { hits, misses }: Lookups): void {
    if (reply.at <= LOOP_BYTES) copyView(this.outboxView, to, reply.view, 0, reply.at);
    else copyShared(this.outbox, to, reply.frame());
    this.setWord(W.ERROR_AT, to);
    this.setWord(W.REPLY_BYTES, to + reply.at);
    this.setWord(W.WORK, work * CORE_UNITS);
    this.setWord(W.HITS, hits);
    this.setWord(W.MISSES, misses);
  }

  /** Returns the outcome of a call of the core that has thrown. Throws `LaneTrap`. */
  recover(thrown: unknown): number {
    // A script may have passed it through `serve`.
    if (thrown instanceof LaneTrap) throw thrown;
    if (thrown !== INTERRUPTED) throw this.lane.fail(thrown);
    return this.core.recover();
  }
}
