/**
 * The end of a node as others see it. Each thread sends its clients away as soon as it has answered
 * them, but other nodes only once all threads have. Others hold this node alive until gossip says
 * that it leaves, and nobody decides in its place what it can't be asked for.
 */
import type { Clock } from '../base/clock.js';

/** Who is sent away. */
export type Guests = 'clients' | 'all';

/** A part of a node that serves: a thread, or several. */
export interface Draining {
  /** Answers what was asked, for at most `drainMs`, and tells these that the node goes away. */
  drain(drainMs: number, whom: Guests): Promise<void>;
}

/** What a node ends with. */
export interface DrainDeps {
  readonly clock: Clock;
  readonly hosts: readonly (Draining | undefined)[];
  /** Brings to other nodes what was changed here. */
  readonly peers: { drain(drainMs: number): Promise<void> } | undefined;
}

/** However long clients took, other nodes have this to get their answers ... */
const RESPONSES_MS = 200;
/** ... and this to get what was changed, but no more than clients have. */
const CHANGES_MS = 1_000;

/** Ends all service; clients have at most `drainMs`. */
export async function drainNode(
  { clock, hosts, peers }: DrainDeps,
  drainMs: number,
): Promise<void> {
  const endMs = clock.monotonicMs() + drainMs;
  const leftMs = (leastMs: number): number =>
    Math.max(endMs - clock.monotonicMs(), Math.min(drainMs, leastMs));
  await Promise.all(hosts.map((host) => host?.drain(drainMs, 'clients')));
  const responsesMs = leftMs(RESPONSES_MS);
  await Promise.all(hosts.map((host) => host?.drain(responsesMs, 'all')));
  await peers?.drain(leftMs(CHANGES_MS));
}
