/**
 * Runs Redis commands in the core, on one thread's lane of every arena. `serve` runs the commands
 * of a socket. A transaction is `begin`, any number of `run`, `commit` and always `end`, all in one
 * task and with empty inboxes. See docs/adr/0073-redis-commands-run-in-the-core.md.
 */
import { createRequire } from 'node:module';
import type { WorkLimits } from '../../base/workBudget.js';
import { copyView, LOOP_BYTES, viewOf } from '../../protocol/bytes.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import type { CallLimits } from '../../security/callLimits.js';
import { ExclusiveSection } from '../../store/exclusiveSection.js';
import type { ArenaGeometry } from '../../store/geometry.js';
import type { StoreLane } from '../../store/lane.js';
import { copyShared } from '../../store/sharedMemoryCopy.js';
import { ROWS } from './commandTable.js';
import type { KeyspaceCommand } from './redisCommand.js';
import { constants } from './tableCore.js';
import { INTERRUPTED, load, MODE, OUTCOME, W, Workspace } from './workspace.js';

type Geometry = Pick<ArenaGeometry, 'maxValueBytes' | 'maxFrameBytes' | 'largeStageBytes'>;

/** The callbacks of a transaction. The keys are views that are valid during the call. */
export interface TransactionHost {
  readonly limits: CallLimits | undefined;
  /** In `MODE.CLUSTER`: whether it may use the key with the name `bytes[at, end)`. */
  isLocal(bytes: Uint8Array, at: number, end: number): boolean;
  /** The value of a stored key that is on disk, if the caller has read this version. */
  valueOnDisk(key: Uint8Array, version: bigint): Uint8Array | undefined;
}

interface Xxh3 {
  xxh64(input: Uint8Array): bigint;
}

// V8 folds the constants of this module, but loads and checks an imported one at each use.
const { DONE, FAILED, CONFLICT, OTHER_ARENA } = OUTCOME;
const HAS = constants('HAS_', ['KEYS', 'WRITES', 'REMOVALS']);
const KEEP_BYTES = 4096;

const engines = new WeakMap<StoreLane, Engine>();

/** A native module, loaded on first use because few applications need digests. */
let xxh3: Xxh3 | undefined;

function digestOf(value: Uint8Array): bigint {
  xxh3 ??= (createRequire(import.meta.url)('@node-rs/xxhash') as { xxh3: Xxh3 }).xxh3;
  return xxh3.xxh64(value);
}

export class Engine {
  readonly workspaces: readonly Workspace[];
  /** The limit on one command's reply, and on all that a transaction stages in one arena. */
  readonly maxBytes: number;
  /** The one whose words describe the latest result. */
  current: Workspace;
  /** After `run` or `listKeys`: the reply is the first `replyBytes` of these. */
  reply: Uint8Array;
  replyView: DataView;
  replyBytes = 0;
  #home: Workspace;
  readonly #section: ExclusiveSection;
  /** The start of a reply that exceeds the outbox. */
  readonly #spilled = new FrameWriter(KEEP_BYTES);
  /** Those in which the transaction has begun. */
  readonly #used: Workspace[] = [];
  #host: TransactionHost | undefined;
  #mode = 0;
  #nowMs = 0;

  /** A lane has one engine, which its first caller creates. */
  static of(lane: StoreLane, geometry: Geometry, work: WorkLimits): Engine {
    const engine = engines.get(lane) ?? new Engine(lane, geometry, work);
    engines.set(lane, engine);
    return engine;
  }

  private constructor(lane: StoreLane, geometry: Geometry, { maxHeapBytes }: WorkLimits) {
    const { maxValueBytes, maxFrameBytes, largeStageBytes } = geometry;
    const maxBytes = Math.min(Math.max(maxHeapBytes, 4 * maxValueBytes), largeStageBytes);
    this.workspaces = lane.arenaLanes.map((part) => new Workspace(part));
    this.current = this.workspaces[0] as Workspace;
    this.#home = this.current;
    this.reply = this.current.outbox;
    this.replyView = this.current.outboxView;
    this.#section = new ExclusiveSection(lane);
    this.maxBytes = maxBytes;
    for (const [arena, workspace] of this.workspaces.entries()) {
      workspace.setWord(W.ARENA, arena);
      workspace.setWord(W.ARENAS, this.workspaces.length);
      workspace.setWord(W.COMMAND_BYTES_MAX, maxFrameBytes);
      workspace.setWord(W.STAGE_BYTES_MAX, maxBytes);
      this.#provideImports(workspace);
    }
  }

  #provideImports(workspace: Workspace): void {
    const { inbox, inboxAt, lane } = workspace;
    lane.core.host = {
      unwind: () => {
        throw INTERRUPTED;
      },
      spill: (bytes) => this.#spilled.at + bytes <= this.maxBytes && this.#spill(bytes),
      fetch: (keyAt, keyLength, version, to, length) => {
        const key = workspace.bytesAt(keyAt, keyLength);
        const value = this.#host?.valueOnDisk(key, BigInt.asUintN(64, version));
        if (value?.length !== length) return false;
        copyShared(lane.memory, to >>> 0, value);
        return true;
      },
      askArena: (arena) => {
        // If the other instance is interrupted, it stays the current one, and `run` recovers it.
        const other = this.#use(arena);
        workspace.passForeignKey(other);
        other.core.serveForeignKey();
        other.passForeignKey(workspace);
        this.current = workspace;
      },
      isLocal: (at, length) => {
        const start = (at - inboxAt) | 0;
        return this.#host?.isLocal(inbox, start, start + length) === true;
      },
      digest: (at, length) => digestOf(workspace.bytesAt(at, length)),
    };
  }

  #spill(bytes: number): true {
    const to = this.#spilled.extend(bytes);
    copyShared(this.#spilled.bytes, to, this.current.outbox.subarray(0, bytes));
    return true;
  }

  /** See `assembly/redis/serve.ts`. It runs in the `current` arena. Throws `LaneTrap`. */
  serve(at: number, end: number, mode: number, work: number, nowMs: number): number {
    try {
      return this.current.core.serve(at, end, mode, work, nowMs);
    } catch (thrown) {
      return this.current.recover(thrown);
    }
  }

  /** `mode` has the database and `MODE` bits. With `EXCLUSIVE`, the caller is in the section. */
  begin(host: TransactionHost, mode: number, nowMs: number): void {
    this.#host = host;
    this.#mode = host.limits === undefined ? mode : mode | MODE.LIMITS;
    this.#nowMs = nowMs;
  }

  #use(arena: number): Workspace {
    const workspace = this.workspaces[arena] as Workspace;
    this.current = workspace;
    if (this.#used.includes(workspace)) return workspace;
    this.#used.push(workspace);
    const limits = this.#host?.limits;
    if (limits !== undefined) workspace.loadLimits(limits);
    workspace.core.begin(this.#mode, this.#nowMs);
    return workspace;
  }

  /**
   * Runs the RESP command `bytes[at, end)` with `work` of the core's units, and returns an
   * `OUTCOME`. `mode` may add `RESP3` and `WRITES`. It is faster with a `view` on `bytes`. Throws
   * `LaneTrap`.
   */
  run(bytes: Uint8Array, at: number, end: number, mode: number, work: number, view?: DataView) {
    let outcome = OTHER_ARENA;
    this.#spilled.clear();
    for (let word = W.ARENA; outcome === OTHER_ARENA; word = W.DETAIL) {
      this.#home = this.#use(this.current.word(word));
      const { core, inbox, inboxView, inboxAt } = this.#home;
      if (end - at > inbox.length) return OUTCOME.MALFORMED;
      if (view !== undefined && end - at <= LOOP_BYTES) copyView(inboxView, 0, view, at, end);
      else load(inbox, bytes, at, end);
      try {
        outcome = core.run(inboxAt, (inboxAt + end - at) | 0, this.#mode | mode, work);
      } catch (thrown) {
        outcome = this.current.recover(thrown);
        this.#spilled.clear();
      }
    }
    if (outcome === DONE || outcome === FAILED) this.#takeReply();
    return outcome;
  }

  /** The command that `run` has found. */
  get row(): KeyspaceCommand {
    return ROWS[this.#home.word(W.ROW)] as KeyspaceCommand;
  }

  #takeReply(): void {
    const spilled = this.#spilled;
    const bytes = this.current.word(W.REPLY_BYTES);
    const isWhole = spilled.at === 0;
    if (!isWhole) this.#spill(bytes);
    this.reply = isWhole ? this.current.outbox : spilled.bytes;
    this.replyView = isWhole ? this.current.outboxView : viewOf(spilled.bytes);
    this.replyBytes = isWhole ? bytes : spilled.at;
  }

  /**
   * Lets other lanes free memory. Returns the operations that the next `run` may have to repeat.
   */
  pause(): number {
    let operations = 0;
    for (const { core } of this.#used) operations += core.pause();
    return operations;
  }

  /** Returns DONE if all that the transaction has read was current at one instant. */
  validate(): number {
    return this.#inEach(this.#used, ({ core }) => core.validate());
  }

  /** Calls `step` until one does not return DONE. */
  #inEach(workspaces: readonly Workspace[], step: (workspace: Workspace) => number): number {
    for (const workspace of workspaces) {
      this.current = workspace;
      const outcome = step(workspace);
      if (outcome !== DONE) return outcome;
    }
    return DONE;
  }

  /**
   * Stores the transaction's writes, and returns an `OUTCOME`. With `hasSlack`, they may exceed a
   * quota by its slack, because Redis allows these commands when it is full. Throws `LaneTrap`.
   */
  commit(hasSlack: boolean): number {
    try {
      if (this.#used.length === 1) return this.current.core.finish(hasSlack);
      return this.#commitInArenas(hasSlack);
    } catch (thrown) {
      return this.current.recover(thrown);
    }
  }

  #commitInArenas(hasSlack: boolean): number {
    const [involved, writing]: [Workspace[], Workspace[]] = [[], []];
    this.#inEach(this.#used, (workspace) => {
      const bits = workspace.core.seal();
      if (bits & HAS.KEYS) involved.push(workspace);
      // Removals come last, so that a RENAME which is cut short leaves a copy rather than nothing.
      if (bits & HAS.REMOVALS) writing.push(workspace);
      else if (bits & HAS.WRITES) writing.unshift(workspace);
      return DONE;
    });
    if (involved.length < 2) return this.#inEach(involved, ({ core }) => core.finish(hasSlack));
    if (writing.length === 0) return this.validate();
    this.pause();
    try {
      if ((this.#mode & MODE.EXCLUSIVE) === 0 && this.#section.enter() !== 'entered')
        return CONFLICT;
      const outcome = this.#inEach(involved, ({ core }) => core.prepareCommit(hasSlack));
      if (outcome !== DONE) return outcome;
      return this.#inEach(writing, (workspace) => workspace.core.commit(workspace === writing[0]));
    } finally {
      this.#section.leave();
    }
  }

  /**
   * Appends the keys that the transaction has written, and with `withReads` those that it has read,
   * as in `protocol/changes.ts`. The versions of writes are known after the commit.
   */
  listKeys(target: FrameWriter, withReads: boolean): void {
    for (const workspace of this.#used) {
      this.current = workspace;
      this.#spilled.clear();
      workspace.core.listUsedKeys(withReads);
      this.#takeReply();
      target.data(this.reply.subarray(0, this.replyBytes));
    }
  }

  end(): void {
    while (this.#used.length > 0) this.#used.pop()?.core.pause();
    this.#host = undefined;
    this.#spilled.clear(KEEP_BYTES);
  }
}
