/** The cluster version of a node that has no cluster to take it from. */
import { SUPPORTED_VERSIONS } from '../../base/clusterVersion.js';
import type { Config } from '../../config/config.js';
import { savedStateFolder } from '../../config/stateFolder.js';
import { systemDevice } from '../../persistence/disk/device.js';
import { readSupportedVersion } from '../../persistence/disk/versionFile.js';

/**
 * Existing data keeps its version, also if its cluster is formed anew, so that only an operator
 * ends the chance of a rollback. Throws `InputError` if this release cannot use the directory.
 */
export function startingVersion(config: Config): number {
  const folder = savedStateFolder(config);
  const saved = folder === undefined ? undefined : readSupportedVersion(systemDevice, folder);
  return Math.max(saved ?? config.cluster.initialVersion, SUPPORTED_VERSIONS.lowest);
}
