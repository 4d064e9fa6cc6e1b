/**
 * Log lines to a file that is rotated by size: `FILE.1` is the newest rotated file. The file is
 * opened for each batch, so another program may move or delete it at any time.
 */
import { open, rename, stat } from 'node:fs/promises';
import { InputError, messageOf } from '../../base/errors.js';
import type { LogFileConfig } from '../../config/config.js';
import type { Sink } from './logOutput.js';

/** Not for others, because audit events name users and addresses. */
const MODE = 0o640;

const statIfPresent = (path: string) => stat(path).catch(() => undefined);

/** Throws `InputError` if the file cannot be opened. */
export async function openFileSink(config: LogFileConfig): Promise<Sink> {
  const { path, maxBytes } = config;
  try {
    // Rotation would rename a device, and opening a FIFO would wait for its reader.
    if ((await statIfPresent(path))?.isFile() === false) throw new Error('not a regular file');
    await (await open(path, 'a', MODE)).close();
  } catch (error) {
    throw new InputError(`log-file: cannot write to ${path}: ${messageOf(error)}`);
  }
  return {
    write: async (lines) => {
      const bytes = Buffer.from(lines.join(''));
      const size = (await statIfPresent(path))?.size ?? 0;
      if (size > 0 && size + bytes.length > maxBytes) await rotate(config);
      await append(path, bytes);
    },
  };
}

async function rotate({ path, keep }: LogFileConfig): Promise<void> {
  // Stop at the first gap, or each retry of a failed rotation would delete another file.
  let last = 1;
  while (last < keep && (await statIfPresent(`${path}.${last}`)) !== undefined) last++;
  for (let to = last; to > 1; to--) await rename(`${path}.${to - 1}`, `${path}.${to}`);
  await rename(path, `${path}.1`);
}

async function append(path: string, bytes: Buffer): Promise<void> {
  const file = await open(path, 'a', MODE);
  try {
    const { size } = await file.stat();
    await file.appendFile(bytes).catch(async (error: unknown) => {
      // A full disk takes a part of the batch, which the retry would write again.
      await file.truncate(size);
      throw error;
    });
  } finally {
    await file.close();
  }
}
