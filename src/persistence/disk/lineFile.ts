/** State files that consist of one line of ASCII text. */
import { join } from 'node:path';
import { replaceFile } from './atomicFile.js';
import { type Device, readWholeFile } from './device.js';

/** Returns undefined if there is no such file, and an empty line if the file is cut short. */
export function readLine(device: Device, folder: string, name: string): string | undefined {
  if (!device.list(folder).includes(name)) return undefined;
  const text = Buffer.from(readWholeFile(device, join(folder, name))).toString('latin1');
  return text.endsWith('\n') ? text.slice(0, -1) : '';
}

/** Creates or replaces the file, atomically and durably. */
export function writeLine(device: Device, folder: string, name: string, line: string): void {
  replaceFile(device, folder, name, Buffer.from(`${line}\n`, 'latin1'));
}
