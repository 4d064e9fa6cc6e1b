/**
 * Converts a data directory of the first release, 292c80ae, which had no VERSION file. Later
 * directories open as they are. These things differ:
 *
 * - There were no databases, so a binary key may begin like the prefix of one. It gets the prefix
 *   of database 0, in the log and in the hints.
 * - The strong keyspace had no wall clock, authors or lock queues (`strong/earlierLayout.ts`).
 * - A node without gossip had a Raft file of another name.
 *
 * A second conversion would garble the data, so the new files are staged beside the old ones.
 * Staging the VERSION file commits them all, and a start after a crash finishes the renames.
 */
import { join } from 'node:path';
import { FIRST_CLUSTER_VERSION } from '../base/clusterVersion.js';
import { storedKey } from '../base/databases.js';
import { InputError } from '../base/errors.js';
import type { Runtime } from '../base/runtime.js';
import { decodeHardState } from '../cluster/metadata/hardState.js';
import { readStateFile, STATE_FILE_NAME } from '../cluster/metadata/stateFile.js';
import type { StoredHint } from '../cluster/replication/hints/hintBuffer.js';
import { HintFile, readHints } from '../cluster/replication/hints/hintFile.js';
import { replaceFile } from '../persistence/disk/atomicFile.js';
import { closing, type Device, readFully } from '../persistence/disk/device.js';
import { NO_KEYS } from '../persistence/disk/encryption.js';
import { parseFileNumber, VERSION_FILE } from '../persistence/disk/fileNames.js';
import { lockFolder } from '../persistence/disk/lock.js';
import { recordVersion } from '../persistence/disk/versionFile.js';
import { endsWithFirstFooter, FIRST_TAIL_BYTES } from '../persistence/format/earlierLayouts.js';
import { prefixLoggedKeys } from '../persistence/recovery/firstReleaseKeys.js';
import { openLockedFolder } from '../persistence/recovery/open.js';
import { firstRequest } from '../protocol/requestReader.js';
import { toLatin1 } from '../protocol/text.js';
import { MAX_KEY_BYTES, REQUEST_KEY_LENGTH_AT, SIZE_AT } from '../protocol/wire.js';
import { haveEarlierLayout, upgradeReplica } from '../strong/earlierLayout.js';
import { CLUSTER_RAFT_FILE } from '../strong/openRaftStorage.js';
import { encodeRaftFile } from '../strong/storage.js';
import { membersOf } from '../topology/topology.js';
import { isRaftStandalone, readReplicas, STANDALONE_RAFT_FILE } from './directoryCheck.js';

const STAGED_SUFFIX = '.converted';

export interface ConversionDeps extends Pick<Runtime, 'clock' | 'random'> {
  readonly device: Device;
  readonly isGossipEnabled: boolean;
}

/**
 * A missing VERSION file is no proof, because it may have been deleted or not yet written. Any of
 * the other files may be missing too, since the operator is told to delete a corrupt one.
 */
function isOfFirstRelease(device: Device, folder: string): boolean {
  const names = device.list(folder);
  if (names.includes(VERSION_FILE)) return false;
  if (names.includes(STATE_FILE_NAME)) {
    const { current } = decodeHardState(readStateFile(device, folder));
    if (current !== undefined) return membersOf(current).every(({ versions }) => !versions);
  }
  if (names.includes(STANDALONE_RAFT_FILE) || wasStoppedByFirstRelease(device, folder)) return true;
  if (!names.includes(CLUSTER_RAFT_FILE)) return false;
  return haveEarlierLayout(readReplicas(device, join(folder, CLUSTER_RAFT_FILE)).values());
}

/** Every start begins a log file, so the newest one is from the last release that ran. */
function wasStoppedByFirstRelease(device: Device, folder: string): boolean {
  const logFiles = device.list(folder).filter((name) => parseFileNumber(name) !== undefined);
  const newest = logFiles.sort().at(-1);
  if (newest === undefined) return false;
  return closing(device.openToRead(join(folder, newest)), (file) => {
    const tail = new Uint8Array(Math.min(file.size(), FIRST_TAIL_BYTES));
    readFully(file, tail, 0, tail.length, file.size() - tail.length);
    return endsWithFirstFooter(tail);
  });
}

/** Returns whether the directory needed the conversion. Throws `InputError`. */
export function convertFirstRelease(deps: ConversionDeps, folder: string): boolean {
  const { device } = deps;
  const isCommitted = (): boolean => device.list(folder).includes(VERSION_FILE + STAGED_SUFFIX);
  if (!isCommitted() && !isOfFirstRelease(device, folder)) return false;
  const lock = lockFolder(folder);
  try {
    // Another process may have done the work before this one got the lock.
    if (!isCommitted() && isOfFirstRelease(device, folder)) stage(deps, folder);
    if (isCommitted()) install(device, folder);
  } finally {
    lock.release();
  }
  return true;
}

function stagedNames(device: Device, folder: string): string[] {
  return device.list(folder).filter((name) => name.endsWith(STAGED_SUFFIX));
}

function removeStaged(device: Device, folder: string): void {
  for (const name of stagedNames(device, folder)) device.remove(join(folder, name));
}

function stage(deps: ConversionDeps, folder: string): void {
  const { device } = deps;
  removeStaged(device, folder);
  // Every file is replaced by a rename, so this device stages whatever its writers replace.
  const rename = (from: string, to: string): void => device.rename(from, to + STAGED_SUFFIX);
  const staging = { ...deps, device: { ...device, rename } };
  try {
    convertRaftFile(staging, folder);
    convertHints(staging, folder);
    prefixLoggedKeys(staging, folder, openLockedFolder(deps, folder).manifest);
  } catch (error) {
    // The staged files may have filled the disk, and the earlier release would never remove them.
    removeStaged(device, folder);
    throw error;
  }
  device.syncFolder(folder);
  recordVersion(staging.device, folder, FIRST_CLUSTER_VERSION);
}

function install(device: Device, folder: string): void {
  const names = stagedNames(device, folder).map((name) => name.slice(0, -STAGED_SUFFIX.length));
  const move = (name: string): void => {
    device.rename(join(folder, name + STAGED_SUFFIX), join(folder, name));
    device.syncFolder(folder);
  };
  // The original would keep deleted values, and escape encryption and the rotation of keys.
  if (names.includes(CLUSTER_RAFT_FILE) && isRaftStandalone(device.list(folder)))
    device.remove(join(folder, STANDALONE_RAFT_FILE));
  for (const name of names) if (name !== VERSION_FILE) move(name);
  move(VERSION_FILE);
}

function convertRaftFile({ device, random, isGossipEnabled }: ConversionDeps, folder: string) {
  const names = device.list(folder);
  const found = [CLUSTER_RAFT_FILE, STANDALONE_RAFT_FILE].filter((name) => names.includes(name));
  if (found.length > 1 && !isGossipEnabled) {
    throw new InputError(
      `${folder} has the strong keys of a standalone node and of a member of a cluster. To keep ` +
        `the former, move ${CLUSTER_RAFT_FILE} and ${STATE_FILE_NAME} out of it`,
    );
  }
  if (found[0] === undefined) return;
  const { keys = NO_KEYS } = device;
  const replicas = readReplicas(device, join(folder, found[0]));
  for (const [shard, replica] of replicas) replicas.set(shard, upgradeReplica(replica));
  replaceFile(device, folder, CLUSTER_RAFT_FILE, encodeRaftFile(replicas, keys, random));
}

function convertHints(deps: ConversionDeps, folder: string): void {
  const { hints } = readHints(deps.device, folder, deps.clock);
  const onError = (error: unknown): never => {
    throw error;
  };
  const file = new HintFile({ ...deps, folder, onError });
  file.rewrite(hints.flatMap(([id, hint]) => withPrefix(hint).map((it) => [id, it] as const)));
  file.close();
}

/** Returns no hint if the key has no room for its prefix. */
function withPrefix(hint: StoredHint): StoredHint[] {
  const { keyAt, valueAt } = firstRequest(hint.record);
  const name = hint.record.subarray(keyAt, valueAt);
  const key = storedKey(0, name);
  if (key === name) return [hint];
  if (key.length > MAX_KEY_BYTES) return [];
  const record = Buffer.concat([
    hint.record.subarray(0, keyAt),
    key,
    hint.record.subarray(valueAt),
  ]);
  record.writeUInt32LE(record.length, SIZE_AT);
  record.writeUInt16LE(key.length, REQUEST_KEY_LENGTH_AT);
  return [{ ...hint, key: toLatin1(key), record }];
}
