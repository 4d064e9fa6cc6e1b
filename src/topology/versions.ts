/** The cluster version of a topology, and the versions that its members support. */
import {
  FEATURES,
  type Feature,
  FIRST_CLUSTER_VERSION,
  supports,
  type VersionRange,
} from '../base/clusterVersion.js';
import type { Member, Topology } from './topology.js';

const FIRST_ONLY: VersionRange = { lowest: FIRST_CLUSTER_VERSION, highest: FIRST_CLUSTER_VERSION };

export function clusterVersionOf({ clusterVersion }: Topology): number {
  return clusterVersion ?? FIRST_CLUSTER_VERSION;
}

export function hasFeature(topology: Topology, feature: Feature): boolean {
  return clusterVersionOf(topology) >= FEATURES[feature];
}

export function versionsOf({ versions }: Member): VersionRange {
  return versions ?? FIRST_ONLY;
}

export function canRun(member: Member, topology: Topology): boolean {
  return supports(versionsOf(member), clusterVersionOf(topology));
}

export function haveSameVersions(a: Member, b: Member): boolean {
  const first = versionsOf(a);
  const second = versionsOf(b);
  return first.lowest === second.lowest && first.highest === second.highest;
}

/** The highest version that none of the members is too old for. */
export function highestCommonVersion(members: readonly Member[]): number {
  return Math.min(...members.map((member) => versionsOf(member).highest));
}
