/**
 * Notices when a busy machine holds up a node or the test. Requests then time out, and a running
 * node may be declared dead, through no fault of the product.
 */
import { ignore } from '../../../src/base/ignore.js';
import type { Nodes } from './nodes.js';

const PROBE_MS = 250;
/** A shorter delay runs out neither a client's timeout nor the failure timeout. */
const STALL_MS = 800;

/** Probes the nodes from its construction until `stop`. */
export class StallMonitor {
  readonly #nodes: Nodes;
  readonly #timer = setInterval(() => this.#probe(), PROBE_MS).unref();
  /** When the unanswered probe of each node was sent. */
  readonly #sentMs = new Map<number, number>();
  #probedMs = performance.now();
  #longestMs = 0;

  constructor(nodes: Nodes) {
    this.#nodes = nodes;
  }

  #measure(): void {
    const { awake } = this.#nodes;
    // A node that the test has frozen or stopped is expected to be silent.
    for (const n of this.#sentMs.keys()) if (!awake.includes(n)) this.#sentMs.delete(n);
    const sinceMs = Math.min(this.#probedMs, ...this.#sentMs.values());
    this.#probedMs = performance.now();
    this.#longestMs = Math.max(this.#longestMs, this.#probedMs - sinceMs);
  }

  #probe(): void {
    this.#measure();
    for (const n of this.#nodes.awake.filter((one) => !this.#sentMs.has(one))) {
      this.#sentMs.set(n, performance.now());
      const probe = this.#nodes.viewOf(n).catch(ignore);
      void probe.then(() => this.#sentMs.delete(n));
    }
  }

  /** Returns whether a process has stalled. */
  stop(): boolean {
    clearInterval(this.#timer);
    this.#measure();
    return this.#longestMs > STALL_MS;
  }
}
