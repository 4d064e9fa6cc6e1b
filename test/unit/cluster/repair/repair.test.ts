import { describe, expect, test } from 'vitest';
import { FormatError } from '../../../../src/base/fields.js';
import { type Finding, resolve } from '../../../../src/cluster/replication/findings.js';
import type { Hint } from '../../../../src/cluster/replication/hints/hintEntry.js';
import { Hints } from '../../../../src/cluster/replication/hints/hints.js';
import { MAX_MARKS, SessionToken } from '../../../../src/protocol/sessionToken.js';

const runOf = (n: number): string => n.toString(16).padStart(16, '0');

describe('a session token', () => {
  const token = new SessionToken();
  token.note({ id: 'a', run: runOf(1), turn: 5 });
  token.note({ id: 'b', run: runOf(2), turn: 9 });
  token.note({ id: 'a', run: runOf(1), turn: 4 });

  test('knows the last write at each node', () => {
    expect(token.marks).toEqual([
      { id: 'b', run: runOf(2), turn: 9 },
      { id: 'a', run: runOf(1), turn: 5 },
    ]);
  });

  test('keeps runs side by side, until other nodes need the room', () => {
    const one = new SessionToken();
    one.note({ id: 'a', run: runOf(1), turn: 50 });
    one.note({ id: 'a', run: runOf(2), turn: 1 });
    expect(one.marks.map(({ turn }) => turn)).toEqual([50, 1]);
    for (let run = 0; run < 100; run++) one.note({ id: 'b', run: runOf(run), turn: 1 });
    expect(one.marks.filter(({ id }) => id === 'a')).toEqual([{ id: 'a', run: runOf(2), turn: 1 }]);
  });

  test('comes back from its bytes, and nothing else does', () => {
    const bytes = token.encode();
    expect(SessionToken.decode(bytes).marks).toEqual(token.marks);
    for (let end = 0; end < bytes.length; end++) {
      expect(() => SessionToken.decode(bytes.subarray(0, end))).toThrow(FormatError);
    }
    expect(() => SessionToken.decode(Uint8Array.of(...bytes, 0))).toThrow(FormatError);
    expect(() => SessionToken.decode(Uint8Array.of(1, 0, 33, 0))).toThrow(FormatError);
  });

  test('forgets the node that was written to longest ago', () => {
    const one = new SessionToken();
    for (let n = 0; n <= MAX_MARKS; n++) one.note({ id: `n${n}`, run: runOf(1), turn: n });
    expect(one.marks.length).toBe(MAX_MARKS);
    expect(one.marks[0]?.id).toBe('n1');
  });
});

const hint = (key: string, version: number, length = 10): Hint => ({
  key,
  version: BigInt(version),
  record: new Uint8Array(length),
});

describe('hints', () => {
  const limits = { bytes: 100, ageMs: 1000 };

  test('keep the newest change of each key until it is delivered', () => {
    const hints = new Hints(limits);
    hints.keep('a', hint('k', 2), 0);
    hints.keep('a', hint('k', 1), 1);
    hints.keep('a', hint('l', 1), 2);
    const first = hints.next('a', 15, 3, 9n);
    expect(first.map(({ key, version }) => [key, version])).toEqual([['k', 2n]]);
    hints.keep('a', hint('k', 3), 4);
    hints.delivered('a', first);
    expect(hints.next('a', 100, 5, 9n).map(({ version }) => version)).toEqual([1n, 3n]);
    hints.delivered('a', hints.next('a', 100, 5, 9n));
    expect([hints.bytes, hints.countFor('a'), hints.isIncomplete('a')]).toEqual([0, 0, false]);
  });

  test('pass over what is too new, and say whether there is anything else', () => {
    const hints = new Hints(limits);
    hints.keep('a', hint('k', 9), 0);
    expect([hints.hasBelow('a', 9n), hints.hasBelow('a', 10n), hints.hasBelow('b', 9n)]).toEqual([
      false,
      true,
      false,
    ]);
    hints.keep('a', hint('l', 8), 1);
    expect(hints.hasBelow('a', 9n)).toBe(true);
    expect(hints.next('a', 100, 1, 9n).map(({ key }) => key)).toEqual(['l']);
  });

  test('let go of the oldest beyond their bytes, and say whom they fail', () => {
    const hints = new Hints(limits);
    hints.keep('a', hint('k', 1, 60), 0);
    hints.keep('b', hint('k', 1, 30), 1);
    hints.keep('b', hint('l', 1, 30), 2);
    expect([hints.countFor('a'), hints.countFor('b'), hints.bytes]).toEqual([0, 2, 60]);
    expect([hints.isIncomplete('a'), hints.isIncomplete('b')]).toEqual([true, false]);
    hints.settle('b');
    hints.settle('a');
    expect([hints.bytes, hints.isIncomplete('a')]).toEqual([0, false]);
  });

  test('say how many they are for each node, and how old, until they are made up for', () => {
    const hints = new Hints(limits);
    hints.keep('a', hint('k', 1, 60), 5);
    hints.keep('a', hint('l', 1, 30), 7);
    expect([hints.bytesFor('a'), hints.ageMs('a', 25)]).toEqual([90, 20]);
    expect([hints.bytesFor('b'), hints.ageMs('b', 25)]).toEqual([0, 0]);
    hints.keep('a', hint('m', 1, 30), 8);
    expect(hints.isIncomplete('a')).toBe(true);
    hints.madeUpFor('a');
    expect(hints.isIncomplete('a')).toBe(false);
  });

  test('cost the same when they are full of small ones', { timeout: 15_000 }, () => {
    const hints = new Hints({ bytes: 100_000, ageMs: 1000 });
    const record = new Uint8Array(1);
    for (let n = 0; n < 300_000; n++) hints.keep('a', { key: `k${n}`, version: 1n, record }, 0);
    expect([hints.countFor('a'), hints.next('a', 1, 0, 9n)[0]?.key]).toEqual([100_000, 'k200000']);
  });

  test('let go of what is too old', () => {
    const hints = new Hints(limits);
    hints.keep('a', hint('k', 1), 0);
    hints.keep('a', hint('l', 1), 500);
    expect(hints.next('a', 100, 1000, 9n).map(({ key }) => key)).toEqual(['l']);
    expect(hints.isIncomplete('a')).toBe(true);
  });
});

describe('findings', () => {
  const finding = (id: string, version?: number, more: Partial<Finding> = {}): Finding => ({
    id,
    version: version === undefined ? undefined : BigInt(version),
    tombstone: false,
    forgotten: 0n,
    ...more,
  });

  test('give the newest to who is behind', () => {
    const { newest, stale } = resolve([finding('a', 3), finding('b', 5), finding('c')]);
    expect([newest?.id, stale]).toEqual(['b', ['a', 'c']]);
    expect(resolve([finding('a', 5), finding('b', 5)]).stale).toEqual([]);
    expect(resolve([finding('a'), finding('b')])).toEqual({ newest: undefined, stale: [] });
  });

  test('prefer the tombstone at equal versions, whoever has it', () => {
    const [item, tomb] = [finding('a', 5), finding('b', 5, { tombstone: true })];
    for (const order of [
      [item, tomb],
      [tomb, item],
    ]) {
      const { newest, stale } = resolve(order);
      expect([newest?.id, stale]).toEqual(['b', ['a']]);
    }
  });

  test('do not bring back what was evicted or purged', () => {
    const evicted = finding('a', undefined, { forgotten: 5n });
    expect(resolve([evicted, finding('b', 5)]).stale).toEqual([]);
    expect(resolve([evicted, finding('b', 6)]).stale).toEqual(['a']);
    // What was written after the removal may be what was evicted.
    const removed = finding('a', 2, { tombstone: true, forgotten: 5n });
    expect(resolve([removed, finding('b', 5)]).stale).toEqual([]);
    expect(resolve([removed, finding('b', 6)]).stale).toEqual(['a']);
  });
});
