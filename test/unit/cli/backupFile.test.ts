import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { expect, test } from 'vitest';
import { writeOutput } from '../../../src/cli/commands/backup.js';
import { classifyError } from '../../../src/cli/failure.js';
import { newFolder } from '../persistence/support/files.js';

const CHUNK_BYTES = 100_000;

test('reports a usage error if the file cannot be created', async () => {
  const notFolder = join(newFolder(), 'file');
  writeFileSync(notFolder, '');
  const writing = writeOutput(join(notFolder, 'backup'), (target) => pipeline(['x'], target));
  const failure = classifyError(await writing.catch((error: unknown) => error));
  expect(failure).toMatchObject({ exitCode: 2, code: 'ENOTDIR' });
});

test('concurrent backups to one file leave the last one intact', async () => {
  const folder = newFolder();
  const file = join(folder, 'cache.orlop');
  let queue = Promise.resolve();
  /** Yields chunks interleaved with those of the other backup, and ends after `earlier`. */
  async function* chunks(letter: string, count: number, earlier?: Promise<void>) {
    for (let n = 0; n < count; n++) {
      queue = queue.then(() => new Promise((resolve) => setImmediate(resolve)));
      await queue;
      yield Buffer.alloc(CHUNK_BYTES, letter);
    }
    await earlier;
  }
  const first = writeOutput(file, (target) => pipeline(chunks('a', 10), target));
  await writeOutput(file, (target) => pipeline(chunks('b', 20, first), target));
  expect(readFileSync(file).equals(Buffer.alloc(20 * CHUNK_BYTES, 'b'))).toBe(true);
  expect(readdirSync(folder)).toEqual(['cache.orlop']);
});
