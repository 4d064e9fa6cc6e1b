import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { systemClock } from '../../../../src/base/clock.js';
import { InputError } from '../../../../src/base/errors.js';
import { systemRandom } from '../../../../src/base/random.js';
import { DataKeys, KEY_BYTES } from '../../../../src/persistence/disk/dataKeys.js';
import { encryptedDevice, systemDevice } from '../../../../src/persistence/disk/device.js';
import { lockFolder } from '../../../../src/persistence/disk/lock.js';
import { logPath } from '../../../../src/persistence/disk/names.js';
import { NODE_BYTES } from '../../../../src/persistence/format/fileHeader.js';
import { readManifest, replaceManifest } from '../../../../src/persistence/format/folder.js';
import { LogFile } from '../../../../src/persistence/format/logFile.js';
import { encodeRecord } from '../../../../src/persistence/format/record.js';
import { type Survey, surveyFile } from '../../../../src/persistence/format/survey.js';
import { reportOn, stateOf } from '../../../../src/persistence/recovery/report.js';
import { salvageFolder } from '../../../../src/persistence/recovery/salvage.js';
import { FaultyDevice } from '../support/faultyDevice.js';
import { fileOf, headerOf, newFolder, putRecord, readKeys } from '../support/files.js';

const PARTS = { device: systemDevice, clock: systemClock, random: systemRandom };
const { node } = headerOf(1);

/** Three files of three blocks; the last has no end. */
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
  reportOn(systemDevice, folder).surveys.map(({ name, condition }) => `${name} ${condition}`);

test('a whole log is left as it is', () => {
  const folder = newFolder();
  makeLog(folder);
  expect(salvageFolder(PARTS, folder)).toEqual({ manifestProblem: undefined, files: [] });
  expect(readManifest(systemDevice, folder)?.next).toBe(4);
});

test('what is whole of a damaged file takes its place', () => {
  const folder = newFolder();
  makeLog(folder);
  const path = logPath(folder, 2);
  flip(path, 128 + 96 + 50);
  const before = readFileSync(path);
  expect(conditions(folder)[1]).toBe('0000000002.orlop damaged');
  const { files } = salvageFolder(PARTS, folder);
  expect(files).toEqual([
    {
      name: '0000000002.orlop',
      problem: 'the checksum of the block is wrong',
      into: '0000000004.orlop',
      keptRecords: 2,
      lostBytes: 96,
      keptAs: '0000000002.orlop.damaged',
    },
  ]);
  expect(readKeys(folder, 4)).toMatchObject({ keys: ['key 20', 'key 22'], ended: 'last' });
  expect(readFileSync(`${path}.damaged`)).toEqual(before);
  expect(existsSync(path)).toBe(false);
  const manifest = readManifest(systemDevice, folder);
  expect(manifest?.files.map(({ number }) => number)).toEqual([1, 4, 3]);
  expect(salvageFolder(PARTS, folder).files).toEqual([]);
});

test('zeros that were written ahead are not lost with a damaged file', () => {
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
  const { files } = salvageFolder(PARTS, folder);
  expect(files).toMatchObject([{ name: '0000000003.orlop', keptRecords: 2, lostBytes: 96 }]);
});

test('a file with a damaged header is read all the same', () => {
  for (const at of [0, 12, 40, 70, 124, 127]) {
    const folder = newFolder();
    makeLog(folder);
    flip(logPath(folder, 1), at);
    const [salvaged] = salvageFolder(PARTS, folder).files;
    expect(salvaged?.lostBytes).toBe(0);
    expect(readKeys(folder, 4).keys).toEqual(['key 10', 'key 11', 'key 12']);
  }
});

test.each([70, 100])('an encrypted one, damaged at %i, is read with its key only', (at) => {
  const folder = newFolder();
  const device = encryptedDevice(new DataKeys([systemRandom.bytes(KEY_BYTES)]));
  fileOf(folder, 1, [[putRecord(1)], [putRecord(2)]], device).close();
  replaceManifest(systemDevice, folder, { node, next: 2, floor: 0n, files: [{ number: 1 }] });
  flip(logPath(folder, 1), at);
  expect(() => salvageFolder(PARTS, folder)).toThrow('data-key-file');
  expect(salvageFolder({ ...PARTS, device }, folder).files).toMatchObject([{ keptRecords: 2 }]);
  expect(reportOn(device, folder).strangers).toEqual(['0000000001.orlop.damaged']);
});

test('a file that is cut short within its header, or empty, is replaced by an empty one', () => {
  for (const length of [0, 100]) {
    const folder = newFolder();
    makeLog(folder);
    truncateSync(logPath(folder, 1), length);
    expect(salvageFolder(PARTS, folder).files).toMatchObject([{ keptRecords: 0, lostBytes: 0 }]);
    expect(readKeys(folder, 4)).toMatchObject({ keys: [], ended: 'last' });
  }
});

const listed = (folder: string): number[] | undefined =>
  readManifest(systemDevice, folder)?.files.map(({ number }) => number);

test('a missing file leaves the log, whichever it is', () => {
  for (const number of [1, 2, 3]) {
    const folder = newFolder();
    makeLog(folder);
    rmSync(logPath(folder, number));
    const { surveys } = reportOn(systemDevice, folder);
    expect(stateOf(surveys[number - 1] as Survey)).toBe('damaged at 0: the file is missing');
    const { files } = salvageFolder(PARTS, folder);
    expect(files).toMatchObject([{ into: undefined, keptRecords: 0, keptAs: undefined }]);
    expect(listed(folder)).toEqual([1, 2, 3].filter((each) => each !== number));
    expect(conditions(folder).join()).not.toContain('damaged');
  }
});

/** Puts a file of another node, with a key that only that has, in the place of file 2. */
function mixIn(folder: string): Buffer {
  const keys = new DataKeys([systemRandom.bytes(KEY_BYTES)]);
  const header = { ...headerOf(2), node: systemRandom.bytes(NODE_BYTES) };
  const file = LogFile.create(encryptedDevice(keys), folder, header);
  file.add(encodeRecord(putRecord(99)));
  file.finish();
  file.close();
  return readFileSync(logPath(folder, 2));
}

test('a file of another node is set aside, and nothing of it gets into the log', () => {
  const folder = newFolder();
  makeLog(folder);
  const foreign = mixIn(folder);
  const { surveys } = reportOn(systemDevice, folder);
  expect(stateOf(surveys[1] as Survey)).toBe('damaged at 0: the file is of another node');
  const keptAs = '0000000002.orlop.damaged';
  expect(salvageFolder(PARTS, folder).files).toMatchObject([{ into: undefined, keptAs }]);
  expect(readFileSync(`${folder}/${keptAs}`)).toEqual(foreign);
  expect(listed(folder)).toEqual([1, 3]);
});

test('a manifest that is made anew is of the node that most files are of', () => {
  const folder = newFolder();
  makeLog(folder);
  mixIn(folder);
  renameSync(logPath(folder, 2), logPath(folder, 1));
  fileOf(folder, 2, []).finish();
  rmSync(`${folder}/MANIFEST`);
  expect(salvageFolder(PARTS, folder).files).toMatchObject([{ name: '0000000001.orlop' }]);
  expect(readManifest(systemDevice, folder)?.node).toEqual(node);
  expect(listed(folder)).toEqual([2, 3]);
});

test('a file in the place of another is damage, and what it holds is kept', () => {
  const folder = newFolder();
  makeLog(folder);
  renameSync(logPath(folder, 1), logPath(folder, 2));
  writeFileSync(logPath(folder, 1), readFileSync(logPath(folder, 2)));
  const { surveys } = reportOn(systemDevice, folder);
  expect(stateOf(surveys[1] as Survey)).toBe('damaged at 0: the file is number 1 of its log');
  expect(salvageFolder(PARTS, folder).files).toMatchObject([{ keptRecords: 3 }]);
  expect(conditions(folder).join()).not.toContain('damaged');
});

test('a file that is shorter than the manifest says is damaged, also between blocks', () => {
  const folder = newFolder();
  makeLog(folder);
  const { end, summary } = surveyFile(systemDevice, folder, { number: 3 }, true);
  const files = [{ number: 1 }, { number: 2 }, { number: 3, end, summary }];
  replaceManifest(systemDevice, folder, { node, next: 4, floor: 0n, files });
  expect(conditions(folder)[2]).toBe('0000000003.orlop whole');
  truncateSync(logPath(folder, 3), end - 96);
  expect(conditions(folder)[2]).toBe('0000000003.orlop damaged');
  expect(salvageFolder(PARTS, folder).files).toMatchObject([{ keptRecords: 2, lostBytes: 96 }]);
  expect(conditions(folder).join()).not.toContain('damaged');
});

test('files that a node compacts while they are read are no damage', () => {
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
  const { surveys } = reportOn(device, folder);
  expect(surveys.map(({ number, condition }) => `${number} ${condition}`)).toEqual([
    '1 whole',
    '4 whole',
    '3 torn',
  ]);
});

test('a manifest is made anew from the files that are there', () => {
  const folder = newFolder();
  makeLog(folder);
  truncateSync(`${folder}/MANIFEST`, 30);
  expect(reportOn(systemDevice, folder).manifestProblem).toMatch(/^the manifest/);
  expect(salvageFolder(PARTS, folder).manifestProblem).toBe('the manifest is not whole');
  const manifest = readManifest(systemDevice, folder);
  expect(manifest).toMatchObject({ next: 4, node });
  expect(manifest?.files.map(({ number }) => number)).toEqual([1, 2, 3]);
});

test('a compacted file goes back to its place, before the file that was begun with it', () => {
  const folder = newFolder();
  makeLog(folder);
  for (const number of [4, 6]) fileOf(folder, number, [], systemDevice, 'compacted').finish();
  fileOf(folder, 5, []).close();
  rmSync(`${folder}/MANIFEST`);
  salvageFolder(PARTS, folder);
  // 3 had no end, as only the last file may, and is 7 now.
  expect(listed(folder)).toEqual([1, 2, 4, 7, 6, 5]);
  expect(readManifest(systemDevice, folder)?.next).toBe(8);
});

test('there must be a log', () => {
  expect(() => salvageFolder(PARTS, newFolder())).toThrow(InputError);
});

test('a folder belongs to one process at a time, and is free when that is killed', async () => {
  const folder = newFolder();
  const lock = lockFolder(folder);
  expect(() => lockFolder(folder)).toThrow(/another process uses/);
  lock.release();
  const holder = spawn('flock', ['-x', `${folder}/LOCK`, 'sh', '-c', 'echo ready; exec sleep 60']);
  await once(holder.stdout, 'data');
  expect(() => lockFolder(folder)).toThrow(/another process uses/);
  holder.kill('SIGKILL');
  await once(holder, 'exit');
});

test('a folder that is not there, or a file, is refused', () => {
  const folder = newFolder();
  expect(() => lockFolder(`${folder}/absent`)).toThrow(InputError);
  writeFileSync(`${folder}/file`, '');
  expect(() => lockFolder(`${folder}/file`)).toThrow(InputError);
});
