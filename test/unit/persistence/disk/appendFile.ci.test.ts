import { readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { SystemAppendFile } from '../../../../src/persistence/disk/appendFile.js';
import { tempDir } from '../../../support/tempDir.js';

test('a replacement that finds no space is removed, and the file is kept', async () => {
  const folder = tempDir();
  const path = join(folder, 'raft');
  writeFileSync(path, 'old');
  symlinkSync('/dev/full', `${path}.new`);
  const file = new SystemAppendFile(path);
  const error = await new Promise((done) => file.createReplacement(Uint8Array.of(1), done));
  expect(error).toMatchObject({ code: 'ENOSPC' });
  expect(readdirSync(folder)).toEqual(['raft']);
  expect(readFileSync(path, 'utf8')).toBe('old');
});
