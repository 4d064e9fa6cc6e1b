/** The cluster version of a topology, and the versions that its members support. */
import {
  FEATURES,
  type Feature,
  FIRST_CLUSTER_VERSION,
  supports,
  type VersionRange,
} from '../base/clusterVersion.js';
import { type Member, membersOf, type Topology } from './topology.js';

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

export function isTooNew(member: Member, topology: Topology): boolean {
  return versionsOf(member).lowest > clusterVersionOf(topology);
}

/**
 * A cluster whose nodes were all stopped may start with a release that is too new for its version,
 * so that its data opens. That release is then allowed for the members, and for new nodes once a
 * member has it. The version rises when all have it (`overdueVersion`).
 */
export function canRun(member: Member, topology: Topology): boolean {
  if (supports(versionsOf(member), clusterVersionOf(topology))) return true;
  const allows = (it: Member): boolean =>
    it.instanceId === member.instanceId || isTooNew(it, topology);
  return isTooNew(member, topology) && membersOf(topology).some(allows);
}

/** The version that a cluster must take because all its members are too new for its own, if so. */
export function overdueVersion(topology: Topology): number | undefined {
  const members = membersOf(topology);
  if (!members.every((member) => isTooNew(member, topology))) return undefined;
  return Math.max(...members.map((member) => versionsOf(member).lowest));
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
