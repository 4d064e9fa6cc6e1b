import { expect, test } from 'vitest';
import {
  type MemberReport,
  type RecoveryInputs,
  recoveredTopology,
} from '../../../../src/cluster/metadata/forcedRecovery.js';
import { firstTopology, member } from '../support/clusters.js';

const topology = firstTopology([...'abcde'].map((id) => member(id)));
const intact = { cluster: topology.cluster, topologyVersion: 1 };

/** Node `a` has these reports, and all other members are dead. */
function inputs(reports: Record<string, MemberReport>, confirmed: string): RecoveryInputs {
  const isAlive = (id: string): boolean => id in reports;
  const known = new Map(Object.entries(reports));
  return { self: 'a', topology, isAlive, reports: known, confirmed: [...confirmed] };
}

test('keeps the members that have their state, and migrates from the old owners', () => {
  const recovered = recoveredTopology(inputs({ b: intact, c: { cluster: '' } }, 'edc'));
  expect(recovered.target.members.map(({ id }) => id)).toEqual(['a', 'b']);
  const members = topology.target.members.map((it) =>
    'ab'.includes(it.id) ? it : { ...it, demoted: true, isForgotten: true },
  );
  const previous = { ...topology.target, members };
  expect(recovered).toMatchObject({ cluster: topology.cluster, previous });
});

test('skips a different number of versions on each member', () => {
  const onA = recoveredTopology(inputs({}, 'bcde'));
  const onB = recoveredTopology({ ...inputs({}, 'acde'), self: 'b' });
  expect([onA.version, onB.version, onB.epoch]).toEqual([10_001, 20_001, 20_001]);
});

const onlyStandby = firstTopology([member('a', { weight: 0 }), member('b')]);

test.each<[string, RecoveryInputs, RegExp]>([
  ['with a majority', inputs({ b: intact, c: intact }, 'de'), /majority .* is reachable/],
  ['without confirmation', inputs({ b: intact }, ''), /gives up the writes .* recover c,d,e"/],
  ['if a lost member is not named', inputs({ b: intact }, 'cd'), /recover c,d,e"/],
  ['if a survivor is named', inputs({ b: intact }, 'bcde'), /recover c,d,e"/],
  ['while a member is in doubt', { ...inputs({}, 'bcde'), isAlive: () => true }, /b does not/],
  ['on an outdated node', inputs({ b: { ...intact, topologyVersion: 2 } }, 'cde'), /b has a newer/],
  ['if no owner survives', { ...inputs({}, 'b'), topology: onlyStandby }, /weight above 0/],
])('is refused %s', (_, given, reason) => {
  expect(() => recoveredTopology(given)).toThrow(reason);
});
