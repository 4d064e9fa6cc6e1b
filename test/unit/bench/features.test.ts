import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { applicationRows, summaryOf } from '../../../bench/features/report.js';
import { FEATURES } from '../../../bench/features/rows/all.js';
import { packageFile } from '../../../src/base/packageRoot.js';
import { Client } from '../../../src/client/client.js';
import { Hashes } from '../../../src/client/collections/hashes.js';
import { Lists } from '../../../src/client/collections/lists.js';
import { Sets } from '../../../src/client/collections/sets.js';
import { SortedSets } from '../../../src/client/collections/sortedSets.js';
import { Keyspace, Namespace } from '../../../src/client/keyspace.js';
import { StrongClient } from '../../../src/client/strong.js';
import { Cache, SharedCache } from '../../../src/embedded/index.js';

const CLASSES = [
  ['', Client],
  ['', Keyspace],
  ['namespace.', Namespace],
  ['hashes.', Hashes],
  ['sets.', Sets],
  ['sortedSets.', SortedSets],
  ['lists.', Lists],
  ['strong.', StrongClient],
  ['embedded.', Cache],
  ['embedded.', SharedCache],
] as const;

function publicNames(): string[] {
  const methods = CLASSES.flatMap(([prefix, { prototype }]) =>
    Object.entries(Object.getOwnPropertyDescriptors(prototype))
      .filter(([name, { value }]) => name !== 'constructor' && typeof value === 'function')
      .map(([name]) => prefix + name),
  );
  const { exports } = JSON.parse(readFileSync(packageFile('package.json'), 'utf8'));
  const adapters = Object.keys(exports)
    .filter((entry) => JSON.stringify(exports[entry]).includes('/adapters/'))
    .map((entry) => `orlop${entry.slice(1)}`);
  return [...methods, ...adapters];
}

describe('the benchmark of features', () => {
  it('has a row for every public method and adapter, and for nothing else', () => {
    const timed = new Set(FEATURES.flatMap(({ methods }) => methods));
    expect([...timed].sort()).toEqual(publicNames().sort());
  });

  it('names each row once', () => {
    expect(new Set(FEATURES.map(({ name }) => name)).size).toBe(FEATURES.length);
  });

  it('divides by the cheaper Redis client, and leaves out a row that neither has', () => {
    const costing = (applicationUs: number) => ({
      applicationUs,
      serversUs: 1,
      callsPerSecond: 1,
      aloneUs: 1,
    });
    const rows = {
      a: { orlop: costing(1), ioredis: costing(8), 'node-redis': costing(9) },
      b: { orlop: costing(4), ioredis: costing(3), 'node-redis': costing(2) },
      c: { orlop: costing(5) },
    };
    const results = Object.entries(rows).map(([name, figures]) => ({
      setup: 'one' as const,
      feature: { name, methods: [] },
      figures,
    }));
    expect(summaryOf(results)).toContain(
      'application CPU, one node: geometric mean 0.50 of 2 rows\n    worst: 2.00 b; 0.13 a',
    );
    const scenario = 'application one node: geometric mean of 2 rows';
    expect(applicationRows(results)).toMatchObject([
      { system: 'orlop', scenario, cpuUsPerOp: expect.closeTo(2) },
      { system: 'redis', scenario, cpuUsPerOp: expect.closeTo(4) },
    ]);
  });
});
