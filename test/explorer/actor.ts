/**
 * Drives one lane in a scenario. A script is a generator that yields calls into the core. The
 * scheduler can switch lanes inside those calls; the code between them is atomic.
 */
import { CHANGE_VERSION_AT } from '../../src/protocol/changes.js';
import { INTERRUPTED, MODE, OUTCOME, RUN_REPLY_AT, W } from '../../src/redis/engine/workspace.js';
import { DESCRIPTOR_BYTES, DONE, OUTBOX_DESCRIPTOR_BYTES, WAIT } from '../../src/store/lane.js';
import { descriptionOf } from '../support/collections.js';
import { encodeCommand, parseFrame, type RespFrame } from '../support/respClient.js';
import { ALL_PERMISSIONS, START_MS } from '../support/rig.js';
import {
  decodeKeys,
  decodeResponses,
  encodeFrame,
  OP,
  type Request,
  type Response,
  STATUS,
  textOf,
} from '../support/wire.js';
import type { Fiber } from './fiber.js';
import type { History, Operation, Span } from './history.js';
import { type CallRequest, isTransaction } from './requests.js';
import type { World } from './world.js';

/** A script step: call the core, yield to other lanes, or wait for a condition. */
export type Step =
  | { readonly kind: 'call'; readonly call: () => number }
  | { readonly kind: 'wait' }
  | { readonly kind: 'until'; readonly ready: () => boolean };

export type Script<T = void> = Generator<Step, T, void>;

/** The replies of a transaction, and the version of its first write, or 0. */
interface Transacted {
  readonly replies: RespFrame[];
  readonly version: bigint;
}

const padded = (bytes: number): number => (bytes + 7) & -8;

const WORK = 2 ** 30;
const REPEATED = [OUTCOME.CONFLICT, OUTCOME.CLEANED, OUTCOME.WAIT, OUTCOME.BUILDING];

/** The response to a read, or to an edit that has written `version`. The cursor is the count. */
function responseOf(request: CallRequest, replies: RespFrame[], version: bigint): Response {
  const error = replies.find(({ type }) => type === '-');
  if (error !== undefined) throw new Error(`a command has failed: ${error.text}`);
  const none = { cursor: undefined, value: undefined, body: new Uint8Array(0), ttlMs: undefined };
  const ok = { ...none, id: 0, op: request.op, status: STATUS.OK, flags: 0, encoding: 0, version };
  if (request.operations !== undefined) {
    const [count = 0, ttlMs = 0] = replies.slice(-2).map(({ text }) => Number(text));
    return { ...ok, cursor: BigInt(count), ttlMs: ttlMs < 0 ? undefined : ttlMs };
  }
  const found = descriptionOf(replies[0] as RespFrame);
  if (found === undefined) return { ...ok, status: STATUS.NOT_FOUND };
  const { type, ttlMs, packed } = found;
  return { ...ok, encoding: type, version: found.version, ttlMs, body: packed };
}

function textOfReply({ text, items }: RespFrame): string {
  return items?.map(textOfReply).join() ?? text ?? 'nil';
}

export class Actor {
  readonly lane: number;
  readonly fiber: Fiber;
  /** The lane's clock, in Unix milliseconds. */
  nowMs = START_MS;
  /** The span of the call in progress, to which memory accesses are attributed. */
  span: Span | undefined;
  readonly #world: World;
  readonly #history: History;

  constructor(lane: number, world: World, history: History) {
    this.lane = lane;
    this.#world = world;
    this.#history = history;
    this.fiber = world.fibers[lane] as Fiber;
  }

  /** The keys chosen during setup. */
  get keys(): readonly string[] {
    return this.#world.keys;
  }

  /** Sends requests as one frame, or one call. Returns the responses in request order. */
  *run(...requests: Request[]): Script<Response[]> {
    const span = this.#history.open(this.lane);
    const operations = requests.map((request): Operation => {
      const { lane, nowMs } = this;
      return { lane, request, nowMs, span, response: undefined };
    });
    this.#history.operations.push(...operations);
    const [first] = requests;
    const responses: Response[] = [];
    if (first !== undefined && 'commands' in first) {
      const { replies, version } = yield* this.#transact(first as CallRequest, span);
      if (isTransaction(first)) (operations[0] as Operation).replies = replies.map(textOfReply);
      else responses.push(responseOf(first as CallRequest, replies, version));
    } else responses.push(...(yield* this.#execute(requests, span)));
    for (const response of responses) {
      const operation = operations[response.id];
      if (operation !== undefined) operation.response = response;
    }
    this.#history.close(span);
    return responses;
  }

  /** Scans all keys, following the cursor to the end. */
  *scan(limit: number): Script<string[]> {
    const { lane, nowMs } = this;
    const span = this.#history.open(this.lane);
    const keys: string[] = [];
    let cursor: bigint | undefined;
    do {
      const request: Request = { op: OP.SCAN, limit };
      if (cursor !== undefined) request.cursor = cursor;
      const [response] = yield* this.#execute([request], span);
      keys.push(...decodeKeys(response?.body ?? new Uint8Array(0)).map((key) => textOf(key) ?? ''));
      cursor = response?.cursor;
    } while (cursor !== undefined && cursor !== 0n);
    this.#history.close(span);
    this.#history.scans.push({ lane, nowMs, span, keys });
    return keys;
  }

  /** Sweeps the next `lines` cache lines of the table. */
  *sweep(lines: number): Script {
    const { nowMs } = this;
    yield* this.#call(() => this.fiber.exports.sweep(nowMs, lines));
  }

  /** Runs one step of shrinking the table, in the exclusive section. */
  *shrink(work: number): Script {
    const { fiber, lane } = this;
    for (const enter of [fiber.exports.closeGate, fiber.exports.haveLanesLeft]) {
      for (yield* this.#call(enter); fiber.result === 0; yield* this.#call(enter))
        yield { kind: 'wait' };
    }
    yield* this.#call(() => fiber.exports.shrink(work));
    yield* this.#call(() => {
      fiber.exports.openGate(lane);
      return DONE;
    });
  }

  /** Waits until `lane` has died or finished, then takes the steps of `Lane.recoverInArenas`. */
  *recoverLane(lane: number, hasEnded: (lane: number) => boolean): Script {
    yield { kind: 'until', ready: () => hasEnded(lane) };
    const { nowMs } = this;
    const core = this.fiber.exports;
    const database = yield* this.#step(() => core.decidedDatabase(lane));
    if (database >= 0) {
      yield* this.#call(() => core.recoverLane(lane, nowMs, true));
      const successor = this.#world.fibers[lane] as Fiber;
      successor.reset();
      this.#world.withoutSwitches(() => {
        successor.exports.attach(lane);
        if (!successor.exports.redoCommit(database)) throw new Error('a commit stays unfinished');
        successor.exports.endStoring();
      });
      this.#history.redoneCommits++;
    }
    yield* this.#call(() => core.recoverLane(lane, nowMs));
  }

  *#call(call: () => number): Script {
    yield { kind: 'call', call };
  }

  *#execute(requests: readonly Request[], span: Span): Script<Response[]> {
    const end = this.#push(encodeFrame(requests.map((request, id) => ({ ...request, id }))));
    const responses: Response[] = [];
    const call = (): number => this.fiber.exports.execute(end, this.nowMs);
    while (true) {
      this.span = span;
      yield { kind: 'call', call };
      this.span = undefined;
      this.#drain(responses);
      if (this.fiber.result === DONE) break;
      if (this.fiber.result === WAIT) yield { kind: 'wait' };
    }
    if (responses.length !== requests.length) {
      throw new Error(`${requests.length} requests got ${responses.length} responses`);
    }
    return responses.sort((a, b) => a.id - b.id);
  }

  /** Takes the steps of `src/redis/engine/engine.ts` until the transaction is done. */
  *#transact(request: CallRequest, span: Span): Script<Transacted> {
    const core = this.fiber.exports;
    const mode = MODE.WRITES | (request.commands.length === 1 ? MODE.ALONE : 0);
    const at = core.inboxAt() >>> 0;
    while (true) {
      this.span = span;
      const replies: RespFrame[] = [];
      let outcome = yield* this.#step(() => core.begin(0, this.nowMs));
      for (const bytes of request.commands.map(encodeCommand)) {
        this.#world.bytes.set(bytes, at);
        outcome = yield* this.#step(() => core.run(at, at + bytes.length, mode, WORK));
        if (outcome !== OUTCOME.DONE) break;
        replies.push(parseFrame(this.#reply().toString('latin1')) as RespFrame);
      }
      if (outcome === OUTCOME.DONE) {
        outcome = yield* this.#step(() => core.finishAll(false, false));
        yield* this.#step(() => core.releaseAll());
      }
      yield* this.#step(() => core.listUsedKeys(false));
      const written = this.#reply();
      yield* this.#step(() => core.pauseAll());
      this.span = undefined;
      if (outcome === OUTCOME.DONE) {
        const version = written.length === 0 ? 0n : written.readBigUInt64LE(CHANGE_VERSION_AT);
        return { replies, version };
      }
      if (!REPEATED.includes(outcome)) throw new Error(`a command has the outcome ${outcome}`);
      if (outcome === OUTCOME.WAIT) yield { kind: 'wait' };
    }
  }

  /** Returns the outcome of a call of the core that may be interrupted. */
  *#step(call: () => unknown): Script<number> {
    let isInterrupted = false;
    yield* this.#call(() => {
      try {
        return Number(call() ?? OUTCOME.DONE);
      } catch (thrown) {
        if (thrown !== INTERRUPTED) throw thrown;
        isInterrupted = true;
        return OUTCOME.DONE;
      }
    });
    if (isInterrupted) yield* this.#call(() => this.fiber.exports.recover());
    return this.fiber.result;
  }

  #reply(): Buffer {
    const at = this.fiber.exports.outboxAt() >>> 0;
    const length = this.#world.workspaceWord(this.lane, W.REPLY_BYTES);
    return Buffer.from(this.#world.bytes.subarray(at + RUN_REPLY_AT, at + length));
  }

  /** Writes a frame into the empty inbox and returns its end address. */
  #push(frame: Uint8Array): number {
    const at = this.fiber.exports.inboxAt() >>> 0;
    const { words, bytes } = this.#world;
    const word = at >>> 2;
    words[word] = 1;
    words[word + 1] = frame.length;
    words[word + 2] = ALL_PERMISSIONS;
    words[word + 3] = this.nowMs;
    bytes.set(frame, at + DESCRIPTOR_BYTES);
    return at + DESCRIPTOR_BYTES + padded(frame.length);
  }

  /** Reads the responses from the outbox. */
  #drain(responses: Response[]): void {
    const { words, bytes } = this.#world;
    const end = this.fiber.exports.outboxEnd() >>> 0;
    let at = this.fiber.exports.outboxAt() >>> 0;
    while (at < end) {
      const length = words[(at >>> 2) + 1] ?? 0;
      if ((words[(at >>> 2) + 2] ?? 0) !== 0) throw new Error('the core closed the connection');
      const from = at + OUTBOX_DESCRIPTOR_BYTES;
      responses.push(...decodeResponses(bytes.subarray(from, from + length)));
      at = from + padded(length);
    }
  }
}
