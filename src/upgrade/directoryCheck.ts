/**
 * Read-only checks of a whole data directory. A start and `orlop log` share them, so that the
 * command passes no directory that a node would refuse.
 */
import { join } from 'node:path';
import { InputError, messageOf } from '../base/errors.js';
import { FormatError } from '../base/fields.js';
import { UnsupportedFormatError } from '../base/unsupportedFormat.js';
import { decodeHardState } from '../cluster/metadata/hardState.js';
import { readStateFile, STATE_FILE_NAME } from '../cluster/metadata/stateFile.js';
import { HINT_FILE } from '../cluster/replication/hints/hintFile.js';
import { closing, type Device, readFully, readWholeFile } from '../persistence/disk/device.js';
import { NO_KEYS } from '../persistence/disk/encryption.js';
import { parseFileNumber, RESIDENT_SET } from '../persistence/disk/fileNames.js';
import { readSupportedVersion } from '../persistence/disk/versionFile.js';
import { checkBlockFileFormat, checkBlockFileKey } from '../persistence/format/blockFile.js';
import { checkFileFormat, FILE_HEADER_BYTES } from '../persistence/format/fileHeader.js';
import { readManifest } from '../persistence/format/manifest.js';
import { CLUSTER_RAFT_FILE } from '../strong/openRaftStorage.js';
import { readRaftFile, type SavedReplica } from '../strong/storage.js';

/** The Raft file of a node of 292c80ae that ran without gossip (`firstRelease.ts`). */
export const STANDALONE_RAFT_FILE = 'standalone.raft';

/** Whether a start on a directory with these files takes the strong keys from that file. */
export function isRaftStandalone(names: readonly string[]): boolean {
  return names.includes(STANDALONE_RAFT_FILE) && !names.includes(CLUSTER_RAFT_FILE);
}

export function readReplicas(device: Device, path: string): Map<number, SavedReplica> {
  return readRaftFile(readWholeFile(device, path), device.keys ?? NO_KEYS, path);
}

/** A file besides the data log that a start reads. `problem` says why the start would fail. */
export interface StateFileReport {
  readonly name: string;
  readonly problem: string | undefined;
}

/** Each reads a file as a start does. A start survives damaged hints, but not a missing key. */
const STATE_READERS: Readonly<Record<string, (device: Device, folder: string) => unknown>> = {
  [STATE_FILE_NAME]: (device, folder) => decodeHardState(readStateFile(device, folder)),
  [CLUSTER_RAFT_FILE]: (device, folder) => readReplicas(device, join(folder, CLUSTER_RAFT_FILE)),
  [STANDALONE_RAFT_FILE]: (device, folder) =>
    readReplicas(device, join(folder, STANDALONE_RAFT_FILE)),
  [HINT_FILE]: (device, folder) => {
    const path = join(folder, HINT_FILE);
    checkBlockFileKey(readHead(device, path), device.keys ?? NO_KEYS, path);
  },
};

function readHead(device: Device, path: string): Uint8Array {
  const bytes = new Uint8Array(FILE_HEADER_BYTES);
  const length = closing(device.openToRead(path), (file) =>
    readFully(file, bytes, 0, bytes.length, 0),
  );
  return bytes.subarray(0, length);
}

/** Damage and I/O errors are left to the reader of each file, which can explain them. */
function onlyForFormat(read: () => unknown): void {
  try {
    read();
  } catch (error) {
    if (error instanceof UnsupportedFormatError) throw error;
  }
}

/**
 * Throws `InputError` if the directory's cluster version, or the format of one of its files, is
 * from a later release. Call it before anything is written.
 */
export function checkFormats(device: Device, folder: string): void {
  readSupportedVersion(device, folder);
  onlyForFormat(() => readManifest(device, folder));
  for (const name of device.list(folder)) {
    const path = join(folder, name);
    if (parseFileNumber(name) !== undefined || name === RESIDENT_SET)
      onlyForFormat(() => checkFileFormat(readHead(device, path), path));
    else if (Object.hasOwn(STATE_READERS, name))
      onlyForFormat(() => checkBlockFileFormat(readHead(device, path), path));
  }
  onlyForFormat(() => decodeHardState(readStateFile(device, folder)));
}

/** Reads those of the files besides the data log that exist. */
export function inspectStateFiles(device: Device, folder: string): StateFileReport[] {
  const listed = device.list(folder);
  const names = listed.filter((name) => name !== STANDALONE_RAFT_FILE || isRaftStandalone(listed));
  const found = Object.entries(STATE_READERS).filter(([name]) => names.includes(name));
  return found.map(([name, read]) => {
    try {
      read(device, folder);
      return { name, problem: undefined };
    } catch (error) {
      if (!(error instanceof InputError || error instanceof FormatError)) throw error;
      return { name, problem: messageOf(error) };
    }
  });
}
