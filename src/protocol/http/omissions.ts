/** The messages of the command line and the console for a job that has left something out. */

export const HIDDEN_KEYS_NOTE =
  'Some keys are not shown, because your role may not read them: "monitor" alone shows no names.';

/**
 * The evictions that a cluster has counted. A full node accepts each write and evicts another key
 * for it, so the responses to a load do not show what did not fit.
 */
export interface Evictions {
  readonly total: number;
  /** Names the nodes that have reported. */
  readonly nodes: string | undefined;
}

export const EVICTIONS_PATH = '/metrics?scope=cluster';

/** A value that has moved to the disk tier is not lost until it is dropped from there. */
const SIGNS = new Map([
  ['orlop_database_evictions_total', 1],
  ['orlop_tier_demotions_total', -1],
  ['orlop_tier_dropped_total', 1],
]);

/** `page` is the response to `EVICTIONS_PATH`. */
export function evictionsIn(page: string): Evictions {
  let total = 0;
  for (const [, name = '', value] of page.matchAll(/^(\w+)\S* (\d+)$/gm))
    total += (SIGNS.get(name) ?? 0) * Number(value);
  return { total, nodes: page.match(/^orlop_cluster_node_up.* 1$/gm)?.join() };
}

/** Undefined if a reading is missing, or if they cover different nodes. */
export function evictedBetween(before?: Evictions, after?: Evictions): number | undefined {
  if (!before || !after || before.nodes !== after.nodes) return undefined;
  return Math.max(0, after.total - before.total);
}

const UNKNOWN_EVICTIONS =
  'cannot tell whether keys were evicted: the user must be allowed to monitor the target, ' +
  'and each of its nodes must respond';

/** Empty only if it is known that there were no evictions. */
export function evictionOmissions(evicted: number | undefined): string[] {
  if (evicted === undefined) return [UNKNOWN_EVICTIONS];
  if (evicted === 0) return [];
  return [`memory is full: ${evicted} keys were evicted meanwhile, counting each copy`];
}

export const NO_RESPONSE_NOTE = 'Not known, because this node does not respond.';
