/**
 * Load bounds for placement: the maximum number of partitions each member may own. A member's fair
 * share of all replicas is proportional to its weight, except that no member can hold two replicas
 * of a partition, and no zone should. Any excess is redistributed by weight. The bound is 109 % of
 * the fair share, rounded up.
 *
 * All arithmetic is on integers, in 1/1024 of a partition, so that nodes and clients in any
 * language get identical results: 7 replicas * 2^14 partitions * 2^10 * weight 2^12 < 2^53.
 */

/** Shares are measured in 1/1024 of a partition. */
const UNIT = 1024;
const BOUND_PERCENT = 109;

/** The member attributes that determine its bound. */
export interface Weighted {
  readonly weight: number;
  /** Zero-based zone index. */
  readonly zone: number;
}

/**
 * Divides `total` by weight, capping each share at `limit` and redistributing the excess. The caps
 * must add up to at least `total`.
 */
export function divideByWeight(total: number, limit: number, weights: readonly number[]): number[] {
  const shares = weights.map(() => 0);
  let uncapped = weights.flatMap((weight, at) => (weight > 0 ? [at] : []));
  let remaining = total;
  for (;;) {
    const weight = uncapped.reduce((sum, at) => sum + (weights[at] as number), 0);
    const fair = (at: number): number => Math.floor((remaining * (weights[at] as number)) / weight);
    const capped = uncapped.filter((at) => fair(at) > limit);
    if (capped.length === 0) {
      for (const at of uncapped) shares[at] = fair(at);
      return shares;
    }
    for (const at of capped) shares[at] = limit;
    remaining -= capped.length * limit;
    uncapped = uncapped.filter((at) => !capped.includes(at));
    if (uncapped.length === 0) return shares;
  }
}

function zoneWeights(members: readonly Weighted[]): number[] {
  const zones: number[] = [];
  for (const { zone, weight } of members) zones[zone] = (zones[zone] ?? 0) + weight;
  return zones;
}

/** Counts the zones with a non-zero weight. */
export function countZones(members: readonly Weighted[]): number {
  return zoneWeights(members).filter((weight) => weight > 0).length;
}

function fairShares(members: readonly Weighted[], partitions: number, copies: number): number[] {
  const limit = partitions * UNIT;
  const total = copies * limit;
  const weights = members.map(({ weight }) => weight);
  if (countZones(members) < copies) return divideByWeight(total, limit, weights);
  const zones = divideByWeight(total, limit, zoneWeights(members));
  const shares = weights.map(() => 0);
  for (const [zone, share] of zones.entries()) {
    const inside = weights.map((weight, at) => (members[at]?.zone === zone ? weight : 0));
    for (const [at, part] of divideByWeight(share, limit, inside).entries())
      shares[at] = (shares[at] ?? 0) + part;
  }
  return shares;
}

/** The maximum partition count of each member, given `copies` owners per partition. */
export function loadBounds(
  members: readonly Weighted[],
  partitions: number,
  copies: number,
): Uint32Array {
  const bounds = fairShares(members, partitions, copies).map((share) =>
    Math.min(partitions, Math.ceil((share * BOUND_PERCENT) / (100 * UNIT))),
  );
  return Uint32Array.from(bounds);
}
