import { expect, test } from 'vitest';
import { databaseUsage } from '../../../src/console/overview/databaseUsage.js';

/** One of four nodes of a cluster with two copies. Database 2 is unsharded. */
function report(node: string, keysByDatabase: Record<number, number>, quota_bytes = 0) {
  const databases = Object.entries(keysByDatabase).map(([database, keys]) => ({
    database: Number(database),
    keys,
    bytes: 10 * keys,
    quota_bytes,
    mode: 'evict',
    evicted: 0,
    refused: 0,
  }));
  return { node, keyspace_share: 0.5, unsharded: [2], durable: [], quota_usage: [], databases };
}

test('counts each key once, though some nodes hold none of a database', () => {
  const nodes = [report('a', { 10: 1 }), report('b', { 10: 1 }), report('c', {}), report('d', {})];
  expect(databaseUsage(nodes)).toMatchObject([{ database: 10, keys: 1, bytes: 20 }]);
});

test('counts an unsharded database exactly while one of its owners is missing', () => {
  const nodes = [report('a', { 2: 90 }), report('c', {}), report('d', {})];
  expect(databaseUsage(nodes)).toMatchObject([{ keys: 90, fullest: undefined }]);
});

test('finds the node that has used the largest share of its quota', () => {
  const nodes = [report('a', { 1: 9 }, 1000), report('b', { 1: 5 }, 100), report('c', { 1: 20 })];
  expect(databaseUsage(nodes)[0]?.fullest?.node).toBe('b');
});

test.each([
  ['evicts', undefined, { ratio: 3, state: undefined }],
  ['refuses writes, with room', 0.8, { ratio: 0.8, state: undefined }],
  ['refuses writes soon', 0.81, { ratio: 0.81, state: 'nearly full' }],
  ['refuses writes now', 0.999, { state: 'full' }],
])('rates a quota that %s, in a database of three times its size', (_, ratio, fullest) => {
  const quota_usage = ratio === undefined ? [] : [{ database: 1, ratio }];
  const nodes = [{ ...report('a', { 1: 30 }, 100), quota_usage }];
  expect(databaseUsage(nodes)).toMatchObject([{ fullest }]);
});
