import { expect, test } from 'vitest';
import { ignoredSettings } from '../../../../src/cluster/metadata/bootstrap.js';
import { firstTopology, member } from '../support/clusters.js';

const DEFAULTS = { strategy: 'multi-master', partitioner: 'hash', replicas: 3 } as const;

test('warns about ignored bootstrap settings, but not about defaults', () => {
  const three = firstTopology([member('a')]);
  expect(ignoredSettings(DEFAULTS, three)).toEqual([]);
  expect(ignoredSettings({ ...DEFAULTS, strategy: 'chain', replicas: 2 }, three)).toEqual([
    'the cluster was created with strategy multi-master; ignoring chain',
    'the cluster was created with replicas 3; ignoring 2',
  ]);
  expect(ignoredSettings(DEFAULTS, firstTopology([member('a')], 2))).toEqual([]);
});
