/**
 * Stores the consensus hard state in the data directory. The file is replaced atomically (write a
 * temporary file, fsync, rename, fsync the directory), so a power loss leaves the old or the new
 * state.
 *
 * It is a block file with a single block, encrypted whenever the data log is, because range split
 * points are derived from keys. A corrupt file is an error: a node that has lost its promises must
 * not vote as if it still had them. Deleting the file makes the node a new member.
 */

import { join } from 'node:path';
import { SUPPORTED_VERSIONS } from '../../base/clusterVersion.js';
import { messageOf } from '../../base/errors.js';
import { FormatError } from '../../base/fields.js';
import { ignore } from '../../base/ignore.js';
import type { Random } from '../../base/random.js';
import { replaceFile, reserveReplacement } from '../../persistence/disk/atomicFile.js';
import { type Device, isResourceExhausted, readWholeFile } from '../../persistence/disk/device.js';
import { type DataKeys, NO_KEYS } from '../../persistence/disk/encryption.js';
import { recordVersion } from '../../persistence/disk/versionFile.js';
import { DiskHungError } from '../../persistence/disk/writeBehind.js';
import { BlockWriter, isStaleFile, readBlocks } from '../../persistence/format/blockFile.js';
import { copyBytes } from '../../protocol/bytes.js';
import { DiskFailedError } from '../../protocol/errors.js';
import { STATUS } from '../../protocol/status.js';
import { type HardStateStore, StateStoreFullError } from './metadataService.js';

export const STATE_FILE_NAME = 'cluster.memory';
/** "ORLM", little-endian. */
const MAGIC = 0x4d4c524f;
/** Room for the state to grow, beyond twice its size: a vote adds a second topology. */
const SPARE_BYTES = 64 * 1024;

function encodeFile(hardState: Uint8Array, keys: DataKeys, random: Random): Uint8Array {
  const blocks = new BlockWriter(MAGIC, keys, random);
  return Buffer.concat([blocks.header, blocks.next([hardState])]);
}

/** Throws `FormatError` if the file is corrupt. Its message tells the operator how to recover. */
function decodeFile(file: Uint8Array, keys: DataKeys, path: string): Uint8Array {
  const [[hardState, end] = []] = readBlocks(MAGIC, file, keys, path);
  if (hardState !== undefined && end === file.length) return copyBytes(hardState);
  throw new FormatError(
    `${path} is corrupt; delete it to rejoin the cluster (the node cannot vote until readmitted)`,
  );
}

/**
 * A save on a hung disk may take effect after its event was rolled back. That is safe: nothing was
 * sent for the event, so after a restart it merely seems to have arrived late.
 */
function toSaveError(error: unknown): Error {
  return isResourceExhausted(error) || error instanceof DiskHungError
    ? new StateStoreFullError(messageOf(error))
    : new DiskFailedError(STATUS.DISK_FAILED, messageOf(error));
}

/**
 * A store in `folder`, encrypted with the device's keys. After any write error other than a full
 * or hung disk, all further saves fail. `load` throws `InputError` if the file's key is missing.
 * With `reservesSpace`, each save holds space for the next, so that it works on a full disk.
 */
export function stateFile(
  device: Device,
  folder: string,
  random: Random,
  reservesSpace = false,
): HardStateStore {
  const { keys = NO_KEYS } = device;
  const path = join(folder, STATE_FILE_NAME);
  /** Spares most saves a blocking read of the version file. */
  let recordedVersion: number | undefined;
  const write: HardStateStore['save'] = (hardState, done, clusterVersion) => {
    const finish = (error?: unknown): void => {
      recordedVersion = error === undefined ? clusterVersion : undefined;
      done(error === undefined ? undefined : toSaveError(error));
    };
    try {
      // First, because the node uses the formats of a version once its topology is saved.
      // It uses those of its lowest version even in a cluster that is still below that.
      if (clusterVersion !== undefined && clusterVersion !== recordedVersion)
        recordVersion(device, folder, Math.max(clusterVersion, SUPPORTED_VERSIONS.lowest));
      replaceFile(device, folder, STATE_FILE_NAME, encodeFile(hardState, keys, random));
    } catch (error) {
      return finish(error);
    }
    if (device.whenWritten === undefined) finish();
    else device.whenWritten(finish);
  };
  let failure: Error | undefined;
  return {
    load() {
      device.makeFolder(folder);
      if (!device.list(folder).includes(STATE_FILE_NAME)) return undefined;
      const file = readWholeFile(device, path);
      const hardState = decodeFile(file, keys, path);
      // Re-encrypt now so that the old key can be retired. An error will recur on the next save.
      if (isStaleFile(file, keys)) write(hardState, ignore);
      return hardState;
    },
    save(hardState, done, clusterVersion) {
      if (failure !== undefined) return done(failure);
      const onWritten = (error?: Error): void => {
        if (error instanceof DiskFailedError) failure = error;
        if (reservesSpace && failure === undefined) {
          // Random, because a file system may compress.
          const filler = random.bytes(2 * hardState.length + SPARE_BYTES);
          reserveReplacement(device, path, filler, () => done(error));
        } else done(error);
      };
      write(hardState, onWritten, clusterVersion);
    },
  };
}

/** The store of a node without a data directory: the state is lost when the process exits. */
export const volatileStore: HardStateStore = {
  load: () => undefined,
  save: (_, done) => done(),
};

/** Reads the hard state without changing the folder. Throws if the file is missing or corrupt. */
export function readStateFile(device: Device, folder: string): Uint8Array {
  const path = join(folder, STATE_FILE_NAME);
  return decodeFile(readWholeFile(device, path), device.keys ?? NO_KEYS, path);
}
