/**
 * Records up to when this node may have failed to deliver its writes to each peer for good: it has
 * dropped hints, or has crashed with writes in its queues. A peer asks for that time to learn
 * whether it can have missed a write that the other owners have evicted since (`forgetting.ts`).
 *
 * An orderly stop turns all queues into hints, and saves the times in `cluster.undelivered`. A
 * start removes that file, so that its absence stands for a crash. The file holds no doubt, only
 * the outcome of this node's deliveries: each peer decides by its own state whether its copies are
 * in doubt. The previous release needs the file after a rollback.
 */
import type { Clock } from '../../base/clock.js';
import { versionTimeMs } from '../../base/versionTime.js';
import { removeFile } from '../../persistence/disk/atomicFile.js';
import type { Device } from '../../persistence/disk/device.js';
import { readLine, writeLine } from '../../persistence/disk/lineFile.js';
import type { Store } from '../../store/store.js';

/** Unix milliseconds: one time for all peers, and later ones by peer. */
export interface LossTimes {
  readonly allMs: number;
  readonly byPeer: readonly (readonly [id: string, untilMs: number])[];
}

export interface LossTimesStore {
  /** Returns what the last run saved when it stopped, and forgets it. */
  take(): LossTimes | undefined;
  save(times: LossTimes): void;
}

export interface LostWritesDeps {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly store: Pick<Store, 'highestVersion'>;
  /** Absent unless hints survive a restart. */
  readonly lossTimes?: LossTimesStore | undefined;
}

/** A crash may also take the writes of this time from the end of the log. */
const UNSYNCED_MS = 2_000;
const FILE_NAME = 'cluster.undelivered';
const LINE = /^\d{1,15}( \S+,\d{1,15})*$/;

export class LostWrites {
  readonly #deps: LostWritesDeps;
  readonly #allMs: number;
  readonly #byPeer: Map<string, number>;

  constructor(deps: LostWritesDeps) {
    this.#deps = deps;
    const saved = deps.lossTimes?.take();
    const { highestVersion } = deps.store;
    const crashMs = highestVersion === 0n ? Infinity : versionTimeMs(highestVersion) + UNSYNCED_MS;
    this.#allMs = saved?.allMs ?? Math.min(Math.floor(deps.clock.nowMs()), crashMs);
    this.#byPeer = new Map(saved?.byPeer);
  }

  /** Records that some of the writes so far will never reach a peer. */
  note(id: string): void {
    this.#byPeer.set(id, Math.ceil(this.#deps.clock.nowMs()));
  }

  untilMs(id: string): number {
    return Math.max(this.#allMs, this.notedMs(id));
  }

  /** The time of the last `note`, which only an orderly stop keeps. */
  notedMs(id: string): number {
    return this.#byPeer.get(id) ?? 0;
  }

  /** The peers that have lost writes after a time, not counting what a crash has lost for all. */
  peersSince(sinceMs: number): string[] {
    return [...this.#byPeer].filter(([, untilMs]) => untilMs > sinceMs).map(([id]) => id);
  }

  /** Call once every write that is not delivered has been saved as a hint. */
  onCleanShutdown(): void {
    this.#deps.lossTimes?.save({ allMs: this.#allMs, byPeer: [...this.#byPeer] });
  }
}

/** A file that cannot be written or read makes the stop count as a crash, which is safe. */
export function lossTimesFile(device: Device, folder: string): LossTimesStore {
  return {
    take() {
      const line = readLine(device, folder, FILE_NAME);
      if (line === undefined) return undefined;
      removeFile(device, folder, FILE_NAME);
      if (!LINE.test(line)) return undefined;
      const [all, ...peers] = line.split(' ');
      const byPeer = peers
        .map((it) => it.split(','))
        .map(([id = '', ms]) => [id, Number(ms)] as const);
      return { allMs: Number(all), byPeer };
    },
    save({ allMs, byPeer }) {
      try {
        writeLine(device, folder, FILE_NAME, [allMs, ...byPeer.map((it) => it.join())].join(' '));
      } catch {
        // The shutdown goes on, and the data log reports the state of the disk.
      }
    },
  };
}
