/** Fragmentation and reassembly of RPC bodies, with a send window and retransmission. */

import { backoffMs } from '../../base/backoff.js';
import type { Runtime } from '../../base/runtime.js';
import type { Timer } from '../../base/timers.js';
import { FRAGMENT_BYTES, type Fragment } from './message.js';
import type { Overload } from './overload.js';

/** Maximum unacknowledged fragments. */
export const WINDOW_FRAGMENTS = 16;
/** Initial retransmission timeout, which doubles up to the maximum. */
const RESEND_MS = 150;
const RESEND_MS_MAX = 1_000;
/** Retransmission stops after this long. Receivers retain requests for longer. */
export const SEND_TIMEOUT_MS = 10_000;

/** Sends fragment number `part` of `parts`. */
export type SendFragment = (
  part: number,
  parts: number,
  bytes: Uint8Array,
  isRetry: boolean,
) => void;

export interface FragmenterDeps extends Pick<Runtime, 'clock' | 'timers'> {
  readonly overload: Pick<Overload, 'factor'>;
}

/** Sends one body as fragments until all are acknowledged. */
export class Fragmenter {
  readonly #body: Uint8Array;
  readonly #deps: FragmenterDeps;
  readonly #endMs: number;
  readonly #send: SendFragment;
  readonly #parts: number;
  /** Fragments sent but not yet acknowledged. */
  readonly #unacked = new Set<number>();
  #next = 0;
  #retries = 0;
  /** The path that has lost one fragment may lose all, so the later ones count as retries too. */
  #hasLostAny = false;
  #timer: Timer | undefined;

  constructor(body: Uint8Array, deps: FragmenterDeps, send: SendFragment) {
    this.#body = body;
    this.#deps = deps;
    this.#endMs = deps.clock.monotonicMs() + SEND_TIMEOUT_MS;
    this.#send = send;
    this.#parts = Math.max(1, Math.ceil(body.length / FRAGMENT_BYTES));
  }

  /** Sends the first window of fragments. */
  start(): void {
    this.#fill();
    this.#arm();
  }

  /** Whether any fragment awaits its acknowledgement. */
  get isSending(): boolean {
    return this.#unacked.size > 0;
  }

  #fill(): void {
    while (this.#unacked.size < WINDOW_FRAGMENTS && this.#next < this.#parts) {
      this.#unacked.add(this.#next);
      this.#sendFragment(this.#next);
      this.#next++;
    }
  }

  #sendFragment(part: number): void {
    const at = part * FRAGMENT_BYTES;
    this.#send(part, this.#parts, this.#body.subarray(at, at + FRAGMENT_BYTES), this.#hasLostAny);
  }

  #arm(): void {
    const delayMs = this.#deps.overload.factor * backoffMs(this.#retries, RESEND_MS, RESEND_MS_MAX);
    this.#timer = this.#deps.timers.after(delayMs, () => this.#retransmit());
  }

  #retransmit(): void {
    this.#retries++;
    this.#hasLostAny = true;
    if (this.#deps.clock.monotonicMs() > this.#endMs) return;
    for (const part of this.#unacked) this.#sendFragment(part);
    this.#arm();
  }

  /** Handles the acknowledgement of a fragment. */
  acknowledge(part: number): void {
    if (!this.#unacked.delete(part)) return;
    this.#retries = 0;
    this.#fill();
    if (this.#unacked.size === 0) this.stop();
  }

  /** Stops sending. */
  stop(): void {
    this.#timer?.cancel();
    this.#unacked.clear();
  }
}

/** Reassembles one body from its fragments. */
export class Reassembler {
  readonly #parts: (Uint8Array | undefined)[];
  #missing: number;

  constructor(parts: number) {
    this.#parts = new Array<Uint8Array | undefined>(parts).fill(undefined);
    this.#missing = parts;
  }

  /** Whether all fragments have arrived. */
  get complete(): boolean {
    return this.#missing === 0;
  }

  /** Adds a fragment, ignoring duplicates. Returns false if it is inconsistent with the others. */
  add({ part, parts, bytes }: Fragment): boolean {
    if (parts !== this.#parts.length) return false;
    if (part < parts - 1 && bytes.length !== FRAGMENT_BYTES) return false;
    if (this.#parts[part] !== undefined || this.complete) return true;
    this.#parts[part] = Uint8Array.from(bytes);
    this.#missing--;
    return true;
  }

  /** Returns the body and releases the fragments. */
  assemble(): Uint8Array {
    const body = Buffer.concat(this.#parts.map((bytes) => bytes ?? new Uint8Array(0)));
    this.#parts.fill(undefined);
    return body;
  }
}
