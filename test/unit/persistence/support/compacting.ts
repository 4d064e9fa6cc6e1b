/** What a compactor works with, on the thread of the test. */
import type { Clock } from '../../../../src/base/clock.js';
import { seededRandom } from '../../../../src/base/random.js';
import { systemTimers } from '../../../../src/base/timers.js';
import { compactFiles } from '../../../../src/persistence/compaction/compact.js';
import {
  Compactor,
  type CompactorDeps,
  type LogThreadLink,
} from '../../../../src/persistence/compaction/compactor.js';
import { relocate } from '../../../../src/persistence/compaction/relocate.js';
import { type Device, removeFiles, systemDevice } from '../../../../src/persistence/disk/device.js';
import { encodeManifest } from '../../../../src/persistence/format/manifest.js';
import type { Writer } from '../../../../src/persistence/wal/writer.js';
import type { LogRig } from './logRig.js';

/** Jobs that are done at once. */
export function jobsOver(device: Device, clock: Clock): CompactorDeps['jobs'] {
  const deps = { device, clock, pause: () => undefined };
  return {
    compact: async (task) => compactFiles(task, deps),
    relocate: async (task) => relocate(task, deps),
    remove: async (paths) => removeFiles(device, paths),
  };
}

/** A writer as the thread of a log would lend it. */
export function linkTo(writer: Writer): LogThreadLink {
  return {
    divide: async () => {
      if (!writer.divide()) return undefined;
      const manifest = encodeManifest(writer.manifest);
      const before = writer.manifest.files.at(-1)?.number ?? 0;
      return { manifest, before, number: writer.reserve() };
    },
    install: async (change) => writer.install(change),
  };
}

/** A compactor for a log; the last lane is that of its jobs. */
export function compactorOver(log: LogRig, deps: Partial<CompactorDeps>): Compactor {
  const { folder, clock, signals, writer, rig, rigs } = log;
  const { device = systemDevice } = deps;
  return new Compactor({
    folder,
    clock,
    signals,
    device,
    fileBytes: 50_000,
    random: seededRandom(3),
    timers: systemTimers,
    store: rig.store,
    lane: rigs.length - 1,
    staleUpTo: 0,
    jobs: jobsOver(device, clock),
    log: linkTo(writer),
    news: { info: () => undefined, error: () => undefined },
    ...deps,
  });
}
