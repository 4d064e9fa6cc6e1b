/**
 * Drives a store lane the way an I/O thread does: frames are copied from private memory into the
 * inbox and executed together, then every outbox message is read.
 */

import { ID_AT, RESPONSE_HEADER_BYTES, RESPONSE_STATUS_AT } from '../../src/protocol/wire.js';
import type { StoreLane } from '../../src/store/lane.js';
import { DONE, WAIT } from '../../src/store/lane.js';
import type { Pool } from '../lib/driver/pool.js';
import { HIT_BYTES, HIT_WORD, STORED_BYTES, STORED_WORD } from '../lib/orlopRequests.js';
import { checkValue } from '../lib/workload.js';

/** The first value of every Nth message is verified byte for byte. N is prime. */
const CHECK_EVERY = 61;
/** Frames are attributed round-robin to this many connection ids. */
const CONNECTIONS = 50;
/** The store is considered stuck if a tick waits this long for memory. */
const WAIT_TIMEOUT_MS = 2000;

/** A store or a single arena. */
export interface LaneProvider {
  openLane(index: number): StoreLane;
  constant(name: string): number;
}

/** A lane that executes request pools with one request per unit. */
export class BenchLane {
  /** Total response bytes. With known response sizes, this reveals any unexpected response. */
  responseBytes = 0;
  /** Number of times execution paused for memory still held by other threads. */
  waits = 0;

  readonly #lane: StoreLane;
  /** A word view of the memory of the last checked message. */
  #words: Uint32Array;
  readonly #permissions: number;
  #connection = 0;
  #unchecked = 0;

  /** Opens lane `index`. `permissions` names the core constant with the allowed commands. */
  constructor(store: LaneProvider, index: number, permissions = 'PERMISSIONS_CLIENT') {
    this.#lane = store.openLane(index);
    this.#words = new Uint32Array(this.#lane.buffer);
    this.#permissions = store.constant(permissions);
  }

  /** Executes one frame. Checks only that the core does not close the connection. */
  frame(bytes: Uint8Array): void {
    const nowMs = Date.now();
    if (!this.#lane.push(1, this.#permissions, nowMs, bytes)) throw new Error('the inbox is full');
    this.#execute(nowMs, false);
  }

  /**
   * Executes the units from..to-1 in frames of `perFrame`. All GETs must hit and all SETs succeed;
   * a sample of the responses is verified.
   */
  tick(pool: Pool, from: number, to: number, perFrame: number): void {
    const nowMs = Date.now();
    const { starts } = pool;
    const { buffer, byteOffset } = pool.bytes;
    for (let unit = from; unit < to; unit += perFrame) {
      const end = Math.min(to, unit + perFrame);
      const at = starts[unit] ?? 0;
      const frame = new Uint8Array(buffer, byteOffset + at, (starts[end] ?? 0) - at);
      this.#connection = this.#connection === CONNECTIONS ? 1 : this.#connection + 1;
      if (!this.#lane.push(this.#connection, this.#permissions, nowMs, frame)) {
        throw new Error('the inbox is full');
      }
    }
    this.#execute(nowMs, true);
  }

  #execute(nowMs: number, isChecked: boolean): void {
    let waitedSinceMs = 0;
    for (;;) {
      const result = this.#lane.execute(nowMs);
      while (this.#lane.next()) this.#inspectMessage(isChecked);
      if (result === DONE) return;
      if (result !== WAIT) continue;
      this.waits++;
      waitedSinceMs ||= performance.now();
      if (performance.now() - waitedSinceMs > WAIT_TIMEOUT_MS)
        throw new Error('timed out waiting for memory');
    }
  }

  #inspectMessage(isChecked: boolean): void {
    const lane = this.#lane;
    this.responseBytes += lane.messageLength;
    if (lane.closeCode !== 0)
      throw new Error(`the core closed the connection with code ${lane.closeCode}`);
    if (!isChecked || ++this.#unchecked < CHECK_EVERY) return;
    this.#unchecked = 0;
    this.#checkFirst(lane.messageAt);
  }

  /** Checks the first response of a message. Messages and header words are aligned. */
  #checkFirst(at: number): void {
    if (this.#words.buffer !== this.#lane.buffer) this.#words = new Uint32Array(this.#lane.buffer);
    const size = this.#words[at >>> 2];
    const kind = this.#words[(at + RESPONSE_STATUS_AT) >>> 2] ?? 0;
    if (size === STORED_BYTES && (kind | 0) === STORED_WORD) return;
    if (size !== HIT_BYTES || (kind | 0) !== HIT_WORD) {
      throw new Error(`unexpected response of ${size} bytes with status ${kind & 0xff}`);
    }
    const key = this.#words[(at + ID_AT) >>> 2] ?? 0;
    checkValue(this.#lane.memory, at + RESPONSE_HEADER_BYTES, key);
  }
}
