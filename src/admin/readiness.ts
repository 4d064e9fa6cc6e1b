/** What keeps a node that has others from doing its part, in words for people. */
import type { Reach } from '../cluster/replication/reach.js';
import type { ClusterView } from '../cluster/topology/view.js';

/** How far off the clock is. */
export function clockText({ skewMs, maxSkewMs }: Reach): string {
  const where = skewMs > 0 ? 'ahead of' : 'behind';
  const far = `${Math.abs(skewMs)} ms ${where} the median of its peers`;
  return `the clock is ${far}, more than max-skew (${maxSkewMs} ms): no changes are taken`;
}

/**
 * Why nothing may be merged here, if that is so. A merge is not passed on to who leads the key, and
 * what a node that is passed over has by itself is replaced when it comes back.
 */
export function mergeObstacle(reach: Reach | undefined, cluster: ClusterView): string | undefined {
  // Nobody else is there, ever.
  if (reach === undefined) return undefined;
  if (cluster.configuration === undefined) return 'the node has not found its cluster yet';
  if (reach.isOff) return clockText(reach);
  const isOutdone = cluster.isDeposed || (cluster.isLed && cluster.isCutOff);
  return isOutdone ? 'others may lead in place of this node: merge into one of them' : undefined;
}

/**
 * What others still have to give this node before they may be stopped themselves, if that is so.
 * Where everybody who is there lacks something, somebody has to answer nevertheless.
 */
export function returnObstacle(reach: Reach | undefined, cluster: ClusterView): string | undefined {
  if (cluster.isReturning) return 'others lead until this node has what they have';
  if (reach === undefined) return undefined;
  const { isLacking, isReturning, isNew } = reach.doubts;
  if (!isLacking && (cluster.isLed || !isReturning)) return undefined;
  const owners = cluster.configuration?.layout.members.filter(({ weight }) => weight > 0) ?? [];
  // Whom it has not met yet may well have more.
  const mayKnowMore = (id: string): boolean => {
    const isDoubted = isLacking ? reach.isPeerLacking(id) : reach.isPeerBehind(id);
    return isNew || (cluster.isAlive(id) && !isDoubted);
  };
  const isAwaited = owners.some(({ id }) => id !== cluster.self && mayKnowMore(id));
  const isAlone = isLacking && cluster.isCutOff;
  return isAwaited || isAlone ? 'this node may lack what others have' : undefined;
}
