import { expect, it } from 'vitest';
import { combineBigKeys, combineHotKeys } from '../../../src/protocol/http/keyReports.js';

it('adds up the rates of a key on all nodes', () => {
  const spread = { key: 'spread', per_second: 30, write_share: 0 };
  const other = { ...spread, database: 1, per_second: 40 };
  const rows = combineHotKeys([
    { node: 'a', keys: [other, spread] },
    { node: 'b', keys: [{ ...spread, write_share: 1 }] },
  ]);
  expect(rows).toEqual([
    { ...other, node: 'a' },
    { key: 'spread', per_second: 60, write_share: 0.5, node: 'a, b' },
  ]);
});

it('keeps apart the large keys of a node that were cut to the same start', () => {
  const keys = [9, 5].map((bytes) => ({ key: 'start', key_truncated: true as const, bytes }));
  const rows = combineBigKeys(['a', 'b'].map((node) => ({ node, sampled: 2, keys })));
  expect(rows).toEqual(keys.map((key) => ({ ...key, node: 'a, b' })));
});
