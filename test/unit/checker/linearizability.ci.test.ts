import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { execute, matches, type Store, successesOf } from '../../support/keyValueModel.js';
import {
  checkLinearizable,
  fromJsonLines,
  type Input,
  type Operation,
  type Output,
  type Read,
  toJsonLines,
  type Write,
} from '../../support/linearizability.js';
import { checkProperty } from '../../support/seed.js';
import { bySet } from '../../support/sets.js';

const FILE = 'test/unit/checker/linearizability.ci.test.ts';

const get = (key = 'a'): Read => ({ op: 'get', key });
const set = (value: string, key = 'a'): Write => ({ op: 'set', key, value });
const incr = (key = 'a'): Write => ({ op: 'incr', key, by: 1 });
const txn = (...onSuccess: (Read | Write)[]): Input => ({
  op: 'txn',
  compare: [],
  onSuccess,
  onFailure: [],
});
const stored = (version: number | bigint) => ({ ok: true, version: String(version) });
const found = (value: string, version: number) => ({ ...stored(version), value });
const MISSING = { ok: false };

type Row = [start: number, end: number, input: Input, result: Output | 'failed' | 'unknown'];

const outputOf = (result: Row[3]) => (typeof result === 'string' ? {} : { output: result });

function historyOf(...rows: Row[]): Operation[] {
  return rows.map(([start, end, input, result], client) => ({
    client,
    group: 'g',
    start,
    end,
    input,
    outcome: typeof result === 'string' ? result : 'ok',
    ...outputOf(result),
  }));
}

const WRITE: Row = [0, 1, set('x'), stored(10)];
const WRITE_BOTH = txn(set('x'), set('y', 'b'));

const GOOD: Record<string, Row[]> = {
  'reads on both sides of a concurrent write': [
    [0, 9, set('x'), stored(10)],
    [1, 2, get(), MISSING],
    [3, 4, get(), found('x', 10)],
  ],
  'an unknown write that never takes effect': [
    [0, 1, set('x'), 'unknown'],
    [2, 3, get(), MISSING],
  ],
  'an unknown write that takes effect after a later one': [
    [0, 1, set('x'), 'unknown'],
    [2, 3, set('y'), stored(10)],
    [4, 5, get(), found('x', 20)],
  ],
  'an unknown transaction that only a delete of its other key reveals': [
    [0, 1, WRITE_BOTH, 'unknown'],
    [2, 3, set('z'), stored(10)],
    [4, 5, { op: 'del', key: 'b' }, { ok: true }],
    [6, 7, get(), found('z', 10)],
  ],
  'versions that differ only beyond 53 bits': [
    [0, 1, set('x'), stored(2n ** 63n)],
    [2, 3, set('y'), stored(2n ** 63n + 1n)],
  ],
};

const BAD: Record<string, Row[]> = {
  'a stale read': [WRITE, [2, 3, set('y'), stored(20)], [4, 5, get(), found('x', 10)]],
  'a lost write': [WRITE, [2, 3, get(), MISSING]],
  'a duplicated increment': [
    [0, 1, incr(), 'unknown'],
    [2, 3, get(), found('2', 20)],
  ],
  'a new value followed by an old one': [
    WRITE,
    [2, 9, set('y'), stored(20)],
    [3, 4, get(), found('y', 20)],
    [5, 6, get(), found('x', 10)],
  ],
  'a torn transaction': [
    [0, 9, WRITE_BOTH, 'unknown'],
    [1, 2, txn(get(), get('b')), { succeeded: true, results: [found('x', 10), MISSING] }],
  ],
  'a transaction with two versions': [
    [0, 1, WRITE_BOTH, { succeeded: true, results: [stored(10), stored(20)] }],
  ],
  'a version that goes back': [WRITE, [2, 3, set('y', 'b'), stored(9)]],
  'an unknown write with two versions': [
    [0, 1, set('x'), 'unknown'],
    [2, 3, get(), found('x', 10)],
    [4, 5, get(), found('x', 20)],
  ],
  'an unknown write that is visible before it starts': [
    [0, 1, get(), found('x', 10)],
    [2, 3, set('x'), 'unknown'],
  ],
  'a failed write that is visible': [
    [0, 1, set('x'), 'failed'],
    [2, 3, get(), found('x', 10)],
  ],
  'two winners of one compare-and-set': [
    WRITE,
    [2, 5, { op: 'set', key: 'a', value: 'y', ifVersion: '10' }, stored(20)],
    [2, 5, { op: 'set', key: 'a', value: 'z', ifVersion: '10' }, stored(30)],
  ],
  'a condition on version 0, which no write has, that succeeds': [
    [0, 1, set('x'), 'unknown'],
    [2, 3, { op: 'set', key: 'a', value: 'y', ifVersion: '0' }, stored(20)],
  ],
  'ifAbsent on a key that exists': [
    WRITE,
    [2, 3, { op: 'set', key: 'a', value: 'y', ifAbsent: true }, stored(20)],
  ],
  'a comparison that wrongly succeeds': [
    WRITE,
    [
      2,
      3,
      { op: 'txn', compare: [{ key: 'a', value: 'y' }], onSuccess: [], onFailure: [] },
      { succeeded: true, results: [] },
    ],
  ],
};

/** Returns an integer below `bound`. */
type Draw = (bound: number) => number;

function drawsOf(randomSeed: number): Draw {
  let state = randomSeed;
  return (bound) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return Math.floor((state / 2 ** 32) * bound);
  };
}

function randomInput(draw: Draw, keys: string, store: Store, id: number): Input {
  const [key, other] = [keys.charAt(draw(keys.length)), keys.charAt(draw(keys.length))];
  const { value, version } = store.get(key) ?? { value: 'none', version: `${10 * draw(4)}` };
  const compare = [[{ key, version }], [{ key, value }], [{ key, absent: true as const }], []];
  const condition = draw(2) ? { ifVersion: version } : { ifAbsent: true };
  const inputs: Input[] = [
    get(key),
    get(draw(2) ? 'n' : key),
    set(`v${id}`, key),
    { op: 'set', key, value: `v${id}`, ...condition },
    { op: 'del', key },
    incr('n'),
    {
      op: 'txn',
      compare: compare[draw(4)] ?? [],
      onSuccess: [set(`v${id}`, key), draw(2) ? set(`w${id}`, other) : get(other)],
      onFailure: [get(key)],
    },
  ];
  return inputs[draw(inputs.length)] as Input;
}

/** A linearizable history in which about eight operations overlap. */
function randomHistory(draw: Draw, length: number, keys: string, unknownOneIn: number) {
  let store: Store = new Map();
  const rows = Array.from({ length }, (_, time): Row => {
    const input = randomInput(draw, keys, store, time);
    const after = execute(store, input, String(10 * (time + 1)));
    const isUnknown = draw(unknownOneIn) === 0;
    if (after && (!isUnknown || draw(2))) store = after.store;
    const spread = Math.min(8, length / 2);
    const result = isUnknown ? 'unknown' : (after?.output ?? 'failed');
    return [time - draw(spread), time + draw(spread), input, result];
  });
  return historyOf(...rows);
}

/** Tries every order, and every version for each unknown write. Known versions are 10 to 60. */
function bruteForce(rest: Operation[], store: Store = new Map(), last = 0): boolean {
  const completed = rest.filter(({ outcome }) => outcome === 'ok');
  if (completed.length === 0) return true;
  const versions = [last + 1, ...[10, 20, 30, 40, 50, 60].filter((version) => version > last)];
  return rest.some((one) => {
    if (one.outcome === 'failed' || completed.some(({ end }) => end < one.start)) return false;
    const others = rest.filter((other) => other !== one);
    for (const version of versions) {
      const after = execute(store, one.input, String(version));
      if (after === undefined) return false;
      const fits = one.outcome === 'unknown' || matches(after.output, one.output);
      if (!successesOf(one.input, after.output).some(({ op }) => op === 'set' || op === 'incr')) {
        return fits && bruteForce(others, after.store, last);
      }
      if (fits && bruteForce(others, after.store, version)) return true;
    }
    return false;
  });
}

describe('the linearizability checker', () => {
  it.each(Object.entries(GOOD))('accepts %s', (_, rows) => {
    expect(checkLinearizable(historyOf(...rows))).toEqual({ ok: true });
  });

  it.each(Object.entries(BAD))('rejects %s', (_, rows) => {
    expect(checkLinearizable(historyOf(...rows))).toMatchObject({ ok: false, group: 'g' });
  });

  it('checks groups separately, and names the group, the operation and the state', () => {
    const bad = historyOf(WRITE, [2, 3, get(), MISSING]).map((one) => ({ ...one, group: 'h' }));
    expect(checkLinearizable([...historyOf(WRITE), ...bad])).toEqual({
      ok: false,
      group: 'h',
      reason: expect.stringMatching(/"op":"get".*\n.*"a":\{"value":"x","version":"10"\}/),
    });
  });

  it('throws when it runs out of steps', () => {
    const history = historyOf(WRITE, [2, 3, get(), found('x', 10)]);
    expect(() => checkLinearizable(history, { maxSteps: 1 })).toThrow('no verdict after 1 steps');
  });

  it('writes a history as JSON lines and reads it back', () => {
    const history = historyOf(WRITE, [2, Infinity, incr(), 'unknown']);
    expect(fromJsonLines(toJsonLines(history))).toEqual(history);
  });

  it('agrees with a brute-force search on small histories', () => {
    const verdicts = new Set<boolean>();
    const property = fc.property(fc.noBias(fc.nat()), (randomSeed) => {
      const draw = drawsOf(randomSeed);
      const history = randomHistory(draw, 6, 'ab', 3);
      const changed = history[draw(6)] as Operation;
      if (draw(2)) changed.outcome = 'failed';
      else changed.start = changed.end = draw(8);
      const expected = bruteForce(history);
      verdicts.add(expected);
      expect(checkLinearizable(history).ok, toJsonLines(history)).toBe(expected);
    });
    checkProperty(FILE, bySet({ quick: 400, nightly: 20_000 }), property, () => verdicts.size > 1);
  });

  it('accepts 3000 operations of which 300 have an unknown outcome', () => {
    const history = randomHistory(drawsOf(1), 3000, 'abcd', 10);
    expect(checkLinearizable(history)).toEqual({ ok: true });
  });
});
