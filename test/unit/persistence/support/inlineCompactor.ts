/** A compactor whose dependencies run inline on the test thread. */
import type { Clock } from '../../../../src/base/clock.js';
import { seededRandom } from '../../../../src/base/random.js';
import { systemTimers } from '../../../../src/base/timers.js';
import { compactFiles } from '../../../../src/persistence/compaction/compact.js';
import {
  Compactor,
  type CompactorDeps,
  type WalControl,
} from '../../../../src/persistence/compaction/compactor.js';
import { relocate } from '../../../../src/persistence/compaction/relocate.js';
import { type Device, removeFiles, systemDevice } from '../../../../src/persistence/disk/device.js';
import { encodeManifest } from '../../../../src/persistence/format/manifest.js';
import { saveResidents } from '../../../../src/persistence/recovery/residentFile.js';
import type { WalWriter } from '../../../../src/persistence/wal/writeAheadLog.js';
import type { LogRig } from './logRig.js';

export function inlineJobs(device: Device, clock: Clock): CompactorDeps['jobs'] {
  const deps = { device, clock, pause: () => undefined };
  return {
    compact: async (task) => compactFiles(task, deps),
    relocate: async (task) => relocate(task, deps),
    saveResidents: async (task) => saveResidents(task, deps),
    remove: async (paths) => removeFiles(device, paths),
  };
}

/** Stands in for the log thread by calling the writer directly. */
export function inlineWalControl(writer: WalWriter): WalControl {
  return {
    rotate: async () => {
      if (!writer.forceRotate()) return undefined;
      const manifest = encodeManifest(writer.manifest);
      const before = writer.manifest.files.at(-1)?.number ?? 0;
      return { manifest, before, number: writer.allocateFileNumber() };
    },
    install: async (edit) => writer.install(edit),
  };
}

/** The jobs use the log's last lane. */
export function inlineCompactor(log: LogRig, deps: Partial<CompactorDeps>): Compactor {
  const { folder, clock, walState, writer, rig, rigs } = log;
  const { device = systemDevice } = deps;
  return new Compactor({
    folder,
    clock,
    walState,
    device,
    fileBytes: 50_000,
    random: seededRandom(3),
    timers: systemTimers,
    store: rig.store,
    lane: rigs.length - 1,
    staleUpTo: 0,
    jobs: inlineJobs(device, clock),
    log: inlineWalControl(writer),
    logger: { info: () => undefined, warn: () => undefined, error: () => undefined },
    ...deps,
  });
}
