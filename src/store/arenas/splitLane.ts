/**
 * A thread's lane in a store with several arenas, behind the same interface as a single lane.
 *
 * Each frame is split by arena and pushed to the arenas' inboxes. The arenas execute in turn, and
 * their responses are merged into messages again.
 *
 *   push ──▶ splitter ──▶ inbox 0 │ inbox 1 │ inbox 2 ──▶ execute ──▶ outboxes ──▶ joiner ──▶ next
 *                └─ clear, scan, malformed: barrier, once the inboxes are empty ────┘
 *
 * Guarantees:
 * - A connection's requests for the same key execute in order, because they share an inbox.
 * - An arena waiting for memory does not block the others.
 * - A barrier request executes after everything before it and before everything after it. Until it
 *   completes, `push` returns false, which callers already handle as a full inbox.
 *
 * Requests for keys in different arenas may be reordered.
 */

import { slotOf } from '../../base/slot.js';
import { u32At } from '../../protocol/bytes.js';
import { OP_CLEAR, OP_SCAN, SIZE_AT } from '../../protocol/wire.js';
import type { Arena } from '../arena.js';
import type { StoreLane } from '../lane.js';
import { DONE, type ExecuteResult, Lane, MORE, type PendingFrame, WAIT } from '../lane.js';
import { ArenaSplitter } from './arenaSplitter.js';
import { executeOne, type LaneRequest, type LaneResponse } from './barrierRequest.js';
import { MultiArenaClear } from './clear.js';
import { arenaOfFrame, arenaOfSlot, NO_ARENA } from './placement.js';
import { ResponseJoiner } from './responseJoiner.js';
import { scanArenas } from './scan.js';

/** A barrier request and the remainder of its frame. */
interface Barrier {
  readonly frame: LaneRequest;
  /** The end of the barrier request in the frame. */
  readonly end: number;
  readonly execute: (nowMs: number) => LaneResponse | undefined;
}

export class SplitLane extends ResponseJoiner implements StoreLane {
  readonly index: number;
  readonly arenaLanes: readonly Lane[];
  readonly #splitter: ArenaSplitter;
  readonly #recordsBit: number;
  #barrier: Barrier | undefined;
  /** The arena to execute first; rotated so that busy arenas do not starve the others. */
  #first = 0;

  /** Opens lane `index` of each arena. The caller must ensure no other thread holds it. */
  constructor(arenas: readonly Arena[], index: number) {
    const [first] = arenas;
    if (first === undefined) throw new Error('a store needs at least one arena');
    super(first.constant('MESSAGE_BYTES_MAX'));
    this.index = index;
    this.arenaLanes = arenas.map((arena) => arena.openLane(index));
    this.#recordsBit = first.constant('PERMISSION_RECORDS');
    const { module } = first.handle;
    this.#splitter = new ArenaSplitter(module, arenas.length, first.geometry.inboxBytes);
  }

  get queuedBytes(): number {
    let bytes = 0;
    for (const lane of this.arenaLanes) bytes += lane.queuedBytes;
    return bytes + (this.#barrier?.frame.bytes.length ?? 0);
  }

  push(connection: number, permissions: number, arrivalMs: number, bytes: Uint8Array): boolean {
    if (this.#barrier !== undefined) return false;
    const hasRecords = (permissions & this.#recordsBit) !== 0;
    const arena = hasRecords ? NO_ARENA : arenaOfFrame(bytes, this.arenaLanes.length);
    const pushed =
      arena === NO_ARENA
        ? this.#pushParts({ connection, permissions, arrivalMs, bytes })
        : (this.arenaLanes[arena] as Lane).push(connection, permissions, arrivalMs, bytes);
    if (pushed) this.recordPush(connection);
    return pushed;
  }

  /** Splits a frame and pushes either all parts or none. */
  #pushParts(request: LaneRequest): boolean {
    const { connection, permissions, arrivalMs, bytes } = request;
    const splitter = this.#splitter;
    if (bytes.length > splitter.frameBytesMax) return false;
    const taken = splitter.split(bytes, permissions);
    const { arenaLanes } = this;
    for (let arena = 0; arena < arenaLanes.length; arena++) {
      if (splitter.partBytes(arena) > (arenaLanes[arena] as Lane).freeBytes) return false;
    }
    for (let arena = 0; arena < arenaLanes.length; arena++) {
      if (splitter.partBytes(arena) === 0) continue;
      const part = splitter.part(arena);
      const pushed = (arenaLanes[arena] as Lane).push(connection, permissions, arrivalMs, part);
      if (!pushed) throw new Error('an inbox rejected a frame within its reported free space');
    }
    if (taken < bytes.length) this.#setBarrier({ ...request, bytes: bytes.slice(taken) });
    return true;
  }

  /** Holds a barrier request and the rest of its frame until the inboxes are empty. */
  #setBarrier(frame: LaneRequest): void {
    const { stop } = this.#splitter;
    const isWellFormed = stop === OP_SCAN || stop === OP_CLEAR;
    const end = isWellFormed ? u32At(frame.bytes, SIZE_AT) : frame.bytes.length;
    const request = { ...frame, bytes: frame.bytes.subarray(0, end) };
    this.#barrier = { frame, end, execute: this.#executorFor(stop, request) };
  }

  #executorFor(stop: number, request: LaneRequest): Barrier['execute'] {
    const { arenaLanes } = this;
    if (stop === OP_SCAN) return (nowMs) => scanArenas(arenaLanes, request, nowMs);
    if (stop !== OP_CLEAR) return (nowMs) => executeOne(arenaLanes[0] as Lane, request, nowMs);
    const clear = new MultiArenaClear(arenaLanes, request);
    return (nowMs) => clear.execute(nowMs);
  }

  execute(nowMs: number): ExecuteResult {
    this.discardMessages();
    const result = this.#executeParts(nowMs);
    if (result !== DONE) return result;
    this.finishPushes();
    if (this.#barrier === undefined) return DONE;
    // Deliver pending responses before executing the barrier request.
    return this.isDrained ? this.#executeBarrier(this.#barrier, nowMs) : MORE;
  }

  /** Executes arenas with queued frames until the responses reach the message size limit. */
  #executeParts(nowMs: number): ExecuteResult {
    const { arenaLanes } = this;
    const { length } = arenaLanes;
    const first = this.#first;
    let result: ExecuteResult = DONE;
    let bytes = 0;
    for (let n = 0; n < length; n++) {
      const arena = (first + n) % length;
      const lane = arenaLanes[arena] as Lane;
      if (lane.queuedBytes === 0) continue;
      if (bytes >= this.messageBytesMax) {
        this.#first = arena;
        return MORE;
      }
      const laneResult = lane.execute(nowMs);
      if (laneResult === MORE || result === DONE) result = laneResult;
      bytes += lane.responseBytes;
      this.addOutbox(lane);
    }
    return result;
  }

  #executeBarrier(barrier: Barrier, nowMs: number): ExecuteResult {
    const response = barrier.execute(nowMs);
    if (response === undefined) return WAIT;
    const { connection, permissions, arrivalMs, bytes } = barrier.frame;
    this.addLastMessage(connection, response.closeCode, response.bytes);
    this.#barrier = undefined;
    if (barrier.end === bytes.length) return DONE;
    const pushed = this.push(connection, permissions, arrivalMs, bytes.subarray(barrier.end));
    if (!pushed) throw new Error('the remainder of a frame does not fit in the empty inboxes');
    return MORE;
  }

  takeUnexecuted(nowMs: number): PendingFrame[] {
    const rest: PendingFrame[] = [];
    for (const lane of this.arenaLanes) {
      if (lane.queuedBytes > 0) rest.push(...lane.takeUnexecuted(nowMs));
    }
    if (this.#barrier !== undefined) {
      const { connection, arrivalMs, bytes } = this.#barrier.frame;
      rest.push({ connection, arrivalMs, bytes: new Uint8Array(bytes) });
    }
    this.#barrier = undefined;
    this.discardMessages();
    this.finishPushes();
    return rest;
  }

  mayHaveEvicted(key: Uint8Array): boolean {
    const { arenaLanes } = this;
    return (arenaLanes[arenaOfSlot(slotOf(key), arenaLanes.length)] as Lane).mayHaveEvicted(key);
  }

  /** Divides `lines` evenly among the arenas. */
  sweep(nowMs: number, lines: number): number {
    const linesPerArena = Math.ceil(lines / this.arenaLanes.length);
    return this.arenaLanes.reduce((sum, lane) => sum + lane.sweep(nowMs, linesPerArena), 0);
  }

  sweepLines(): number {
    return this.arenaLanes.reduce((sum, lane) => sum + lane.sweepLines(), 0);
  }

  sweptExpiryMs(): number {
    return Math.min(...this.arenaLanes.map((lane) => lane.sweptExpiryMs()));
  }

  changeCount(): number {
    return this.arenaLanes.reduce((sum, lane) => sum + lane.changeCount(), 0);
  }

  recoverLane(lane: number, nowMs: number): void {
    Lane.recoverInArenas(this.arenaLanes, lane, nowMs);
  }
}
