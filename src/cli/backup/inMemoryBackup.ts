import { systemClock } from '../../base/clock.js';
import { systemRandom } from '../../base/random.js';
import { BackupWriter } from '../../persistence/backup/backupWriter.js';
import type { DataKeys } from '../../persistence/disk/encryption.js';
import { SALT_BYTES } from '../../persistence/format/fileHeader.js';

/** Starts a backup whose output is appended to `chunks`. */
export function startInMemoryBackup(chunks: Uint8Array[], keys?: DataKeys): BackupWriter {
  const salt = systemRandom.bytes(SALT_BYTES);
  return new BackupWriter(salt, systemClock.nowMs(), (bytes) => chunks.push(bytes.slice()), keys);
}
