import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, expect, test } from 'vitest';
import { InputError } from '../../../../src/base/errors.js';
import { seededRandom } from '../../../../src/base/random.js';
import { StateStoreFullError } from '../../../../src/cluster/metadata/metadataService.js';
import { stateFile, volatileStore } from '../../../../src/cluster/metadata/stateFile.js';
import {
  type Device,
  encryptedDevice,
  systemDevice,
} from '../../../../src/persistence/disk/device.js';
import { DataKeys, KEY_BYTES } from '../../../../src/persistence/disk/encryption.js';
import { tempDir } from '../../../support/tempDir.js';

const CORRUPT = expect.objectContaining({
  name: 'FormatError',
  message: expect.stringContaining('is corrupt'),
});

let folder = '';
beforeEach(() => {
  folder = join(tempDir(), 'data');
});

const path = (): string => join(folder, 'cluster.memory');
const random = seededRandom(1);
const [SECRET, OTHER] = [1, 2].map((byte) => new Uint8Array(KEY_BYTES).fill(byte)) as [
  Uint8Array,
  Uint8Array,
];
const deviceWith = (...keys: readonly Uint8Array[]): Device => encryptedDevice(new DataKeys(keys));
const save = (bytes: Uint8Array, device: Device = systemDevice): Error | undefined => {
  let result: Error | undefined = new Error('never done');
  const store = stateFile(device, folder, random);
  store.load();
  store.save(bytes, (error) => {
    result = error;
  });
  return result;
};

describe.each([
  ['unencrypted', systemDevice],
  ['encrypted', deviceWith(SECRET)],
])('the state file, %s,', (_, device) => {
  test('is empty at first, then returns the last saved state', () => {
    expect(stateFile(device, folder, random).load()).toBeUndefined();
    expect(save(Uint8Array.of(1, 2, 3), device)).toBeUndefined();
    expect(save(Uint8Array.of(4, 5), device)).toBeUndefined();
    expect(stateFile(device, folder, random).load()).toEqual(Uint8Array.of(4, 5));
    expect(statSync(path()).mode & 0o777).toBe(0o600);
    expect(existsSync(`${path()}.new`)).toBe(false);
  });

  test('is rejected after any bit flip or truncation', () => {
    save(Uint8Array.of(7, 8, 9), device);
    const original = readFileSync(path());
    for (let bit = 0; bit < original.length * 8; bit++) {
      const changed = Buffer.from(original);
      changed[bit >> 3] = (changed[bit >> 3] as number) ^ (1 << (bit & 7));
      writeFileSync(path(), changed);
      expect(() => stateFile(device, folder, random).load()).toThrow(CORRUPT);
    }
    for (let end = 0; end < original.length; end++) {
      writeFileSync(path(), original.subarray(0, end));
      expect(() => stateFile(device, folder, random).load()).toThrow(CORRUPT);
    }
  });

  test.each(['create', 'rename', 'syncFolder'] as const)(
    'stays intact when %s fails, and rejects further saves',
    (call) => {
      save(Uint8Array.of(1), device);
      let broken = true;
      const failing: Device = {
        ...device,
        [call]: (...args: never[]) => {
          if (broken) throw new Error('the disk is gone');
          return (device[call] as (...all: never[]) => unknown)(...args);
        },
      };
      const store = stateFile(failing, folder, random);
      const errors: (Error | undefined)[] = [];
      store.save(Uint8Array.of(2), (error) => void errors.push(error));
      broken = false;
      store.save(Uint8Array.of(3), (error) => void errors.push(error));
      expect(errors.map((error) => error?.message)).toEqual(Array(2).fill('the disk is gone'));
      const left = stateFile(device, folder, random).load();
      expect(left).toEqual(Uint8Array.of(call === 'syncFolder' ? 2 : 1));
    },
  );
});

test('saves succeed again once the disk is no longer full', () => {
  save(Uint8Array.of(1));
  let isFull = true;
  const create: Device['create'] = (...args) => {
    if (isFull) throw Object.assign(new Error('no space left'), { code: 'ENOSPC' });
    return systemDevice.create(...args);
  };
  const store = stateFile({ ...systemDevice, create }, folder, random);
  const errors: (Error | undefined)[] = [];
  store.save(Uint8Array.of(2), (error) => void errors.push(error));
  isFull = false;
  store.save(Uint8Array.of(3), (error) => void errors.push(error));
  expect(errors).toEqual([expect.any(StateStoreFullError), undefined]);
  expect(stateFile(systemDevice, folder, random).load()).toEqual(Uint8Array.of(3));
});

test('with a reserve, a growing state is saved on a disk that others keep full', () => {
  const usedBytes = (): number =>
    readdirSync(folder).reduce((sum, name) => sum + statSync(join(folder, name)).size, 0);
  let capacity = Number.POSITIVE_INFINITY;
  const create: Device['create'] = (name) => {
    const file = systemDevice.create(name);
    const write: typeof file.write = (bytes, at, length, offset) => {
      const free = capacity - usedBytes();
      if (free === 0) throw Object.assign(new Error('no space left'), { code: 'ENOSPC' });
      return file.write(bytes, at, Math.min(length, free), offset);
    };
    return { ...file, write };
  };
  const errors: (Error | undefined)[] = [];
  const loaded = [100, 5000, 1_000_000, 9000].map((length) => {
    const store = stateFile({ ...systemDevice, create }, folder, random, true);
    store.load();
    store.save(new Uint8Array(length), (error) => void errors.push(error));
    capacity = usedBytes();
    return store.load()?.length;
  });
  expect(errors).toEqual([undefined, undefined, expect.any(StateStoreFullError), undefined]);
  expect(loaded).toEqual([100, 5000, 5000, 9000]);
});

describe('an encrypted state file', () => {
  const known = Buffer.from('a split point of known keys');

  test('does not contain the plaintext', () => {
    save(known);
    expect(readFileSync(path()).includes(known)).toBe(true);
    save(known, deviceWith(SECRET));
    expect(readFileSync(path()).includes(known)).toBe(false);
  });

  test('loads only if its key is among the configured keys', () => {
    save(known, deviceWith(SECRET));
    const load = (...keys: Uint8Array[]) => stateFile(deviceWith(...keys), folder, random).load();
    expect(() => load(OTHER)).toThrow(InputError);
    expect(() => load()).toThrow(/no key was given/);
    expect(load(OTHER, SECRET)).toEqual(Uint8Array.from(known));
    // Loading re-encrypted the file with the first key, so the old key is no longer needed.
    expect(load(OTHER)).toEqual(Uint8Array.from(known));
    expect(() => load(SECRET)).toThrow(InputError);
  });

  test('replaces an unencrypted file as soon as a key is configured', () => {
    save(known);
    const load = (): unknown => stateFile(deviceWith(SECRET), folder, random).load();
    expect(load()).toEqual(Uint8Array.from(known));
    const bytes = readFileSync(path());
    expect(bytes.includes(known)).toBe(false);
    expect(load()).toEqual(Uint8Array.from(known));
    expect(readFileSync(path())).toEqual(bytes);
  });

  test('still loads if re-encryption fails', () => {
    save(known, deviceWith(SECRET));
    const device: Device = {
      ...deviceWith(OTHER, SECRET),
      create: () => {
        throw new Error('the disk is full');
      },
    };
    expect(stateFile(device, folder, random).load()).toEqual(Uint8Array.from(known));
    expect(stateFile(deviceWith(SECRET), folder, random).load()).toEqual(Uint8Array.from(known));
  });
});

test('without a data directory, saves succeed but nothing is stored', () => {
  let safe = false;
  volatileStore.save(Uint8Array.of(1), () => {
    safe = true;
  });
  expect(safe).toBe(true);
  expect(volatileStore.load()).toBeUndefined();
});
