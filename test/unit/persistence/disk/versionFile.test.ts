import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { SUPPORTED_VERSIONS } from '../../../../src/base/clusterVersion.js';
import { seededRandom } from '../../../../src/base/random.js';
import { StateStoreFullError } from '../../../../src/cluster/metadata/metadataService.js';
import { stateFile } from '../../../../src/cluster/metadata/stateFile.js';
import { type Device, systemDevice } from '../../../../src/persistence/disk/device.js';
import {
  readSupportedVersion,
  recordVersion,
} from '../../../../src/persistence/disk/versionFile.js';
import { tempDir } from '../../../support/tempDir.js';

const { lowest, highest } = SUPPORTED_VERSIONS;

test.each([
  ['never lowered past a change of its files', highest],
  ['lowered if its files are the same', lowest],
])('the version of a directory is raised, and %s', (_, latestFileChange) => {
  const folder = tempDir();
  expect(readSupportedVersion(systemDevice, folder)).toBeUndefined();
  const seen = [lowest, highest, lowest].map((version) => {
    recordVersion(systemDevice, folder, version, latestFileChange);
    return readSupportedVersion(systemDevice, folder);
  });
  expect(seen).toEqual([lowest, highest, latestFileChange]);
});

test.each([
  [`${highest + 1}\n`, 'is too old for the data directory'],
  ['1', 'is corrupt'],
  ['one\n', 'is corrupt'],
])('a directory with the version %j is refused', (text, reason) => {
  const folder = tempDir();
  writeFileSync(join(folder, 'VERSION'), text);
  expect(() => readSupportedVersion(systemDevice, folder)).toThrow(reason);
});

test('a topology is not saved unless its version is', () => {
  const folder = tempDir();
  const device: Device = {
    ...systemDevice,
    create: (path) => {
      if (path.includes('VERSION')) throw Object.assign(new Error('full'), { code: 'ENOSPC' });
      return systemDevice.create(path);
    },
  };
  const errors: unknown[] = [];
  stateFile(device, folder, seededRandom(1)).save(Uint8Array.of(1), (it) => errors.push(it), 1);
  expect(errors).toEqual([expect.any(StateStoreFullError)]);
  expect(readdirSync(folder)).toEqual([]);
});
