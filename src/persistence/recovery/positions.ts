/** Loads the positions of the durable partitions (`wal/positionLog.ts`). */
import { asBuffer } from '../../base/asBuffer.js';
import type { Device } from '../disk/device.js';
import { LogDamageError } from '../format/damage.js';
import { scanFinishedFile } from '../format/verify.js';
import { LoggedPositions } from '../wal/positionLog.js';
import { CONDITION, inexact, PositionTable } from '../wal/positionTable.js';
import type { OpenedLog } from './open.js';
import type { RecoveryResult } from './recovery.js';

/** Throws `LogDamageError`. */
export function readPositions(
  device: Device,
  { folder, files, manifest }: Pick<OpenedLog, 'folder' | 'files' | 'manifest'>,
): LoggedPositions {
  const logged = new LoggedPositions();
  // A salvaged log may have lost the record of all positions with which its last file began.
  for (const file of manifest.loss === 'damage' ? files : files.slice(-1)) {
    if (file.footer.positions === 0) continue;
    const damage = scanFinishedFile(device, folder, file, (_, cursor) => {
      while (cursor.next()) if (cursor.kind === 'positions') logged.add(asBuffer(cursor.value()));
    });
    if (damage !== undefined) throw new LogDamageError(damage);
  }
  return logged;
}

/** The positions that are true for the keys that have been loaded. */
export function recoverPositions(
  logged: LoggedPositions,
  { manifest }: OpenedLog,
  { hasAllOf }: Pick<RecoveryResult, 'hasAllOf'>,
): PositionTable {
  const table = new PositionTable();
  logged.restore(table, (position) => {
    if (manifest.loss === 'damage' || (position.databases & ~hasAllOf) !== 0)
      return inexact(position, CONDITION.damaged);
    const atBest = manifest.loss === 'tail' ? CONDITION.truncated : CONDITION.complete;
    return { ...position, condition: Math.min(position.condition, atBest) };
  });
  return table;
}
