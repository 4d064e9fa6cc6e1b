/** Values and helpers that the samples of several formats share. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Clock } from '../../../../src/base/clock.js';
import { FieldWriter } from '../../../../src/base/fields.js';
import { type Random, systemRandom } from '../../../../src/base/random.js';
import { NO_KEYS } from '../../../../src/persistence/disk/encryption.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import type { Member, Topology } from '../../../../src/topology/topology.js';
import { newFolder, START_MS, versionAt } from '../../persistence/support/files.js';
import { GOLDEN_KEYS } from '../../persistence/support/goldenLogs.js';
import { mapValues, type Sample, type Samples } from './golden.js';

export const bytesOf = (text: string): Buffer => Buffer.from(text, 'latin1');

export const CLUSTER = 'c1c2c3c4c5c6c7c8';
export const [BOOT_A, BOOT_B] = ['a1a2a3a4a5a6a7a8', 'b1b2b3b4b5b6b7b8'];
export const VERSION = versionAt(START_MS) + 5n;
export const KEY = bytesOf('key');

export const CLOCK: Clock = { nowMs: () => START_MS, monotonicMs: () => 10_000 };

/** Its bytes count up from `first`, so golden files do not depend on a generator. */
export function countingRandom(first = 1): Random {
  return { ...systemRandom, bytes: (length) => Uint8Array.from({ length }, (_, n) => first + n) };
}

export const MEMBER_A: Member = {
  id: 'a',
  instanceId: BOOT_A,
  host: '10.0.0.1',
  port: 7700,
  gossipPort: 7701,
  zone: '',
  weight: 1,
  demoted: false,
};

export const MEMBER_B: Member = {
  id: 'b',
  instanceId: BOOT_B,
  host: 'b.internal',
  port: 7710,
  gossipPort: 7711,
  clientAddress: 'b.example.com:443',
  zone: 'east',
  weight: 3,
  demoted: true,
};

export const TOPOLOGY: Topology = {
  cluster: CLUSTER,
  name: 'orlop',
  version: 7,
  previousDigest: 'd1d2d3d4d5d6d7d8',
  epoch: 6,
  strategy: 'multi-master',
  partitioner: 'hash',
  target: { members: [MEMBER_A], replicas: 3, ranges: [] },
};

/** Turns a function that appends fields into one that returns their bytes. */
export function fieldsOf<T>(write: (writer: FieldWriter, value: T) => void) {
  return (value: T): Uint8Array => {
    const writer = new FieldWriter();
    write(writer, value);
    return writer.toBytes();
  };
}

/** A reader at the first request of a frame. */
export function requestIn(frame: Uint8Array): RequestReader {
  const reader = new RequestReader(frame);
  reader.next();
  return reader;
}

/** A reader at the first response of a message. */
export function responseIn(message: Uint8Array): ResponseReader {
  const reader = new ResponseReader();
  reader.reset(message);
  reader.next();
  return reader;
}

/** A sample of the file `name` in a data directory, which also fixes that name. */
export function fileSample(
  name: string,
  save: (folder: string) => void,
  load: (folder: string) => unknown,
  meaning: unknown,
): Sample {
  return {
    write() {
      const folder = newFolder();
      save(folder);
      return readFileSync(join(folder, name));
    },
    read(bytes) {
      const folder = newFolder();
      writeFileSync(join(folder, name), bytes);
      return load(folder);
    },
    meaning,
  };
}

export function plainAndEncrypted(sampleWith: (keys: typeof NO_KEYS) => Sample): Samples {
  return mapValues({ plain: NO_KEYS, encrypted: GOLDEN_KEYS }, sampleWith);
}
