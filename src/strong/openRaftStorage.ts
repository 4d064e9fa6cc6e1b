/** Opens the Raft file of a node's data directory or state folder. */
import { join } from 'node:path';
import { messageOf } from '../base/errors.js';
import type { Logger } from '../base/logger.js';
import type { Runtime } from '../base/runtime.js';
import { STATE_FILE_NAME } from '../cluster/metadata/stateFile.js';
import type { Config } from '../config/config.js';
import { BackupWriter } from '../persistence/backup/backupWriter.js';
import { SystemAppendFile } from '../persistence/disk/appendFile.js';
import { replaceFile } from '../persistence/disk/atomicFile.js';
import { type Device, readWholeFile, systemDevice } from '../persistence/disk/device.js';
import { DataKeys } from '../persistence/disk/encryption.js';
import { diskQueue, failFastDevice } from '../persistence/disk/writeBehind.js';
import { SALT_BYTES } from '../persistence/format/fileHeader.js';
import { RequestReader } from '../protocol/requestReader.js';
import { FileStorage, readRaftFile } from './storage.js';

export const CLUSTER_RAFT_FILE = 'cluster.raft';
const SET_ASIDE_FOLDER = 'set-aside';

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

/** See `RaftStorage.setAside`. Throws on an I/O error. */
function writeBackup(
  dumps: readonly Uint8Array[],
  folder: string,
  keys: DataKeys,
  { clock, random }: Runtime,
): string {
  const nowMs = clock.nowMs();
  const chunks: Uint8Array[] = [];
  const collect = (bytes: Uint8Array): void => void chunks.push(Buffer.from(bytes));
  const writer = new BackupWriter(random.bytes(SALT_BYTES), nowMs, collect, keys);
  for (const dump of dumps)
    for (const set = new RequestReader(dump); set.next(); ) writer.putStrong(dump, set, nowMs);
  writer.finish();
  failFastDevice(systemDevice).makeFolder(folder);
  // Several shards can be reset within a millisecond.
  const name = `strong-${nowMs}-${systemDevice.list(folder).length}.orlop`;
  replaceFile(systemDevice, folder, name, Buffer.concat(chunks));
  return join(folder, name);
}

/**
 * Call it with the folder locked, and before the cluster state is read. Throws `InputError` if the
 * file is corrupt or its key is missing.
 */
export function openRaftStorage(
  folder: string,
  { dataKeys = [] }: Config,
  runtime: Runtime,
  log: Logger,
): FileStorage {
  dropIdentityWithoutRaftFile(systemDevice, folder, log);
  const keys = new DataKeys(dataKeys);
  const path = join(folder, CLUSTER_RAFT_FILE);
  const recovered = systemDevice.list(folder).includes(CLUSTER_RAFT_FILE)
    ? readRaftFile(readWholeFile(systemDevice, path), keys, path)
    : new Map();
  const isDiskHung = (): boolean => diskQueue.isHung;
  const setAside = (dumps: readonly Uint8Array[]): string | undefined => {
    try {
      return writeBackup(dumps, join(folder, SET_ASIDE_FOLDER), keys, runtime);
    } catch (error) {
      log.error({ reason: messageOf(error) }, 'failed to save the strong keys that are dropped');
      return undefined;
    }
  };
  const file = new SystemAppendFile(path);
  return new FileStorage({ ...runtime, file, keys, log, setAside, isDiskHung }, recovered);
}
