import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { codeOf } from '../../../../src/base/errors.js';
import { isResourceExhausted, systemDevice } from '../../../../src/persistence/disk/device.js';
import { logPath } from '../../../../src/persistence/disk/fileNames.js';
import { LogDamageError } from '../../../../src/persistence/format/damage.js';
import { FILE_HEADER_BYTES } from '../../../../src/persistence/format/fileHeader.js';
import {
  BLOCK_BYTES,
  LogFile,
  PREALLOC_BYTES,
} from '../../../../src/persistence/format/logFile.js';
import { readManifest, replaceManifest } from '../../../../src/persistence/format/manifest.js';
import { encodeRecord } from '../../../../src/persistence/format/record.js';
import { verifyFile } from '../../../../src/persistence/format/verify.js';
import { describeCondition } from '../../../../src/persistence/recovery/inspect.js';
import { type Call, type FaultPlan, FaultyDevice } from '../support/faultyDevice.js';
import { fileOf, headerOf, newFolder, putRecord, readKeys } from '../support/files.js';

const KEYS = Array.from({ length: 40 }, (_, n) => `key ${n}`);

/** Retries `work` while the disk is full, as a node does. */
function retryWhileFull(work: () => void): number {
  for (let failures = 0; ; failures++) {
    try {
      work();
      return failures;
    } catch (error) {
      if (!isResourceExhausted(error) || failures > 100_000) throw error;
    }
  }
}

/** Writes all keys in small flushes, injecting the faults in `plan`. */
function writeTo(folder: string, plan: FaultPlan): FaultyDevice {
  const device = new FaultyDevice(systemDevice);
  const file = LogFile.create(device, folder, headerOf(1));
  device.plan = plan;
  for (let n = 0; n < KEYS.length; n++) {
    file.add(encodeRecord(putRecord(n, n * 37)));
    if (n % 3 === 2) retryWhileFull(() => file.flush());
  }
  retryWhileFull(() => file.finish());
  file.close();
  return device;
}

const complete = { keys: KEYS, ended: 'last' };

test('resumes after ENOSPC at any write', () => {
  const folder = newFolder();
  const calls = writeTo(folder, () => undefined).calls.filter(({ name }) => name === 'write');
  expect(calls.length).toBeGreaterThan(10);
  for (let n = 1; n < calls.length; n++) {
    for (const code of ['ENOSPC', 'EDQUOT']) {
      const device = writeTo(folder, ({ name, indexOfName }) =>
        name === 'write' && indexOfName === n ? { code } : undefined,
      );
      expect(device.fired).toBe(1);
      expect(readKeys(folder, 1)).toMatchObject(complete);
    }
  }
});

test('resumes after a short write followed by ENOSPC', () => {
  const folder = newFolder();
  for (const short of [1, 7, 100, 4095]) {
    const device = writeTo(folder, ({ name, indexOfName }) => {
      if (name !== 'write') return undefined;
      return indexOfName % 3 === 1 ? { code: 'ENOSPC' } : { short };
    });
    expect(device.fired).toBeGreaterThan(KEYS.length / 3);
    expect(readKeys(folder, 1)).toMatchObject(complete);
  }
});

test('propagates other I/O errors from every call', () => {
  for (const name of ['create', 'write', 'sync', 'syncFolder'] as const) {
    const folder = newFolder();
    const device = new FaultyDevice(systemDevice, (call) =>
      call.name === name ? { code: 'EIO' } : undefined,
    );
    expect(() => LogFile.create(device, folder, headerOf(1))).toThrow(/EIO/);
    expect(device.fired).toBe(1);
  }
  const file = LogFile.create(systemDevice, newFolder(), headerOf(1));
  file.close();
  file.add(encodeRecord(putRecord(1)));
  expect(() => file.flush()).toThrow(/EBADF/);
});

test('throws if a write makes no progress', () => {
  const device = new FaultyDevice(systemDevice);
  const file = LogFile.create(device, newFolder(), headerOf(1));
  device.plan = ({ name }) => (name === 'write' ? { short: 0 } : undefined);
  file.add(encodeRecord(putRecord(1)));
  expect(() => file.flush()).toThrow(/write returned 0 bytes/);
  file.close();
});

test('closes full blocks and tracks the synced offset', () => {
  const folder = newFolder();
  const file = LogFile.create(systemDevice, folder, headerOf(1));
  for (let n = 0; n < 1000; n++) file.add(encodeRecord(putRecord(n, 100)));
  file.flush();
  expect(file.pendingBytes).toBe(0);
  expect(file.synced).toBeLessThan(file.length);
  file.sync();
  expect(file.synced).toBe(file.length);
  file.finish();
  file.close();
  const { blocks, footer, condition } = verifyFile(systemDevice, folder, { number: 1 }, false);
  expect(condition).toBe('intact');
  expect(footer.records).toBe(1000);
  expect(blocks - 1).toBe(Math.ceil(footer.bytes / (BLOCK_BYTES - (BLOCK_BYTES % 144))));
});

test('counts buffered bytes as pending until they are written', () => {
  const file = LogFile.create(systemDevice, newFolder(), headerOf(1));
  const start = file.length;
  expect(file.pendingBytes).toBe(0);
  file.add(encodeRecord(putRecord(1)));
  expect(file.pendingBytes).toBe(32 + 64);
  file.flush();
  expect([file.pendingBytes, file.length]).toEqual([0, start + 96]);
  file.close();
});

/** Creates a preallocated file with three synced records. */
function preallocatedFile(folder: string, plan: FaultPlan = () => undefined): LogFile {
  const file = LogFile.create(new FaultyDevice(systemDevice, plan), folder, headerOf(1), 1 << 20);
  for (let n = 0; n < 3; n++) {
    file.add(encodeRecord(putRecord(n)));
    file.flush();
    file.sync();
  }
  return file;
}

const sizeOf = (folder: string): number => statSync(logPath(folder, 1)).size;

test('preallocated zeros are ignored, and truncated by finish', () => {
  const folder = newFolder();
  const file = preallocatedFile(folder);
  const end = file.length;
  expect(end).toBe(FILE_HEADER_BYTES + 3 * 96);
  expect(sizeOf(folder)).toBe(FILE_HEADER_BYTES + 96 + PREALLOC_BYTES);
  const torn = verifyFile(systemDevice, folder, { number: 1 }, true);
  expect(torn).toMatchObject({ condition: 'torn', end, trailingBytes: 0, problem: '' });
  expect(describeCondition(torn)).toBe('intact, no footer');
  file.finish();
  file.close();
  expect(sizeOf(folder)).toBe(file.length);
  const ended = verifyFile(systemDevice, folder, { number: 1 }, false);
  expect(ended).toMatchObject({ condition: 'intact', trailingBytes: 0 });
  expect(ended.footer.records).toBe(3);
});

test('a preallocated file grows only once per preallocation step', () => {
  const folder = newFolder();
  const file = LogFile.create(systemDevice, folder, headerOf(1), 1 << 20);
  const sizes = new Set<number>();
  for (let n = 0; n < 6000; n++) {
    file.add(encodeRecord(putRecord(n)));
    file.flush();
    sizes.add(sizeOf(folder));
  }
  file.close();
  expect(file.length).toBeLessThan(1 << 20);
  expect(sizes.size).toBe(Math.ceil(file.length / PREALLOC_BYTES));
  expect(sizeOf(folder)).toBeGreaterThanOrEqual(file.length);
  expect(sizeOf(folder)).toBeLessThanOrEqual(file.length + PREALLOC_BYTES);
});

test('does not preallocate beyond the limit', () => {
  const folder = newFolder();
  const file = LogFile.create(systemDevice, folder, headerOf(1), 1000);
  const sizes = Array.from({ length: 12 }, (_, n) => {
    file.add(encodeRecord(putRecord(n)));
    file.flush();
    return sizeOf(folder);
  });
  file.close();
  // The header and nine 96-byte blocks total 992 bytes.
  expect(sizes).toEqual([...Array(9).fill(1000), 1088, 1184, 1280]);
});

test('still writes records if preallocation fails or is partial', () => {
  for (const fault of [{ code: 'ENOSPC' }, { code: 'EDQUOT' }, { short: 100 }, { short: 0 }]) {
    const folder = newFolder();
    const file = preallocatedFile(folder, ({ bytes }) =>
      bytes === PREALLOC_BYTES ? fault : undefined,
    );
    expect(sizeOf(folder)).toBeLessThan(FILE_HEADER_BYTES + 1000);
    expect(readKeys(folder, 1).keys).toEqual(['key 0', 'key 1', 'key 2']);
    file.finish();
    file.close();
    expect(readKeys(folder, 1)).toMatchObject({ keys: KEYS.slice(0, 3), ended: 'last' });
  }
  const broken = (call: Call): { code: string } | undefined =>
    call.bytes === PREALLOC_BYTES ? { code: 'EIO' } : undefined;
  expect(() => preallocatedFile(newFolder(), broken)).toThrow(/EIO/);
});

test('finish can be retried on a preallocated file after ENOSPC', () => {
  for (const name of ['truncate', 'write'] as const) {
    const folder = newFolder();
    let finishing = false;
    let failed = false;
    const file = preallocatedFile(folder, (call) => {
      if (!finishing || failed || call.name !== name) return undefined;
      failed = true;
      return { code: 'ENOSPC' };
    });
    finishing = true;
    expect(() => file.finish()).toThrow(/ENOSPC/);
    file.finish();
    file.close();
    expect(readKeys(folder, 1)).toMatchObject({ keys: KEYS.slice(0, 3), ended: 'last' });
  }
});

test('zeros in place of durable blocks are damage', () => {
  const folder = newFolder();
  const file = preallocatedFile(folder);
  const end = file.length;
  file.close();
  const bytes = readFileSync(logPath(folder, 1));
  bytes.fill(0, end - 96);
  writeFileSync(logPath(folder, 1), bytes);
  // The manifest records the end, so the file is known to have been longer.
  const withKnownEnd = verifyFile(systemDevice, folder, { number: 1, end }, false);
  expect(withKnownEnd.condition).toBe('damaged');
  expect(verifyFile(systemDevice, folder, { number: 1 }, false).condition).toBe('damaged');
});

test('replaces the manifest atomically', () => {
  const folder = newFolder();
  const { node } = headerOf(1);
  expect(readManifest(systemDevice, folder)).toBeUndefined();
  const first = { node, next: 2, floor: 0n, files: [{ number: 1 }] };
  const second = { node, next: 3, floor: 0n, files: [{ number: 1 }, { number: 2 }] };
  replaceManifest(systemDevice, folder, first);
  const { calls } = ((device) => {
    replaceManifest(device, folder, first);
    return device;
  })(new FaultyDevice(systemDevice));
  for (let index = 0; index < calls.length; index++) {
    replaceManifest(systemDevice, folder, first);
    const device = new FaultyDevice(systemDevice, (call) =>
      call.index === index ? { code: 'EIO' } : undefined,
    );
    expect(() => replaceManifest(device, folder, second)).toThrow(/EIO/);
    const kept = readManifest(systemDevice, folder);
    expect(kept).toEqual(calls[index]?.name === 'syncFolder' ? second : first);
  }
  replaceManifest(systemDevice, folder, second);
  expect(readManifest(systemDevice, folder)).toEqual(second);
});

test('rejects a missing or damaged manifest', () => {
  const folder = newFolder();
  fileOf(folder, 1, [[putRecord(1)]]).close();
  const readError = (): unknown => {
    try {
      return readManifest(systemDevice, folder);
    } catch (error) {
      return error;
    }
  };
  expect(readError()).toBeInstanceOf(LogDamageError);
  expect(String(readError())).toMatch(/the manifest is missing.*orlop log salvage/);
  replaceManifest(systemDevice, folder, { node: headerOf(1).node, next: 2, floor: 0n, files: [] });
  expect(codeOf(readError())).toBeUndefined();
  const file = systemDevice.openToWrite(`${folder}/MANIFEST`);
  file.truncate(20);
  file.close();
  expect(String(readError())).toMatch(/MANIFEST, offset 0: the manifest is truncated or malformed/);
});
