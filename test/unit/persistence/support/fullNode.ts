/** A store and its log under a skewed cache-aside load that is several times larger than memory. */
import { cpSync } from 'node:fs';
import { seededRandom } from '../../../../src/base/random.js';
import type { Compactor } from '../../../../src/persistence/compaction/compactor.js';
import type { Device } from '../../../../src/persistence/disk/device.js';
import { Locator } from '../../../../src/persistence/tier/locator.js';
import type { StoreOptions } from '../../../../src/store/store.js';
import { MIB, Rig } from '../../../support/rig.js';
import { steadySeed } from '../../../support/seed.js';
import { OP, type Request, STATUS } from '../../../support/wire.js';
import { zipf } from '../../../support/zipf.js';
import { newFolder } from './files.js';
import { inlineCompactor } from './inlineCompactor.js';
import { LogRig } from './logRig.js';
import { type RecoveredRig, type RecoverOptions, recoverUnlocked } from './recoveryRig.js';

const SKEW = 0.99;
const BATCH = 100;
/** As many segments as a node of 32 MiB has, at an eighth of the work. */
const SIZES = { memoryBytes: 4 * MIB, segmentBytes: 16_384, maxValueBytes: 65_536 };

export interface FullNodeOptions {
  readonly store?: Partial<StoreOptions>;
  readonly device?: Device;
  /** Default 1000. */
  readonly valueBytes?: number;
}

export class FullNode {
  readonly log: LogRig;
  readonly rig: Rig;
  readonly compactor: Compactor;
  /** The number of keys that fit in memory, roughly. */
  readonly capacity: number;
  readonly warnings: string[] = [];
  readonly #options: FullNodeOptions;
  readonly #value: Uint8Array;
  readonly #keys: number;
  readonly #draw: () => number;

  constructor(options: FullNodeOptions = {}) {
    const { store, device, valueBytes = 1000 } = options;
    this.#options = options;
    const memoryBytes = store?.memoryBytes ?? SIZES.memoryBytes;
    this.rig = new Rig({ ...SIZES, lanes: 3, feedBytes: MIB, build: 'release', ...store });
    const shared = { fileBytes: MIB, ...(device && { device }) };
    const clock = { nowMs: () => this.rig.nowMs, monotonicMs: () => this.rig.nowMs };
    const tier = store?.tier && { locator: Locator.open(this.rig.store, 2, clock) };
    this.log = new LogRig({ ...shared, ...tier, rig: this.rig, lanes: 2, fsync: 'never' });
    const warn = (_: object, message: string): void => void this.warnings.push(message);
    const logger = { info: () => undefined, warn, error: warn };
    this.compactor = inlineCompactor(this.log, { ...shared, logger });
    this.#value = new Uint8Array(valueBytes);
    this.capacity = Math.floor(memoryBytes / (valueBytes + 40));
    this.#keys = 12 * this.capacity;
    this.#draw = zipf(this.#keys, SKEW, seededRandom(steadySeed));
  }

  /** Runs requests in batches, a millisecond apart, and logs their writes. */
  run(count: number, request: (n: number) => Request): void {
    for (let first = 0; first < count; first += BATCH) {
      const length = Math.min(BATCH, count - first);
      this.rig.run(Array.from({ length }, (_, n) => request(first + n)));
      this.log.writer.commit();
      this.rig.nowMs++;
    }
  }

  /** Reads keys and stores the missing ones, until it has written `turns` times the memory. */
  load(turns: number): void {
    for (let written = 0; written < turns * this.capacity; ) {
      const keys = Array.from({ length: BATCH }, () => `key ${this.#draw()}`);
      const responses = this.rig.run(keys.map((key) => ({ op: OP.GET, key })));
      const missed = keys.filter((_, n) => responses[n]?.status !== STATUS.OK);
      this.run(missed.length, (n) => ({ op: OP.SET, key: missed[n] ?? '', value: this.#value }));
      written += missed.length;
    }
  }

  /** The percentage of the load's reads that would hit. Finding it changes nothing. */
  hitRatio(rig = this.rig): number {
    const weight = (n: number): number => 1 / (n + 1) ** SKEW;
    let total = 0;
    for (let n = 0; n < this.#keys; n++) total += weight(n);
    const present = rig.scan('key ', 10_000).map((key) => weight(Number(key.slice(4))));
    return (100 * present.reduce((sum, each) => sum + each, 0)) / total;
  }

  save(): Promise<void> {
    return this.compactor.saveResidentsAtShutdown();
  }

  /** Recovers from a copy of the data directory, by default with the same settings. */
  restart(options: Partial<RecoverOptions> = {}): Promise<RecoveredRig> {
    const { store, device } = this.#options;
    const folder = newFolder();
    this.log.writer.commit();
    cpSync(this.log.folder, folder, { recursive: true });
    return recoverUnlocked({
      ...SIZES,
      ...(store as Partial<RecoverOptions>),
      ...(device && { device }),
      lanes: 2,
      folder,
      nowMs: this.rig.nowMs,
      ...options,
    });
  }
}
