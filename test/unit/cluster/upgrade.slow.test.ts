/** The conversion of the first release's directory, which must happen exactly once. */
import { execFileSync } from 'node:child_process';
import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { packageFile } from '../../../src/base/packageRoot.js';
import { seededRandom } from '../../../src/base/random.js';
import { readHints } from '../../../src/cluster/replication/hints/hintFile.js';
import { convertFirstRelease } from '../../../src/cluster/upgrade/firstRelease.js';
import { type Device, systemDevice } from '../../../src/persistence/disk/device.js';
import { readManifest } from '../../../src/persistence/format/manifest.js';
import { scanFinishedFile } from '../../../src/persistence/format/verify.js';
import { readResidents } from '../../../src/persistence/recovery/residentFile.js';
import { firstRequest } from '../../../src/protocol/requestReader.js';
import { toLatin1 } from '../../../src/protocol/text.js';
import { tempDir } from '../../support/tempDir.js';

const clock = { nowMs: () => 0, monotonicMs: () => 0 };
const ESCAPED = '\xff\x00\xff\x02\x00\x80';

function unpack(release: string, directory: string): string {
  const folder = tempDir();
  const archive = packageFile('test', 'e2e', 'releases', 'fixtures', `${release}.tgz`);
  execFileSync('tar', ['-xzf', archive, '-C', folder, `./${directory}`]);
  return join(folder, directory);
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

test('a later directory is not converted, even without its VERSION file', () => {
  const folder = unpack('cc819b5d', 'b');
  systemDevice.remove(join(folder, 'VERSION'));
  expect(convert(folder)).toBe(false);
});

test('the resident sets of all releases name TinyLFU by the same number', () => {
  const policyOf = (release: string) =>
    readResidents(unpack(release, 'node'), systemDevice)?.policy;
  expect(['cc819b5d', 'e2cd034e', 'bc885c9a'].map(policyOf)).toEqual([4, 4, 4]);
});
