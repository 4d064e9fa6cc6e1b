/** A `Device` wrapper that records calls and injects faults. */
import type { Device, DeviceFile } from '../../../../src/persistence/disk/device.js';

export type CallName =
  | 'makeFolder'
  | 'list'
  | 'open'
  | 'create'
  | 'rename'
  | 'remove'
  | 'syncFolder'
  | 'size'
  | 'read'
  | 'write'
  | 'sync'
  | 'truncate';

/** A device call that is about to be made. */
export interface Call {
  readonly name: CallName;
  /** Number of earlier calls. `indexOfName` counts only those with the same name. */
  readonly index: number;
  readonly indexOfName: number;
  readonly path: string;
  /** Requested length of a read or write. */
  readonly bytes: number;
}

/** Either an error code to throw, or a byte limit for a short read or write. */
export type Fault = { readonly code: string } | { readonly short: number };

export type FaultPlan = (call: Call) => Fault | undefined;

/** Builds an error shaped like Node's system errors. */
export function errorOf(code: string, call: string): NodeJS.ErrnoException {
  return Object.assign(new Error(`${code}: injected fault, ${call}`), { code, syscall: call });
}

export class FaultyDevice implements Device {
  readonly calls: Call[] = [];
  fired = 0;
  plan: FaultPlan;
  freeBytes = (folder: string): number => this.#device.freeBytes(folder);
  readonly #device: Device;
  readonly #counts = new Map<CallName, number>();

  constructor(device: Device, plan: FaultPlan = () => undefined) {
    this.#device = device;
    this.plan = plan;
  }

  /** Records a call, then throws or returns the number of bytes that it may transfer. */
  intercept(name: CallName, path: string, bytes = 0): number {
    const index = this.calls.length;
    const indexOfName = this.#counts.get(name) ?? 0;
    this.#counts.set(name, indexOfName + 1);
    const call = { name, index, indexOfName, path, bytes };
    this.calls.push(call);
    const fault = this.plan(call);
    if (fault === undefined) return bytes;
    this.fired++;
    if ('short' in fault) return Math.min(bytes, fault.short);
    throw errorOf(fault.code, name);
  }

  makeFolder(folder: string): void {
    this.intercept('makeFolder', folder);
    this.#device.makeFolder(folder);
  }

  list(folder: string): string[] {
    this.intercept('list', folder);
    return this.#device.list(folder);
  }

  openToRead(path: string): DeviceFile {
    this.intercept('open', path);
    return new FaultyFile(this, path, this.#device.openToRead(path));
  }

  openToWrite(path: string): DeviceFile {
    this.intercept('open', path);
    return new FaultyFile(this, path, this.#device.openToWrite(path));
  }

  create(path: string): DeviceFile {
    this.intercept('create', path);
    return new FaultyFile(this, path, this.#device.create(path));
  }

  rename(from: string, to: string): void {
    this.intercept('rename', from);
    this.#device.rename(from, to);
  }

  remove(path: string): void {
    this.intercept('remove', path);
    this.#device.remove(path);
  }

  syncFolder(folder: string): void {
    this.intercept('syncFolder', folder);
    this.#device.syncFolder(folder);
  }
}

class FaultyFile implements DeviceFile {
  readonly #device: FaultyDevice;
  readonly #path: string;
  readonly #file: DeviceFile;

  constructor(device: FaultyDevice, path: string, file: DeviceFile) {
    this.#device = device;
    this.#path = path;
    this.#file = file;
  }

  size(): number {
    this.#device.intercept('size', this.#path);
    return this.#file.size();
  }

  read(bytes: Uint8Array, at: number, length: number, offset: number): number {
    return this.#file.read(bytes, at, this.#device.intercept('read', this.#path, length), offset);
  }

  write(bytes: Uint8Array, at: number, length: number, offset: number): number {
    return this.#file.write(bytes, at, this.#device.intercept('write', this.#path, length), offset);
  }

  sync(): void {
    this.#device.intercept('sync', this.#path);
    this.#file.sync();
  }

  truncate(bytes: number): void {
    this.#device.intercept('truncate', this.#path);
    this.#file.truncate(bytes);
  }

  close(): void {
    this.#file.close();
  }
}
