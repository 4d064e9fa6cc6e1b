/** Drives the engine as a connection and a CALL do, and checks what must hold after every call. */
import assert from 'node:assert/strict';
import { DEFAULT_WORK_LIMITS } from '../../../../src/base/workBudget.js';
import { eventClassesOf } from '../../../../src/config/keyspaceEvents.js';
import { ChangeReader } from '../../../../src/protocol/changes.js';
import { FrameWriter } from '../../../../src/protocol/frameWriter.js';
import { Engine, type TransactionHost } from '../../../../src/redis/engine/engine.js';
import { constant } from '../../../../src/redis/engine/tableCore.js';
import { MODE, OUTCOME, W } from '../../../../src/redis/engine/workspace.js';
import type { CallLimits } from '../../../../src/security/callLimits.js';
import { ExclusiveSection } from '../../../../src/store/exclusiveSection.js';
import { copyShared } from '../../../../src/store/sharedMemoryCopy.js';
import type { StoreOptions } from '../../../../src/store/store.js';
import { ArenaMap, memoryOf } from '../../../explorer/arenaMap.js';
import { auditArena } from '../../../explorer/audit.js';
import { MIB, Rig } from '../../../support/rig.js';
import { Guards, SECRET } from './guards.js';
import { splitReplies } from './replies.js';

const LANE = 1;
const AFTER_INPUT = Buffer.from(`${SECRET}\r\n$6\r\n`.repeat(4));
const WRITE_COUNTERS = ['SET_OK', 'TOUCH_OK', 'DELETE_OK', 'DELETE_MISS'].map(
  (name) => constant('L_COUNTERS') + 8 * constant(`COUNTER_${name}`),
);
const EPOCH = constant('L_EPOCH');

const NAMES = new Map(Object.entries(OUTCOME).map(([name, outcome]) => [outcome, name]));

export const nameOf = (outcome: number): string =>
  NAMES.get(outcome) ?? assert.fail(`unknown outcome ${outcome}`);

export interface Result {
  readonly outcome: number;
  readonly replies: string[];
}

/** Positions count from the start of the input. */
export interface Served extends Result {
  readonly at: number;
  readonly end: number;
  readonly count: number;
}

const PEERS = 3;

export class Driver {
  /** On another lane, for native requests. */
  readonly rig: Rig;
  readonly engine: Engine;
  readonly #host: TransactionHost;
  readonly #section: ExclusiveSection;
  readonly #maps: ArenaMap[];
  readonly #guards: Guards[];

  /** `stagingBytes` is the size of the staging area in `MODE.EXCLUSIVE`, a multiple of 8. */
  constructor(options: Partial<StoreOptions>, limits?: CallLimits, stagingBytes = 8 * MIB) {
    this.rig = new Rig({ ...options, lanes: LANE + 2 });
    const { store } = this.rig;
    if (options.hasEvents) store.setEventClasses(eventClassesOf('EA'));
    const lane = store.openLane(LANE);
    this.engine = Engine.of(lane, store.geometry, {
      ...DEFAULT_WORK_LIMITS,
      maxHeapBytes: 8 * MIB,
    });
    const { workspaces } = this.engine;
    for (const workspace of workspaces) workspace.setWord(W.STAGING_BYTES_MAX, stagingBytes);
    this.#host = { limits, isLocal: (_, at, end) => end - at !== 7, valueOnDisk: () => undefined };
    this.#section = new ExclusiveSection(lane);
    this.#maps = store.arenas.map((arena) => new ArenaMap(memoryOf(arena)));
    this.#guards = workspaces.map(
      (workspace) => new Guards(workspace, store.geometry, stagingBytes),
    );
    for (const workspace of workspaces) {
      if (limits !== undefined) workspace.loadLimits(limits);
      // Most slots are served here; the others are unknown, relayed, closed or read-only.
      const known = constant('SLOT_KNOWN');
      const states = [0, constant('SLOT_RELAYED'), known, known | MODE.READS];
      for (let slot = 0; slot < constant('SLOTS'); slot++) {
        const state = slot % 16 > 11 ? states[1] : states[slot % 16];
        workspace.bytes[W.SLOTS + slot] = state ?? known | MODE.READS | MODE.WRITES;
        workspace.bytes[W.SLOT_PEERS + slot] = 1 + (slot % PEERS);
      }
      workspace.setWord(W.PEER_COUNT, PEERS);
      workspace.setWord(W.FORWARD_ROOM, constant('FORWARDED_MAX'));
    }
  }

  /** The number of keys that the engine has written to the store. */
  get writes(): number {
    let sum = 0;
    for (const map of this.#maps)
      for (const at of WRITE_COUNTERS) sum += map.word(map.laneBlock(LANE) + at);
    return sum;
  }

  poison(): void {
    for (const guards of this.#guards) guards.poison();
  }

  checkGuards(): void {
    for (const guards of this.#guards) guards.check();
  }

  audit(): void {
    for (const arena of this.rig.store.arenas)
      assert.deepEqual(auditArena(memoryOf(arena), []), []);
  }

  #checkIdle(): void {
    for (const map of this.#maps)
      assert.equal(map.long(map.laneBlock(LANE) + EPOCH), 0n, 'the lane is pinned');
    for (const other of this.rig.lane.arenaLanes) {
      assert.ok(other.closeGate(), 'the gate is closed');
      other.openGate();
    }
  }

  /** Returns the position of the input. Every other one ends where the area does. */
  #load(input: Uint8Array): number {
    const { input: area, inputAt } = this.engine.current;
    const at = input.length % 2 === 0 ? 0 : area.length - input.length;
    copyShared(area, at, input);
    if (at === 0) area.set(AFTER_INPUT.subarray(0, area.length - input.length), input.length);
    return inputAt + at;
  }

  #served(outcome: number, start: number, mode: number): Served {
    const workspace = this.engine.current;
    const bytes = workspace.outbox.subarray(0, workspace.word(W.REPLY_BYTES));
    const [at, end] = [workspace.word(W.AT) - start, workspace.word(W.END) - start];
    const replies = splitReplies(bytes, (mode & MODE.RESP3) !== 0);
    this.#checkIdle();
    return { outcome, replies, at, end, count: workspace.word(W.COUNT) };
  }

  serve(input: Uint8Array, mode: number, work: number): Served {
    const start = this.#load(input);
    if (this.#host.limits !== undefined) mode |= MODE.LIMITS;
    const outcome = this.engine.serve(start, start + input.length, mode, work, this.rig.nowMs);
    const served = this.#served(outcome, start, mode);
    assert.ok(served.at >= 0 && served.at <= input.length, 'serve has stopped outside its input');
    return served;
  }

  /** The requests that the latest `serve` has listed for other nodes. */
  takeForwarded(): Uint8Array {
    const workspace = this.engine.current;
    if (workspace.word(W.FORWARDED) === 0) return new Uint8Array(0);
    const end = workspace.core.packForwarded(0, 1);
    return workspace.packed.slice(workspace.word(W.PACKED + constant('PACKED_REQUESTS_AT')), end);
  }

  /** `input` starts with a command that is incomplete, and has `count` arguments from `at` on. */
  skipArguments(input: Uint8Array, at: number, count: number, mode: number): Served {
    const start = this.#load(input);
    const { core } = this.engine.current;
    const outcome = core.skipArguments(start + at, start + input.length, count, at, mode);
    return this.#served(outcome, start, mode);
  }

  /** Runs `body` between `begin` and `end`. */
  transaction<T>(mode: number, body: () => T): T {
    if (mode & MODE.EXCLUSIVE) assert.equal(this.#section.enter(), 'entered');
    this.engine.begin(this.#host, mode, this.rig.nowMs);
    const result = body();
    this.engine.end();
    this.#section.leave();
    this.#checkIdle();
    return result;
  }

  run(input: Uint8Array, mode: number, work: number): Result {
    const { engine } = this;
    for (const { inbox } of engine.workspaces)
      if (input.length < MIB) inbox.set(AFTER_INPUT, input.length);
    const outcome = engine.run(input, 0, input.length, mode, work);
    if (outcome !== OUTCOME.FOR_HOST && outcome !== OUTCOME.MALFORMED)
      assert.ok(engine.row, `the outcome ${nameOf(outcome)} has no row`);
    if (outcome !== OUTCOME.DONE && outcome !== OUTCOME.FAILED) return { outcome, replies: [] };
    const replies = splitReplies(
      engine.reply.subarray(0, engine.replyBytes),
      !!(mode & MODE.RESP3),
    );
    assert.equal(replies.length, 1, 'a command must have one reply');
    assert.equal(replies[0]?.startsWith('-'), outcome === OUTCOME.FAILED);
    return { outcome, replies };
  }

  /** The changes that the transaction has staged so far. Each begins with its kind. */
  stagedChanges(): Buffer[] {
    const keys = new FrameWriter(64);
    this.engine.listKeys(keys, false);
    const [reader, changes] = [new ChangeReader(keys.frame()), [] as Buffer[]];
    while (reader.next()) changes.push(Buffer.from(reader.bytes.subarray(reader.at, reader.end)));
    return changes;
  }
}
