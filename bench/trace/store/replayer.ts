/**
 * One thread's part of a replay. Threads claim chunks of consecutive requests from a shared cursor.
 * A chunk is executed as a frame of GETs, followed by a frame of SETs for the misses.
 *
 * Naive batching would inflate the miss count: a key that occurs twice in a frame, or in two
 * threads at once, would miss twice regardless of the policy. Each key is therefore locked while a
 * request for it is in flight. A frame ends before the first locked key and resumes when the lock
 * is released, so every miss is stored before its key is read again. Requests are still reordered
 * by up to one frame per thread, or more if a thread is descheduled. A frame is at most 1/512 of
 * the capacity.
 *
 * Time is simulated: each request advances the clock by one millisecond.
 */

import { STATUS } from '../../../src/protocol/status.js';
import {
  ID_AT,
  RESPONSE_HEADER_BYTES,
  RESPONSE_STATUS_AT,
  SIZE_AT,
} from '../../../src/protocol/wire.js';
import { DONE, type Lane, WAIT } from '../../../src/store/lane.js';
import { type Copies, keyOf } from '../copies.js';
import { GetFrame, SetFrame } from './requests.js';
import type { Sizing } from './sizing.js';

export interface ReplayState {
  /** The key of each request. */
  readonly keys: Uint32Array;
  readonly copies: Copies;
  /** The request index at which each key expires. Empty if nothing expires. */
  readonly expiries: Uint32Array;
  /** Per key: 1 while a request for it is in flight. */
  readonly locks: Int32Array;
  /** A single word: the first unclaimed request. */
  readonly cursor: Int32Array;
  /** The time of the first request, in Unix milliseconds. */
  readonly startMs: number;
  readonly sizing: Sizing;
}

export interface ReplayCounts {
  readonly requests: number;
  readonly misses: number;
  /** How often a frame was retried because other threads held memory. */
  readonly waits: number;
}

const CONNECTION = 1;
const STATUS_MASK = 0xff;
/** A TTL longer than any trace. */
const NO_EXPIRY_MS = 2 ** 31;
/** If a frame waits this long for memory, the store is stuck. */
const WAIT_LIMIT_MS = 5000;
/** Spins on another thread's lock before sleeping. */
const SPINS = 200;
const SLEEP_MS = 0.1;
const sleepWord = new Int32Array(new SharedArrayBuffer(4));

export class Replayer {
  readonly #lane: Lane;
  readonly #permissions: number;
  readonly #shared: ReplayState;
  readonly #words: Uint32Array;
  readonly #gets: GetFrame;
  readonly #sets: SetFrame;
  /** The keys of the current frame, and the indexes that missed. */
  readonly #keys: Uint32Array;
  readonly #missed: Uint32Array;
  #missedCount = 0;
  #misses = 0;
  #requests = 0;
  #waits = 0;
  #nowMs = 0;

  constructor(lane: Lane, permissions: number, shared: ReplayState) {
    this.#lane = lane;
    this.#permissions = permissions;
    this.#shared = shared;
    this.#words = new Uint32Array(lane.memory.buffer);
    this.#gets = new GetFrame(shared.sizing);
    this.#sets = new SetFrame(shared.sizing);
    this.#keys = new Uint32Array(shared.sizing.frame);
    this.#missed = new Uint32Array(shared.sizing.frame);
  }

  /** Processes chunks until the end of the trace. */
  run(): ReplayCounts {
    const { copies, cursor, sizing } = this.#shared;
    for (;;) {
      const from = Atomics.add(cursor, 0, sizing.frame);
      if (from >= copies.requests) break;
      this.#replayChunk(from, Math.min(copies.requests, from + sizing.frame));
    }
    return { requests: this.#requests, misses: this.#misses, waits: this.#waits };
  }

  #replayChunk(from: number, to: number): void {
    this.#requests += to - from;
    let next = from;
    while (next < to) {
      const count = this.#lockKeys(next, to);
      if (count === 0) this.#awaitUnlock(next);
      else this.#executeBatch(next, count);
      next += count;
    }
  }

  /** Locks keys and writes their GETs, stopping at the first locked key. Returns the count. */
  #lockKeys(from: number, to: number): number {
    const { keys, copies, locks } = this.#shared;
    let count = 0;
    for (; from + count < to; count++) {
      const key = keyOf(keys, copies, from + count);
      if (Atomics.compareExchange(locks, key, 0, 1) !== 0) break;
      this.#keys[count] = key;
      this.#gets.write(count, key);
    }
    return count;
  }

  #awaitUnlock(request: number): void {
    const { keys, copies, locks } = this.#shared;
    const key = keyOf(keys, copies, request);
    for (let spins = 0; Atomics.load(locks, key) !== 0; spins++) {
      if (spins > SPINS) Atomics.wait(locks, key, 1, SLEEP_MS);
    }
  }

  #executeBatch(from: number, count: number): void {
    this.#nowMs = this.#shared.startMs + from;
    this.#missedCount = 0;
    this.#execute(this.#gets.frame(count), this.#onGetResponse);
    if (this.#missedCount > 0) this.#store(from);
    this.#misses += this.#missedCount;
    for (let i = 0; i < count; i++) Atomics.store(this.#shared.locks, this.#keys[i] as number, 0);
  }

  #store(from: number): void {
    for (let i = 0; i < this.#missedCount; i++) {
      const index = this.#missed[i] as number;
      const key = this.#keys[index] as number;
      const expiry = this.#shared.expiries[key] ?? NO_EXPIRY_MS;
      this.#sets.write(i, key, Math.max(1, expiry - from));
    }
    this.#execute(this.#sets.frame(this.#missedCount), this.#onSetResponse);
  }

  #execute(frame: Uint8Array, onResponse: (at: number) => void): void {
    const lane = this.#lane;
    if (!lane.push(CONNECTION, this.#permissions, this.#nowMs, frame)) {
      throw new Error('the inbox is full');
    }
    const waitedFromMs = performance.now();
    for (;;) {
      const result = lane.execute(this.#nowMs);
      while (lane.next()) this.#forEachResponse(onResponse);
      if (result === DONE) return;
      if (result === WAIT) this.#awaitMemory(waitedFromMs);
    }
  }

  /** Yields the CPU to the thread that holds the memory. */
  #awaitMemory(fromMs: number): void {
    this.#waits++;
    if (performance.now() - fromMs > WAIT_LIMIT_MS) throw new Error('timed out waiting for memory');
    Atomics.wait(sleepWord, 0, 0, SLEEP_MS);
  }

  /** Calls `onResponse` with the offset of each response. All fields are word-aligned. */
  #forEachResponse(onResponse: (at: number) => void): void {
    const { messageAt, messageLength, closeCode } = this.#lane;
    if (closeCode !== 0) throw new Error(`the core closed the connection with code ${closeCode}`);
    const end = messageAt + messageLength;
    for (let at = messageAt; at < end; at += this.#word(at + SIZE_AT)) onResponse(at);
  }

  readonly #onGetResponse = (at: number): void => {
    const index = this.#word(at + ID_AT);
    const status = this.#word(at + RESPONSE_STATUS_AT) & STATUS_MASK;
    if (status === STATUS.NOT_FOUND) this.#missed[this.#missedCount++] = index;
    else if (status !== STATUS.OK) throw new Error(`GET returned status ${status}`);
    else this.#checkValue(at, this.#keys[index] as number);
  };

  #checkValue(at: number, key: number): void {
    const valueBytes = this.#word(at + SIZE_AT) - RESPONSE_HEADER_BYTES;
    const value = this.#word(at + RESPONSE_HEADER_BYTES);
    if (valueBytes === this.#shared.sizing.valueBytes && value === key) return;
    throw new Error(`key ${key} returned ${valueBytes} bytes of the value of key ${value}`);
  }

  readonly #onSetResponse = (at: number): void => {
    const status = this.#word(at + RESPONSE_STATUS_AT) & STATUS_MASK;
    if (status !== STATUS.OK) throw new Error(`SET returned status ${status}`);
  };

  #word(at: number): number {
    return this.#words[at >>> 2] as number;
  }
}
