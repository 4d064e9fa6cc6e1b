/**
 * Settings that only count where a cluster is created: a node that finds one adopts what that has,
 * and whoever wanted something else has to be told.
 */
import { clusterSettings } from '../../config/clusterSettings.js';
import type { Configuration } from '../topology/configuration.js';
import type { Terms } from '../topology/founding.js';

const NAMES = ['strategy', 'partitioner', 'replicas'] as const;

/** What was asked of this node, and is not so in its cluster, in words for people. */
export function vainTerms(
  wanted: Omit<Terms, 'name'>,
  { strategy, partitioner, layout }: Configuration,
): string[] {
  const actual = { strategy, partitioner, replicas: layout.replicas };
  // A default is nothing that somebody asked for.
  const vain = NAMES.filter((name) => {
    return wanted[name] !== actual[name] && wanted[name] !== clusterSettings[name].fallback();
  });
  return vain.map((name) => {
    return `the cluster was created with ${name} ${actual[name]}: ${wanted[name]} has no effect`;
  });
}
