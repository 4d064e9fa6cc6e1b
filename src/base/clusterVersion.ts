/**
 * The cluster version: the generation of formats and commands that a cluster uses, as in etcd and
 * Hazelcast. A release supports a range of versions and behaves as the cluster's, so members of
 * different releases understand each other until an operator raises it.
 */
import { InputError } from './errors.js';
import { VERSION } from './version.js';

/** Inclusive bounds. */
export interface VersionRange {
  readonly lowest: number;
  readonly highest: number;
}

export const FIRST_CLUSTER_VERSION = 1;
/** A cluster version is encoded as a u16. */
export const MAX_CLUSTER_VERSION = 0xffff;

/**
 * The cluster versions in which this release can share a cluster with others. It opens the stored
 * data of lower versions too, if no other release is running (`canRun`).
 */
export const SUPPORTED_VERSIONS: VersionRange = { lowest: 3, highest: 4 };

/** The cluster version that turns each format or command on. */
export const FEATURES = {
  /** One of two members is a majority by itself. */
  castingVote: 4,
  /** The topology has the length of the masters' lease. */
  agreedLease: 4,
  /** A forwarded GET returns the value of an entry with tags, which a near cache must not get. */
  forwardedTaggedReads: 4,
  /** The topology names the remote clusters that durable databases follow. */
  followedRemotes: 4,
  /** A thread sends its peers the records of its feed unchanged. */
  recordStreams: 4,
  /** Nodes save their doubts, and tell each other of scans and of the cluster's last writes. */
  savedDoubts: 4,
  /** A demoted member is the last choice for the leader of a shard. */
  demotedLeadLast: 4,
} as const satisfies Record<string, number>;

/**
 * The latest version that changed a file of the data directory. Raise it with such a feature: a
 * directory that has reached it never returns to an earlier version.
 */
export const LATEST_FILE_CHANGE = 1;

export type Feature = keyof typeof FEATURES;

export function supports({ lowest, highest }: VersionRange, clusterVersion: number): boolean {
  return lowest <= clusterVersion && clusterVersion <= highest;
}

export function formatRange({ lowest, highest }: VersionRange): string {
  return lowest === highest ? `version ${lowest}` : `versions ${lowest} to ${highest}`;
}

const RAISE_ADVICE =
  'Run "orlop cluster raise-version" on the previous release first, ' +
  'or stop all nodes before you upgrade them';

/** Explains why this release cannot run with `subject`, a cluster or a data directory. */
export function unsupportedVersionError(
  subject: string,
  clusterVersion: number,
  range = SUPPORTED_VERSIONS,
): InputError {
  const [age, advice] =
    clusterVersion > range.highest
      ? ['old', 'A cluster version cannot be lowered: run a newer release']
      : ['new', RAISE_ADVICE];
  return new InputError(
    `orlop ${VERSION} is too ${age} for ${subject}, which has cluster version ${clusterVersion}: ` +
      `it supports ${formatRange(range)}. ${advice}`,
  );
}
