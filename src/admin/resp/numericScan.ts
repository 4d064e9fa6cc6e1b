/**
 * `ClusterScan` for Redis clients, whose cursors are integers below 2^53. A cursor holds a
 * position, and in place of the rest of a `KeyCursor` a checksum of it, so any node can continue
 * the scan:
 *
 *   52                          32 31                       0
 *   +-----------------------------+--------------------------+
 *   | checksum * arenas + arena   | position                 |
 *   +-----------------------------+--------------------------+
 *
 * `arena` counts through the arenas of all scanned members. The checksum covers the topology
 * version and the members with complete data, with their run ids. If it differs, the scan starts
 * again.
 */
import { createHash } from 'node:crypto';
import type { Clock } from '../../base/clock.js';
import { ARENA_CURSORS, fromStoreCursor, toStoreCursor } from '../../base/numericCursor.js';
import { StatusError } from '../../protocol/errors.js';
import { STATUS } from '../../protocol/status.js';
import type { ClusterView } from '../../topology/view.js';
import { type ClusterScan, incompleteScan } from '../diagnostics/clusterScan.js';
import type { ScanRequest, ScanResult } from './messages.js';

/** A member whose keys are complete. */
export interface ScanSource {
  readonly id: string;
  readonly run: string;
  readonly arenas: number;
}

export interface NumericScanDeps {
  readonly view: ClusterView;
  readonly clock: Clock;
  readonly scan: Pick<ClusterScan, 'owners' | 'fetch' | 'gapOf'>;
  /** Undefined if the member does not respond, or may lack keys. */
  readonly describe: (id: string) => Promise<ScanSource | undefined>;
}

interface Plan {
  readonly version: number;
  readonly sources: readonly ScanSource[];
  readonly skipped: readonly string[];
  readonly digest: number;
}

/** For this long, nodes may disagree on whether a member has recovered. */
const PLAN_LIFETIME_MS = 1000;
const MAX_ATTEMPTS = 3;

function cursorsOf(sources: readonly ScanSource[]): number {
  return sources.reduce((sum, { arenas }) => sum + arenas, 0) * ARENA_CURSORS;
}

export class NumericScan {
  readonly #deps: NumericScanDeps;
  #plan: Promise<Plan> | undefined;
  #planExpiryMs = 0;

  constructor(deps: NumericScanDeps) {
    this.#deps = deps;
  }

  /** Throws `StatusError` for a bad cursor, or if keys would be missing. */
  async page(request: ScanRequest): Promise<ScanResult> {
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const plan = await this.#currentPlan();
      const gap = this.#deps.scan.gapOf(plan.skipped);
      const result = gap === undefined ? await this.#pageUnder(plan, request) : undefined;
      if (result !== undefined) return result;
      this.#plan = undefined;
      if (gap !== undefined && attempt > 0) throw incompleteScan(gap);
    }
    throw new StatusError(STATUS.BUSY, 'the cluster is changing');
  }

  /** Undefined if the plan is out of date. */
  async #pageUnder(plan: Plan, request: ScanRequest): Promise<ScanResult | undefined> {
    const { members, cursor, ...filter } = request;
    const { version, skipped } = plan;
    const sources = plan.sources.filter(({ id }) => members?.includes(id) ?? true);
    if (sources.length === 0) return { keys: [], count: 0, cursor: 0, isRestarted: cursor !== 0 };
    const span = cursorsOf(sources);
    // The version is added, so that consecutive topologies never have the same checksum.
    const first = span * (1 + ((plan.digest + version) % (Math.floor(2 ** 53 / span) - 1)));
    const isCurrent = cursor >= first && cursor < first + span;
    let [start, index] = [first, 0];
    while (isCurrent && cursor >= start + cursorsOf(sources.slice(index, index + 1)))
      start += cursorsOf(sources.slice(index, ++index));
    const source = sources[index] as ScanSource;
    const position = String(toStoreCursor(isCurrent ? cursor - start : 0));
    const { id: node, run } = source;
    const page = await this.#deps.scan.fetch({ ...filter, version, skipped, node, run, position });
    if (page === undefined) return undefined;
    if ('refusal' in page && page.refusal === 'cursor')
      throw new StatusError(STATUS.BAD_REQUEST, 'invalid cursor');
    if ('refusal' in page || page.run !== run) return undefined;
    const isLast = page.position === '0';
    const next = start + (isLast ? cursorsOf([source]) : fromStoreCursor(BigInt(page.position)));
    return {
      keys: page.keys,
      count: page.count,
      cursor: next === first + span ? 0 : next,
      isRestarted: !isCurrent && cursor !== 0,
    };
  }

  #currentPlan(): Promise<Plan> {
    const { clock } = this.#deps;
    if (this.#plan !== undefined && clock.monotonicMs() < this.#planExpiryMs) return this.#plan;
    this.#planExpiryMs = Number.POSITIVE_INFINITY;
    this.#plan = this.#createPlan().finally(() => {
      this.#planExpiryMs = clock.monotonicMs() + PLAN_LIFETIME_MS;
    });
    return this.#plan;
  }

  async #createPlan(): Promise<Plan> {
    const { view, scan, describe } = this.#deps;
    const version = view.topology?.version ?? 0;
    const owners = scan.owners([]);
    const described = await Promise.all(owners.map(describe));
    const sources = described.filter((source) => source !== undefined);
    const skipped = owners.filter((_, at) => described[at] === undefined);
    const identity = sources.map(({ id, run }) => `${id} ${run}`).join();
    const digest = createHash('sha256').update(identity).digest().readUInt32LE();
    return { version, sources, skipped, digest };
  }
}
