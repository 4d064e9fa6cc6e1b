import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { expect, test } from 'vitest';
import { systemClock } from '../../../../src/base/clock.js';
import { InputError } from '../../../../src/base/errors.js';
import { packageFile } from '../../../../src/base/packageRoot.js';
import { systemRandom } from '../../../../src/base/random.js';
import { encryptedDevice, systemDevice } from '../../../../src/persistence/disk/device.js';
import { DataKeys, KEY_BYTES } from '../../../../src/persistence/disk/encryption.js';
import { logPath } from '../../../../src/persistence/disk/fileNames.js';
import { lockFolder } from '../../../../src/persistence/disk/lock.js';
import { NODE_ID_BYTES } from '../../../../src/persistence/format/fileHeader.js';
import { LogFile } from '../../../../src/persistence/format/logFile.js';
import { readManifest, replaceManifest } from '../../../../src/persistence/format/manifest.js';
import { encodeRecord } from '../../../../src/persistence/format/record.js';
import { type FileReport, verifyFile } from '../../../../src/persistence/format/verify.js';
import { describeCondition, inspectFolder } from '../../../../src/persistence/recovery/inspect.js';
import { salvageFolder } from '../../../../src/persistence/recovery/salvage.js';
import { FaultyDevice } from '../support/faultyDevice.js';
import { fileOf, headerOf, newFolder, putRecord, readKeys } from '../support/files.js';

const DEPS = { device: systemDevice, clock: systemClock, random: systemRandom };
const { node } = headerOf(1);

/** Writes three files of three blocks each. The last has no footer. */
function makeLog(folder: string): void {
  for (const number of [1, 2, 3]) {
    const blocks = [0, 1, 2].map((n) => [putRecord(number * 10 + n)]);
    const file = fileOf(folder, number, blocks);
    if (number < 3) file.finish();
    file.close();
  }
  const files = [1, 2, 3].map((number) => ({ number }));
  replaceManifest(systemDevice, folder, { node, next: 4, floor: 0n, files });
}

function flip(path: string, at: number): void {
  const bytes = readFileSync(path);
  bytes[at] = (bytes[at] ?? 0) ^ 1;
  writeFileSync(path, bytes);
}

const conditions = (folder: string): string[] =>
  inspectFolder(systemDevice, folder).files.map(({ name, condition }) => `${name} ${condition}`);

test('leaves an intact log unchanged', () => {
  const folder = newFolder();
  makeLog(folder);
  expect(salvageFolder(DEPS, folder)).toEqual({ manifestProblem: undefined, files: [] });
  expect(readManifest(systemDevice, folder)?.next).toBe(4);
});

test('replaces a damaged file with its valid blocks', () => {
  const folder = newFolder();
  makeLog(folder);
  const path = logPath(folder, 2);
  flip(path, 128 + 96 + 50);
  const before = readFileSync(path);
  expect(conditions(folder)[1]).toBe('0000000002.orlop damaged');
  const { files } = salvageFolder(DEPS, folder);
  expect(files).toEqual([
    {
      name: '0000000002.orlop',
      problem: 'block checksum mismatch',
      into: '0000000004.orlop',
      keptRecords: 2,
      droppedRecords: 0,
      lostBytes: 96,
      keptAs: '0000000002.orlop.damaged',
    },
  ]);
  expect(readKeys(folder, 4)).toMatchObject({ keys: ['key 20', 'key 22'], ended: 'last' });
  expect(readFileSync(`${path}.damaged`)).toEqual(before);
  expect(existsSync(path)).toBe(false);
  const manifest = readManifest(systemDevice, folder);
  expect(manifest?.files.map(({ number }) => number)).toEqual([1, 4, 3]);
  expect(salvageFolder(DEPS, folder).files).toEqual([]);
});

test('does not count preallocated zeros as lost bytes', () => {
  const folder = newFolder();
  const header = { ...headerOf(1), number: 3 };
  makeLog(folder);
  const file = LogFile.create(systemDevice, folder, header, 10_000);
  for (const n of [30, 31, 32]) {
    file.add(encodeRecord(putRecord(n)));
    file.flush();
    file.sync();
  }
  file.close();
  flip(logPath(folder, 3), 128 + 96 + 50);
  expect(conditions(folder)[2]).toBe('0000000003.orlop damaged');
  const { files } = salvageFolder(DEPS, folder);
  expect(files).toMatchObject([{ name: '0000000003.orlop', keptRecords: 2, lostBytes: 96 }]);
});

test('salvages a file with a damaged header', () => {
  for (const at of [0, 12, 40, 70, 124, 127]) {
    const folder = newFolder();
    makeLog(folder);
    flip(logPath(folder, 1), at);
    const [salvaged] = salvageFolder(DEPS, folder).files;
    expect(salvaged?.lostBytes).toBe(0);
    expect(readKeys(folder, 4).keys).toEqual(['key 10', 'key 11', 'key 12']);
  }
});

test.each([70, 100])('an encrypted file with header damage at %i needs its key', (at) => {
  const folder = newFolder();
  const device = encryptedDevice(new DataKeys([systemRandom.bytes(KEY_BYTES)]));
  fileOf(folder, 1, [[putRecord(1)], [putRecord(2)]], device).close();
  replaceManifest(systemDevice, folder, { node, next: 2, floor: 0n, files: [{ number: 1 }] });
  flip(logPath(folder, 1), at);
  expect(() => salvageFolder(DEPS, folder)).toThrow('data-key-file');
  expect(salvageFolder({ ...DEPS, device }, folder).files).toMatchObject([{ keptRecords: 2 }]);
  expect(inspectFolder(device, folder).orphans).toEqual(['0000000001.orlop.damaged']);
});

test('replaces a file truncated within its header with an empty one', () => {
  for (const length of [0, 100]) {
    const folder = newFolder();
    makeLog(folder);
    truncateSync(logPath(folder, 1), length);
    expect(salvageFolder(DEPS, folder).files).toMatchObject([{ keptRecords: 0, lostBytes: 0 }]);
    expect(readKeys(folder, 4)).toMatchObject({ keys: [], ended: 'last' });
  }
});

const listed = (folder: string): number[] | undefined =>
  readManifest(systemDevice, folder)?.files.map(({ number }) => number);

test('removes a missing file from the manifest', () => {
  for (const number of [1, 2, 3]) {
    const folder = newFolder();
    makeLog(folder);
    rmSync(logPath(folder, number));
    const { files: reports } = inspectFolder(systemDevice, folder);
    expect(describeCondition(reports[number - 1] as FileReport)).toBe(
      'damaged at 0: the file is missing',
    );
    const { files } = salvageFolder(DEPS, folder);
    expect(files).toMatchObject([{ into: undefined, keptRecords: 0, keptAs: undefined }]);
    expect(listed(folder)).toEqual([1, 2, 3].filter((each) => each !== number));
    expect(conditions(folder).join()).not.toContain('damaged');
  }
});

/** Overwrites file 2 with a file from another node, encrypted with an unknown key. */
function addForeignFile(folder: string): Buffer {
  const keys = new DataKeys([systemRandom.bytes(KEY_BYTES)]);
  const header = { ...headerOf(2), node: systemRandom.bytes(NODE_ID_BYTES) };
  const file = LogFile.create(encryptedDevice(keys), folder, header);
  file.add(encodeRecord(putRecord(99)));
  file.finish();
  file.close();
  return readFileSync(logPath(folder, 2));
}

test('sets aside a file from another node without importing its records', () => {
  const folder = newFolder();
  makeLog(folder);
  const foreign = addForeignFile(folder);
  const { files } = inspectFolder(systemDevice, folder);
  expect(describeCondition(files[1] as FileReport)).toBe(
    'damaged at 0: the file belongs to another node',
  );
  const keptAs = '0000000002.orlop.damaged';
  expect(salvageFolder(DEPS, folder).files).toMatchObject([{ into: undefined, keptAs }]);
  expect(readFileSync(`${folder}/${keptAs}`)).toEqual(foreign);
  expect(listed(folder)).toEqual([1, 3]);
});

test('a rebuilt manifest uses the majority node id', () => {
  const folder = newFolder();
  makeLog(folder);
  addForeignFile(folder);
  renameSync(logPath(folder, 2), logPath(folder, 1));
  fileOf(folder, 2, []).finish();
  rmSync(`${folder}/MANIFEST`);
  expect(salvageFolder(DEPS, folder).files).toMatchObject([{ name: '0000000001.orlop' }]);
  expect(readManifest(systemDevice, folder)?.node).toEqual(node);
  expect(listed(folder)).toEqual([2, 3]);
});

test('a misnumbered file is damaged, and its records are kept', () => {
  const folder = newFolder();
  makeLog(folder);
  renameSync(logPath(folder, 1), logPath(folder, 2));
  writeFileSync(logPath(folder, 1), readFileSync(logPath(folder, 2)));
  const { files } = inspectFolder(systemDevice, folder);
  expect(describeCondition(files[1] as FileReport)).toBe(
    'damaged at 0: the header has file number 1',
  );
  expect(salvageFolder(DEPS, folder).files).toMatchObject([{ keptRecords: 3 }]);
  expect(conditions(folder).join()).not.toContain('damaged');
});

test('a file shorter than its manifest entry is damaged', () => {
  const folder = newFolder();
  makeLog(folder);
  const { end, footer } = verifyFile(systemDevice, folder, { number: 3 }, true);
  const files = [{ number: 1 }, { number: 2 }, { number: 3, end, footer }];
  replaceManifest(systemDevice, folder, { node, next: 4, floor: 0n, files });
  expect(conditions(folder)[2]).toBe('0000000003.orlop intact');
  truncateSync(logPath(folder, 3), end - 96);
  expect(conditions(folder)[2]).toBe('0000000003.orlop damaged');
  expect(salvageFolder(DEPS, folder).files).toMatchObject([{ keptRecords: 2, lostBytes: 96 }]);
  expect(conditions(folder).join()).not.toContain('damaged');
});

test('compaction during an inspection is not reported as damage', () => {
  const folder = newFolder();
  makeLog(folder);
  const path = logPath(folder, 2);
  const device = new FaultyDevice(systemDevice, (call) => {
    if (call.path !== path || !existsSync(path)) return undefined;
    fileOf(folder, 4, [[putRecord(20)]]).finish();
    const files = [1, 4, 3].map((number) => ({ number }));
    replaceManifest(systemDevice, folder, { node, next: 5, floor: 0n, files });
    rmSync(path);
    return undefined;
  });
  const { files } = inspectFolder(device, folder);
  expect(files.map(({ number, condition }) => `${number} ${condition}`)).toEqual([
    '1 intact',
    '4 intact',
    '3 torn',
  ]);
});

test('rebuilds a damaged manifest from the files', () => {
  const folder = newFolder();
  makeLog(folder);
  truncateSync(`${folder}/MANIFEST`, 30);
  expect(inspectFolder(systemDevice, folder).manifestProblem).toMatch(/^the manifest/);
  expect(salvageFolder(DEPS, folder).manifestProblem).toBe(
    'the manifest is truncated or malformed',
  );
  const manifest = readManifest(systemDevice, folder);
  expect(manifest).toMatchObject({ next: 4, node });
  expect(manifest?.files.map(({ number }) => number)).toEqual([1, 2, 3]);
});

test('a rebuilt manifest restores the position of compacted files', () => {
  const folder = newFolder();
  makeLog(folder);
  for (const number of [4, 6]) fileOf(folder, number, [], systemDevice, 'compacted').finish();
  fileOf(folder, 5, []).close();
  rmSync(`${folder}/MANIFEST`);
  salvageFolder(DEPS, folder);
  // File 3 had no footer and was not last, so it was rewritten as 7.
  expect(listed(folder)).toEqual([1, 2, 4, 7, 6, 5]);
  expect(readManifest(systemDevice, folder)?.next).toBe(8);
});

test('fails on a folder without a log', () => {
  expect(() => salvageFolder(DEPS, newFolder())).toThrow(InputError);
});

test('the folder lock excludes other processes', async () => {
  const folder = newFolder();
  const lock = lockFolder(folder);
  expect(() => lockFolder(folder)).toThrow(/another process uses/);
  lock.release();
  const module = pathToFileURL(packageFile('dist', 'src', 'persistence', 'disk', 'lock.js'));
  const hold = `import('${module}').then(({ lockFolder }) => {
    lockFolder(process.argv[1]);
    console.log('ready');
    process.stdin.resume();
  })`;
  const holder = spawn(process.execPath, ['--eval', hold, folder]);
  await once(holder.stdout, 'data');
  expect(() => lockFolder(folder)).toThrow(/another process uses/);
  holder.kill('SIGKILL');
  await once(holder, 'exit');
  lockFolder(folder).release();
});

test('locking fails on a missing folder or a regular file', () => {
  const folder = newFolder();
  expect(() => lockFolder(`${folder}/absent`)).toThrow(InputError);
  writeFileSync(`${folder}/file`, '');
  expect(() => lockFolder(`${folder}/file`)).toThrow(InputError);
});
