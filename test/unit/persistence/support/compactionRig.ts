/** Helpers for tests that compact a log on the test thread. */
import { cpSync } from 'node:fs';
import type { Compactor, CompactorDeps } from '../../../../src/persistence/compaction/compactor.js';
import { systemDevice } from '../../../../src/persistence/disk/device.js';
import { MIB, type Rig } from '../../../support/rig.js';
import { newFolder } from './files.js';
import { inlineCompactor } from './inlineCompactor.js';
import { LogRig, type LogRigOptions } from './logRig.js';
import { recoverRig } from './recoveryRig.js';

/** Opens a log and a compactor whose jobs run inline on the last lane. */
export function openCompacted(options: LogRigOptions = {}): {
  log: LogRig;
  compactor: Compactor;
  messages: string[];
} {
  const { device = systemDevice, fileBytes = 50_000 } = options;
  const log = new LogRig({ lanes: 2, fsync: 'never', ...options, fileBytes });
  const messages: string[] = [];
  const logger: CompactorDeps['logger'] = {
    info: (_, message) => messages.push(message),
    warn: (_, message) => messages.push(message),
    error: (fields) => messages.push(JSON.stringify(fields)),
  };
  return { log, compactor: inlineCompactor(log, { device, fileBytes, logger }), messages };
}

/** Commits, then compacts until no compaction is due. */
export async function compactUntilIdle(
  { walState, writer }: LogRig,
  compactor: Compactor,
): Promise<void> {
  writer.commit();
  for (let before = -1; before !== walState.counter('compactions'); ) {
    before = walState.counter('compactions');
    compactor.maybeCompact();
    await new Promise((resolve) => setImmediate(resolve));
  }
}

/** Recovers from a copy of the folder, as after a crash. The original log is unaffected. */
export async function recoverCopy({ folder, rig: { nowMs } }: LogRig): Promise<Rig> {
  const copy = newFolder();
  cpSync(folder, copy, { recursive: true });
  return (await recoverRig({ folder: copy, memoryBytes: 16 * MIB, nowMs })).rig;
}
