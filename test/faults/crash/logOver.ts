/** The log of a store on the thread of the test: what writes it, and what compacts it. */
import { seededRandom } from '../../../src/base/random.js';
import { systemTimers } from '../../../src/base/timers.js';
import type { Fsync } from '../../../src/config/config.js';
import { Compactor } from '../../../src/persistence/compaction/compactor.js';
import type { Device } from '../../../src/persistence/disk/device.js';
import type { Manifest } from '../../../src/persistence/format/manifest.js';
import { Signals } from '../../../src/persistence/wal/signals.js';
import { Writer } from '../../../src/persistence/wal/writer.js';
import type { Rig } from '../../support/rig.js';
import { jobsOver, linkTo } from '../../unit/persistence/support/compacting.js';

/** What a log is made from. */
export interface LogOverOptions {
  /** Its store has a second lane, which nobody uses, if it is to be compacted. */
  readonly rig: Rig;
  readonly device: Device;
  readonly folder: string;
  readonly manifest: Manifest;
  readonly fsync: Fsync;
  readonly fileBytes: number;
}

/** See the top of this file. */
export class LogOver {
  readonly signals = Signals.create();
  readonly writer: Writer;
  /** The monotonic clock, which the test turns. */
  clockMs = 0;
  readonly #options: LogOverOptions;

  /** Begins a new file. Throws what the device throws. */
  constructor(options: LogOverOptions) {
    const { rig, manifest } = options;
    this.#options = options;
    // A log that was closed before has left the store refusing changes.
    rig.arena.refuseChanges(0);
    rig.arena.publish(true);
    this.writer = new Writer(
      {
        ...this.#common(),
        feeds: [rig.arena.openFeed(0)],
        fsync: options.fsync,
        earlierBytes: 0,
        refuse: (status) => rig.arena.refuseChanges(status),
        tell: () => undefined,
      },
      manifest,
    );
  }

  #common() {
    const { rig, device, folder, fileBytes } = this.#options;
    const clock = { nowMs: () => rig.nowMs, monotonicMs: () => this.clockMs };
    return { device, folder, fileBytes, clock, random: seededRandom(7), signals: this.signals };
  }

  /** Compacts the oldest files once. Throws what the device throws. */
  async compact(): Promise<void> {
    const { rig, device } = this.#options;
    const { writer } = this;
    const common = this.#common();
    const compactor = new Compactor({
      ...common,
      timers: systemTimers,
      store: rig.store,
      lane: 1,
      staleUpTo: 0,
      jobs: jobsOver(device, common.clock),
      log: linkTo(writer),
      news: { info: () => undefined, error: () => undefined },
    });
    await compactor.compact();
  }
}
