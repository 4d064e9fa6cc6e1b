import { readdirSync } from 'node:fs';
import { join, relative } from 'node:path';
import { describe, expect, test } from 'vitest';
import { ADMIN_FORMATS } from './support/adminFormats.js';
import { CLUSTER_FORMATS } from './support/clusterFormats.js';
import { FILE_FORMATS } from './support/fileFormats.js';
import {
  addGolden,
  fileOfSample,
  formatDump,
  goldenPath,
  loadGolden,
  mapValues,
} from './support/golden.js';
import { GOSSIP_FORMATS } from './support/gossipFormats.js';
import { REPLICATION_FORMATS } from './support/replicationFormats.js';
import { REQUEST_FORMATS } from './support/requestFormats.js';
import { STRONG_FORMATS } from './support/strongFormats.js';
import { VALUE_FORMATS } from './support/valueFormats.js';

const FORMATS = [
  ...FILE_FORMATS,
  ...VALUE_FORMATS,
  ...GOSSIP_FORMATS,
  ...CLUSTER_FORMATS,
  ...STRONG_FORMATS,
  ...REQUEST_FORMATS,
  ...REPLICATION_FORMATS,
  ...ADMIN_FORMATS,
];

/** Makes a `Buffer` equal to a `Uint8Array` with the same bytes, at any depth. */
function comparable(value: unknown): unknown {
  if (value instanceof Uint8Array) return `bytes ${Buffer.from(value).toString('hex')}`;
  if (Array.isArray(value)) return value.map(comparable);
  if (value instanceof Map) return new Map(comparable([...value]) as [unknown, unknown][]);
  const isPlain = value?.constructor === Object;
  return isPlain ? mapValues(value as Record<string, unknown>, comparable) : value;
}

describe.each(FORMATS.map((format) => [format.name, format] as const))('%s', (_, format) => {
  const names = Object.keys(format.samples);

  test.each(Object.entries(format.samples))('%s is read and written as before', (name, sample) => {
    if (process.env.GOLDEN === 'add') addGolden(format, name, sample.write());
    const stored = loadGolden(format).get(name);
    if (stored === undefined) throw new Error('a new sample needs its bytes: run with GOLDEN=add');
    if (!sample.isOnlyRead) expect(formatDump(name, sample.write())).toBe(formatDump(name, stored));
    expect(comparable(sample.read(stored))).toEqual(comparable(sample.meaning));
  });

  test('has a sample for each kind, and for all stored bytes', () => {
    const covered = names.map((name) => name.split(': ')[0]);
    expect(format.kinds?.filter((kind) => !covered.includes(kind)) ?? []).toEqual([]);
    expect([...loadGolden(format).keys()].filter((name) => !names.includes(name))).toEqual([]);
  });
});

test('each golden file belongs to a format', () => {
  const root = goldenPath('');
  const files = readdirSync(root, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => relative(root, join(entry.parentPath, entry.name)));
  const used = FORMATS.flatMap((format) =>
    Object.keys(format.samples).map((name) => fileOfSample(format, name)),
  );
  expect(new Set(files)).toEqual(new Set(used));
});
