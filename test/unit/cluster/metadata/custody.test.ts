import { describe, expect, test } from 'vitest';
import { dutiesOf, type Sighting, stewardOf } from '../../../../src/cluster/metadata/custody.js';
import { applied } from '../../../../src/cluster/topology/change.js';
import type { Configuration } from '../../../../src/cluster/topology/configuration.js';
import { founding, member } from '../support/clusters.js';

const AFTER_MS = 600_000;
const custody = { replaceAfterMs: AFTER_MS, hasCaughtUp: () => true };
const four = founding(['a', 'b', 'c', 'd'].map((id) => member(id)));

/** Everybody alive but those who are named. */
function seen(
  configuration: Configuration,
  others: Readonly<Record<string, Sighting['state']>>,
): Map<string, Sighting> {
  const entry = (id: string): [string, Sighting] => [
    id,
    { state: others[id] ?? 'alive', sinceMs: 0 },
  ];
  return new Map(configuration.layout.members.map(({ id }) => entry(id)));
}

describe('the steward', () => {
  test('is the living member with the lowest id, and the only one with duties', () => {
    const five = founding(['a', 'b', 'c', 'd', 'e'].map((id) => member(id)));
    const sightings = seen(five, { a: 'dead', c: 'left' });
    sightings.set('a', { state: 'dead', sinceMs: AFTER_MS });
    expect(stewardOf(five, sightings)).toBe('b');
    expect(dutiesOf('b', five, sightings, AFTER_MS, custody)).toEqual([
      { kind: 'remove', id: 'c' },
    ]);
    for (const id of ['a', 'c', 'd']) {
      expect(dutiesOf(id, five, sightings, AFTER_MS, custody)).toEqual([]);
    }
  });

  test.each(['dead', 'left'] as const)('leaves a %s member its partitions for a time', (state) => {
    const sightings = seen(four, { d: state, c: 'suspect' });
    expect(dutiesOf('a', four, sightings, AFTER_MS - 1, custody)).toEqual([]);
    expect(dutiesOf('a', four, sightings, AFTER_MS, custody)).toEqual([
      { kind: 'remove', id: 'd' },
    ]);
  });

  test('takes nobody out when too few would be left', () => {
    const three = founding(['a', 'b', 'c'].map((id) => member(id)));
    for (const state of ['dead', 'left'] as const) {
      expect(dutiesOf('a', three, seen(three, { c: state }), AFTER_MS, custody)).toEqual([]);
    }
  });

  test('knows nothing bad of members that it has not met', () => {
    const sightings = seen(four, {});
    sightings.delete('d');
    expect(dutiesOf('a', four, sightings, 10 * AFTER_MS, custody)).toEqual([]);
  });

  test('puts who stands by in the place of who is lost, with its weight', () => {
    const weights = { a: 1, b: 3, c: 1, y: 2, z: 0 };
    const members = Object.entries(weights).map(([id, weight]) => member(id, { weight }));
    const five = founding(members, 1);
    const sightings = seen(five, { b: 'dead', y: 'dead' });
    const duties = dutiesOf('a', five, sightings, AFTER_MS, custody);
    expect(duties).toEqual([
      { kind: 'replace', id: 'b', member: member('z', { weight: 3 }) },
      { kind: 'remove', id: 'y' },
    ]);
    const after = duties.reduce(applied, five);
    expect(after.layout.members.map(({ id, weight }) => [id, weight])).toEqual([
      ['a', 1],
      ['c', 1],
      ['z', 3],
    ]);
  });

  test('gives nothing to who is giving up its share', () => {
    const sightings = seen(four, { b: 'dead' });
    const leaves = applied(four, { kind: 'weigh', id: 'd', weight: 0 });
    const replaces = (configuration: Configuration): boolean =>
      dutiesOf('a', configuration, sightings, AFTER_MS, custody).some(
        (one) => one.kind === 'replace',
      );
    expect(replaces(leaves)).toBe(false);
    expect(replaces(applied(leaves, { kind: 'settle', number: leaves.number }))).toBe(true);
  });

  test('has no duties while it sees no majority: it may be the one that is cut off', () => {
    const single: Configuration = { ...founding(four.layout.members, 1), strategy: 'chain' };
    const sightings = seen(single, { b: 'dead', c: 'dead' });
    for (const nowMs of [0, AFTER_MS]) {
      expect(dutiesOf('a', single, sightings, nowMs, custody)).toEqual([]);
    }
  });

  test('passes over dead primaries at once, and again not when they have caught up', () => {
    const chain: Configuration = { ...four, strategy: 'chain' };
    const pass = { kind: 'pass', id: 'b', passedOver: true } as const;
    expect(dutiesOf('a', chain, seen(chain, { b: 'dead' }), 0, custody)).toEqual([pass]);
    expect(dutiesOf('a', chain, seen(chain, { b: 'left' }), 0, custody)).toEqual([pass]);
    expect(dutiesOf('a', four, seen(four, { b: 'dead' }), 0, custody)).toEqual([]);
    const passed = applied(chain, pass);
    expect(dutiesOf('a', passed, seen(passed, { b: 'dead' }), 0, custody)).toEqual([]);
    const behind = { ...custody, hasCaughtUp: () => false };
    expect(dutiesOf('a', passed, seen(passed, {}), 0, behind)).toEqual([]);
    expect(dutiesOf('a', passed, seen(passed, {}), 0, custody)).toEqual([
      { kind: 'pass', id: 'b', passedOver: false },
    ]);
  });

  test('passes over who was lost before that could be done, and is not taken out', () => {
    const three = founding(['a', 'b', 'c'].map((id) => member(id)));
    const chain: Configuration = { ...three, strategy: 'chain' };
    expect(dutiesOf('a', chain, seen(chain, { c: 'dead' }), AFTER_MS, custody)).toEqual([
      { kind: 'pass', id: 'c', passedOver: true },
    ]);
  });
});
