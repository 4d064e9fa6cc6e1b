/**
 * Runs Redis commands in the core, on one thread's lane of every arena. `serve` runs the commands
 * of a socket. A transaction is `begin`, any number of `run`, `commit` and always `end`, all in one
 * task and with empty inboxes. See docs/internals/architecture.md#redis-commands.
 */
import { createRequire } from 'node:module';
import { SLOTS } from '../../base/slot.js';
import type { WorkLimits } from '../../base/workBudget.js';
import { copyView, LOOP_BYTES } from '../../protocol/bytes.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import type { CallLimits } from '../../security/callLimits.js';
import { VERDICT } from '../../store/core.js';
import type { ArenaGeometry } from '../../store/geometry.js';
import type { StoreLane } from '../../store/lane.js';
import { copyShared } from '../../store/sharedMemoryCopy.js';
import type { Member } from '../../topology/topology.js';
import { ROWS } from './commandTable.js';
import type { KeyspaceCommand } from './redisCommand.js';
import { CORE_UNITS, INTERRUPTED, MODE, OUTCOME, RUN_REPLY_AT, W, Workspace } from './workspace.js';

type Geometry = Pick<ArenaGeometry, 'maxValueBytes' | 'maxFrameBytes' | 'largeStagingBytes'>;

/** The callbacks of a transaction. The keys are views that are valid during the call. */
export interface TransactionHost {
  readonly limits: CallLimits | undefined;
  /** In `MODE.CLUSTER`: whether it may use the key with the name `bytes[at, end)`. */
  isLocal(bytes: Uint8Array, at: number, end: number): boolean;
  /** The value of a stored key that is on disk, if the caller has read this version. */
  valueOnDisk(key: Uint8Array, version: bigint): Uint8Array | undefined;
  /** See `judge` in `assembly/redis/keyspace.ts`. Without it, a tagged entry ends the command. */
  judge?(header: Uint8Array, untilMs: number, mayGuess: boolean): number;
}

/** The callbacks of `serve`. */
export interface ServeHost {
  /** In `MODE.LOCAL_READS`: whether a read may use this node's copy of a routing slot now. */
  mayReadCopy(slot: number): boolean;
  /** In `MODE.FORWARDS`: whether the script or SHA-1 at `[at, end)` of the input is cached. */
  hasScript(workspace: Workspace, isSha: boolean, at: number, end: number): boolean;
  /**
   * Runs the script that `serve` has reached in a workspace, whose keys have a routing `slot` in
   * `MODE.CLUSTER`. Returns DONE or FAILED after `setResult`, and otherwise NOT_NOW or STATUS.
   */
  serveScript(workspace: Workspace, slot: number, replyAt: number): number;
}

export interface Routes {
  readonly generation: number;
  /** In the core's table, the first has the number 1. */
  readonly peers: Member[];
}

interface Xxh3 {
  xxh64(input: Uint8Array): bigint;
}

const KEEP_BYTES = 4096;
const MAX_PEER_NUMBER = 255;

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
  /** Those from which the core's bytes for the slots were filled. */
  routes: Routes | undefined;
  /** The number of the row that `run` has found. */
  #row = 0;
  /** The start of a reply that exceeds the outbox. */
  readonly #spilled = new FrameWriter(KEEP_BYTES);
  #host: TransactionHost | undefined;
  #serving: ServeHost | undefined;
  #mode = 0;

  /** A lane has one engine, which its first caller creates. */
  static of(lane: StoreLane, geometry: Geometry, work: WorkLimits): Engine {
    const engine = engines.get(lane) ?? new Engine(lane, geometry, work);
    engines.set(lane, engine);
    return engine;
  }

  private constructor(lane: StoreLane, geometry: Geometry, { maxHeapBytes }: WorkLimits) {
    const { maxValueBytes, maxFrameBytes, largeStagingBytes } = geometry;
    const maxBytes = Math.min(Math.max(maxHeapBytes, 4 * maxValueBytes), largeStagingBytes);
    this.workspaces = lane.arenaLanes.map((part) => new Workspace(part));
    this.current = this.workspaces[0] as Workspace;
    this.maxBytes = maxBytes;
    const instances = this.workspaces.map(({ core }) => core);
    for (const [arena, workspace] of this.workspaces.entries()) {
      workspace.setWord(W.LINKS, workspace.lane.core.link(instances));
      workspace.setWord(W.ARENA, arena);
      workspace.setWord(W.ARENAS, this.workspaces.length);
      workspace.setWord(W.COMMAND_BYTES_MAX, maxFrameBytes);
      workspace.setWord(W.STAGING_BYTES_MAX, maxBytes);
      this.#provideImports(workspace);
    }
  }

  /**
   * Lets `task` run a command of any length that fits the inbox. The frames of clients are shorter,
   * so such a command comes from a restore or from a node with a higher limit.
   */
  withLongCommands<T>(task: () => T): T {
    const maxBytes = this.current.word(W.COMMAND_BYTES_MAX);
    for (const it of this.workspaces) it.setWord(W.COMMAND_BYTES_MAX, it.inbox.length);
    try {
      return task();
    } finally {
      for (const it of this.workspaces) it.setWord(W.COMMAND_BYTES_MAX, maxBytes);
    }
  }

  #provideImports(workspace: Workspace): void {
    const { inbox, inboxAt, lane } = workspace;
    lane.core.host = {
      unwind: () => {
        // The host may have called the instance of another arena.
        this.current = workspace;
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
      judge: (at, bytes, untilMs, mayGuess) =>
        this.#host?.judge?.(workspace.bytesAt(at, bytes), untilMs, mayGuess !== 0) ??
        VERDICT.PENDING,
      isLocal: (at, length) => {
        const start = (at - inboxAt) | 0;
        // SORT builds names outside the inbox.
        if (start < 0 || start >= inbox.length)
          return this.#host?.isLocal(workspace.bytesAt(at, length), 0, length) === true;
        return this.#host?.isLocal(inbox, start, start + length) === true;
      },
      mayReadCopy: (slot) => (this.#serving as ServeHost).mayReadCopy(slot),
      hasScript: (row, at, length) => {
        const start = (at - workspace.inputAt) | 0;
        const { takesSha } = ROWS[row] as KeyspaceCommand;
        return (this.#serving as ServeHost).hasScript(workspace, takesSha, start, start + length);
      },
      digest: (at, length) => digestOf(workspace.bytesAt(at, length)),
      evaluate: (slot, arena, replied) => {
        // A script's first command most likely uses the script's first key.
        this.current = this.workspaces[arena] as Workspace;
        const outcome = (this.#serving as ServeHost).serveScript(workspace, slot, replied);
        this.current = workspace;
        return outcome;
      },
    };
  }

  #spill(bytes: number): true {
    const to = this.#spilled.extend(bytes);
    copyShared(this.#spilled.bytes, to, this.current.reply.subarray(0, bytes));
    return true;
  }

  /** Tells the core which databases are unsharded, as a mask. */
  setUnsharded(mask: number): void {
    if (this.current.word(W.UNSHARDED) === mask) return;
    for (const workspace of this.workspaces) workspace.setWord(W.UNSHARDED, mask);
  }

  /** Empties the core's bytes for the slots, if they were filled from other routes. */
  setRoutes(generation: number | undefined): void {
    if (generation === this.routes?.generation) return;
    this.routes = generation === undefined ? undefined : { generation, peers: [] };
    for (const { bytes } of this.workspaces) bytes.fill(0, W.SLOTS, W.SLOTS + SLOTS);
  }

  /** Tells the core which peer runs the commands of the relayed slots `[from, to)`. */
  setPeerOfSlots(from: number, to: number, peer: Member): void {
    const peers = this.routes?.peers ?? [];
    let number = 1 + peers.findIndex(({ id }) => id === peer.id);
    if (number === 0 && peers.length < MAX_PEER_NUMBER) number = peers.push(peer);
    this.current.bytes.fill(number, W.SLOT_PEERS + from, W.SLOT_PEERS + to);
    this.current.setWord(W.PEER_COUNT, peers.length);
  }

  /** Puts the limits where `serve` reads them in `MODE.LIMITS`. */
  loadLimits(limits: CallLimits): void {
    for (const workspace of this.workspaces) workspace.loadLimits(limits);
  }

  /**
   * See `assembly/redis/serve.ts`. The input and the results are in the `current` arena. It
   * overwrites the input of the others. The `MODE`s that call back need `host`. Throws `LaneTrap`.
   */
  serve(
    at: number,
    end: number,
    mode: number,
    work: number,
    nowMs: number,
    host?: ServeHost,
  ): number {
    const serving = this.current;
    this.#serving = host;
    serving.lane.core.events?.discard();
    try {
      return serving.core.serve(at, end, mode, work, nowMs);
    } catch (thrown) {
      const interrupted = this.current;
      const outcome = interrupted.recover(thrown);
      if (interrupted === serving) return outcome;
      this.current = serving;
      return serving.core.recoverFrom(interrupted.word(W.ARENA), outcome);
    } finally {
      this.#serving = undefined;
    }
  }

  /** `mode` has the database and `MODE` bits. With `EXCLUSIVE`, the caller is in the section. */
  begin(host: TransactionHost, mode: number, nowMs: number): void {
    this.#host = host;
    this.#mode = host.limits === undefined ? mode : mode | MODE.LIMITS;
    if (host.limits !== undefined) this.loadLimits(host.limits);
    this.current.lane.core.events?.discard();
    this.current.core.begin(this.#mode, nowMs);
  }

  /**
   * Runs the RESP command `bytes[at, end)` with `work` of the core's units, and returns an
   * `OUTCOME`. `mode` may add `RESP3` and `WRITES`. It is faster with a `view` on `bytes`. Throws
   * `LaneTrap`.
   */
  run(
    bytes: Uint8Array,
    at: number,
    end: number,
    mode: number,
    work: number,
    view?: DataView,
  ): number {
    const home = this.current;
    const { core, inbox, inboxView, inboxAt } = home;
    if (end - at > inbox.length) return OUTCOME.MALFORMED;
    if (view !== undefined && end - at <= LOOP_BYTES) copyView(inboxView, 0, view, at, end);
    else copyShared(inbox, 0, bytes, at, end);
    this.#spilled.truncate(0);
    let outcome: number;
    try {
      outcome = core.run(inboxAt, (inboxAt + end - at) | 0, this.#mode | mode, work);
    } catch (thrown) {
      outcome = this.current.recover(thrown);
      this.#spilled.truncate(0);
    }
    this.#row = home.word(W.ROW);
    if (this.#spilled.at > 0) this.#spill(this.#restBytes());
    if (outcome !== OUTCOME.OTHER_ARENA) return outcome;
    this.current = this.workspaces[home.word(W.KEY_ARENA)] as Workspace;
    return this.run(bytes, at, end, mode, work, view);
  }

  /** The command that `run` has found. */
  get row(): KeyspaceCommand {
    return ROWS[this.#row] as KeyspaceCommand;
  }

  /** After `run` has returned DONE or FAILED: the reply is the first `replyBytes` of these. */
  get reply(): Uint8Array {
    return this.#spilled.at === 0 ? this.current.reply : this.#spilled.bytes;
  }

  get replyView(): DataView {
    return this.#spilled.at === 0 ? this.current.replyView : this.#spilled.view;
  }

  get replyBytes(): number {
    return this.#spilled.at || this.#restBytes();
  }

  /** The bytes of the reply that have not been spilled. */
  #restBytes(): number {
    return this.current.word(W.REPLY_BYTES) - RUN_REPLY_AT;
  }

  /** Lets other lanes free memory. Returns the work that the next `run` may have to repeat. */
  pause(): number {
    return this.current.core.pauseAll() / CORE_UNITS;
  }

  /** Whether the transaction has built the tree of a stored collection, which outlasts it. */
  get hasBuiltTree(): boolean {
    return this.workspaces.some((workspace) => workspace.word(W.HAS_BUILT) !== 0);
  }

  /** Returns DONE if all that the transaction has read was current at one instant. */
  validate(): number {
    return this.current.core.validateAll();
  }

  /**
   * Stores the transaction's writes, and returns an `OUTCOME`. With `hasSlack`, they may exceed a
   * quota by its slack, because Redis allows these commands when it is full. After a success it
   * calls `whileLocked`, before any other thread can use one of the keys. Throws `LaneTrap`.
   */
  commit(hasSlack: boolean, whileLocked?: () => void): number {
    const { core, lane } = this.current;
    let outcome: number;
    try {
      outcome = core.finishAll(hasSlack, whileLocked !== undefined);
    } catch (thrown) {
      return this.current.recover(thrown);
    }
    try {
      if (outcome === OUTCOME.DONE) {
        lane.core.events?.commit();
        whileLocked?.();
      }
    } finally {
      core.releaseAll();
    }
    return outcome;
  }

  /**
   * Appends the keys that the transaction has written, and with `withReads` those that it has read,
   * as in `protocol/changes.ts`. The versions of writes are known after the commit.
   */
  listKeys(target: FrameWriter, withReads: boolean): void {
    for (const workspace of this.workspaces) {
      this.current = workspace;
      this.#spilled.clear();
      workspace.core.listUsedKeys(withReads);
      target.data(this.#spilled.frame());
      target.data(workspace.reply.subarray(0, this.#restBytes()));
    }
  }

  /** For the keys that the last transaction has read: see `assembly/redis/editLocks.ts`. */
  setEditLocks(isLocked: boolean): void {
    for (const { core } of this.workspaces) core.setEditLocks(isLocked);
  }

  end(): void {
    // `serve` pauses after each batch.
    if (this.#serving === undefined) this.pause();
    this.#host = undefined;
    this.#spilled.clear(KEEP_BYTES);
  }
}
