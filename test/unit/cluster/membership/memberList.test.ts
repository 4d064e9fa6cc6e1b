import { describe, expect, it } from 'vitest';
import type { MemberRecord, MemberState } from '../../../../src/cluster/membership/member.js';
import {
  MEMBERS_MAX,
  MemberList,
  type MergeOutcome,
} from '../../../../src/cluster/membership/memberList.js';

const clock = { nowMs: () => 0, monotonicMs: () => 5 };

function nodeInfo(id: string, bootId = '00000000000000aa') {
  const address = { host: '10.0.0.1', port: 7700, gossipPort: 7701 };
  return { id, bootId, ...address, zone: '', weight: 1, version: '1' };
}

function record(state: MemberState, incarnation: number, id = 'b', bootId?: string): MemberRecord {
  return { ...nodeInfo(id, bootId), state, incarnation, suspectedBy: 'c' };
}

function listWith(state: MemberState, incarnation: number): MemberList {
  const list = new MemberList(nodeInfo('a'), clock);
  list.merge(record('alive', incarnation));
  if (state !== 'alive') list.merge(record(state, incarnation));
  return list;
}

/** The state at incarnation 5, the update's state and incarnation, and the outcome. */
const TABLE: readonly [MemberState, MemberState, number, MergeOutcome][] = [
  ['alive', 'alive', 4, 'stale'],
  ['alive', 'alive', 5, 'stale'],
  ['alive', 'alive', 6, 'accepted'],
  ['alive', 'suspect', 4, 'stale'],
  ['alive', 'suspect', 5, 'accepted'],
  ['alive', 'dead', 5, 'accepted'],
  ['alive', 'left', 5, 'accepted'],
  ['suspect', 'alive', 5, 'stale'],
  ['suspect', 'alive', 6, 'accepted'],
  ['suspect', 'suspect', 5, 'confirmation'],
  ['suspect', 'dead', 5, 'accepted'],
  ['dead', 'alive', 5, 'stale'],
  ['dead', 'suspect', 5, 'stale'],
  ['dead', 'dead', 5, 'stale'],
  ['dead', 'left', 5, 'accepted'],
  ['dead', 'alive', 6, 'accepted'],
  ['left', 'dead', 5, 'stale'],
  ['left', 'suspect', 5, 'stale'],
  ['left', 'alive', 6, 'accepted'],
];

describe('an update about another node', () => {
  it.each(TABLE)('%s at 5, updated to %s at %i: %s', (known, updated, at, outcome) => {
    const list = listWith(known, 5);
    expect(list.merge(record(updated, at))).toBe(outcome);
    const now = list.get('b');
    expect(now?.state).toBe(outcome === 'accepted' ? updated : known);
    expect(now?.incarnation).toBe(outcome === 'accepted' ? at : 5);
  });

  it('adds an unknown node only if it is alive or suspect', () => {
    const list = new MemberList(nodeInfo('a'), clock);
    expect(list.merge(record('dead', 5))).toBe('stale');
    expect(list.merge(record('left', 5))).toBe('stale');
    expect(list.merge(record('suspect', 5))).toBe('accepted');
    expect(list.presentCount).toBe(2);
  });

  it('is ignored beyond the member limit', () => {
    const list = new MemberList(nodeInfo('a'), clock);
    for (let n = 0; n < MEMBERS_MAX + 10; n++) list.merge(record('alive', 1, `n${n}`));
    expect(list.all().length).toBe(MEMBERS_MAX);
  });

  it('reindexes the member by its new boot id', () => {
    const list = listWith('alive', 5);
    list.merge(record('alive', 6, 'b', '00000000000000bb'));
    expect(list.byBootId('00000000000000bb')?.id).toBe('b');
    expect(list.byBootId('00000000000000aa')?.id).not.toBe('b');
  });

  it('is ignored at the maximum incarnation', () => {
    const list = listWith('alive', 5);
    expect(list.merge(record('dead', 2 ** 32 - 2))).toBe('stale');
    expect(list.merge(record('dead', 2 ** 32 - 2, 'a'))).toBe('stale');
  });
});

describe('an update about this node', () => {
  it.each(['suspect', 'dead', 'left'] as const)('is refuted if it claims %s', (state) => {
    const list = new MemberList(nodeInfo('a'), clock);
    expect(list.merge(record(state, 7, 'a'))).toBe('refuted');
    expect(list.self).toMatchObject({ state: 'alive', incarnation: 8 });
  });

  it("is stale if it is old or matches the node's own record", () => {
    const list = new MemberList(nodeInfo('a'), clock);
    list.merge(record('suspect', 1, 'a'));
    expect(list.merge(record('dead', 1, 'a'))).toBe('stale');
    expect(list.merge(record('alive', 2, 'a'))).toBe('stale');
    expect(list.self.incarnation).toBe(2);
  });

  it('from an earlier boot is refuted', () => {
    const list = new MemberList(nodeInfo('a', '00000000000000ff'), clock);
    expect(list.merge(record('alive', 9, 'a'))).toBe('refuted');
    expect(list.self).toMatchObject({ bootId: '00000000000000ff', incarnation: 10 });
  });

  it('repeated by another process signals a name conflict', () => {
    const list = new MemberList(nodeInfo('a', '00000000000000ff'), clock);
    for (let round = 0; round < 3; round++) {
      expect(list.conflictingNode).toBeUndefined();
      list.merge(record('alive', list.self.incarnation + 1, 'a'));
    }
    expect(list.conflictingNode?.id).toBe(list.self.id);
  });

  it('from another address signals a name conflict at once', () => {
    const list = new MemberList(nodeInfo('a', '00000000000000ff'), clock);
    list.merge({ ...record('alive', 1, 'a'), gossipPort: 9 });
    expect(list.conflictingNode?.gossipPort).toBe(9);
  });

  it('is counted only for the most recent other processes', () => {
    const list = new MemberList(nodeInfo('a', 'f'.repeat(16)), clock);
    const claim = (boot: number): void => {
      list.merge(record('alive', list.self.incarnation + 1, 'a', `${boot}`.padStart(16, '0')));
    };
    claim(0);
    for (let boot = 0; boot < 100; boot++) claim(boot);
    claim(0);
    expect(list.conflictingNode).toBeUndefined();
    for (const boot of [99, 98, 99]) claim(boot);
    expect(list.conflictingNode?.bootId).toBe('99'.padStart(16, '0'));
  });

  it('does not revive the node after it has left', () => {
    const list = new MemberList(nodeInfo('a'), clock);
    list.leave();
    expect(list.merge(record('suspect', 2, 'a'))).toBe('stale');
    expect(list.merge(record('suspect', 3, 'a'))).toBe('refuted');
    expect(list.self.state).toBe('left');
  });
});
