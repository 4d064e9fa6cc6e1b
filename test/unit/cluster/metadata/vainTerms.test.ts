import { expect, test } from 'vitest';
import { vainTerms } from '../../../../src/cluster/metadata/vainTerms.js';
import { founding, member } from '../support/clusters.js';

const DEFAULTS = { strategy: 'multi-master', partitioner: 'hash', replicas: 3 } as const;

test('what was asked for and is not so in the cluster is told, and no default', () => {
  const three = founding([member('a')]);
  expect(vainTerms(DEFAULTS, three)).toEqual([]);
  expect(vainTerms({ ...DEFAULTS, strategy: 'chain', replicas: 2 }, three)).toEqual([
    'the cluster was created with strategy multi-master: chain has no effect',
    'the cluster was created with replicas 3: 2 has no effect',
  ]);
  expect(vainTerms(DEFAULTS, founding([member('a')], 2))).toEqual([]);
});
