/**
 * Detects a hung disk: one that neither completes a call nor fails it. The watchdog counts its own
 * checks and reads no clock, so time in which the process was paused or starved does not count.
 */
import type { Device, DeviceFile } from './device.js';

export const DISK_CHECK_INTERVAL_MS = 1_000;
/** A call is hung once so many further checks have found it in progress. */
export const HUNG_CHECKS = 5;

/** Counts the starts and ends of disk calls that never overlap, so it is odd during a call. */
export class DiskActivity {
  readonly #word: Int32Array;

  constructor(word: Int32Array = new Int32Array(1)) {
    this.#word = word;
  }

  /** Identifies the call in progress, if there is one. */
  get currentCall(): number | undefined {
    const count = Atomics.load(this.#word, 0);
    return count % 2 === 0 ? undefined : count;
  }

  /** Call before and after each disk call. */
  advance(): void {
    Atomics.add(this.#word, 0, 1);
  }
}

function watched<T>(activity: DiskActivity, call: () => T): T {
  activity.advance();
  try {
    return call();
  } finally {
    activity.advance();
  }
}

/** A file that reports its calls to `activity`. Syncs that overlap with them need `syncs`. */
export function watchedFile(
  file: DeviceFile,
  activity: DiskActivity,
  syncs?: DiskActivity,
): DeviceFile {
  const { descriptor, startSync } = file;
  const watch = <T>(call: () => T): T => watched(activity, call);
  return {
    descriptor,
    size: () => watch(() => file.size()),
    read: (...args) => watch(() => file.read(...args)),
    write: (bytes, at, length, offset) => watch(() => file.write(bytes, at, length, offset)),
    sync: () => watch(() => file.sync()),
    startSync:
      startSync &&
      syncs &&
      (() => {
        syncs.advance();
        return startSync().finally(() => syncs.advance());
      }),
    truncate: (bytes) => watch(() => file.truncate(bytes)),
    close: () => watch(() => file.close()),
  };
}

/** A device that reports its calls, and those of its files; see `watchedFile`. */
export function watchedDevice(
  device: Device,
  activity: DiskActivity,
  syncs?: DiskActivity,
): Device {
  const watch = <T>(call: () => T): T => watched(activity, call);
  const open = (call: () => DeviceFile): DeviceFile => watchedFile(watch(call), activity, syncs);
  return {
    ...device,
    makeFolder: (folder) => watch(() => device.makeFolder(folder)),
    freeBytes: (folder) => watch(() => device.freeBytes(folder)),
    list: (folder) => watch(() => device.list(folder)),
    openToRead: (path) => open(() => device.openToRead(path)),
    openToWrite: (path) => open(() => device.openToWrite(path)),
    create: (path) => open(() => device.create(path)),
    rename: (from, to) => watch(() => device.rename(from, to)),
    remove: (path) => watch(() => device.remove(path)),
    syncFolder: (folder) => watch(() => device.syncFolder(folder)),
  };
}

export class DiskWatchdog {
  readonly #watched: { activity: DiskActivity; call: number | undefined; checks: number }[];

  constructor(activities: readonly DiskActivity[]) {
    this.#watched = activities.map((activity) => ({ activity, call: undefined, checks: 0 }));
  }

  /** Returns whether the disk is hung. Call it every `DISK_CHECK_INTERVAL_MS`. */
  check(): boolean {
    for (const entry of this.#watched) {
      const call = entry.activity.currentCall;
      entry.checks = call !== undefined && call === entry.call ? entry.checks + 1 : 0;
      entry.call = call;
    }
    return this.#watched.some(({ checks }) => checks >= HUNG_CHECKS);
  }
}
