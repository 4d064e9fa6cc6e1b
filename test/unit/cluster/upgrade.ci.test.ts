/** The conversion of the first release's directory, which must happen exactly once. */
import { execFileSync } from 'node:child_process';
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { packageFile } from '../../../src/base/packageRoot.js';
import { seededRandom } from '../../../src/base/random.js';
import { readHints } from '../../../src/cluster/replication/hints/hintFile.js';
import { readKeyFile } from '../../../src/config/keys.js';
import {
  type Device,
  encryptedDevice,
  systemDevice,
} from '../../../src/persistence/disk/device.js';
import { DataKeys } from '../../../src/persistence/disk/encryption.js';
import { readManifest } from '../../../src/persistence/format/manifest.js';
import { scanFinishedFile } from '../../../src/persistence/format/verify.js';
import { readResidents } from '../../../src/persistence/recovery/residentFile.js';
import { firstRequest } from '../../../src/protocol/requestReader.js';
import { toLatin1 } from '../../../src/protocol/text.js';
import { inspectStateFiles } from '../../../src/upgrade/directoryCheck.js';
import { convertFirstRelease } from '../../../src/upgrade/firstRelease.js';
import { tempDir } from '../../support/tempDir.js';

const clock = { nowMs: () => 0, monotonicMs: () => 0 };
const ESCAPED = '\xff\x00\xff\x02\x00\x80';

function unpack(release: string, directory: string): string {
  const folder = tempDir();
  const archive = packageFile('test', 'e2e', 'releases', 'fixtures', `${release}.tgz`);
  execFileSync('tar', ['-xzf', archive, '-C', folder, `./${directory}`, './data.key']);
  return join(folder, directory);
}

function deviceWithKey(folder: string): Device {
  return encryptedDevice(new DataKeys(readKeyFile(join(folder, '..', 'data.key'))));
}

function remove(folder: string, ...names: string[]): void {
  for (const name of names) systemDevice.remove(join(folder, name));
}

function convert(folder: string, device = systemDevice): boolean {
  const deps = { device, clock, random: seededRandom(1), isGossipEnabled: true };
  return convertFirstRelease(deps, folder);
}

function binaryKeysIn(folder: string): { logged: string[]; hinted: string[] } {
  const logged: string[] = [];
  for (const file of readManifest(systemDevice, folder)?.files ?? [])
    scanFinishedFile(systemDevice, folder, file, (_, cursor) => {
      while (cursor.next()) logged.push(toLatin1(cursor.key()));
    });
  const { hints } = readHints(systemDevice, folder, clock);
  const hinted = hints.map(([, { record }]) => toLatin1(firstRequest(record).key()));
  const isBinary = (key: string): boolean => key.startsWith('\xff');
  return { logged: [...new Set(logged.filter(isBinary))], hinted: hinted.filter(isBinary) };
}

test('a conversion that fails at any rename is completed by the next, and never repeated', () => {
  const original = unpack('292c80ae', 'b');
  const raftFiles = new Set<string>();
  for (let failing = 0, hasFailed = true; hasFailed; failing++) {
    const folder = tempDir();
    cpSync(original, folder, { recursive: true });
    let renames = 0;
    const rename: Device['rename'] = (from, to) => {
      if (renames++ === failing) throw new Error('the power has failed');
      systemDevice.rename(from, to);
    };
    try {
      hasFailed = !convert(folder, { ...systemDevice, rename });
    } catch {
      expect(convert(folder)).toBe(true);
    }
    expect(convert(folder)).toBe(false);
    const { logged, hinted } = binaryKeysIn(folder);
    expect(logged).toEqual([`${ESCAPED}first`, `${ESCAPED}second`]);
    expect(hinted.filter((key) => !logged.includes(key))).toEqual([]);
    raftFiles.add(readFileSync(join(folder, 'cluster.raft'), 'base64'));
  }
  expect(raftFiles.size).toBe(1);
});

test('a conversion that fails leaves no staged file', () => {
  const folder = unpack('292c80ae', 'b');
  const names = readdirSync(folder);
  writeFileSync(join(folder, 'MANIFEST'), 'damage');
  expect(() => convert(folder)).toThrow('MANIFEST');
  expect(readdirSync(folder)).toEqual(names);
});

test.each(['cc819b5d', 'bc885c9a'])('%s is not converted, whichever files it lacks', (release) => {
  const folder = unpack(release, 'b');
  for (const name of ['VERSION', 'cluster.memory', 'cluster.raft']) {
    remove(folder, name);
    expect(convert(folder)).toBe(false);
  }
});

// The message about a corrupt state file tells the operator to delete it.
test.each([
  ['b', 'its strong keys', ['cluster.memory']],
  ['node', 'its last footer', ['cluster.memory', 'cluster.raft']],
])('the directory %s without its state is known by %s', (name, _, deleted) => {
  const folder = unpack('292c80ae', name);
  remove(folder, ...deleted);
  expect(convert(folder, deviceWithKey(folder))).toBe(true);
});

test('the Raft file of a standalone node is gone once it is converted', () => {
  const folder = unpack('292c80ae', 'standalone');
  expect(convert(folder, deviceWithKey(folder))).toBe(true);
  expect(readdirSync(folder).filter((name) => name.endsWith('.raft'))).toEqual(['cluster.raft']);
  remove(folder, 'VERSION');
  expect(convert(folder, deviceWithKey(folder))).toBe(false);
});

test('log verify finds the damage in the Raft file of a standalone node', () => {
  const folder = unpack('292c80ae', 'standalone');
  const name = 'standalone.raft';
  writeFileSync(join(folder, name), readFileSync(join(folder, name)).fill('x', 70, 80));
  const problem = expect.stringContaining('is corrupt');
  expect(inspectStateFiles(deviceWithKey(folder), folder)).toEqual([{ name, problem }]);
});

test('the resident sets of all releases name TinyLFU by the same number', () => {
  const policyOf = (release: string) =>
    readResidents(unpack(release, 'node'), systemDevice)?.policy;
  expect(['cc819b5d', 'e2cd034e', 'bc885c9a'].map(policyOf)).toEqual([4, 4, 4]);
});
