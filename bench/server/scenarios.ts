/**
 * The request patterns of the load and peer benchmarks. A connection sends `depth` requests in one
 * write and waits for all responses, like a pipelining client.
 */
import type { System } from '../lib/driver/messages.js';

/** A request pattern. */
export interface Scenario {
  readonly name: string;
  /** Requests in flight per connection. */
  readonly depth: number;
  /** Requests per WebSocket frame. Makes no difference to protocols without frames. */
  readonly perFrame: number;
  /** The fraction of requests that are SETs; default 0. */
  readonly setShare?: number;
}

/** No pipelining: a client that awaits every call. */
export const DEPTH_1: Scenario = { name: 'depth 1', depth: 1, perFrame: 1 };
/** One frame per batch of 16, which is how Orlop's client sends concurrent calls. */
export const DEPTH_16: Scenario = { name: 'depth 16', depth: 16, perFrame: 16 };
/** One frame per batch of 64. */
export const DEPTH_64: Scenario = { name: 'depth 64', depth: 64, perFrame: 64 };

function framePerRequest({ name, depth }: Scenario): Scenario {
  return { name: `${name}, one frame per request`, depth, perFrame: 1 };
}

/** A client that pipelines 16 requests but does not combine them into one frame. */
export const UNBATCHED_16 = framePerRequest(DEPTH_16);
/** The same at depth 64. */
export const UNBATCHED_64 = framePerRequest(DEPTH_64);

/** The scenarios that every real server runs. */
export const PIPELINED: readonly Scenario[] = [DEPTH_1, DEPTH_16, DEPTH_64];
/** All scenarios, ordered so that those compared with each other run back to back. */
export const SCENARIOS = [DEPTH_1, DEPTH_16, UNBATCHED_16, DEPTH_64, UNBATCHED_64] as const;

/** The scenarios a server supports. */
export function scenariosOf(system: System): readonly Scenario[] {
  return system === 'orlop' ? SCENARIOS : PIPELINED;
}
