import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { expect, it } from 'vitest';
import { startInMemoryBackup } from '../../../../src/cli/backup/inMemoryBackup.js';
import { BackupSeries } from '../../../../src/persistence/backup/backupSeries.js';
import { FolderStorage } from '../../../../src/persistence/backup/folderStorage.js';
import { NO_KEYS } from '../../../../src/persistence/disk/encryption.js';
import { SILENT_LOG } from '../../../support/silentLog.js';
import { tempDir } from '../../../support/tempDir.js';

const NOW_MS = Date.parse('2027-01-10T03:00:00.250Z');
const OLD = ['shop-20270108T030000Z.orlop', 'shop-20270109T030000Z.orlop'];
const FOREIGN = [
  'shop-eu-20270101T030000Z.orlop',
  'shop-20270101T030000Z.orlop.gz',
  'shop-20990101T030000Z.orlop',
  'manual.orlop.0123456789ab.part',
];

async function openSeries(names: readonly string[]) {
  const folder = tempDir();
  for (const name of names) writeFileSync(join(folder, name), '');
  const storage = await FolderStorage.open(folder, new AbortController().signal);
  const series = new BackupSeries({ storage, cluster: 'shop', keys: NO_KEYS, log: SILENT_LOG });
  return { series, names: () => readdirSync(folder).sort() };
}

function emptyBackup(): Buffer {
  const chunks: Uint8Array[] = [];
  startInMemoryBackup(chunks).finish();
  return Buffer.concat(chunks);
}

it('does not create a folder that is missing', async () => {
  const mountPoint = tempDir();
  const opening = FolderStorage.open(join(mountPoint, 'shop'), new AbortController().signal);
  await expect(opening).rejects.toThrow('shop does not exist: mount its volume');
  expect(readdirSync(mountPoint)).toEqual([]);
});

it('removes only its own old and unfinished backups', async () => {
  const { series, names } = await openSeries([...OLD, ...FOREIGN, `${OLD[1]}.0123456789ab.part`]);
  const saved = await series.add(NOW_MS, Readable.from([emptyBackup()]), 2);
  expect(names()).toEqual([OLD[1], 'shop-20270110T030000Z.orlop', ...FOREIGN].sort());
  expect(await series.newest(NOW_MS)).toEqual(saved);
});

it('removes a backup that fails its verification, and no other', async () => {
  const { series, names } = await openSeries(OLD);
  const adding = series.add(NOW_MS, Readable.from([emptyBackup().subarray(0, -1)]), 1);
  await expect(adding).rejects.toThrow('the verification failed');
  expect(names()).toEqual(OLD);
});

it('leaves no trace of a backup that breaks off', async () => {
  const { series, names } = await openSeries(OLD);
  async function* broken() {
    yield emptyBackup();
    throw new Error('a node has stopped');
  }
  await expect(series.add(NOW_MS, broken(), 1)).rejects.toThrow('a node has stopped');
  expect(names()).toEqual(OLD);
});
