/**
 * A client's one view of which nodes are alive. Its connections for calls, subscriptions and
 * changes all report here, and all act on what any of them has found.
 *
 * A node is suspected when a connection to it is overdue with a response or breaks. Calls then
 * prefer other nodes, the near cache stops serving its keys, and the other connections to it check
 * themselves. The next message from the node, on any connection, ends the suspicion.
 *
 * Each connection is still dropped only on its own silence, because a drop loses messages and the
 * outcomes of writes. A node counts as silent once a request and then a ping have had no response:
 * the ping tells a hung node from one that holds edits for a new master.
 */

/** One connection, as far as liveness is concerned. */
export interface Monitor {
  /** The URL of its latest handshake. */
  readonly url: string | undefined;
  /** The name of the node that it reached there, or the URL for a node without a name. */
  readonly node: string | undefined;
  isSuspected: boolean;
  /** Another connection suspects the node. */
  onSuspicion(): void;
}

export class Liveness {
  readonly #monitors = new Set<Monitor>();

  add(monitor: Monitor): void {
    this.#monitors.add(monitor);
  }

  remove(monitor: Monitor): void {
    this.#monitors.delete(monitor);
  }

  /** Suspects the node of `reporter`. */
  suspect(reporter: Monitor): void {
    for (const monitor of this.#monitors) {
      if (monitor.node !== reporter.node) continue;
      monitor.isSuspected = true;
      if (monitor !== reporter) monitor.onSuspicion();
    }
  }

  /** Ends the suspicion of the node of `reporter`. */
  trust(reporter: Monitor): void {
    for (const monitor of this.#monitors)
      if (monitor.node === reporter.node) monitor.isSuspected = false;
  }

  /** Whether the node with this name is suspected. */
  isNodeSuspected(node: string): boolean {
    return [...this.#monitors].some((monitor) => monitor.node === node && monitor.isSuspected);
  }

  /** Whether the node that was last reached at `url` is suspected. */
  isSuspected(url: string): boolean {
    return [...this.#monitors].some((monitor) => monitor.url === url && monitor.isSuspected);
  }
}
