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

/** The cluster versions that this release can run. */
export const SUPPORTED_VERSIONS: VersionRange = { lowest: 1, highest: 3 };

/** The cluster version that turns each format or command on. */
export const FEATURES = {
  /** A repair asks the members for lost writes, and drops the keys that are then in doubt. */
  forgetting: 3,
  /** A merged restore has the owners purge a forgotten delete from their logs. */
  purgedHistory: 3,
  /** The version of a touch grows with the value's age, and needs more room below a write. */
  orderedTouches: 3,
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

/** Explains why this release cannot run with `subject`, a cluster or a data directory. */
export function unsupportedVersionError(
  subject: string,
  clusterVersion: number,
  range = SUPPORTED_VERSIONS,
): InputError {
  const [age, advice] =
    clusterVersion > range.highest
      ? ['old', 'A cluster version cannot be lowered: run a newer release']
      : ['new', 'Run an earlier release, and upgrade after "orlop cluster raise-version"'];
  return new InputError(
    `orlop ${VERSION} is too ${age} for ${subject}, which has cluster version ${clusterVersion}: ` +
      `it supports ${formatRange(range)}. ${advice}`,
  );
}
