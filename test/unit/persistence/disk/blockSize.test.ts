import { statfsSync } from 'node:fs';
import { expect, test } from 'vitest';
import { MIB } from '../../../../src/base/sizes.js';
import { blockBytesOf } from '../../../../src/persistence/disk/blockSize.js';
import { tempDir } from '../../../support/tempDir.js';

test('space is counted in blocks, whatever the size of a transfer', () => {
  const folder = tempDir();
  const blockBytes = blockBytesOf(folder, statfsSync(folder));
  const transferBytes = process.platform === 'linux' ? 256 * blockBytes : blockBytes;
  expect(blockBytesOf(folder, { bsize: transferBytes })).toBe(blockBytes);
  expect(blockBytesOf(folder, { bsize: MIB, frsize: 512 })).toBe(512);
});
