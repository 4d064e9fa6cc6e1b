/** The nodes, simulated or real, on which the promise of `history.ts` is checked. */
import type { StatusName } from '../../../src/protocol/status.js';
import type { Call, Consistency, Outcome } from '../../e2e/conformance/adapter.js';
import type { Command } from '../queue/transactions.js';
import type { RespValue } from '../respClient.js';
import type { Fault, Timing } from './history.js';

/** The limits on values. Only the first region takes one of `LARGE_VALUE_BYTES`. */
export const MAX_VALUES = ['32kb', '16kb'] as const;
export const LARGE_VALUE_BYTES = 20_000;
export const PAGE_BYTES = 15_000;

/** The requests reject if their connection fails. */
export interface Deployment extends Timing {
  /** Since the start of the run. */
  readonly nowMs: number;
  /** The members of each region. */
  readonly regions: readonly (readonly string[])[];
  readonly replicas: number;
  /** The number of pages that evict everything else from a node. */
  readonly floodPages: number;
  /** Those besides the Redis protocol. */
  readonly protocols: readonly string[];
  readonly faults: readonly Fault[];
  sleep(ms: number): Promise<void>;
  note(event: string): void;

  call(via: string, protocol: string, call: Call, level?: Consistency): Promise<Outcome>;
  clear(via: string, protocol: string): Promise<StatusName>;
  command(via: string, command: Command): Promise<RespValue>;

  /** A cut separates the nodes from all others, also from those of other regions. */
  inject(fault: Fault, ids: readonly string[]): Promise<void>;
  /** Starts, thaws or reconnects the nodes. */
  undo(fault: Fault, ids: readonly string[]): Promise<void>;
  /** Starts a further member of the first region. */
  addNode(): Promise<void>;
  /** Compacts a node's data log. Real nodes do so by themselves. */
  compact?(id: string): Promise<void>;
  /** Lists a page of a node's keys, as a client does. */
  scan?(id: string): Promise<unknown>;
  /** Aborts the connections to a node, with the responses that are on their way. */
  resetLinksTo?(id: string): void;

  /** Each describes what has not happened yet. */
  findUnready(ids: readonly string[]): Promise<string | undefined>;
  findInstability(): Promise<string | undefined>;
  findRegionLag(): Promise<string | undefined>;
}
