/**
 * Runtime changes to the migration rate limit and the imbalance threshold. A change is applied
 * locally and sent to all live peers, best effort. It is not persisted: a restart restores the
 * configured values.
 */
import { MIGRATION_RATE_MAX, MIGRATION_RATE_MIN } from '../../config/clusterSettings.js';
import type { RebalanceDocument } from '../../protocol/clusterDocuments.js';
import type { Gossip } from '../membership/gossip.js';
import { isPresent } from '../membership/member.js';
import type { AdminRpc } from '../transport/adminRpc.js';
import type { RangeSplitter } from './rangeSplitter.js';
import type { Rebalancer } from './rebalancer.js';

/** Omitted settings stay unchanged. */
export interface SettingsUpdate {
  /** Rate limit for incoming migration data, in bytes per second. */
  readonly rate?: number | undefined;
  /** How far a node may exceed its fair share, in percent. */
  readonly threshold?: number | undefined;
}

function isAbsentOrInRange(value: unknown, min: number, max: number): boolean {
  if (value === undefined) return true;
  return Number.isInteger(value) && Number(value) >= min && Number(value) <= max;
}

/** Parses an untrusted body. Returns undefined if it has no setting or an invalid one. */
export function parseSettingsUpdate(body: unknown): SettingsUpdate | undefined {
  const { rate, threshold } = (body ?? {}) as SettingsUpdate;
  if (rate === undefined && threshold === undefined) return undefined;
  const isValid =
    isAbsentOrInRange(rate, MIGRATION_RATE_MIN, MIGRATION_RATE_MAX) &&
    isAbsentOrInRange(threshold, 1, 1000);
  return isValid ? { rate, threshold } : undefined;
}

export interface RebalanceSettingsDeps {
  readonly gossip: Gossip;
  readonly rpc: AdminRpc;
  readonly rebalancer: Rebalancer;
  readonly splitter: RangeSplitter;
}

/** The current rebalance settings of one node. */
export class RebalanceSettings {
  readonly #deps: RebalanceSettingsDeps;
  #thresholdPercent: number;

  constructor(deps: RebalanceSettingsDeps, thresholdPercent: number) {
    this.#deps = deps;
    this.#thresholdPercent = thresholdPercent;
    deps.rpc.serve('setRebalance', (request) => {
      const update = parseSettingsUpdate(request);
      if (update !== undefined) this.#apply(update);
      return update !== undefined;
    });
  }

  /** How far a node may exceed its fair share, in percent. */
  get thresholdPercent(): number {
    return this.#thresholdPercent;
  }

  /** The settings as the admin API shows them. */
  get document(): RebalanceDocument {
    const { bytesPerSecond: rate } = this.#deps.rebalancer;
    return { rate, threshold: this.#thresholdPercent };
  }

  #apply({ rate, threshold }: SettingsUpdate): void {
    if (rate !== undefined) this.#deps.rebalancer.setRate(rate);
    if (threshold === undefined) return;
    this.#thresholdPercent = threshold;
    this.#deps.splitter.thresholdPercent = threshold;
  }

  /** Applies the update on all nodes. Resolves to the ids of those that did not confirm it. */
  async broadcast(update: SettingsUpdate): Promise<string[]> {
    this.#apply(update);
    const { gossip, rpc } = this.#deps;
    const others = gossip.members().filter(({ id }) => id !== gossip.self.id);
    const present = others.filter(isPresent).map(({ id }) => id);
    const confirmed = await rpc.callAll(present, 'setRebalance', update);
    const unconfirmed = others.filter(
      ({ id, state }) => state !== 'left' && confirmed.get(id) !== true,
    );
    return unconfirmed.map(({ id }) => id).sort();
  }
}
