import { describe, expect, test } from 'vitest';
import { applyChange, type Change, ChangeError } from '../../../src/topology/change.js';
import type { Topology } from '../../../src/topology/topology.js';
import { topologyDigest } from '../../../src/topology/topologyCodec.js';
import { firstTopology, member } from '../cluster/support/clusters.js';

const before = firstTopology([member('a'), member('b'), member('c')], 2);
const idsOf = (topology: Topology): string[] => topology.target.members.map(({ id }) => id);
const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

const ranged: Topology = {
  ...before,
  partitioner: 'range',
  target: { ...before.target, ranges: [{ id: 0, from: bytes('') }] },
};

describe('a topology change', () => {
  test('increments the version and records the previous digest', () => {
    const after = applyChange(before, { kind: 'admit', member: member('ab') });
    expect(after).toMatchObject({ version: 2, previousDigest: topologyDigest(before), epoch: 2 });
    expect(idsOf(after)).toEqual(['a', 'ab', 'b', 'c']);
    expect(after.previous).toEqual(before.target);
  });

  test.each<[Change, boolean]>([
    [{ kind: 'admit', member: member('b') }, true],
    [{ kind: 'admit', member: member('b', { instanceId: 'f'.repeat(16) }) }, false],
    [{ kind: 'remove', id: 'x' }, true],
    [{ kind: 'setWeight', id: 'b', weight: 1 }, true],
    [{ kind: 'setDemoted', id: 'b', demoted: false }, true],
    [{ kind: 'setDemoted', id: 'b', demoted: true }, false],
    [{ kind: 'commit', version: 1 }, true],
  ])('%j is a no-op: %s', (change, isNoop) => {
    const after = applyChange(before, change);
    expect(after === before).toBe(isNoop);
    expect(applyChange(after, change) === after).toBe(true);
  });

  test('keeps owners and epoch if only addresses or instance ids change', () => {
    const instanceId = 'f'.repeat(16);
    const after = applyChange(before, {
      kind: 'admit',
      member: member('b', { host: 'b2', instanceId }),
    });
    expect(after).toMatchObject({ version: 2, epoch: 1 });
    expect(after.previous).toBeUndefined();
  });

  test.each(['127.0.0.300', '127.1', '1:2', 'a b', 'a/b'])('rejects the host %s', (host) => {
    const late = member('d', { host });
    const changes: Change[] = [
      { kind: 'admit', member: late },
      { kind: 'admit', member: { ...late, id: 'b' } },
      { kind: 'replace', id: 'a', member: late },
    ];
    for (const change of changes) expect(() => applyChange(before, change)).toThrow(/invalid host/);
  });

  test.each(['10.0.0.1', 'fd00::1', '::ffff:10.0.0.1', 'Node-1.example'])(
    'accepts the host %s',
    (host) => {
      const after = applyChange(before, { kind: 'admit', member: member('d', { host }) });
      expect(after.target.members[3]?.host).toBe(host);
    },
  );

  test('starts no migration when a standby joins or leaves', () => {
    const after = applyChange(before, { kind: 'admit', member: member('d', { weight: 0 }) });
    expect(after).toMatchObject({ version: 2, epoch: 2 });
    expect(after.previous).toBeUndefined();
    expect(applyChange(after, { kind: 'remove', id: 'd' }).previous).toBeUndefined();
  });

  test("keeps a returning member's weight, and demotes it if it lost its data", () => {
    const heavy = applyChange(before, { kind: 'setWeight', id: 'b', weight: 5 });
    const wiped = member('b', { instanceId: 'f'.repeat(16), host: 'b2' });
    const demoted = applyChange(heavy, { kind: 'admit', member: wiped });
    expect(demoted.target.members[1]).toEqual({
      ...wiped,
      weight: 5,
      demoted: true,
      demotedAt: 3,
    });
    const moved = applyChange(demoted, { kind: 'admit', member: { ...wiped, host: 'b3' } });
    expect(moved.target.members[1]).toMatchObject({ host: 'b3', demoted: true });
  });

  test('demotes a member without a migration', () => {
    const after = applyChange(before, { kind: 'setDemoted', id: 'a', demoted: true });
    expect(after).toMatchObject({ version: 2, epoch: 1 });
    expect(after.previous).toBeUndefined();
    const chain: Topology = { ...before, strategy: 'chain' };
    expect(applyChange(chain, { kind: 'setDemoted', id: 'a', demoted: true }).epoch).toBe(2);
  });

  test('restores a member only in the version in which it has caught up', () => {
    const demoted = applyChange(before, { kind: 'setDemoted', id: 'a', demoted: true });
    const restore = { kind: 'setDemoted', id: 'a', demoted: false } as const;
    expect(demoted.target.members[0]?.demotedAt).toBe(2);
    expect(applyChange(demoted, { ...restore, version: 1 })).toBe(demoted);
    expect(applyChange(demoted, { ...restore, version: 2 }).target).toEqual(before.target);
  });

  test('keeps the previous layout, with current addresses, until the commit', () => {
    const second = applyChange(before, { kind: 'admit', member: member('d') });
    const third = applyChange(second, { kind: 'setWeight', id: 'b', weight: 3 });
    expect(third.previous).toEqual(before.target);
    const moved = applyChange(third, { kind: 'admit', member: member('a', { host: 'new' }) });
    expect(moved.previous?.members.map(({ host }) => host)).toEqual([
      'new',
      '127.0.0.1',
      '127.0.0.1',
    ]);
    expect(applyChange(moved, { kind: 'commit', version: 3 })).toBe(moved);
    const committed = applyChange(moved, { kind: 'commit', version: 4 });
    expect(committed).toMatchObject({
      version: 5,
      epoch: 3,
      previousDigest: topologyDigest(moved),
    });
    expect('previous' in committed).toBe(false);
  });

  test('ends a migration by reverting the change that started it', () => {
    const second = applyChange(before, { kind: 'admit', member: member('d') });
    const third = applyChange(second, { kind: 'remove', id: 'd' });
    expect(third).toMatchObject({ version: 3, epoch: 3, target: before.target });
    expect(third.previous).toBeUndefined();
  });

  test('replaces a member', () => {
    const after = applyChange(before, { kind: 'replace', id: 'b', member: member('z') });
    expect(idsOf(after)).toEqual(['a', 'c', 'z']);
    expect(applyChange(after, { kind: 'replace', id: 'b', member: member('z') })).toBe(after);
  });

  test('splits a range once per key and assigns a new range id', () => {
    const second = applyChange(ranged, { kind: 'split', from: bytes('m') });
    const third = applyChange(second, { kind: 'split', from: bytes('d') });
    expect(third.target.ranges).toEqual([
      { id: 0, from: bytes('') },
      { id: 2, from: bytes('d') },
      { id: 1, from: bytes('m') },
    ]);
    expect(applyChange(third, { kind: 'split', from: bytes('m') })).toBe(third);
    expect(third.previous?.ranges.length).toBe(1);
  });

  test.each<[Change, RegExp]>([
    [{ kind: 'setWeight', id: 'x', weight: 1 }, /not a member/],
    [{ kind: 'setWeight', id: 'a', weight: 5000 }, /weight of a/],
    [{ kind: 'split', from: bytes('m') }, /can be split, not slots/],
    [{ kind: 'admit', member: member('not a name') }, /invalid node name/],
  ])('rejects %j', (change, message) => {
    expect(() => applyChange(before, change)).toThrow(ChangeError);
    expect(() => applyChange(before, change)).toThrow(message);
  });

  test('never leaves a cluster without an owner', () => {
    const alone = firstTopology([member('a'), member('b', { weight: 0 })]);
    expect(() => applyChange(alone, { kind: 'remove', id: 'a' })).toThrow(/weigh/);
    expect(() => applyChange(alone, { kind: 'setWeight', id: 'a', weight: 0 })).toThrow(/weigh/);
  });
});

test('a removed primary that returns without its state during the migration is demoted', () => {
  const three = firstTopology([...'abc'].map((id) => member(id)));
  const moving = applyChange({ ...three, strategy: 'chain' }, { kind: 'remove', id: 'a' });
  const restarted = member('a', { instanceId: '00000000000000b1' });
  const { target } = applyChange(moving, { kind: 'admit', member: restarted });
  expect(target.members[0]).toEqual({
    ...restarted,
    demoted: true,
    demotedAt: 3,
  });
});
