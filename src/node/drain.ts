/**
 * Graceful shutdown. Each thread closes its client connections as soon as it has responded to them,
 * but peer connections stay open until gossip has reported that the node left. Until then, peers
 * consider it alive, and their clears, scans and messages would fail without it.
 */
import type { Clock } from '../base/clock.js';
import type { ClusterNode } from '../cluster/clusterNode.js';
import type { Replicator } from '../cluster/replication/replicator.js';
import { SHUTDOWN_DELIVERY_MS } from '../config/shutdownTimes.js';
import type { DrainScope } from '../server/serverThread.js';

/** One server thread, or the supervisor on behalf of all I/O threads. */
export interface Drainable {
  /** Finishes in-flight requests for at most `drainMs`, then closes the connections in `scope`. */
  drain(drainMs: number, scope: DrainScope): Promise<void>;
}

export interface DrainDeps {
  readonly clock: Clock;
  readonly threads: readonly (Drainable | undefined)[];
  /** Publishes the keyspace events that only this node can. */
  readonly notifier?: { drain(drainMs: number): Promise<void> };
  /** Flushes pending replication to other nodes. */
  readonly replicator: Pick<Replicator, 'drain' | 'awaitDelivery'> | undefined;
  readonly cluster: Pick<ClusterNode, 'stepDown' | 'leave'> | undefined;
}

/** Minimum time for connections to get their responses, even if the deadline has passed. */
const MIN_DRAIN_MS: Record<DrainScope, number> = { clients: 5_000, all: 200 };
/** Minimum time to flush replication. All minimums are capped at `drainMs`. */
const MIN_REPLICATION_DRAIN_MS = 1_000;

/**
 * Hands the keys over within `drainMs`, drains clients and delivers the acknowledged writes even if
 * that takes longer, leaves, and then drains peers.
 */
export async function drainNode(
  { clock, threads, notifier, replicator, cluster }: DrainDeps,
  drainMs: number,
): Promise<void> {
  const deadlineMs = clock.monotonicMs() + drainMs;
  const remainingMs = (minMs: number): number =>
    Math.max(deadlineMs - clock.monotonicMs(), Math.min(drainMs, minMs));
  const drain = (scope: DrainScope) =>
    Promise.all(threads.map((thread) => thread?.drain(remainingMs(MIN_DRAIN_MS[scope]), scope)));
  if (cluster !== undefined) await new Promise<void>((done) => cluster.stepDown(drainMs, done));
  await drain('clients');
  await notifier?.drain(remainingMs(MIN_DRAIN_MS.all));
  // The peers may reject this node's writes once it has left.
  await replicator?.drain(remainingMs(MIN_REPLICATION_DRAIN_MS));
  const overdueMs = Math.max(0, clock.monotonicMs() - deadlineMs);
  await replicator?.awaitDelivery(Math.max(0, SHUTDOWN_DELIVERY_MS - overdueMs));
  if (cluster !== undefined) await new Promise<void>((done) => cluster.leave(done));
  await drain('all');
  await replicator?.drain(remainingMs(MIN_REPLICATION_DRAIN_MS));
}
