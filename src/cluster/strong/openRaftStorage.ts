/** Opens the Raft file of a node's data directory. */
import { join } from 'node:path';
import type { Logger } from '../../base/logger.js';
import type { Runtime } from '../../base/runtime.js';
import type { Config } from '../../config/config.js';
import { SystemAppendFile } from '../../persistence/disk/appendFile.js';
import { type Device, readWholeFile, systemDevice } from '../../persistence/disk/device.js';
import { DataKeys } from '../../persistence/disk/encryption.js';
import { STATE_FILE_NAME } from '../metadata/stateFile.js';
import { FileStorage, readRaftFile } from './storage.js';

/** Separate, so that a member that runs standalone for a while keeps its votes and its log. */
export const CLUSTER_RAFT_FILE = 'cluster.raft';
const STANDALONE_RAFT_FILE = 'standalone.raft';

/**
 * A node without its Raft file has forgotten its votes and acknowledgements, so it must not be the
 * same member again. Removing its cluster state gives it a new instance id.
 */
export function dropIdentityWithoutRaftFile(
  device: Pick<Device, 'list' | 'remove' | 'syncFolder'>,
  folder: string,
  log: Logger,
): void {
  const names = device.list(folder);
  if (names.includes(CLUSTER_RAFT_FILE) || !names.includes(STATE_FILE_NAME)) return;
  log.warn({ file: CLUSTER_RAFT_FILE }, 'the Raft log is missing; starting as a new member');
  device.remove(join(folder, STATE_FILE_NAME));
  device.syncFolder(folder);
}

/**
 * Call it with the directory locked, and before the cluster state is read. Returns undefined
 * without a data directory. Throws `InputError` if the file is corrupt or its key is missing.
 */
export function openRaftStorage(
  config: Config,
  runtime: Runtime,
  log: Logger,
): FileStorage | undefined {
  const { dataDir: folder, dataKeys = [], cluster } = config;
  if (folder === undefined) return undefined;
  const [name, otherName] = cluster.gossipEnabled
    ? [CLUSTER_RAFT_FILE, STANDALONE_RAFT_FILE]
    : [STANDALONE_RAFT_FILE, CLUSTER_RAFT_FILE];
  if (cluster.gossipEnabled) dropIdentityWithoutRaftFile(systemDevice, folder, log);
  const names = systemDevice.list(folder);
  if (names.includes(otherName) && !names.includes(name)) {
    const message =
      'the node has changed between standalone and clustered; strong keys stay behind';
    log.warn({ file: otherName }, message);
  }
  const keys = new DataKeys(dataKeys);
  const path = join(folder, name);
  const recovered = names.includes(name)
    ? readRaftFile(readWholeFile(systemDevice, path), keys, path)
    : new Map();
  return new FileStorage({ ...runtime, file: new SystemAppendFile(path), keys, log }, recovered);
}
