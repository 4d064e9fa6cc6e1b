/**
 * Graceful shutdown. Each thread closes its client connections as soon as it has responded to them,
 * but peer connections stay open until all threads have done so. Peers consider this node alive
 * until gossip reports that it left, and until then no other owner takes over its
 * read-modify-writes.
 */
import type { Clock } from '../base/clock.js';
import type { DrainScope } from '../server/serverThread.js';

/** One server thread, or the supervisor on behalf of all I/O threads. */
export interface Drainable {
  /** Finishes in-flight requests for at most `drainMs`, then closes the connections in `scope`. */
  drain(drainMs: number, scope: DrainScope): Promise<void>;
}

export interface DrainDeps {
  readonly clock: Clock;
  readonly threads: readonly (Drainable | undefined)[];
  /** Flushes pending replication to other nodes. */
  readonly replicator: { drain(drainMs: number): Promise<void> } | undefined;
}

/** Minimum time for peers to get their responses, even if clients used up the deadline. */
const MIN_PEER_DRAIN_MS = 200;
/** Minimum time to flush replication. Both minimums are capped at `drainMs`. */
const MIN_REPLICATION_DRAIN_MS = 1_000;

/** Drains clients for at most `drainMs`, then peer connections, then replication. */
export async function drainNode(
  { clock, threads, replicator }: DrainDeps,
  drainMs: number,
): Promise<void> {
  const deadlineMs = clock.monotonicMs() + drainMs;
  const remainingMs = (minMs: number): number =>
    Math.max(deadlineMs - clock.monotonicMs(), Math.min(drainMs, minMs));
  await Promise.all(threads.map((thread) => thread?.drain(drainMs, 'clients')));
  const peerDrainMs = remainingMs(MIN_PEER_DRAIN_MS);
  await Promise.all(threads.map((thread) => thread?.drain(peerDrainMs, 'all')));
  await replicator?.drain(remainingMs(MIN_REPLICATION_DRAIN_MS));
}
