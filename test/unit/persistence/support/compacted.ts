/** A log that is compacted on the thread of the test. */
import { cpSync } from 'node:fs';
import type { Compactor, CompactorDeps } from '../../../../src/persistence/compaction/compactor.js';
import { systemDevice } from '../../../../src/persistence/disk/device.js';
import { MIB, type Rig } from '../../../support/rig.js';
import { compactorOver } from './compacting.js';
import { newFolder } from './files.js';
import { LogRig, type LogRigOptions } from './logRig.js';
import { recoverRig } from './recovering.js';

/** A log, and a compactor whose jobs run on the thread of the test; the last lane is theirs. */
export function openCompacted(options: LogRigOptions = {}): {
  log: LogRig;
  compactor: Compactor;
  told: string[];
} {
  const { device = systemDevice, fileBytes = 50_000 } = options;
  const log = new LogRig({ lanes: 2, fsync: 'never', ...options, fileBytes });
  const told: string[] = [];
  const news: CompactorDeps['news'] = {
    info: (_, message) => told.push(message),
    error: (fields) => told.push(JSON.stringify(fields)),
  };
  return { log, compactor: compactorOver(log, { device, fileBytes, news }), told };
}

/** Rounds and compactions until nothing is due any more. */
export async function settle({ signals, writer }: LogRig, compactor: Compactor): Promise<void> {
  writer.round();
  for (let before = -1; before !== signals.figure('compactions'); ) {
    before = signals.figure('compactions');
    compactor.look();
    await new Promise((resolve) => setImmediate(resolve));
  }
}

/** What a node would have that was killed now; the log goes on. */
export async function restarted({ folder, rig: { nowMs } }: LogRig): Promise<Rig> {
  const copy = newFolder();
  cpSync(folder, copy, { recursive: true });
  return (await recoverRig({ folder: copy, memoryBytes: 16 * MIB, nowMs })).rig;
}
