import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { expect, test } from 'vitest';
import { writeTo } from '../../../src/cli/commands/backup.js';
import { failureOf } from '../../../src/cli/failure.js';
import { newFolder } from '../persistence/support/files.js';

const PIECE = 100_000;

test('where no file can be made, the user is told so', async () => {
  const notFolder = join(newFolder(), 'file');
  writeFileSync(notFolder, '');
  const writing = writeTo(join(notFolder, 'backup'), (target) => pipeline(['x'], target));
  const failure = failureOf(await writing.catch((error: unknown) => error));
  expect(failure).toMatchObject({ exitCode: 2, code: 'ENOTDIR' });
});

test('of two backups to one file, the one that ends last is there, whole', async () => {
  const folder = newFolder();
  const file = join(folder, 'cache.orlop');
  let turn = Promise.resolve();
  /** Pieces that come in turns with those of the other one. */
  async function* pieces(letter: string, count: number): AsyncGenerator<Buffer> {
    for (let n = 0; n < count; n++) {
      turn = turn.then(() => new Promise((resolve) => setImmediate(resolve)));
      await turn;
      yield Buffer.alloc(PIECE, letter);
    }
  }
  const write = (letter: string, count: number): Promise<void> =>
    writeTo(file, (target) => pipeline(pieces(letter, count), target));
  await Promise.all([write('a', 10), write('b', 20)]);
  expect(readFileSync(file).equals(Buffer.alloc(20 * PIECE, 'b'))).toBe(true);
  expect(readdirSync(folder)).toEqual(['cache.orlop']);
});
