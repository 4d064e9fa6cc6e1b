/** A data log writer and compactor that run on the test's own thread. */
import { seededRandom } from '../../../src/base/random.js';
import { systemTimers } from '../../../src/base/timers.js';
import type { FsyncPolicy } from '../../../src/config/config.js';
import { Compactor } from '../../../src/persistence/compaction/compactor.js';
import type { Device } from '../../../src/persistence/disk/device.js';
import type { Manifest } from '../../../src/persistence/format/manifest.js';
import type { PositionTable } from '../../../src/persistence/wal/positionTable.js';
import { WalState } from '../../../src/persistence/wal/walState.js';
import { WalWriter } from '../../../src/persistence/wal/writeAheadLog.js';
import type { Rig } from '../../support/rig.js';
import { inlineJobs, inlineWalControl } from '../../unit/persistence/support/inlineCompactor.js';

export interface InlineLogOptions {
  /** For compaction, the store needs an unused second lane. */
  readonly rig: Rig;
  readonly device: Device;
  readonly folder: string;
  readonly manifest: Manifest;
  readonly fsync: FsyncPolicy;
  readonly fileBytes: number;
  readonly positions?: PositionTable;
  readonly bootId?: string;
}

export class InlineLog {
  readonly walState = WalState.create();
  readonly writer: WalWriter;
  /** The monotonic clock, advanced by the test. */
  clockMs = 0;
  readonly #options: InlineLogOptions;

  /** Starts a new log file. Propagates device errors. */
  constructor(options: InlineLogOptions) {
    const { rig, manifest } = options;
    this.#options = options;
    // Closing the previous log left the store read-only.
    rig.store.rejectWrites(0);
    rig.store.publish(true);
    this.walState.fsync = options.fsync;
    this.writer = new WalWriter(
      {
        ...this.#common(),
        feeds: rig.store.openAllFeeds(),
        existingBytes: 0,
        positions: options.positions,
        bootId: options.bootId,
        durableDatabases: () => rig.store.durableDatabases,
        setReadOnly: (status) => rig.store.rejectWrites(status),
        notify: () => undefined,
      },
      manifest,
    );
  }

  #common() {
    const { rig, device, folder, fileBytes } = this.#options;
    const clock = { nowMs: () => rig.nowMs, monotonicMs: () => this.clockMs };
    return { device, folder, fileBytes, clock, random: seededRandom(7), walState: this.walState };
  }

  /** Runs one compaction. Propagates device errors. */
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
      jobs: inlineJobs(device, common.clock),
      log: inlineWalControl(writer),
      logger: { info: () => undefined, warn: () => undefined, error: () => undefined },
    });
    await compactor.compact();
  }
}
