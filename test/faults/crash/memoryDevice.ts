/**
 * An in-memory file system that simulates power loss. File contents are durable once the file is
 * synced, and names once their directory is synced. Each sector written since then may or may not
 * survive, and the directory may have either its old or its new entries.
 *
 *   written  │ now: names ─▶ bytes │ ── sync, syncFolder ──▶ │ on disk: names ─▶ bytes │
 */
import { basename, dirname } from 'node:path';
import type { Random } from '../../../src/base/random.js';
import type { Device, DeviceFile } from '../../../src/persistence/disk/device.js';

/** The unit of atomic writes. */
const SECTOR_BYTES = 512;

/** Thrown by every mutating call from the moment of the power loss. */
export class PowerLossError extends Error {}

function missing(path: string): Error {
  return Object.assign(new Error(`ENOENT: ${path}`), { code: 'ENOENT' });
}

class MemoryFile implements DeviceFile {
  descriptor: number | undefined;
  bytes: Uint8Array<ArrayBuffer> = new Uint8Array(0);
  onDisk: Uint8Array<ArrayBuffer> = new Uint8Array(0);
  readonly #countCall: () => void;
  readonly #syncWorks: () => boolean;

  constructor(countCall: () => void, syncWorks: () => boolean) {
    this.#countCall = countCall;
    this.#syncWorks = syncWorks;
  }

  size(): number {
    return this.bytes.length;
  }

  read(bytes: Uint8Array, at: number, length: number, offset: number): number {
    const part = this.bytes.subarray(offset, offset + length);
    bytes.set(part, at);
    return part.length;
  }

  write(bytes: Uint8Array, at: number, length: number, offset: number): number {
    this.#countCall();
    if (offset + length > this.bytes.length) this.bytes = extended(this.bytes, offset + length);
    this.bytes.set(bytes.subarray(at, at + length), offset);
    return length;
  }

  truncate(bytes: number): void {
    this.#countCall();
    this.bytes = resized(this.bytes, bytes);
  }

  sync(): void {
    this.#countCall();
    if (this.#syncWorks()) this.onDisk = this.bytes.slice();
  }

  close(): void {}

  /** The contents after power loss: each sector is either as last synced or as last written. */
  afterPowerLoss(random: Random): Uint8Array<ArrayBuffer> {
    const { bytes, onDisk } = this;
    // The file length often reaches the disk before the data does.
    const length = random.below(2) === 0 ? bytes.length : random.below(bytes.length + 1);
    const kept = resized(onDisk, Math.max(onDisk.length, length));
    for (let at = 0; at < kept.length; at += SECTOR_BYTES) {
      if (random.below(2) === 0) continue;
      kept.set(bytes.subarray(at, Math.min(at + SECTOR_BYTES, kept.length)), at);
    }
    return kept;
  }
}

/** Returns a truncated or zero-padded copy. */
function resized(bytes: Uint8Array, length: number): Uint8Array<ArrayBuffer> {
  const copy = new Uint8Array(length);
  copy.set(bytes.subarray(0, length));
  return copy;
}

/** Pads with zeros. The buffer has room to grow, so that an append does not copy its file. */
function extended(bytes: Uint8Array<ArrayBuffer>, length: number): Uint8Array<ArrayBuffer> {
  const fits = length <= bytes.buffer.byteLength;
  return new Uint8Array(fits ? bytes.buffer : resized(bytes, 2 * length).buffer, 0, length);
}

export class MemoryDevice implements Device {
  /** The number of mutating calls so far. */
  calls = 0;
  /** Power is lost just before this call. */
  powerLossAt = Number.POSITIVE_INFINITY;
  /** If false, syncing a file does nothing. */
  syncWorks = true;
  readonly #current = new Map<string, MemoryFile>();
  readonly #onDisk = new Map<string, MemoryFile>();
  #descriptors = 0;

  readonly #countCall = (): void => {
    this.calls++;
    if (this.calls >= this.powerLossAt) throw new PowerLossError('simulated power loss');
  };

  #newFile(): MemoryFile {
    return new MemoryFile(this.#countCall, () => this.syncWorks);
  }

  /** The contents of a file. Do not modify them, and copy them to keep them past a write. */
  get(path: string): Uint8Array {
    return this.#find(path).bytes;
  }

  /** Creates a durable file with a copy of `bytes`. */
  put(path: string, bytes: Uint8Array): void {
    const file = this.#newFile();
    file.bytes = new Uint8Array(bytes);
    file.onDisk = file.bytes.slice();
    this.#current.set(path, file);
    this.#onDisk.set(path, file);
  }

  /** A copy of the device after a power loss. */
  afterPowerLoss(random: Random): MemoryDevice {
    const device = new MemoryDevice();
    // Directory changes may also reach the disk without a sync.
    const names = random.below(2) === 0 ? this.#onDisk : this.#current;
    for (const [path, file] of names) device.put(path, file.afterPowerLoss(random));
    return device;
  }

  /** A copy of the device after a process kill, which loses no writes. */
  afterKill(): MemoryDevice {
    const device = new MemoryDevice();
    for (const [path, file] of this.#current) device.put(path, file.bytes);
    return device;
  }

  #find(path: string): MemoryFile {
    const file = this.#current.get(path);
    if (file === undefined) throw missing(path);
    return file;
  }

  makeFolder(): void {
    // Directories are implicit in the paths.
  }

  freeBytes(): number {
    return Number.POSITIVE_INFINITY;
  }

  list(folder: string): string[] {
    const paths = [...this.#current.keys()].filter((path) => dirname(path) === folder);
    return paths.map((path) => basename(path));
  }

  openToRead(path: string): DeviceFile {
    return this.#find(path);
  }

  openToWrite(path: string): DeviceFile {
    return this.#find(path);
  }

  create(path: string): DeviceFile {
    this.#countCall();
    const file = this.#newFile();
    file.descriptor = this.#descriptors++;
    this.#current.set(path, file);
    return file;
  }

  /** Like `systemFile`, for a file from `create`. */
  fileOf(descriptor: number): DeviceFile {
    const file = [...this.#current.values()].find((it) => it.descriptor === descriptor);
    if (file === undefined) throw missing(`descriptor ${descriptor}`);
    return file;
  }

  rename(from: string, to: string): void {
    this.#countCall();
    this.#current.set(to, this.#find(from));
    this.#current.delete(from);
  }

  remove(path: string): void {
    this.#countCall();
    this.#find(path);
    this.#current.delete(path);
  }

  syncFolder(folder: string): void {
    this.#countCall();
    const inFolder = (path: string): boolean => dirname(path) === folder;
    for (const path of [...this.#onDisk.keys()].filter(inFolder)) this.#onDisk.delete(path);
    for (const [path, file] of this.#current) if (inFolder(path)) this.#onDisk.set(path, file);
  }
}
