/**
 * Disk writes of the main thread, which must keep gossiping while the disk hangs. They run in order
 * on libuv's thread pool, and one at a time, so that they occupy at most one of its threads.
 */
import { type FileHandle, mkdir, open, rename, unlink } from 'node:fs/promises';
import { ignore } from '../../base/ignore.js';
import { type Device, type DeviceFile, FILE_MODE, FOLDER_MODE, syncFolderAsync } from './device.js';
import { DiskActivity } from './diskWatchdog.js';

/** The disk does not respond. Writes that were queued before may still take effect. */
export class DiskHungError extends Error {
  override readonly name = 'DiskHungError';

  constructor() {
    super('the disk does not respond');
  }
}

export class DiskQueue {
  readonly activity = new DiskActivity();
  readonly #waiters = new Set<(error?: DiskHungError) => void>();
  #tail: Promise<void> = Promise.resolve();
  #isHung = false;

  get isHung(): boolean {
    return this.#isHung;
  }

  /** Takes the result of the watchdog. */
  setHung(isHung: boolean): void {
    this.#isHung = isHung;
    if (isHung) for (const release of [...this.#waiters]) release(new DiskHungError());
  }

  run<T>(call: () => Promise<T>): Promise<T> {
    const result = this.#tail.then(async () => {
      this.activity.advance();
      try {
        return await call();
      } finally {
        this.activity.advance();
      }
    });
    this.#tail = result.then(ignore, ignore);
    return result;
  }

  /** Calls back once: when all earlier calls have ended, or when the disk is found to be hung. */
  whenDrained(done: (error?: DiskHungError) => void): void {
    const release = (error?: DiskHungError): void => {
      if (this.#waiters.delete(release)) done(error);
    };
    this.#waiters.add(release);
    void this.#tail.then(() => release());
  }
}

/** Like the thread pool, it exists once in a process. */
export const diskQueue = new DiskQueue();

/**
 * For the rare write that must be durable before its caller continues. It blocks, but is not begun
 * on a disk that is known to be hung.
 */
export function failFastDevice(device: Device, queue = diskQueue): Device {
  const responsive = (): Device => {
    if (queue.isHung) throw new DiskHungError();
    return device;
  };
  return {
    ...device,
    makeFolder: (folder) => responsive().makeFolder(folder),
    list: (folder) => responsive().list(folder),
    create: (path) => responsive().create(path),
  };
}

type Enqueue = (call: () => Promise<unknown>) => void;

function createQueuedFile(path: string, enqueue: Enqueue, queue: DiskQueue): DeviceFile {
  let handle: FileHandle | undefined;
  const use = (call: (file: FileHandle) => Promise<void>): void =>
    enqueue(() => call(handle as FileHandle));
  const refuseRead = (): never => {
    throw new Error('a file with queued writes cannot be read');
  };
  enqueue(async () => {
    handle = await open(path, 'w', FILE_MODE);
  });
  return {
    size: refuseRead,
    read: refuseRead,
    write(bytes, at, length, offset) {
      const copy = Buffer.from(bytes.subarray(at, at + length));
      use(async (file) => {
        for (let done = 0; done < length; ) {
          const { bytesWritten } = await file.write(copy, done, length - done, offset + done);
          if (bytesWritten === 0) throw new Error('write returned 0 bytes without an error');
          done += bytesWritten;
        }
      });
      return length;
    },
    sync: () => use((file) => file.datasync()),
    truncate: (bytes) => use((file) => file.truncate(bytes)),
    // The file is also closed after a failure. A writer that needs its data has synced it before.
    close: () => void queue.run(async () => handle?.close()).catch(ignore),
  };
}

/**
 * The real file system for one writer, whose changes are queued. After a failure the changes behind
 * it are skipped, and the error goes to `whenWritten`, or else is thrown by the next change. Reads
 * go to `device`: they block and do not see queued changes, so they are meant for the startup.
 */
export function writeBehindDevice(device: Device, queue = diskQueue): Device {
  let batch: { error?: unknown } = {};
  let queued = 0;
  const enqueue: Enqueue = (call) => {
    const own = batch;
    if (own.error !== undefined) {
      batch = {};
      throw own.error;
    }
    queued++;
    void queue.run(async () => {
      try {
        if (own.error === undefined) await call();
      } catch (error) {
        own.error = error;
      }
      queued--;
    });
  };
  const queuing: Device = {
    ...device,
    makeFolder: (folder) => enqueue(() => mkdir(folder, { recursive: true, mode: FOLDER_MODE })),
    create: (path) => createQueuedFile(path, enqueue, queue),
    rename: (from, to) => enqueue(() => rename(from, to)),
    remove: (path) => enqueue(() => unlink(path)),
    syncFolder: (folder) => enqueue(() => syncFolderAsync(folder)),
    isBehind: () => queued > 0 || queue.isHung,
    whenWritten(done) {
      const own = batch;
      batch = {};
      queue.whenDrained((error) => done(own.error ?? error));
    },
  };
  // Periodic saves would otherwise collect in the queue for as long as the disk hangs.
  return failFastDevice(queuing, queue);
}
