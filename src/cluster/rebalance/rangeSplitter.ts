/**
 * Automatic range splitting. Every few seconds the controller collects range loads from all members
 * and proposes the most urgent split. It splits one range at a time, never during a migration, and
 * then pauses so that the halves can be measured.
 */
import type { Timer } from '../../base/timers.js';
import type { SplittingDocument } from '../../protocol/http/clusterDocuments.js';
import { compareKeys, ownersIn, type Topology } from '../../topology/topology.js';
import { encodeTopology } from '../../topology/topologyCodec.js';
import { type PendingProposalsDeps, submitChange } from '../metadata/pendingProposals.js';
import type { NodeContext } from '../replication/nodeContext.js';
import type { AdminRpc } from '../transport/adminRpc.js';
import { encodeLoads, mergeLoads, type NodeLoads, parseLoads } from './rangeLoad.js';
import { chooseSplit, type RangeReport, type Split, type SplitLimits } from './splitPolicy.js';

export interface RangeSplitterDeps
  extends PendingProposalsDeps,
    Pick<NodeContext, 'clock' | 'log'> {
  readonly rpc: Pick<AdminRpc, 'callAll' | 'serve'>;
  readonly reporter: { readonly loads: NodeLoads | undefined };
  readonly isController: () => boolean;
  /** Size above which a range is split; 0 disables. */
  readonly maxBytes: number;
  /** Request rate from which a range may be split for load; 0 disables. */
  readonly hotRequestsPerSecond: number;
  /** How far a node may exceed its fair share, in percent. */
  readonly thresholdPercent: number;
}

const TICK_MS = 3_000;
/** Pause after each split. */
const COOLDOWN_MS = 10_000;
/** How long an undecided split blocks further ones. */
const PENDING_TIMEOUT_MS = 60_000;

/**
 * Encoded topology sizes above which automatic and manual splits are refused. During a migration
 * the topology holds every split point twice; without room for that, no node could be added.
 */
const MAX_BYTES_FOR_AUTOMATIC_SPLIT = 48 * 1024;
const MAX_BYTES_FOR_MANUAL_SPLIT = 56 * 1024;

/** Encoded size of the topology without a migration. */
function encodedSize({ previous, ...committed }: Topology): number {
  return encodeTopology(committed).length;
}

/** Whether the topology is too large for a manual split. */
export function isTooLargeToSplit(topology: Topology): boolean {
  return encodedSize(topology) > MAX_BYTES_FOR_MANUAL_SPLIT;
}

const zeroAsInfinity = (limit: number): number => (limit === 0 ? Number.POSITIVE_INFINITY : limit);

/** Serves this node's range loads and, on the controller, splits ranges. */
export class RangeSplitter {
  /** How far a node may exceed its fair share, in percent. Adjustable at runtime. */
  thresholdPercent: number;
  readonly #deps: RangeSplitterDeps;
  /** Splits made by this node as the controller, by reason. */
  readonly stats = { size: 0, load: 0 };
  #timer: Timer | undefined;
  #busy = false;
  #stopped = false;
  #pausedUntilMs = 0;
  /** A proposed split that is still undecided. */
  #pendingSplit: { readonly from: Uint8Array; readonly sinceMs: number } | undefined;

  constructor(deps: RangeSplitterDeps) {
    this.#deps = deps;
    this.thresholdPercent = deps.thresholdPercent;
    deps.rpc.serve('ranges', () => {
      const { loads } = deps.reporter;
      return loads && encodeLoads(loads);
    });
  }

  start(): void {
    this.#timer = this.#deps.timers.every(TICK_MS, () => void this.#tick()).unref();
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  /** Cluster-wide estimates in range order; undefined under hash partitioning. */
  async reports(): Promise<readonly RangeReport[] | undefined> {
    const { view, rpc, reporter } = this.#deps;
    const { topology } = view;
    if (topology?.partitioner !== 'range') return undefined;
    const ids = topology.target.members.map(({ id }) => id);
    const others = ids.filter((id) => id !== view.self && view.isAlive(id));
    const responses = await rpc.callAll(others, 'ranges', null);
    const all = [reporter.loads, ...[...responses.values()].map(parseLoads)].filter(
      (loads) => loads !== undefined,
    );
    const fresh = all.filter(({ version }) => version === topology.version);
    return mergeLoads(topology.target.ranges, fresh);
  }

  /** Summarizes `reports` for the admin API. */
  documentOf(reports: readonly RangeReport[]): SplittingDocument {
    const { maxBytes, hotRequestsPerSecond } = this.#deps;
    return {
      limits: { bytes: maxBytes, requests_per_second: hotRequestsPerSecond },
      ranges: reports.length,
      largest_bytes: Math.max(0, ...reports.map(({ bytes }) => bytes)),
      hottest_requests_per_second: Math.max(
        0,
        ...reports.map((report) => report.requestsPerSecond),
      ),
      splits: { ...this.stats },
    };
  }

  /** The current topology if a split is allowed now, otherwise undefined. */
  get #splittableTopology(): Topology | undefined {
    const { view, clock, isController } = this.#deps;
    const { topology } = view;
    if (topology?.partitioner !== 'range' || topology.previous !== undefined) {
      return undefined;
    }
    if (clock.monotonicMs() < this.#pausedUntilMs || this.#hasPendingSplit(topology))
      return undefined;
    if (this.#stopped || !isController() || encodedSize(topology) > MAX_BYTES_FOR_AUTOMATIC_SPLIT)
      return undefined;
    return topology;
  }

  #hasPendingSplit({ target }: Topology): boolean {
    const pending = this.#pendingSplit;
    if (pending === undefined) return false;
    const isApplied = target.ranges.some(({ from }) => compareKeys(from, pending.from) === 0);
    const isExpired = this.#deps.clock.monotonicMs() - pending.sinceMs > PENDING_TIMEOUT_MS;
    if (isApplied || isExpired) this.#pendingSplit = undefined;
    return !isApplied && !isExpired;
  }

  /** If every node is an equal owner of every range, splitting cannot spread load. */
  #limitsFor(topology: Topology): SplitLimits {
    const { view, maxBytes, hotRequestsPerSecond } = this.#deps;
    const spreads =
      view.hasPrimaries || topology.target.replicas < ownersIn(topology.target).length;
    return {
      maxBytes: zeroAsInfinity(maxBytes),
      hotRequestsPerSecond: zeroAsInfinity(spreads ? hotRequestsPerSecond : 0),
      threshold: this.thresholdPercent / 100,
    };
  }

  async #tick(): Promise<void> {
    const topology = this.#splittableTopology;
    if (this.#busy || topology === undefined) return;
    this.#busy = true;
    const reports = (await this.reports()) ?? [];
    const split = chooseSplit(reports, ownersIn(topology.target).length, this.#limitsFor(topology));
    // The topology may have changed while the reports were being collected.
    if (split !== undefined && this.#splittableTopology === topology) await this.#split(split);
    this.#busy = false;
  }

  async #split({ from, reason }: Split): Promise<void> {
    const { clock, log } = this.#deps;
    const outcome = await submitChange(this.#deps, { kind: 'split', from });
    const nowMs = clock.monotonicMs();
    this.#pausedUntilMs = nowMs + COOLDOWN_MS;
    this.#pendingSplit = outcome.kind === 'pending' ? { from, sinceMs: nowMs } : undefined;
    // Never log the split point: it is derived from user keys.
    if (outcome.kind === 'rejected')
      log.warn({ reason, rejection: outcome.reason }, 'range split rejected');
    if (outcome.kind !== 'committed') return;
    this.stats[reason]++;
    const { version, target } = outcome.topology;
    log.info({ reason, version, ranges: target.ranges.length }, 'range split');
  }
}
