import { expect, test } from 'vitest';
import { ignoredSettings } from '../../../../src/cluster/metadata/bootstrap.js';
import { simulatedConfig } from '../../../sim/config.js';
import { firstTopology, member } from '../support/clusters.js';

const first = firstTopology([member('a')], 2);
const topology = { ...first, target: { ...first.target, unsharded: 0b100 } };

test.each([
  [{}, []],
  [{ replicas: '2', 'unsharded-databases': '2' }, []],
  [{ strategy: 'chain' }, [/^--strategy chain is ignored .* multi-master: correct the setting$/]],
  // The default value, but given explicitly.
  [{ replicas: '3' }, [/^--replicas 3 is ignored .* has 2: .*"orlop cluster set-replicas 3"$/]],
  [{ 'unsharded-databases': '1,2' }, [/databases 1,2 is .* has 2: .*"orlop cluster unshard 1"$/]],
  [{ 'unsharded-databases': 'none' }, [/databases none is .* has 2: .*"orlop cluster shard 2"$/]],
])('of the flags %j, those that differ from the cluster get a warning', (flags, patterns) => {
  expect(ignoredSettings(simulatedConfig(flags), topology)).toEqual(
    patterns.map((it) => expect.stringMatching(it)),
  );
});
